mod alerts;
mod opening;

use super::node::Node;
use super::{admin, backups, members};
use crate::entry::{Change, Operation};
use crate::state::TableRestore;
use crate::state::{ClusterState, Ledger};
use crate::{backup, state, upgrade};
use common::envelope::AsJson;
use common::ids::{ClaimId, TableId};
use common::schema::TableKind;
use common::time::Timing;
use common::{Error, Result};
use protocol::catalog::ddl::is_load_turn_key;
use protocol::catalog::{RecordWrite, series_records, table_state};
use protocol::connectors::PROGRESS;
use protocol::rpc::master::{Command, Reply};
use std::sync::Arc;

/// Carries out one command.
///
/// # Errors
/// See [`Command`]; `Unavailable` if this node does not lead.
pub(super) async fn submit(node: &Arc<Node>, command: Command) -> Result<Reply> {
    let command = without_telemetry_author(command);
    match command {
        Command::Telemetry(request) => admin::telemetry::answer(node, request).await,
        Command::GetCatalog { version_only } => {
            node.read_index.confirm_leadership().await?;
            Ok(if version_only { done(node) } else { Reply::Catalog(Box::new(state::catalog(&node.state().state))) })
        }
        Command::KeepClaims { claims } => keep_claims(node, &claims),
        Command::ReportPods { pods } => {
            node.check_leads()?;
            node.runner_reports.report_pods(pods, node.clock.monotonic()).map(|()| done(node))
        }
        Command::ExchangeReports { runner, reports, wanted, loads } => {
            node.check_leads()?;
            let owners = node.runner_reports.assign(&runner, loads, node.clock.monotonic());
            let (reports, pods) = node.runner_reports.exchange(&runner, reports, &wanted, node.clock.monotonic());
            Ok(Reply::Reports { reports, pods, owners })
        }
        Command::OpenIngest { name, ingest } => open_ingest(node, &name, &ingest).await,
        Command::CloseIngest { ingest } => close_ingest(node, &ingest).await,
        Command::NewMaster { cluster } => members::number(node, cluster).await,
        Command::JoinMaster { node: id, address } => members::join(node, id, address).await,
        Command::RemoveMaster { node: id } => members::remove(node, id).await,
        Command::ListMasters => {
            node.read_index.confirm_leadership().await?;
            Ok(members::list(node))
        }
        Command::ListServers => seen(node, admin::servers).await,
        Command::ListTablets { table, after, limit } => {
            node.read_index.confirm_leadership().await?;
            admin::telemetry::off_thread(node, move |node| Ok(admin::tablets(node, table, after.as_ref(), limit as usize))).await
        }
        Command::ListProcedures => seen(node, admin::procedures).await,
        Command::ListLeftovers => seen(node, admin::leftovers).await,
        Command::ListLostWrites { server } => super::procedures::recovery::lost_writes(node, server).await,
        Command::ListSnapshots => seen(node, admin::snapshots).await,
        Command::RestoreTable { location, name, allow_unprotected, .. } => {
            node.check_leads()?;
            let found = backup::read(&location).await?;
            let restore = found.restore(
                location,
                node.backup_key_file(),
                TableRestore::new(&node.cluster, &node.state().state, name, allow_unprotected),
            )?;
            commit(node, restore).await
        }
        Command::Deletable { home, epoch, objects } => {
            node.read_index.confirm_leadership().await?;
            Ok(Reply::Deletable { objects: node.state().state.deletable(home, epoch, &objects)? })
        }
        // At each opening a tablet says what it names; mostly that is known, and costs no entry.
        Command::NarrowPins { ref referrer, ref objects } if node.state().state.pins.is_narrow(referrer, objects) => {
            node.check_leads()?;
            Ok(done(node))
        }
        // The leader has nothing to plan after a cut.
        command if matches!(command.plain(), Command::Cuts(_)) => Ok(node.propose(Operation::Command(AsJson(command))).await?.1),
        command => commit(node, command).await,
    }
}

/// Takes a telemetry request out of [`Command::By`], which would be committed. Other commands are unchanged.
fn without_telemetry_author(command: Command) -> Command {
    match command {
        Command::By { author, what, audited } => match without_telemetry_author(*what) {
            telemetry @ Command::Telemetry(_) => telemetry,
            other => Command::By { author, what: Box::new(other), audited },
        },
        other => other,
    }
}

/// What this node sees as the leader.
async fn seen(node: &Arc<Node>, look: fn(&Node) -> Reply) -> Result<Reply> {
    node.read_index.confirm_leadership().await?;
    admin::telemetry::off_thread(node, move |node| Ok(look(node))).await
}

/// Commits a command. One that creates, alters or drops a table, or gives a number that lives elsewhere, is answered only
/// once the object store has a copy of it.
async fn commit(node: &Node, command: Command) -> Result<Reply> {
    node.telemetry.check_gateways(node.clock.monotonic(), upgrade::check_gateway)?;
    if let Command::BackupTable { location, .. } = command.plain() {
        check_backup(node, location).await?;
    }
    if let Command::Begin { procedure } = command.plain() {
        opening::wait(node, procedure).await?;
    }
    let is_progress = |write: &RecordWrite| {
        [PROGRESS, series_records::PREFIX, table_state::PREFIX, table_state::REQUEST_PREFIX, ClusterState::TEST_RESULTS_PREFIX]
            .iter()
            .any(|prefix| write.key.starts_with(prefix))
            || is_load_turn_key(&write.key)
    };
    let writes_records = matches!(command.without_author(), Command::WriteRecords { writes, .. } if !writes.iter().all(is_progress));
    let alters = matches!(
        command.plain(),
        Command::CreateTable { .. }
            | Command::ChangeTable { .. }
            | Command::CreateSeed { .. }
            | Command::DropTable { .. }
            | Command::ApplyDefinitions { .. }
            | Command::Promote { .. }
            | Command::DropEnvironment { .. }
            | Command::ReleaseTable { .. }
            | Command::ExpireSamples(_)
            | Command::ProtectTable { .. }
            | Command::DropSnapshot { .. }
            | Command::ScheduleSnapshots { .. }
            | Command::TableAdmin { .. }
            | Command::Backups { .. }
            | Command::RegisterServer
    );
    let raises = matches!(command.plain(), Command::Raise { .. });
    let gate = if alters || raises { Some(node.alert_gate.lock().await) } else { None };
    let (command, permit) = node.admission.admit(command, &node.applied, node.clock.now()).await?;
    if alters {
        alerts::settle_dropped(node, &command).await?;
    }
    let before = node.state();
    let (index, reply) = node.batcher.propose(command).await?;
    drop((permit, gate));
    node.wake.notify_one();
    if alters || writes_records {
        if Ledger::differs(&before.state, &node.state().state) {
            backups::ledger::wait(node, index).await;
        }
        node.checkpointer.wait(index).await?;
    }
    Ok(reply)
}

/// A repeated request finds the objects of its own procedure at the location; the state machine answers it.
async fn check_backup(node: &Node, location: &str) -> Result<()> {
    node.check_leads()?;
    if node.state().state.backup_under_way(location).is_some() {
        return Ok(());
    }
    backup::check_destination(location, &node.policy).await
}

fn done(node: &Node) -> Reply {
    Reply::Done { catalog: node.state().state.version }
}

fn keep_claims(node: &Node, claims: &[ClaimId]) -> Result<Reply> {
    node.check_leads()?;
    let (applied, now) = (node.state(), node.now());
    let (live, ended): (Vec<ClaimId>, Vec<ClaimId>) = claims.iter().copied().partition(|id| applied.state.claims.contains_key(id));
    let mut soft_state = node.soft_state();
    live.into_iter().for_each(|id| soft_state.keep_claim(id, now));
    drop(soft_state);
    if ended.is_empty() {
        return Ok(done(node));
    }
    let ended: Vec<_> = ended.iter().map(ToString::to_string).collect();
    Err(Error::refused(format!("claims that have ended: {}; their runs were aborted", ended.join(", "))))
}

/// Each renewal is in the leader's memory only; that a table has an open ingest, and that it has none any more, is committed.
async fn open_ingest(node: &Node, name: &str, ingest: &str) -> Result<Reply> {
    node.check_leads()?;
    let applied = node.state();
    let table = applied.state.table_named(name).ok_or_else(|| Error::not_found(format!("table '{name}' does not exist")))?;
    if table.kind != TableKind::Raw {
        return Err(Error::invalid(format!("table '{name}' is not raw: only raw tables accept a bulk ingest")));
    }
    node.soft_state().keep_ingest(ingest, table.id, node.now());
    commit_ingests(node).await
}

async fn close_ingest(node: &Node, ingest: &str) -> Result<Reply> {
    node.check_leads()?;
    node.soft_state().end_ingest(ingest);
    commit_ingests(node).await
}

async fn commit_ingests(node: &Node) -> Result<Reply> {
    let state = node.state();
    let mut open = node.soft_state().ingesting(Timing::current().ingest_ttl, node.now());
    open.retain(|table: &TableId| state.state.tables.contains_key(table));
    if open != state.state.ingesting {
        node.change(Change::Ingesting(open)).await?;
    }
    Ok(done(node))
}
