//! Operator commands: refuses those that need a [`Feature`] during a rolling upgrade, and turns on audits and undo records after it.

use crate::backup;
use crate::server::backups::requests;
use crate::server::features::Feature;
use crate::server::node::Node;
use crate::server::{members, submit};
use crate::state::{TableRestore, declared_specs};
use common::schema::{TableKind, TableSpec};
use common::{Error, Result};
use protocol::catalog::COMMITS_ENABLED;
use protocol::catalog::erasure::LINEAGE_ENABLED;
use protocol::catalog::{Author, RecordWrite, indexes};
use protocol::connectors::DEFINITIONS;
use protocol::environment::undo;
use protocol::rpc::master::{BackupCommand, Command, Maintenance, Reply, TableAdminCommand, TableSource};
use std::sync::Arc;

const USE_DDL: &str = "use SQL DDL, a project name, constraints, or column drops and renames";
const USE_BIGTABLE_ADMIN: &str = "use the Bigtable admin API or its table settings";

/// Carries out a client's command.
///
/// # Errors
/// Those of the command; `FailedPrecondition` for a flush, a compaction or a spec that an older server cannot handle.
pub(super) async fn execute(node: &Arc<Node>, mut command: Command) -> Result<Reply> {
    if let Command::Backups { action } = command.without_author() {
        let author = if let Command::By { author, .. } = &command { author.clone() } else { Author::default() };
        return cluster_backups(node, action.clone(), author).await;
    }
    if matches!(command.without_author(), Command::EnableCommits) {
        Feature::Commits.require(node, "commit to several tablets").await?;
        return submit::submit(node, Command::write_records(vec![RecordWrite::put(COMMITS_ENABLED, &true)?])).await;
    }
    check_command(node, &command).await?;
    let is_ddl = matches!(command.plain(), Command::TableAdmin { action: TableAdminCommand::Ddl(_) });
    for spec in declared_specs(&mut command) {
        if !is_ddl {
            refuse_new_constraints(node, spec)?;
        }
        check_spec(node, spec).await?;
        // An ordinary `CREATE TABLE` must work during an upgrade. The gateway tells its client.
        if !spec.sql_types.is_empty() && !has_sql_types(node).await {
            spec.sql_types.clear();
        }
    }
    enable_undo(node, &command).await?;
    let (author, what) = match command {
        Command::By { author, what, .. } => (author, *what),
        plain => return submit::submit(node, plain).await,
    };
    let what = match what {
        Command::RemoveMaster { node: id } => return remove_master(node, id, author).await,
        Command::RestoreTable { location, name, allow_unprotected, .. } => {
            node.check_leads()?;
            let contents = Box::new(backup::read(&location).await?);
            check_spec(node, &contents.table.spec).await?;
            if !contents.table.lineage.is_empty() || !contents.table.former_inputs.is_empty() {
                Feature::Lineage.require(node, "restore a table with copied rows").await?;
            }
            if contents.table.last_dropped_family.is_some() {
                Feature::BigtableAdmin.require(node, "restore a table with settings of the Bigtable API").await?;
            }
            if contents.definition.is_some() || contents.table.kind == TableKind::System || !contents.table.former_columns.is_empty() {
                Feature::TableSettings.require(node, "restore this table").await?;
            }
            contents.restore(
                location,
                node.backup_key_file(),
                TableRestore::new(&node.cluster, &node.state().state, name, allow_unprotected),
            )?
        }
        other => other,
    };
    let audited = what.is_recorded() && can_audit(node, &author).await;
    submit::submit(node, Command::By { author, what: Box::new(what), audited }).await
}

async fn cluster_backups(node: &Arc<Node>, action: BackupCommand, author: Author) -> Result<Reply> {
    Feature::ClusterBackups.require(node, "use cluster backups").await?;
    if let BackupCommand::CheckReplace { table, name, source } = action {
        Box::pin(requests::check_replace(node, &table, name, source)).await?;
        return Ok(Reply::Done { catalog: node.state().state.version });
    }
    if matches!(action, BackupCommand::RestoreTable { .. }) {
        // The restored manifests may have seq caps.
        Feature::TableSettings.require(node, "restore a table").await?;
        // The restore's warnings need undo records. An upgraded cluster turns on SSTable version 5 together with them.
        turn_on_undo(node).await?;
        turn_on_lineage(node).await?;
    }
    let what = Box::new(Box::pin(requests::prepare(node, action)).await?);
    submit::submit(node, Command::By { author, what, audited: true }).await
}

/// Turns on undo records, grace periods and lineage before the first change that may need them, if all masters can keep them.
async fn enable_undo(node: &Arc<Node>, command: &Command) -> Result<()> {
    let alters = matches!(
        command.plain(),
        Command::ApplyDefinitions { .. }
            | Command::Promote { .. }
            | Command::ChangeTable { .. }
            | Command::DropTable { .. }
            | Command::RestoreTable { .. }
            | Command::CloneTable { source: TableSource::Snapshot { .. } | TableSource::At { .. }, .. }
            | Command::TableAdmin { .. }
    );
    let is_raw = |name: &str| node.state().state.table_named(name).is_none_or(|table| table.kind == TableKind::Raw);
    let alters = alters || matches!(command.plain(), Command::BackupTable { source: TableSource::Table { table }, .. } if !is_raw(table));
    if alters {
        turn_on_undo(node).await?;
    }
    if matches!(command, Command::By { .. }) && (alters || matches!(command.plain(), Command::CreateTable { .. })) {
        turn_on_lineage(node).await?;
    }
    Ok(())
}

/// The tables that exist by then have an incomplete lineage.
async fn turn_on_lineage(node: &Arc<Node>) -> Result<()> {
    if node.state().state.records.contains_key(LINEAGE_ENABLED) || Feature::Lineage.obstacle(node).await.is_some() {
        return Ok(());
    }
    submit::submit(node, Command::write_records(vec![RecordWrite::put(LINEAGE_ENABLED, &true)?])).await.map(drop)
}

async fn turn_on_undo(node: &Arc<Node>) -> Result<()> {
    if node.state().state.records.contains_key(undo::ENABLED) {
        return Ok(());
    }
    if Feature::Undo.obstacle(node).await.is_some() {
        tracing::warn!("not all masters are known to be upgraded; this change has no undo record and no grace period");
        return Ok(());
    }
    submit::submit(node, Command::write_records(vec![RecordWrite::put(undo::ENABLED, &true)?])).await.map(drop)
}

async fn check_command(node: &Node, command: &Command) -> Result<()> {
    if let Command::WriteRecords { writes, .. } = command.without_author() {
        Feature::Records.require(node, "change tokens, policies or subjects").await?;
        if writes.iter().any(|write| write.key.starts_with(indexes::RECORDS)) {
            Feature::TableSettings.require(node, "create an index").await?;
        }
        if writes.iter().any(|write| write.key.starts_with(DEFINITIONS)) {
            Feature::BigtableAdmin.require(node, "deploy sources or exports").await?;
            check_releases(node, "this uses connectors").await?;
        }
    }
    let (feature, action) = match command.plain() {
        Command::Maintain { work: Maintenance::Scrub, .. } => (Feature::Scrubs, "scrub"),
        Command::Maintain { .. } => (Feature::Maintenance, "flush or compact"),
        Command::TableAdmin { action: TableAdminCommand::Undo(_) } => (Feature::Undo, "undrop, purge or replace a table"),
        Command::TableAdmin { action: TableAdminCommand::Ddl(_) } => (Feature::TableSettings, USE_DDL),
        Command::TableAdmin { action: TableAdminCommand::RebuildIndexes { .. } } => (Feature::TableSettings, "create an index"),
        Command::TableAdmin { action: TableAdminCommand::SetLineage { .. } } => (Feature::Lineage, "record the origin of a copy"),
        Command::TableAdmin { .. } => (Feature::BigtableAdmin, USE_BIGTABLE_ADMIN),
        Command::EndGracePeriod { .. } => (Feature::Undo, "end a grace period"),
        // Runners ask again and again, so they do not wait for an unreachable master once the log has cuts.
        Command::Cuts(_) if node.state().state.cuts.is_empty() => (Feature::Cuts, "make cuts"),
        Command::AbandonWal { damaged, .. } if !damaged.is_empty() => (Feature::DamagedWals, "give up a damaged WAL"),
        Command::AbandonWal { .. } => (Feature::Recovery, "give up a WAL"),
        _ => return Ok(()),
    };
    feature.require(node, action).await?;
    if matches!(command.plain(), Command::TableAdmin { .. }) {
        check_releases(node, "this uses the Bigtable admin API").await?;
    }
    Ok(())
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

async fn has_sql_types(node: &Node) -> bool {
    let is_in_use = node.state().state.tables.values().any(|table| !table.spec.sql_types.is_empty());
    is_in_use || Feature::SqlTypes.obstacle(node).await.is_none()
}

async fn check_spec(node: &Arc<Node>, spec: &TableSpec) -> Result<()> {
    let has_metrics_settings = spec.metrics.as_ref().is_some_and(|metrics| metrics.has_newer_settings());
    let needs = [
        (spec.history.is_some(), Feature::TableSettings, "keep the history of a table"),
        (spec.uses_ddl_settings(), Feature::TableSettings, USE_DDL),
        (spec.uses_later_constraints(), Feature::SqlTypes, "use this constraint, a time column, or a capital in a name"),
        (spec.read_replicas.is_some(), Feature::TableSettings, "set read_replicas"),
        (!spec.indexes.is_empty(), Feature::TableSettings, "create an index"),
        (spec.subject.is_some(), Feature::Records, "change tokens, policies or subjects"),
        (spec.uses_bigtable_settings(), Feature::BigtableAdmin, USE_BIGTABLE_ADMIN),
        (spec.metrics.is_some(), Feature::Metrics, "use a metrics table"),
        (has_metrics_settings, Feature::TableSettings, "set promql_version, deduplicate, otlp or a resolution other than hourly"),
    ];
    for (is_used, feature, action) in needs {
        if is_used {
            feature.require(node, action).await?;
        }
    }
    if let Some(feature) = spec.newer_feature() {
        check_releases(node, &format!("table '{}' uses {feature}", spec.name)).await?;
    }
    if has_metrics_settings { turn_on_undo(node).await } else { Ok(()) }
}

/// Refuses what release 0.1.0 cannot decode.
async fn check_releases(node: &Node, usage: &str) -> Result<()> {
    Feature::NewerSpecs.obstacle(node).await.map_or(Ok(()), |why| Err(Error::refused(format!("{usage}, but {why}"))))
}

async fn can_audit(node: &Node, author: &Author) -> bool {
    let upgraded = Feature::Maintenance.obstacle(node).await.is_none();
    if !upgraded {
        tracing::warn!(who = %author.who, "not all masters are known to be upgraded; system.changes omits administrative commands");
    }
    upgraded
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
    if !can_audit(node, &author).await {
        return;
    }
    let record = Command::By { author, what: Box::new(Command::RemoveMaster { node: id }), audited: true };
    if let Err(e) = submit::submit(node, record).await {
        tracing::warn!(node = id, error = %e, "cannot record the removal of a master in system.changes");
    }
}
