//! The consistent cut of a cluster backup.
//!
//! 1. Take the state at one Raft index. It has the published versions, and the cursors of their inputs.
//! 2. Commit holds on those versions, and a snapshot of every table. The snapshots are later, so every input has its readers' cursors.
//! 3. Cap each derived table at its published version of step 1. Cap the raw tables at versions from between steps 1 and 2 that have
//!    whole commits.
//!
//! The state is only in the leader's memory. A new leader makes a new cut, and keeps the SSTables that were copied.

use super::points;
use crate::backup::Captured;
use crate::backup::cluster::Cut;
use crate::entry::{BackupStep, ClusterOperation};
use crate::server::node::Node;
use crate::server::pins::NodePins;
use crate::state::{ClusterState, TableSnapshot, Versions, catalog};
use crate::timing::SNAPSHOT_FLUSH_TIMEOUT;
use cluster_client::{Cluster, Snapshot};
use common::ids::{ProcedureId, Seq, TableId};
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, stream};
use protocol::catalog::COMMITS_TABLE;
use protocol::rpc::master::{SnapshotStage, TabletState};
use protocol::runtime::RuntimeEnv;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::procedures::Procedures;
use tokio::time::Instant;

/// The cuts of one attempt. A table that is removed or rewound during a cut makes it void.
const MAX_CUTS: usize = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a cut waits for a gateway to write the pending rows of `system.changes`.
const CHANGE_LOG_TIMEOUT: Duration = Duration::from_secs(1);
/// Tables whose manifests are read concurrently.
const MAX_CONCURRENT_TABLES: usize = 4;

type Caps = BTreeMap<TableId, VersionMap>;
type Snapshots = Vec<(ProcedureId, Arc<TableSnapshot>)>;

/// Takes the cut of the backup `id`. It omits the tables that cannot be opened or have a damaged manifest.
pub(super) async fn take(node: &Arc<Node>, id: ProcedureId) -> Result<Cut> {
    wait_for_change_log(node).await;
    let mut void = Error::internal("no cut was made");
    for _ in 0..MAX_CUTS {
        match attempt(node, id).await {
            Err(e) if matches!(e.kind, ErrorKind::SnapshotTooOld | ErrorKind::FailedPrecondition) => void = e,
            outcome => return outcome,
        }
    }
    Err(void.context(format!("the cluster changed during each of {MAX_CUTS} cuts")))
}

/// The state has the pending records too. But their rows, such as that of this backup's request, would be left for the next backup to copy.
async fn wait_for_change_log(node: &Node) {
    let deadline = Instant::now() + CHANGE_LOG_TIMEOUT;
    while !node.state().state.changes.is_empty() && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn attempt(node: &Arc<Node>, id: ProcedureId) -> Result<Cut> {
    node.read_index.confirm_leadership().await?;
    let (applied, begun_at) = points::cut_state(node).await;
    let state = applied.state.clone();
    let is_open = |table: TableId| state.tablets_of(table).all(|(_, tablet)| tablet.open);
    let failed = failed_tables(node, &state);
    let wanted = state.tables.values().filter(|t| t.is_listed() || (t.dropped.is_some() && is_open(t.id)));
    let (closed, tables): (Vec<TableId>, Vec<TableId>) = wanted.map(|t| t.id).partition(|table| failed.contains_key(table));
    let versions = Versions::of(&state, |tablet_id, tablet| Some(points::reported_seq(node, tablet_id, tablet).unwrap_or(Seq::ZERO)));
    let holds = versions.unwrap_or_default().holds(&state);
    let mut caps = whole_commits(node, &state, &closed).await?;
    caps.extend(state.derived.iter().map(|(table, derived)| (*table, VersionMap::whole(derived.version))));
    node.backup_step(BackupStep::Cut { procedure: id, tables: tables.clone(), holds }).await?;

    // The leader deletes no named snapshot from here on.
    let is_kept = |snapshot: &ProcedureId| node.state().state.snapshots.get(snapshot).is_some_and(|s| s.stage == SnapshotStage::Ready);
    let named =
        state.snapshots.iter().filter(|(id, snapshot)| snapshot.name.is_some() && snapshot.stage == SnapshotStage::Ready && is_kept(id));
    let named: Snapshots = named.map(|(id, snapshot)| (*id, snapshot.clone())).collect();
    let flushed = wait_for_flushes(node, id, &state, &tables).await?;
    let procedures = Procedures::new(node.store.clone(), NodePins::new(node));
    let mut cut = Cut { state: state.clone(), begun_at, tables: Vec::new(), snapshots: BTreeMap::new(), omitted: BTreeMap::new() };
    closed.iter().filter_map(|id| state.tables.get(id).zip(failed.get(id))).for_each(|(table, why)| cut.omit(table, None, why));
    cut.tables = capture(&procedures, flushed, &caps, &mut cut).await?.into_values().collect();
    cut.snapshots = capture(&procedures, named, &Caps::new(), &mut cut).await?;
    Ok(cut)
}

/// The tables with a tablet that its server has failed to open, each with the reason.
fn failed_tables(node: &Node, state: &ClusterState) -> BTreeMap<TableId, String> {
    let soft_state = node.soft_state();
    let failed = state.tablets.iter().filter_map(|(id, tablet)| match &soft_state.report_on(*id, tablet)?.state {
        TabletState::Failed { reason } => Some((tablet.table, reason.clone())),
        _ => None,
    });
    failed.collect()
}

/// The versions of the tables that SQL can write. Tablets flush at different times, so their snapshots alone could tear a commit.
async fn whole_commits(node: &Node, state: &ClusterState, closed: &[TableId]) -> Result<Caps> {
    if state.table_named(COMMITS_TABLE).is_none() {
        return Ok(Caps::new());
    }
    let (cluster, feed) = Cluster::shown(&RuntimeEnv { net: node.clients.net().clone(), ..RuntimeEnv::machine(node.clock.clone()) });
    feed.show(catalog(state));
    let mut tables = cluster.tables();
    tables.retain(|table| !closed.contains(&table.id) && !table.is_metrics() && cluster.writable(&table.name).is_ok());
    // A tablet may have moved since this state, and the next cut finds it.
    let version = |(table, found): (TableId, Result<Snapshot>)| Ok((table, found.map_err(|e| Error::refused(e.message))?.version));
    cluster.snapshots(&tables, None).await.into_iter().map(version).collect()
}

async fn wait_for_flushes(node: &Node, id: ProcedureId, cut: &ClusterState, tables: &[TableId]) -> Result<Snapshots> {
    let deadline = Instant::now() + SNAPSHOT_FLUSH_TIMEOUT;
    loop {
        let snapshots = snapshots_of(&node.state().state, id, cut, tables)?;
        let Some((_, waiting)) = snapshots.iter().find(|(_, snapshot)| snapshot.stage != SnapshotStage::Ready) else {
            return Ok(snapshots);
        };
        if Instant::now() > deadline {
            let (table, seconds) = (&waiting.table.name, SNAPSHOT_FLUSH_TIMEOUT.as_secs());
            return Err(Error::deadline(format!("table '{table}' was not flushed within {seconds} s: see `stele admin status`")));
        }
        node.progress.set(id, format!("flushing table '{}'", waiting.table.name));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The snapshots of the procedure's newest cut, unless that is void.
fn snapshots_of(state: &ClusterState, id: ProcedureId, cut: &ClusterState, tables: &[TableId]) -> Result<Snapshots> {
    let running = state.cluster_operations().find(|(running, _)| *running == id);
    let Some((_, ClusterOperation::Backup { snapshots, .. })) = running else { return Err(Error::unavailable("the backup has ended")) };
    let taken: Snapshots = snapshots.iter().filter_map(|id| Some((*id, state.snapshots.get(id)?.clone()))).collect();
    for (index, table) in tables.iter().enumerate() {
        let is_whole = |snapshot: &TableSnapshot| snapshot.stage == SnapshotStage::Ready && !state.tables.contains_key(table);
        let is_same = state.tables.contains_key(table) && state.history_of(*table) == cut.history_of(*table);
        if !taken.get(index).is_some_and(|(_, snapshot)| snapshot.table.id == *table && (is_same || is_whole(snapshot))) {
            let name = cut.tables.get(table).map(|table| table.name.as_str()).unwrap_or_default();
            return Err(Error::refused(format!("table '{name}' was removed or rewound")));
        }
    }
    Ok(taken)
}

async fn capture(procedures: &Procedures, snapshots: Snapshots, caps: &Caps, cut: &mut Cut) -> Result<BTreeMap<ProcedureId, Captured>> {
    let read = |(id, snapshot): (ProcedureId, Arc<TableSnapshot>)| async move {
        (id, Captured::read(procedures, id, &snapshot, caps.get(&snapshot.table.id)).await, snapshot)
    };
    let (mut reads, mut captured) = (stream::iter(snapshots).map(read).buffer_unordered(MAX_CONCURRENT_TABLES), BTreeMap::new());
    while let Some((id, outcome, snapshot)) = reads.next().await {
        match outcome {
            Err(e) if e.kind == ErrorKind::Corrupt => cut.omit(&snapshot.table, snapshot.name.as_deref(), &e.message),
            outcome => drop(captured.insert(id, outcome?)),
        }
    }
    Ok(captured)
}
