//! Report exchange: sends this runner's table reports to the master leader, and receives those of other runners and the pods' states.

use cluster_client::Cluster;
use common::time::Micros;
use parking_lot::Mutex;
use protocol::rpc::master::{Command, PodReport, Reply, TableReport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time between two exchanges.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the last pod states are used while the leader has none. A new leader has none until the controller reports again.
const POD_GRACE_PERIOD: Duration = Duration::from_secs(15);
/// A table whose updater has not reported for this long counts as having no runner. A pod usually starts sooner.
pub const UPDATER_TIMEOUT: Duration = Duration::from_secs(60);

/// What one exchange sends.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// Reports on tables that this runner runs.
    pub reports: Vec<TableReport>,
    /// The names of the tables that others run.
    pub wanted: Vec<String>,
    /// The loads of a gateway's busy tables. `None` if it takes no tables.
    pub loads: Option<BTreeMap<String, u64>>,
}

/// The result of the last successful exchange. Maps are by table name.
#[derive(Clone, Debug, Default)]
pub struct Received {
    /// The reports of other runners.
    pub reports: BTreeMap<String, Vec<TableReport>>,
    /// The controller's report, or `None` if there is no recent one.
    pub pods: Option<BTreeMap<String, PodReport>>,
    /// The gateway of each busy table.
    pub owners: BTreeMap<String, String>,
    /// When the leader last had a report of the controller.
    pods_at: Micros,
    /// The wanted tables without a report, and since when.
    silent: BTreeMap<String, Micros>,
    at: Micros,
}

impl Received {
    /// The state after an exchange at `now` that asked for the `wanted` tables.
    #[must_use]
    pub fn after(&self, wanted: &[String], reports: Vec<TableReport>, pods: Option<Vec<PodReport>>, now: Micros) -> Self {
        let mut by_table: BTreeMap<String, Vec<TableReport>> = BTreeMap::new();
        for report in reports {
            by_table.entry(report.name.clone()).or_default().push(report);
        }
        let silent = wanted.iter().filter(|name| !by_table.contains_key(*name));
        let silent = silent.map(|name| (name.clone(), self.silent.get(name).copied().unwrap_or(now))).collect();
        let (pods, pods_at) = match pods {
            Some(pods) => (Some(pods.into_iter().map(|pod| (pod.table.clone(), pod)).collect()), now),
            None => (self.pods.clone().filter(|_| now < self.pods_at.after(POD_GRACE_PERIOD)), self.pods_at),
        };
        Self { reports: by_table, pods, owners: BTreeMap::new(), pods_at, silent, at: now }
    }

    /// Since when a table has had no report, if that is at least [`UPDATER_TIMEOUT`].
    #[must_use]
    pub fn silent_since(&self, name: &str) -> Option<Micros> {
        self.silent.get(name).copied().filter(|since| since.after(UPDATER_TIMEOUT) <= self.at)
    }
}

/// The mailbox between the scheduler and the exchange task. The locks are held only to copy or replace a value.
#[derive(Debug, Default)]
pub struct Exchange {
    outgoing: Mutex<Option<Outgoing>>,
    received: Mutex<Arc<Received>>,
}

impl Exchange {
    /// Sets what the following exchanges send. `None` suspends them.
    pub fn send(&self, outgoing: Option<Outgoing>) {
        *self.outgoing.lock() = outgoing;
    }

    /// The result of the last successful exchange.
    #[must_use]
    pub fn received(&self) -> Arc<Received> {
        self.received.lock().clone()
    }

    /// Exchanges reports until it is dropped. After a failed exchange, the last result stays in use.
    pub async fn run(self: Arc<Self>, cluster: Arc<Cluster>, runner: String) {
        loop {
            tokio::time::sleep(EXCHANGE_INTERVAL).await;
            let outgoing = self.outgoing.lock().clone();
            let Some(Outgoing { reports, wanted, loads }) = outgoing else {
                *self.received.lock() = Arc::default();
                continue;
            };
            match cluster.submit(Command::ExchangeReports { runner: runner.clone(), reports, wanted: wanted.clone(), loads }).await {
                Ok(Reply::Reports { reports, pods, owners }) => {
                    let received = self.received().after(&wanted, reports, pods, cluster.clock().now());
                    *self.received.lock() = Arc::new(Received { owners, ..received });
                }
                Ok(other) => tracing::warn!(reply = ?other, "unexpected reply to an exchange of runner reports"),
                Err(e) => {
                    tracing::debug!(error = %e, "cannot exchange runner reports; retrying");
                    Arc::make_mut(&mut self.received.lock()).owners.clear();
                }
            }
        }
    }
}
