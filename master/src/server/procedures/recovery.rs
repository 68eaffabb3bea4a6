//! Recovery tasks of the leader: frees tablets of a lost WAL, and compares derived tables with the manifests of their tablets.

use crate::entry::{Change, TabletRuns};
use crate::server::in_flight::Task;
use crate::server::node::Node;
use crate::state::{ClusterState, Tablet};
use common::Result;
use common::ids::{Incarnation, ServerId, TableId, TabletId};
use common::time::Micros;
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::master::{LostWrites, Reply};
use storage::format::{LogName, Manifest};
use storage::procedures::{Procedures, is_wal_damaged, newest_manifest};

/// Manifests that are read concurrently.
const MAX_CONCURRENT_READS: usize = 16;

/// The tasks that can run now.
pub(super) fn due(node: &Node) -> Vec<Task> {
    let soft_state = node.soft_state();
    let index = soft_state.index();
    let abandoning = index.waiting().filter(|(_, tablet)| tablet.is_abandoning_wal()).map(|(id, _)| Task::AbandonWal(id));
    let unverified = index.awaited().filter(|(id, derived)| derived.unverified && index.of_table(*id).all(|(_, tablet)| tablet.open));
    abandoning.chain(unverified.map(|(id, _)| Task::Resync(id))).collect()
}

/// Writes a tablet's manifest without its lost WAL.
pub(super) async fn abandon_wal(node: &Node, procedures: &Procedures, id: TabletId) -> Result<()> {
    let applied = node.state();
    let Some(tablet) = applied.state.tablets.get(&id).filter(|tablet| tablet.is_abandoning_wal()) else { return Ok(()) };
    let published = applied.state.derived.get(&tablet.table).map(|derived| derived.version);
    let needed = newest_manifest(&node.store, id).await?.and_then(|manifest| manifest.needed_wal());
    let is_lost = |wal| is_on_volume(tablet, wal) || lacks_tail(&applied.state, tablet, wal);
    // A derived table is recomputed, because the lost tail may hold a part of a published run.
    let has_lost = if published.is_none() && needed.is_some_and(|wal| lacks_tail(&applied.state, tablet, wal)) {
        procedures.abandon_wal_tail(id, tablet.epoch, is_lost).await?
    } else {
        procedures.abandon_wal(id, tablet.epoch, is_lost, published).await?
    };
    tracing::warn!(tablet = id.0, has_lost, "gave up the WAL of a tablet; it continues from the object store");
    node.change(Change::WalAbandoned { tablet: id, epoch: tablet.epoch, has_lost }).await
}

/// Commits the versions and runs that the tablets of a derived table have. A tablet writes them to its manifest when it opens.
pub(super) async fn resync(node: &Node, table: TableId) -> Result<()> {
    let applied = node.state();
    let Some(known) = applied.state.derived.get(&table).map(|derived| derived.version) else { return Ok(()) };
    if applied.state.tablets_of(table).any(|(_, tablet)| !tablet.open) {
        return Ok(());
    }
    let tablets: Vec<TabletId> = applied.state.tablets_of(table).map(|(id, _)| id).collect();
    let mut found = TabletRuns { version: known, applied: Vec::new(), staged: Vec::new() };
    for manifest in manifests(node, tablets).await?.into_iter().flatten() {
        found.version = found.version.max(manifest.applied);
        found.applied.extend(manifest.applied_runs.iter().filter(|(_, version)| *version > known));
        found.staged.extend(manifest.staged.iter().map(|staged| staged.run));
    }
    found.applied.sort_unstable();
    found.applied.dedup();
    found.staged.sort_unstable();
    found.staged.dedup();
    if found.version > known {
        tracing::info!(table = table.0, from = known.0, to = found.version.0, "a derived table continues from the version of its tablets");
    }
    node.change(Change::Resynced { table, found }).await
}

/// See [`Command::ListLostWrites`](protocol::rpc::master::Command::ListLostWrites).
pub(in crate::server) async fn lost_writes(node: &Node, server: ServerId) -> Result<Reply> {
    node.read_index.confirm_leadership().await?;
    let applied = node.state();
    let damaged = damaged_wals(node, &applied.state, server).await?;
    let waiting = applied.state.tablets_without_wal(server, &damaged)?;
    let manifests = manifests(node, waiting.iter().map(|(id, _)| *id).collect()).await?;
    let describe = |((id, tablet), manifest): (&(TabletId, &Tablet), Option<Manifest>)| {
        let published = applied.state.derived.get(&tablet.table).map(|derived| derived.version);
        let tail_only = manifest.as_ref().and_then(Manifest::needed_wal).is_some_and(|wal| lacks_tail(&applied.state, tablet, wal));
        let damaged = damaged.iter().find(|(of, _)| of == id).map(|(_, incarnation)| *incarnation);
        let is_lost = |wal| tail_only || damaged.is_some() || is_on_volume(tablet, wal);
        let lacks_writes = |m: &Manifest| m.needed_wal().is_some_and(is_lost) && published != Some(m.applied);
        let lost_after: Option<Micros> = manifest.filter(lacks_writes).map(|manifest| manifest.highest_timestamp);
        LostWrites { tablet: *id, table: tablet.table, lost_after, tail_only: tail_only && published.is_none(), damaged }
    };
    Ok(Reply::LostWrites { tablets: waiting.iter().zip(manifests).map(describe).collect() })
}

/// The tablets that cannot replay a server's WAL in the object store, each with the incarnation of that WAL.
async fn damaged_wals(node: &Node, state: &ClusterState, server: ServerId) -> Result<Vec<(TabletId, Incarnation)>> {
    let may_need = |tablet: &Tablet| tablet.logs.iter().any(|wal| state.end_of_unreplayed(tablet, server, wal.incarnation).is_some());
    let closed = Vec::from_iter(state.tablets.iter().filter(|(_, tablet)| may_need(tablet)).map(|(id, _)| *id));
    let mut damaged = Vec::new();
    for manifest in manifests(node, closed).await?.into_iter().flatten() {
        let Some(wal) = manifest.needed_wal().filter(|wal| wal.server == server) else { continue };
        let end = state.tablets.get(&manifest.tablet).and_then(|tablet| state.end_of_unreplayed(tablet, server, wal.incarnation));
        if let Some(end) = end
            && is_wal_damaged(&node.store, &manifest, end).await?
        {
            damaged.push((manifest.tablet, wal.incarnation));
        }
    }
    Ok(damaged)
}

fn lacks_tail(state: &ClusterState, tablet: &Tablet, log: LogName) -> bool {
    tablet.logs.iter().any(|wal| (wal.server, wal.incarnation) == (log.server, log.incarnation) && state.is_seal_overdue(wal))
}

fn is_on_volume(tablet: &Tablet, wal: LogName) -> bool {
    !tablet.has_object_wal(wal.server, wal.incarnation)
}

/// The newest manifests, in the order of `tablets`.
async fn manifests(node: &Node, tablets: Vec<TabletId>) -> Result<Vec<Option<Manifest>>> {
    let store = node.store.clone();
    let read = move |tablet| {
        let store = store.clone();
        async move { newest_manifest(&store, tablet).await }
    };
    futures::stream::iter(tablets).map(read).buffered(MAX_CONCURRENT_READS).try_collect().await
}
