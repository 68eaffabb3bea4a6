//! Deduplication of Prometheus pairs: keeps the samples of one elected replica of each group, without the replica label.
//!
//! The election is a lease in a replicated record, which all gateways see. Writes of the elected replica renew it in the
//! background, so they do not depend on the masters. Another replica takes an expired lease by compare-and-swap.

use crate::metrics::{DEDUPLICATED_SAMPLES, REPLICA_ELECTIONS};
use cluster_client::Cluster;
use common::schema::{DeduplicateSpec, Table};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use protocol::catalog::series_records::{self, SeriesRecord};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use series_model::{SampleBatch, labels};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The limit on the groups of a table. Each costs the masters one write for each renewal.
const MAX_GROUPS: usize = 200;
const MAX_REPLICAS_PER_REQUEST: usize = 4 * MAX_GROUPS;
/// The lease of a group that has been silent for this long is deleted.
const IDLE_AGE: Duration = Duration::from_secs(2 * 3600);
const RENEWALS_PER_FAILOVER: u32 = 3;
const MAX_ORPHANS_PER_ELECTION: usize = 500;

/// The keys of the leases that this process is renewing.
static RENEWING: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Serialize, Deserialize)]
struct Lease {
    group: String,
    replica: String,
    renewed_at: Micros,
}

#[derive(Debug, PartialEq)]
enum Decision {
    Accept,
    Renew,
    Elect,
    Drop,
}

/// A lease outlasts `failover` by one renewal interval, because the replica's last write can be that much later than its renewal.
fn decide(lease: Option<&Lease>, replica: &str, failover: Duration, now: Micros) -> Decision {
    let Some(lease) = lease else { return Decision::Elect };
    let due = lease.renewed_at.after(failover / RENEWALS_PER_FAILOVER);
    match lease.replica == replica {
        true if now < due => Decision::Accept,
        true => Decision::Renew,
        false if now < due.after(failover) => Decision::Drop,
        false => Decision::Elect,
    }
}

/// The deduplication of one table.
pub struct Replicas<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub table: &'a Table,
    pub spec: &'a DeduplicateSpec,
    /// Whether every replica is accepted, as for an import of history.
    pub accepts_all: bool,
}

impl Replicas<'_> {
    /// Removes the samples of standby replicas, and the replica label. Series that lack one of the two labels are unchanged.
    pub async fn deduplicate(&self, batch: &mut SampleBatch) -> Result<()> {
        let verdicts = self.verdicts(batch).await?;
        let kept: Vec<bool> = batch.label_indexes().iter().map(|set| verdicts[*set as usize] != Some(false)).collect();
        if verdicts.contains(&Some(true)) {
            batch.remove_label(self.spec.replica_label(), |set| verdicts[set as usize] == Some(true));
        }
        if verdicts.contains(&Some(false)) {
            *batch = batch.filter(|at| kept[at]);
            DEDUPLICATED_SAMPLES.inc_by((kept.len() - batch.len()) as u64);
        }
        Ok(())
    }

    /// For each label set that names a replica, whether that one is elected.
    async fn verdicts(&self, batch: &SampleBatch) -> Result<Vec<Option<bool>>> {
        let (mut verdicts, mut known) = (vec![None; batch.label_sets().len()], foldhash::HashMap::default());
        for (index, verdict) in verdicts.iter_mut().enumerate() {
            let set = batch.label_sets().get(index as u32);
            let Some(sender) = labels::get(set, self.spec.cluster_label()).zip(labels::get(set, self.spec.replica_label())) else {
                continue;
            };
            *verdict = known.get(&sender).copied();
            if verdict.is_none() {
                if known.len() == MAX_REPLICAS_PER_REQUEST {
                    return Err(Error::invalid(format!("the request has more than {MAX_REPLICAS_PER_REQUEST} replicas: split it")));
                }
                let is_elected = self.accepts_all || self.is_elected(&sender.0, &sender.1).await?;
                known.insert(sender, *verdict.insert(is_elected));
            }
        }
        Ok(verdicts)
    }

    async fn is_elected(&self, group: &str, replica: &str) -> Result<bool> {
        match self.try_lease(group, replica).await {
            // Another request has won the election.
            Err(error) if error.kind == ErrorKind::FailedPrecondition => {
                self.cluster.refresh_catalog().await;
                self.try_lease(group, replica).await
            }
            outcome => outcome,
        }
    }

    async fn try_lease(&self, group: &str, replica: &str) -> Result<bool> {
        let (catalog, now, key) = (self.cluster.catalog(), self.cluster.clock().now(), SeriesRecord::Replica.key(self.table.id, group));
        let record = catalog.record(&key);
        let decision = decide(record.map(|record| record.parse()).transpose()?.as_ref(), replica, self.spec.failover(), now);
        let lease = Lease { group: group.to_owned(), replica: replica.to_owned(), renewed_at: now };
        let write = RecordWrite::put(key, &lease)?.if_version(record.map_or(0, |record| record.version));
        match decision {
            Decision::Accept | Decision::Drop => {}
            Decision::Renew => renew(self.cluster.clone(), write),
            Decision::Elect => {
                let mut writes = if record.is_none() { self.make_room(&catalog, now)? } else { Vec::new() };
                writes.push(write);
                self.cluster.submit(Command::WriteRecords { writes, with: None, note: None }).await?;
                tracing::info!(table = %self.table.name, ?group, ?replica, "elected a Prometheus replica");
                REPLICA_ELECTIONS.inc();
            }
        }
        Ok(decision != Decision::Drop)
    }

    /// The deletes of unused records. Fails if the table has no room for another group.
    fn make_room(&self, catalog: &Catalog, now: Micros) -> Result<Vec<RecordWrite>> {
        let prefix = SeriesRecord::Replica.prefix(self.table.id);
        let (idle, active): (Vec<_>, Vec<_>) = catalog.records_under(&prefix).partition(|record| record.written_at.after(IDLE_AGE) < now);
        if active.len() >= MAX_GROUPS {
            let (table, label) = (&self.table.name, self.spec.cluster_label());
            let advice = format!("give the label '{label}' one value for each pair, or use another table");
            return Err(Error::invalid(format!("table '{table}' already deduplicates {MAX_GROUPS} groups of replicas: {advice}")));
        }
        let idle = idle.into_iter().map(|record| RecordWrite::delete(&record.key).if_version(record.version));
        Ok(idle.chain(series_records::orphans(catalog).take(MAX_ORPHANS_PER_ELECTION)).collect())
    }
}

/// A renewal that fails is repeated by the replica's next write.
fn renew(cluster: Arc<Cluster>, write: RecordWrite) {
    let key = write.key.clone();
    if RENEWING.lock().insert(key.clone()) {
        tokio::spawn(async move {
            let _ = cluster.submit(Command::WriteRecords { writes: vec![write], with: None, note: None }).await;
            RENEWING.lock().remove(&key);
        });
    }
}
