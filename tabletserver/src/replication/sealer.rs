//! The replica's side of a takeover: seals, reports the number of entries, and stores the tail if the leader finds them enough.
//!
//! It needs neither a lease nor a tablet, so a cluster recovers after all its servers have restarted at once.

use common::Result;
use common::store::SharedStore;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use protocol::rpc::master::wal::{SealOrder, SealReport, WalId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::format::LogName;
use storage::replicated::{Replicas, SealedReplica, WalEnd, wal_end};
use tokio::sync::{Notify, watch};

const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Sealer {
    replicas: Arc<Replicas>,
    store: SharedStore,
    orders: watch::Sender<Vec<SealOrder>>,
    /// Held for map operations only.
    reports: Mutex<BTreeMap<WalId, SealReport>>,
}

impl Sealer {
    pub(super) fn new(replicas: Arc<Replicas>, store: SharedStore) -> Self {
        Self { replicas, store, orders: watch::Sender::default(), reports: Mutex::default() }
    }

    pub(super) fn follow(&self, orders: &[SealOrder]) {
        self.orders.send_if_modified(|known| std::mem::replace(known, orders.to_vec()) != orders);
    }

    pub(super) fn reports(&self) -> Vec<(WalId, SealReport)> {
        self.reports.lock().clone().into_iter().collect()
    }

    /// Carries out all orders concurrently, until it is dropped.
    pub(super) async fn run(&self, reportable: &Notify) {
        let (mut orders, mut started, mut running) = (self.orders.subscribe(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            let current = orders.borrow_and_update().clone();
            running.extend(current.into_iter().filter(|order| started.insert(order.wal)).map(|order| self.carry_out(order, reportable)));
            tokio::select! {
                _ = orders.changed() => {}
                Some(wal) = running.next() => {
                    started.remove(&wal);
                    self.reports.lock().remove(&wal);
                }
            }
        }
    }

    /// Returns once the order is withdrawn. An upload is not cancelled, because it must check that the WAL still exists.
    async fn carry_out(&self, order: SealOrder, reportable: &Notify) -> WalId {
        while let Err(e) = self.attempt(order, reportable).await {
            if self.reports.lock().entry(order.wal).or_default().error.replace(e.message.clone()).is_none() {
                tracing::warn!(server = order.wal.0.0, error = %e, "cannot seal or upload a WAL replica; will retry");
            }
            if tokio::time::timeout(RETRY_DELAY, self.await_order(order.wal, |_| false)).await.is_ok() {
                break;
            }
        }
        order.wal
    }

    async fn attempt(&self, SealOrder { wal, fence, .. }: SealOrder, reportable: &Notify) -> Result<()> {
        let log = LogName { server: wal.0, incarnation: wal.1 };
        if let WalEnd::Unsealed(tail) = wal_end(&self.store, log, fence).await? {
            let sealed = self.replicas.seal(log, &tail).await?;
            self.report_sealed(wal, &sealed);
            reportable.notify_one();
            // The leader stores an empty tail itself.
            if !self.await_order(wal, |needed| (1..=sealed.entries()).contains(&needed)).await {
                return Ok(());
            }
            sealed.upload(&tail).await?;
        }
        self.reports.lock().entry(wal).or_default().is_stored = true;
        reportable.notify_one();
        self.await_order(wal, |_| false).await;
        Ok(())
    }

    fn report_sealed(&self, wal: WalId, sealed: &SealedReplica) {
        let mut reports = self.reports.lock();
        let report = reports.entry(wal).or_default();
        match sealed.damage() {
            None => (report.entries, report.is_reopened) = (Some(sealed.entries()), sealed.is_reopened()),
            Some(damage) => {
                tracing::error!(server = wal.0.0, error = %damage, "a WAL replica is damaged, so the takeover needs the other replicas");
                *report =
                    SealReport { salvaged_entries: Some(sealed.entries()), error: Some(damage.message.clone()), ..SealReport::default() };
            }
        }
    }

    /// Waits for an order whose needed entries are `wanted`. Returns false if the order is withdrawn first.
    async fn await_order(&self, wal: WalId, wanted: impl Fn(u64) -> bool) -> bool {
        let state =
            |orders: &[SealOrder]| orders.iter().find(|order| order.wal == wal).map(|order| order.needed_entries.is_some_and(&wanted));
        self.orders.subscribe().wait_for(|orders| state(orders) != Some(false)).await.is_ok_and(|orders| state(&orders).is_some())
    }
}
