//! Continuous backup: archives a cut of the cluster every few seconds.
//!
//! 1. Take the state. It has the published versions, and the cursors of their inputs.
//! 2. Poll the versions of the raw tables. They are later, so every input has its readers' cursors.
//! 3. Fetch the tail of every tablet, which includes that version. Copy the new SSTables, and write the cut.

use super::points::MAX_BACKUP_AGE;
use super::procedures::write_ledger;
use super::versions;
use crate::backup::cluster::{ArchiveCut, Archiver, Claim, Repository};
use crate::entry::{BackupStep, ClusterOperation};
use crate::server::node::Node;
use crate::state::{ClusterState, Ledger};
use bytes::Bytes;
use cluster_client::Cluster;
use common::ids::{Seq, ServerId, TableId, TabletId};
use common::schema::TableKind;
use common::version::VersionMap;
use common::{Error, Result};
use futures::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use protocol::catalog::backups::BackupSummary;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// From the start of one cut to that of the next. A cut takes two puts.
const INTERVAL: Duration = Duration::from_secs(4);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Splits and moves close tablets for a moment. A cut that lacks a table is therefore stored only after this many retries.
const RETRIES: u32 = 3;
/// The attempts to poll versions without a concurrent change of the tables.
const MAX_POLLS: usize = 5;
/// A server that takes longer for a tail is not asked again in that cut.
const TAIL_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONCURRENT_TAILS: usize = 8;
/// The time between two checks that no other cluster has taken the repository over.
const OWNER_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// The work of one term on one repository.
struct Session<'a> {
    node: &'a Node,
    location: String,
    /// The last check of the ledger: its time, the state then, and the ledger's version.
    ledger: Option<(Instant, ClusterState, u64)>,
    /// The attempts since the last complete cut.
    failures: u32,
}

pub(super) async fn run(node: &Node) {
    loop {
        tokio::time::sleep(RETRY_DELAY).await;
        let Some((term, first)) = node.leads_in().and_then(|term| Some((term, newest_backup(node)?))) else { continue };
        let mut session = Session { node, location: first.location, ledger: None, failures: 0 };
        while let Some(backup) = newest_backup(node).filter(|backup| node.leads_in() == Some(term) && backup.location == session.location) {
            let next = Instant::now() + INTERVAL;
            session.step(&backup).boxed().await;
            let is_retry = (1..=RETRIES).contains(&session.failures);
            tokio::time::sleep_until(if is_retry { Instant::now() + RETRY_DELAY } else { next }).await;
        }
        *node.backups.archiver.lock().await = None;
    }
}

/// The backup that the archive follows, if continuous backup is on.
fn newest_backup(node: &Node) -> Option<BackupSummary> {
    let backups = node.state().state.backups();
    let schedule = backups.active_schedule().filter(|schedule| schedule.continuous)?;
    backups.at(&schedule.location).next_back().filter(|backup| backup.cluster == node.cluster).cloned()
}

impl Session<'_> {
    /// Archives one cut, and records the outcome.
    async fn step(&mut self, backup: &BackupSummary) {
        let outcome = match self.archive(backup).await {
            Ok(cut) => cut.omitted.first_key_value().map_or(Ok(cut.at), |(table, why)| Err(format!("table '{table}' is left out: {why}"))),
            Err(e) => {
                self.ledger = None;
                Err(e.message)
            }
        };
        self.failures = if outcome.is_ok() { 0 } else { self.failures.saturating_add(1) };
        if let Some(error) = outcome.as_ref().err().filter(|_| self.failures == RETRIES + 1) {
            tracing::warn!(location = self.location, error, "continuous backup is falling behind; will retry");
        }
        if outcome.is_ok() || self.failures > RETRIES {
            // The next step repeats a lost status.
            let _ = timeout(INTERVAL, self.node.backup_step(BackupStep::Archived { location: self.location.clone(), outcome })).await;
        }
    }

    async fn archive(&mut self, backup: &BackupSummary) -> Result<ArchiveCut> {
        let node = self.node;
        if backup.begun_at.after(MAX_BACKUP_AGE) < node.clock.now() {
            return Err(Error::refused(
                "the last backup is over 7 days old, so the archive cannot expire: run `stele admin backup create`",
            ));
        }
        let mut slot = node.backups.archiver.lock().await;
        let archiver = match slot.take() {
            Some(archiver) => archiver,
            None => Archiver::open(Repository::open(&self.location, node.backup_key_file()).await?, backup).await?,
        };
        let archiver = slot.insert(archiver);
        if !node.state().state.cluster_operations().any(|(_, operation)| matches!(operation, ClusterOperation::Delete { .. })) {
            archiver.roll(backup);
        }
        let (mut cut, cluster) = take_cut(node).await?;
        let ledger_version = self.ledger_version(archiver.repository(), &cut.state).await?;
        fetch_tails(&cluster, archiver, &mut cut).await?;
        archiver.copy_sstables(&node.store, &mut cut).await?;
        omit_rewound(&node.state().state, &mut cut);
        if cut.omitted.is_empty() || self.failures >= RETRIES {
            node.read_index.confirm_leadership().await?;
            archiver.write(&cut, ledger_version).await?;
        }
        Ok(cut)
    }

    /// The version of a ledger that has all erasures and tokens of `state`.
    async fn ledger_version(&mut self, repository: &Repository, state: &ClusterState) -> Result<u64> {
        if let Some((at, known, version)) = &self.ledger
            && at.elapsed() < OWNER_CHECK_INTERVAL
            && !Ledger::differs(known, state)
        {
            return Ok(*version);
        }
        let version = write_ledger(self.node, repository, Claim::Owned).await?;
        self.ledger = Some((Instant::now(), state.clone(), version));
        Ok(version)
    }
}

/// The state and the versions, with a client that knows their tablets.
async fn take_cut(node: &Node) -> Result<(ArchiveCut, Arc<Cluster>)> {
    for _ in 0..MAX_POLLS {
        let at = node.clock.now();
        node.read_index.confirm_leadership().await?;
        let (state, cluster) = (node.state().state.clone(), versions::client(node));
        let mut polled = versions::poll(&cluster, &state).await;
        // The rows could have columns that the state lacks, or belong to a commit that also wrote a new table.
        if node.state().state.tables != state.tables {
            continue;
        }
        let mut cut = ArchiveCut { state: state.clone(), at, until: node.clock.now(), tables: [].into(), omitted: [].into() };
        for table in state.tables.values().filter(|table| table.index.is_none()) {
            let version = match polled.remove(&table.id) {
                Some(version) => version.map(Some),
                None if table.kind == TableKind::Raw && table.is_listed() => Err(Error::unavailable("one of its tablets is not open")),
                None => Ok(state.derived.get(&table.id).map(|derived| VersionMap::whole(derived.version))),
            };
            match version {
                Ok(version) => drop(cut.tables.insert(table.id, version)),
                Err(e) => cut.omit(table.id, &e),
            }
        }
        return Ok((cut, cluster));
    }
    Err(Error::unavailable(format!("tables were created, altered or dropped during each of {MAX_POLLS} cuts")))
}

fn omit_rewound(now: &ClusterState, cut: &mut ArchiveCut) {
    let is_rewound = |table: &TableId| now.tables.contains_key(table) && now.history_of(*table) != cut.state.history_of(*table);
    for table in Vec::from_iter(cut.tables.keys().copied().filter(is_rewound)) {
        cut.omit(table, &Error::unavailable("it was rewound during the cut"));
    }
}

/// Adds the tails of all tablets. A table leaves the cut if one of its tablets fails.
async fn fetch_tails(cluster: &Cluster, archiver: &mut Archiver, cut: &mut ArchiveCut) -> Result<()> {
    let (cursors, silent, mut failed) = (archiver.cursors(&cut.state), Mutex::default(), Vec::new());
    {
        let (cut, silent, mut calls) = (&*cut, &silent, Vec::new());
        for (id, tablet) in cut.state.tablets.iter().filter(|(_, tablet)| cut.tables.contains_key(&tablet.table)) {
            let (id, table, after) = (*id, tablet.table, cursors.get(id).copied().unwrap_or(Seq::ZERO));
            calls.push(async move { (table, fetch_tail(cluster, cut, id, after, silent).boxed().await) });
        }
        let mut answers = stream::iter(calls).buffer_unordered(MAX_CONCURRENT_TAILS);
        while let Some((table, tail)) = answers.next().await {
            let added = async { archiver.add(cut, tail?).await }.await;
            failed.extend(added.err().map(|e| (table, e)));
            archiver.make_room().await?;
        }
    }
    failed.iter().for_each(|(table, e)| cut.omit(*table, e));
    Ok(())
}

/// `silent` has the servers that have timed out.
async fn fetch_tail(cluster: &Cluster, cut: &ArchiveCut, id: TabletId, after: Seq, silent: &Mutex<BTreeSet<ServerId>>) -> Result<Bytes> {
    let unavailable = || Error::unavailable(format!("tablet {id} is not open, or does not answer"));
    let tablet = cut.state.tablets.get(&id).filter(|tablet| tablet.open).ok_or_else(unavailable)?;
    let table = cut.state.tables.get(&tablet.table).ok_or_else(unavailable)?;
    let server = tablet.owner.map(|(server, _)| server).filter(|server| !silent.lock().contains(server)).ok_or_else(unavailable)?;
    // The catalog does not show the runs of a dropped roll-up.
    let version = cut.tables.get(&table.id).and_then(Option::as_ref).filter(|_| table.dropped.is_none());
    let call = cluster.tail(table, (id, &tablet.range), after, version);
    timeout(TAIL_TIMEOUT, call).await.unwrap_or_else(|_| {
        silent.lock().insert(server);
        Err(unavailable())
    })
}
