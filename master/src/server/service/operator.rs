//! Operator commands during a rolling upgrade: admits flushes and compactions, and turns on the audit of administrative commands.
//!
//! Both need log format 2. A master of release 0.1.0 cannot decode [`Command::Maintain`]. It would also apply an audited command
//! without making its record, and its state would then differ from the leader's.
//!
//! Specs with a type or a salted raw key that release 0.1.0 lacks are rejected while a master or tablet server runs that release.

use crate::backup;
use crate::policy::sstable_version;
use crate::server::backups::requests;
use crate::server::node::Node;
use crate::server::procedures::recovery::RECOVERY_FORMAT;
use crate::server::{members, submit};
use crate::state::declared_specs;
use common::schema::{TableKind, TableSpec};
use common::{Error, Result};
use protocol::catalog::{Author, RecordWrite, indexes};
use protocol::connectors::DEFINITIONS;
use protocol::environment::undo;
use protocol::rpc::master::{BackupCommand, Command, Maintenance, Reply, TableAdminCommand, TableSource};
use std::sync::Arc;
use storage::format::SstableVersion;

/// The first RPC version whose tablet servers read every [`TableSpec::newer_feature`].
const NEWER_SPECS_VERSION: u32 = 2;

/// The first log format with replicated records.
const RECORDS_FORMAT: u32 = 3;
/// The first log format with the commands and table settings of the Bigtable admin API.
const BIGTABLE_FORMAT: u32 = 4;
/// The first log format with metrics tables.
const METRICS_FORMAT: u32 = 5;
/// The first log format with undo records and grace periods.
const UNDO_FORMAT: u32 = 6;

/// Carries out a client's command.
///
/// # Errors
/// Those of the command; `FailedPrecondition` for a flush, a compaction or a spec that an older server cannot handle.
pub(super) async fn execute(node: &Arc<Node>, mut command: Command) -> Result<Reply> {
    if let Command::Backups { action } = command.without_author() {
        let author = if let Command::By { author, .. } = &command { author.clone() } else { Author::default() };
        return cluster_backups(node, action.clone(), author).await;
    }
    if matches!(command.plain(), Command::Maintain { .. }) && !all_upgraded(node).await {
        return Err(Error::refused(
            "cannot flush or compact: a master runs an older release, or has not answered since the leader started; upgrade, start or \
             remove that master",
        ));
    }
    if matches!(command.plain(), Command::Maintain { work: Maintenance::Scrub, .. }) {
        check_scrubs(node).await?;
    }
    if matches!(command.plain(), Command::TableAdmin { action: TableAdminCommand::Undo(_) }) {
        check_format(node, UNDO_FORMAT, "undrop, purge or replace a table").await?;
    }
    if declared_specs(&mut command).iter().any(|spec| spec.history.is_some()) {
        check_history(node).await?;
    }
    let is_ddl = matches!(command.plain(), Command::TableAdmin { action: TableAdminCommand::Ddl(_) });
    if is_ddl || declared_specs(&mut command).iter().any(|spec| spec.uses_ddl_settings()) {
        check_ddl(node).await?;
    }
    if declared_specs(&mut command).iter().any(|spec| spec.read_replicas.is_some()) {
        check_read_replicas(node).await?;
    }
    if uses_indexes(&mut command) {
        check_indexes(node).await?;
    }
    let has_subject = declared_specs(&mut command).iter().any(|spec| spec.subject.is_some());
    if has_subject || matches!(command.without_author(), Command::WriteRecords { .. }) {
        check_format(node, RECORDS_FORMAT, "change tokens, policies or subjects").await?;
    }
    if matches!(command.without_author(), Command::WriteRecords { writes, .. } if writes.iter().any(|w| w.key.starts_with(DEFINITIONS))) {
        check_format(node, BIGTABLE_FORMAT, "deploy sources or exports").await?;
        check_releases(node, Some("this uses connectors".into())).await?;
    }
    let has_settings = declared_specs(&mut command).iter().any(|spec| spec.uses_bigtable_settings());
    if has_settings || matches!(command.plain(), Command::TableAdmin { .. }) {
        check_format(node, BIGTABLE_FORMAT, "use the Bigtable admin API or its table settings").await?;
    }
    if declared_specs(&mut command).iter().any(|spec| spec.metrics.is_some()) {
        check_format(node, METRICS_FORMAT, "use a metrics table").await?;
    }
    if declared_specs(&mut command).iter().any(|spec| has_newer_metrics_settings(spec)) {
        check_metrics_settings(node).await?;
    }
    let feature = declared_specs(&mut command).into_iter().find_map(|spec| newer_feature(spec));
    let feature =
        feature.or_else(|| matches!(command.plain(), Command::TableAdmin { .. }).then(|| "this uses the Bigtable admin API".into()));
    check_releases(node, feature).await?;
    if matches!(command.plain(), Command::EndGracePeriod { .. }) {
        check_format(node, UNDO_FORMAT, "end a grace period").await?;
    }
    if matches!(command.plain(), Command::AbandonWal { .. }) {
        check_format(node, RECOVERY_FORMAT, "give up a WAL").await?;
    }
    enable_undo(node, &command).await?;
    let (author, what) = match command {
        Command::By { author, what, .. } => (author, *what),
        plain => return submit::submit(node, plain).await,
    };
    let what = match what {
        Command::RemoveMaster { node: id } => return remove_master(node, id, author).await,
        Command::RestoreTable { location, name, .. } => {
            node.check_leads()?;
            let contents = Box::new(backup::read(&location).await?.contents());
            if contents.table.spec.uses_bigtable_settings() || contents.table.last_dropped_family.is_some() {
                check_format(node, BIGTABLE_FORMAT, "restore a table with settings of the Bigtable API").await?;
            }
            if contents.table.spec.history.is_some() || contents.definition.is_some() || contents.table.kind == TableKind::System {
                check_history(node).await?;
            }
            if contents.table.spec.uses_ddl_settings() || !contents.table.former_columns.is_empty() {
                check_ddl(node).await?;
            }
            if contents.table.spec.read_replicas.is_some() {
                check_read_replicas(node).await?;
            }
            if !contents.table.spec.indexes.is_empty() {
                check_indexes(node).await?;
            }
            if contents.table.is_metrics() {
                check_format(node, METRICS_FORMAT, "restore a metrics table").await?;
            }
            if has_newer_metrics_settings(&contents.table.spec) {
                check_metrics_settings(node).await?;
            }
            check_releases(node, newer_feature(&contents.table.spec)).await?;
            Command::RestoreTable { location, name, contents: Some(contents) }
        }
        other => other,
    };
    let audited = what.is_recorded() && can_audit(node, &author).await;
    submit::submit(node, Command::By { author, what: Box::new(what), audited }).await
}

async fn cluster_backups(node: &Arc<Node>, action: BackupCommand, author: Author) -> Result<Reply> {
    check_format(node, requests::FORMAT, "use cluster backups").await?;
    if let BackupCommand::CheckReplace { table, name, source } = action {
        Box::pin(requests::check_replace(node, &table, name, source)).await?;
        return Ok(Reply::Done { catalog: node.state().state.version });
    }
    if matches!(action, BackupCommand::RestoreTable { .. }) {
        // The restored manifests may have seq caps.
        check_history(node).await?;
        // The SSTables may have version 5, which an upgraded cluster turns on together with undo records.
        if sstable_version(&node.state().state) < SstableVersion::V5 {
            turn_on_undo(node).await?;
        }
    }
    let what = Box::new(Box::pin(requests::prepare(node, action)).await?);
    submit::submit(node, Command::By { author, what, audited: true }).await
}

/// Turns on undo records and grace periods before the first change that may need them, if all masters can keep them.
async fn enable_undo(node: &Arc<Node>, command: &Command) -> Result<()> {
    let alters = matches!(
        command.plain(),
        Command::ApplyDefinitions { .. }
            | Command::Promote { .. }
            | Command::ChangeTable { .. }
            | Command::DropTable { .. }
            | Command::RestoreTable { .. }
            | Command::TableAdmin { .. }
    );
    let is_raw = |name: &str| node.state().state.table_named(name).is_none_or(|table| table.kind == TableKind::Raw);
    let alters = alters || matches!(command.plain(), Command::BackupTable { source: TableSource::Table { table }, .. } if !is_raw(table));
    if alters { turn_on_undo(node).await } else { Ok(()) }
}

async fn turn_on_undo(node: &Arc<Node>) -> Result<()> {
    if node.state().state.records.contains_key(undo::ENABLED) {
        return Ok(());
    }
    if check_format(node, UNDO_FORMAT, "keep undo records").await.is_err() {
        tracing::warn!("not all masters are known to be upgraded; this change has no undo record and no grace period");
        return Ok(());
    }
    submit::submit(node, Command::write_records(vec![RecordWrite::put(undo::ENABLED, &true)?])).await.map(drop)
}

async fn check_format(node: &Node, format: u32, action: &str) -> Result<()> {
    if !node.control.all_read(format) {
        node.control.refresh_formats().await;
    }
    if node.control.all_read(format) {
        return Ok(());
    }
    Err(Error::refused(format!(
        "cannot {action}: a master runs an older release, or has not answered since the leader started; \
         upgrade, start or remove that master"
    )))
}

/// Rejects the setting `history` while a master or a live tablet server could not decode it.
async fn check_history(node: &Node) -> Result<()> {
    check_format(node, UNDO_FORMAT, "keep the history of a table").await?;
    match server_without(node, |report| report.keeps_history) {
        Some(address) => {
            Err(Error::refused(format!("cannot keep a history: the tablet server at {address} runs an older release: upgrade it")))
        }
        None => Ok(()),
    }
}

/// Rejects DDL and its table settings while a master or a live tablet server could not decode them. They came with histories.
async fn check_ddl(node: &Node) -> Result<()> {
    const ACTION: &str = "use SQL DDL, a project name, constraints, or column drops and renames";
    check_format(node, UNDO_FORMAT, ACTION).await?;
    match server_without(node, |report| report.keeps_history) {
        Some(address) => Err(Error::refused(format!("cannot {ACTION}: the tablet server at {address} runs an older release: upgrade it"))),
        None => Ok(()),
    }
}

/// Rejects `read_replicas` while a master or a live tablet server could not decode it. It came with histories.
async fn check_read_replicas(node: &Node) -> Result<()> {
    const ACTION: &str = "set read_replicas";
    check_format(node, UNDO_FORMAT, ACTION).await?;
    match server_without(node, |report| report.keeps_history) {
        Some(address) => Err(Error::refused(format!("cannot {ACTION}: the tablet server at {address} runs an older release: upgrade it"))),
        None => Ok(()),
    }
}

fn uses_indexes(command: &mut Command) -> bool {
    let is_about_indexes = |write: &RecordWrite| write.key.starts_with(indexes::RECORDS);
    declared_specs(command).iter().any(|spec| !spec.indexes.is_empty())
        || matches!(command.plain(), Command::TableAdmin { action: TableAdminCommand::RebuildIndexes { .. } })
        || matches!(command.without_author(), Command::WriteRecords { writes, .. } if writes.iter().any(is_about_indexes))
}

/// Rejects indexes while a master or a live tablet server runs a release without them. They came with histories.
async fn check_indexes(node: &Node) -> Result<()> {
    check_format(node, UNDO_FORMAT, "create an index").await?;
    match server_without(node, |report| report.keeps_history) {
        Some(address) => {
            Err(Error::refused(format!("cannot create an index: the tablet server at {address} runs an older release: upgrade it")))
        }
        None => Ok(()),
    }
}

fn has_newer_metrics_settings(spec: &TableSpec) -> bool {
    spec.metrics.as_ref().is_some_and(|metrics| metrics.has_newer_settings())
}

/// Rejects such settings while a master or a live tablet server could not decode them. They came with histories.
async fn check_metrics_settings(node: &Arc<Node>) -> Result<()> {
    const ACTION: &str = "set promql_version, deduplicate, otlp or a resolution other than hourly";
    check_format(node, UNDO_FORMAT, ACTION).await?;
    match server_without(node, |report| report.keeps_history) {
        Some(address) => Err(Error::refused(format!("cannot {ACTION}: the tablet server at {address} runs an older release: upgrade it"))),
        None => turn_on_undo(node).await,
    }
}

fn newer_feature(spec: &TableSpec) -> Option<String> {
    spec.newer_feature().map(|feature| format!("table '{}' uses {feature}", spec.name))
}

/// Rejects a `feature` of a spec while a master or a live tablet server could not decode it.
async fn check_releases(node: &Node, feature: Option<String>) -> Result<()> {
    let Some(feature) = feature else { return Ok(()) };
    if !all_upgraded(node).await {
        return Err(Error::refused(format!(
            "{feature}, but a master runs an older release, or has not answered since the leader started: upgrade, start or remove \
             that master"
        )));
    }
    match server_without(node, |report| report.rpc_version >= NEWER_SPECS_VERSION) {
        Some(address) => Err(Error::refused(format!("{feature}, but the tablet server at {address} runs an older release: upgrade it"))),
        None => Ok(()),
    }
}

/// Rejects a scrub while a master or a live tablet server could not decode it.
async fn check_scrubs(node: &Node) -> Result<()> {
    check_format(node, UNDO_FORMAT, "scrub").await?;
    let (applied, soft_state) = (node.state(), node.soft_state());
    for (id, server) in applied.state.servers.iter().filter(|(_, server)| server.live) {
        if soft_state.report_of(*id, server.incarnation).is_some_and(|latest| !latest.report.scrubs) {
            return Err(Error::refused(format!("cannot scrub: the tablet server at {} runs an older release: upgrade it", server.address)));
        }
    }
    Ok(())
}

/// The address of a live tablet server whose report to this leader lacks a feature.
fn server_without(node: &Node, has_feature: impl Fn(&protocol::rpc::master::Report) -> bool) -> Option<String> {
    let (applied, soft_state) = (node.state(), node.soft_state());
    for (id, server) in applied.state.servers.iter().filter(|(_, server)| server.live) {
        if soft_state.report_of(*id, server.incarnation).is_some_and(|latest| !has_feature(&latest.report)) {
            return Some(server.address.clone());
        }
    }
    None
}

/// Whether all masters read log format 2. The others are asked again if not, because one may have joined or restarted just now.
async fn all_upgraded(node: &Node) -> bool {
    if !node.control.all_upgraded() {
        node.control.refresh_formats().await;
    }
    node.control.all_upgraded()
}

async fn can_audit(node: &Node, author: &Author) -> bool {
    let upgraded = all_upgraded(node).await;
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
