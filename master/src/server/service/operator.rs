//! Clients' commands: reads what a restore needs, and marks the commands that `system.changes` records.

use crate::backup;
use crate::server::backups::requests;
use crate::server::node::Node;
use crate::server::{members, migrate, submit};
use crate::state::TableRestore;
use common::schema::TableSpec;
use common::{Error, Result};
use protocol::catalog::{Author, COMMITS_ENABLED, RecordWrite};
use protocol::rpc::master::{BackupCommand, Command, Reply, TableAdminCommand};
use std::sync::Arc;

/// Carries out a client's command.
///
/// # Errors
/// Those of the command.
pub(super) async fn execute(node: &Arc<Node>, mut command: Command) -> Result<Reply> {
    migrate::migrate(node).await?;
    if let Command::Backups { action } = command.without_author() {
        let author = if let Command::By { author, .. } = &command { author.clone() } else { Author::default() };
        return cluster_backups(node, action.clone(), author).await;
    }
    if matches!(command.without_author(), Command::EnableCommits) {
        return submit::submit(node, Command::write_records(vec![RecordWrite::put(COMMITS_ENABLED, &true)?])).await;
    }
    if !matches!(command.plain(), Command::TableAdmin { action: TableAdminCommand::Ddl(_) }) {
        command.declared_specs().into_iter().try_for_each(|spec| refuse_new_constraints(node, spec))?;
    }
    let (author, what) = match command {
        Command::By { author, what, .. } => (author, *what),
        plain => return submit::submit(node, plain).await,
    };
    let what = match what {
        Command::RemoveMaster { node: id } => return remove_master(node, id, author).await,
        Command::RestoreTable { location, name, allow_unprotected, .. } => {
            node.check_leads()?;
            let contents = Box::new(backup::read(&location).await?);
            contents.restore(
                location,
                node.backup_key_file(),
                TableRestore::new(&node.cluster, &node.state().state, name, allow_unprotected),
            )?
        }
        other => other,
    };
    submit::submit(node, Command::By { author, audited: what.is_recorded(), what: Box::new(what) }).await
}

async fn cluster_backups(node: &Arc<Node>, action: BackupCommand, author: Author) -> Result<Reply> {
    if let BackupCommand::CheckReplace { table, name, source } = action {
        Box::pin(requests::check_replace(node, &table, name, source)).await?;
        return Ok(Reply::Done { catalog: node.state().state.version });
    }
    let what = Box::new(Box::pin(requests::prepare(node, action)).await?);
    submit::submit(node, Command::By { author, what, audited: true }).await
}

/// Only `ALTER TABLE` checks the existing rows against a new `CHECK` or `UNIQUE`.
fn refuse_new_constraints(node: &Node, spec: &TableSpec) -> Result<()> {
    if spec.table_constraints.is_empty() {
        return Ok(());
    }
    let Some(old) = node.state().state.table_named(&spec.name).map(|table| table.spec.with_column_changes(spec)) else { return Ok(()) };
    match spec.sql_constraints().find(|rule| !old.table_constraints.contains(rule)) {
        Some(rule) => Err(Error::refused(format!("table '{}': only ALTER TABLE can add the constraint '{}'", spec.name, rule.name))),
        None => Ok(()),
    }
}

/// Removes a master and records that. A leader that removes itself cannot commit afterwards, so it makes the record first.
async fn remove_master(node: &Arc<Node>, id: u64, author: Author) -> Result<Reply> {
    if id == node.id && node.control.has_other_voters() {
        members::check_remaining_voters(node, id)?;
        record_removal(node, id, author).await;
        return members::remove(node, id).await;
    }
    let reply = members::remove(node, id).await?;
    record_removal(node, id, author).await;
    Ok(reply)
}

async fn record_removal(node: &Arc<Node>, id: u64, author: Author) {
    let record = Command::By { author, what: Box::new(Command::RemoveMaster { node: id }), audited: true };
    if let Err(e) = submit::submit(node, record).await {
        tracing::warn!(node = id, error = %e, "cannot record the removal of a master in system.changes");
    }
}
