//! What operators see: the committed state together with what servers report.

pub(super) mod telemetry;
#[cfg(test)]
mod tests;

use super::node::Node;
use crate::policy::SoftState;
use crate::state::{ClusterState, Step, TableOperation, TableProcedure, TableStep, Tablet, TabletProcedure};
use bytes::Bytes;
use common::ids::{ProcedureId, ServerId, TableId, TabletId};
use protocol::catalog::erasure::LEDGER_KEY;
use protocol::rpc::master::telemetry::DamagedTablet;
use protocol::rpc::master::{Load, ProcedureView, Reply, ServerView, TableSource, TabletState, TabletView};
use std::collections::BTreeMap;

/// See [`Command::ListServers`](protocol::rpc::master::Command::ListServers).
pub(super) fn servers(node: &Node) -> Reply {
    Reply::Servers { servers: all_servers(node).into_iter().filter(is_listed).collect() }
}

/// The servers that [`servers`] leaves out, and that died recently without a graceful stop.
fn dead_servers(node: &Node) -> Vec<ServerView> {
    let now = node.now();
    let crashed = |view: ServerView| {
        let contact = node.telemetry.last_contact(view.id, view.incarnation, now)?;
        contact.is_recent_crash().then_some(ServerView { silent_ms: Some(contact.silent_ms), ..view })
    };
    all_servers(node).into_iter().filter(|view| !is_listed(view)).filter_map(crashed).collect()
}

/// A stopped server is listed only while tablets need it.
fn is_listed(view: &ServerView) -> bool {
    view.live || view.tablets > 0 || view.waiting_tablets > 0
}

/// Takes the soft state's lock for one server or tablet at a time, so that heartbeats never wait for the whole list.
fn all_servers(node: &Node) -> Vec<ServerView> {
    let (applied, now) = (node.state(), node.now());
    let state = &applied.state;
    let mut views: BTreeMap<ServerId, ServerView> = BTreeMap::new();
    for (id, server) in &state.servers {
        let contact = node.telemetry.last_contact(*id, server.incarnation, now);
        let soft_state = node.soft_state();
        let seen = soft_state.report_of(*id, server.incarnation);
        let silent = seen.map(|seen| now.monotonic.saturating_sub(seen.at.monotonic).as_millis() as u64);
        let view = ServerView {
            id: *id,
            incarnation: server.incarnation,
            live: server.live,
            address: server.address.clone(),
            draining: server.draining || seen.is_some_and(|seen| seen.report.leaving),
            tablets: 0,
            bytes: 0,
            load: Load::default(),
            requests: seen.map_or(0, |seen| seen.report.requests),
            silent_ms: silent,
            waiting_tablets: 0,
            stats: contact.and_then(|contact| contact.stats),
            stage_worker: seen.filter(|_| server.live).and_then(|seen| Some(seen.report.stage_worker.as_ref()?.status.clone())),
            damaged: Vec::new(),
            zone: seen.and_then(|seen| seen.report.wal.zone.clone()),
            wal_replicas: seen.and_then(|seen| seen.report.wal.replicas.clone()),
        };
        views.insert(*id, view);
    }
    for (id, tablet) in &state.tablets {
        let unsealed = tablet.logs.iter().find(|wal| tablet.owner.is_none() && state.is_seal_overdue(wal)).map(|wal| wal.server);
        if let Some(view) = tablet.waits_for_server().or(unsealed).and_then(|server| views.get_mut(&server)) {
            view.waiting_tablets += 1;
        }
        let Some(view) = tablet.owner.and_then(|(server, _)| views.get_mut(&server)) else { continue };
        view.tablets += 1;
        let soft_state = node.soft_state();
        if let Some(report) = soft_state.report_on(*id, tablet) {
            view.bytes += report.bytes;
            view.load.reads += report.load.reads;
            view.load.writes += report.load.writes;
            let damaged = report.storage.and_then(|storage| Some((storage.first_damaged?, storage.damaged_objects)));
            view.damaged.extend(damaged.map(|(first, objects)| DamagedTablet { table: tablet.table, tablet: *id, objects, first }));
        }
    }
    views.into_values().collect()
}

/// See [`Command::ListTablets`](protocol::rpc::master::Command::ListTablets).
pub(super) fn tablets(node: &Node, table: Option<TableId>, after: Option<&(String, Bytes)>, limit: usize) -> Reply {
    let applied = node.state();
    let state = &applied.state;
    let mut found: Vec<_> = (state.tablets.iter())
        .filter(|(_, t)| table.map_or_else(|| state.live_table(t.table).is_some(), |only| only == t.table))
        .map(|(id, t)| (state.tables.get(&t.table).map_or("", |table| table.name.as_str()), &t.range.start, *id, t))
        .filter(|(name, start, ..)| after.is_none_or(|(table, key)| (*name, *start) > (table.as_str(), key)))
        .collect();
    found.sort_unstable_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)));
    let more = found.len() > limit;
    found.truncate(limit);
    let tablets = found.into_iter().map(|(_, _, id, tablet)| tablet_view(state, &node.soft_state(), id, tablet)).collect();
    Reply::Tablets { tablets, more }
}

fn tablet_view(state: &ClusterState, soft_state: &SoftState, id: TabletId, tablet: &Tablet) -> TabletView {
    let report = soft_state.report_on(id, tablet);
    let step = tablet.procedure.and_then(|p| state.procedures.get(&p)).map(|p| p.step);
    let failure = match (tablet.owner, report.map(|r| &r.state)) {
        (Some(_), Some(TabletState::Failed { reason })) => Some(reason.clone()),
        _ => None,
    };
    let standing = match (tablet.owner, &failure) {
        (None, _) => "waiting".to_owned(),
        (Some(_), Some(reason)) => format!("failed: {reason}"),
        (Some(_), _) if step == Some(Step::Closing) => "closing".to_owned(),
        (Some(_), _) if tablet.open => "open".to_owned(),
        (Some(_), _) => "opening".to_owned(),
    };
    TabletView {
        id,
        table: tablet.table,
        name: state.tables.get(&tablet.table).map(|t| t.name.clone()).unwrap_or_default(),
        range: tablet.range.clone(),
        epoch: tablet.epoch,
        server: tablet.owner.map(|(server, _)| server),
        state: standing,
        failure,
        bytes: report.map_or(0, |r| r.bytes),
        load: report.map(|r| r.load).unwrap_or_default(),
        procedure: tablet.procedure,
        waits_for_server: tablet.waits_for_server(),
        storage: report.and_then(|r| r.storage),
    }
}

/// See [`Command::ListProcedures`](protocol::rpc::master::Command::ListProcedures).
pub(super) fn procedures(node: &Node) -> Reply {
    let applied = node.state();
    let state = &applied.state;
    let past = state.past.iter().map(|p| {
        let step = if p.error.is_some() { "failed" } else { "done" };
        ProcedureView { step: step.into(), error: p.error.clone(), ended_at: Some(p.ended_at), ..view(p.id, &p.was) }
    });
    let copies = state.copies.iter().map(|(id, p)| match p.new_table().is_some_and(|table| state.is_quarantined(table.id)) {
        true => ProcedureView { step: "erasing".into(), ended_at: None, ..table_view(node, *id, p) },
        false => table_view(node, *id, p),
    });
    let mut all: Vec<_> = past.chain(state.procedures.iter().map(|(id, p)| view(*id, p))).chain(copies).collect();
    all.extend(state.maintenance_views());
    all.sort_by_key(|p| p.id);
    Reply::Procedures { procedures: all }
}

/// What holds data outside the catalog's tables and the named snapshots.
pub(super) fn leftovers(node: &Node) -> Reply {
    let applied = node.state();
    let stopped_servers = applied.state.servers.iter().filter(|(_, server)| !server.live).map(|(id, _)| *id).collect();
    Reply::Leftovers { pending: applied.state.pending_leftovers() as u64, stopped_servers }
}

fn view(id: ProcedureId, under_way: &TabletProcedure) -> ProcedureView {
    let step = match under_way.step {
        Step::Choosing => "choosing",
        Step::Closing => "closing",
        Step::Deriving => "deriving",
    };
    ProcedureView {
        id,
        what: under_way.procedure.to_string(),
        why: under_way.why.clone(),
        step: step.into(),
        progress: None,
        error: None,
        begun_at: under_way.begun_at,
        ended_at: None,
        made: under_way.makes.clone(),
    }
}

/// Warns of a table backup whose ledger is not encrypted. The key file is a setting, which the replicated state does not know.
fn ledger_warning(node: &Node, procedure: &TableProcedure) -> Option<&'static str> {
    let TableOperation::Backup { source, .. } = &procedure.what else { return None };
    let (TableSource::Table { table } | TableSource::Snapshot { table, .. } | TableSource::At { table, .. }) = source;
    let applied = node.state();
    let key = applied.state.records.get(LEDGER_KEY).filter(|key| procedure.ended_at.is_none_or(|end| key.written_at <= end));
    let has_ledger = match applied.state.table_named(table) {
        Some(table) => (key.is_some() && table.spec.subject.is_some()) || !table.imported_erasures.is_empty(),
        None => key.is_some(),
    };
    (has_ledger && procedure.error.is_none() && node.backup_key_file().is_none())
        .then_some("; warning: a reader of this backup can test who was erased: set the masters' backup_key_file to encrypt its ledger")
}

fn table_view(node: &Node, id: ProcedureId, p: &TableProcedure) -> ProcedureView {
    let step = match (p.ended_at, &p.error, p.step) {
        (Some(_), Some(_), _) => "failed",
        (Some(_), None, _) => "done",
        (None, _, TableStep::Flushing) => "flushing",
        (None, _, TableStep::Copying) => "copying",
    };
    ProcedureView {
        id,
        what: p.describe() + ledger_warning(node, p).unwrap_or_default(),
        why: p.why.clone(),
        step: step.into(),
        progress: node.progress.of(id).filter(|_| p.is_under_way()),
        error: p.error.clone(),
        begun_at: p.begun_at,
        ended_at: p.ended_at,
        made: p.makes().iter().map(|part| part.tablet).collect(),
    }
}

/// See [`Command::ListSnapshots`](protocol::rpc::master::Command::ListSnapshots).
pub(super) fn snapshots(node: &Node) -> Reply {
    let applied = node.state();
    let state = &applied.state;
    let named = |id: &TableId| state.live_table(*id).map(|t| t.name.clone());
    let schedules = state.schedules.iter().filter_map(|(id, schedule)| Some((named(id)?, *schedule)));
    Reply::Snapshots { snapshots: state.snapshot_views(), schedules: schedules.collect() }
}
