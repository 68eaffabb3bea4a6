//! Audit records of administrative commands: their kind, their tables and a description in words.

use crate::state::tables::maintenance;
use crate::state::{ClusterState, TableOperation, TableProcedure};
use common::ids::ProcedureId;
use protocol::rpc::master::{
    BackupCommand, Command, DdlChange, Procedure, RunCommand, TableAdminCommand, TableAlteration, TableSource, UndoCommand,
};

/// An administrative action.
pub(super) struct Action {
    pub(super) kind: &'static str,
    /// With their environments' marks. Empty for an action on a server.
    pub(super) tables: Vec<String>,
    pub(super) detail: String,
}

/// The action of a command that has succeeded on `before`, or `None` if the command is not administrative.
pub(super) fn action(before: &ClusterState, command: &Command) -> Option<Action> {
    let on = |kind: &'static str, table: &str, detail: String| Action { kind, tables: vec![table.to_owned()], detail };
    Some(match command {
        Command::CreateTable { spec } => on("create", &spec.name, format!("create table {}", spec.name)),
        Command::ProtectTable { name, protected } => {
            let kind = if *protected { "protect" } else { "unprotect" };
            on(kind, name, format!("{kind} table {name}"))
        }
        Command::Begin { procedure } => tablet_action(before, procedure),
        Command::Maintain { table, tablet, work } => on(maintenance::verb(*work), table, maintenance::describe(*work, table, *tablet)),
        Command::Cancel { procedure } => {
            let cancelled = running(before, *procedure)?;
            Action { kind: "cancel", detail: format!("cancel procedure {procedure}: {}", cancelled.detail), tables: cancelled.tables }
        }
        Command::Drain { server, drain } => {
            let kind = if *drain { "drain" } else { "undrain" };
            Action { kind, tables: Vec::new(), detail: format!("{kind} server {server}") }
        }
        Command::AbandonWal { server, damaged } => {
            let tablets = before.tablets_without_wal(*server, damaged).ok()?;
            let tables = tablets.iter().filter_map(|(_, tablet)| before.tables.get(&tablet.table));
            let tables = tables.filter(|table| table.index.is_none()).map(|table| table.name.clone());
            let ids: Vec<String> = tablets.iter().map(|(id, _)| id.to_string()).collect();
            let detail = format!("give up the WAL of server {server}; unflushed writes may be lost in tablets {}", ids.join(", "));
            Action { kind: "abandon_wal", tables: tables.collect(), detail }
        }
        Command::RemoveMaster { node } => Action { kind: "remove_master", tables: Vec::new(), detail: format!("remove master {node}") },
        Command::TakeSnapshot { table, name, .. } => snapshot(table, name),
        Command::DropSnapshot { table, name } => on("drop_snapshot", table, format!("drop snapshot '{table}@{name}'")),
        Command::ScheduleSnapshots { table, schedule: Some(schedule) } => {
            on("schedule", table, format!("take a snapshot of {table} every {} s and keep {}", schedule.every, schedule.keep))
        }
        Command::ScheduleSnapshots { table, schedule: None } => on("unschedule", table, format!("remove the snapshot schedule of {table}")),
        Command::CloneTable { source, name, .. } => clone(source, name),
        Command::BackupTable { source, location } => backup(source, location),
        Command::RestoreTable { location, name, .. } => restore(location, name),
        Command::TableAdmin { action } => table_admin(before, action)?,
        // The record would be a new row for this backup to copy, so an idle cluster would never have an unchanged one.
        Command::Backups { action: BackupCommand::Start { location, .. } } if has_repository(before, location.as_deref()) => return None,
        Command::Backups { action } => cluster_backup(backup_request(action)),
        _ => return None,
    })
}

/// Without a location, a backup goes to the schedule's repository.
fn has_repository(state: &ClusterState, location: Option<&str>) -> bool {
    location.is_none_or(|location| state.backups().repositories.iter().any(|known| known.location == location))
}

fn backup_request(request: &BackupCommand) -> String {
    match request {
        BackupCommand::Start { location, .. } => {
            format!("back up the cluster to '{}'", without_credentials(location.as_deref().unwrap_or_default()))
        }
        BackupCommand::Verify { backup } => {
            backup.as_ref().map_or_else(|| "verify all backups".to_owned(), |id| format!("verify backup {id}"))
        }
        BackupCommand::Delete { backup } => format!("delete backup {backup}"),
        BackupCommand::Schedule { schedule: Some(schedule) } => {
            format!(
                "back up the cluster to '{}' every {} s and keep {} s",
                without_credentials(&schedule.location),
                schedule.every,
                schedule.keep
            )
        }
        BackupCommand::Schedule { schedule: None } => "remove the backup schedule".to_owned(),
        BackupCommand::Forget { location } => format!("forget the repository '{}'", without_credentials(location)),
        BackupCommand::RestoreTable { location, name, .. } => restore(location, name).detail,
        BackupCommand::CheckReplace { table, .. } => format!("check the replacement of table '{table}'"),
        BackupCommand::Resume { take_over: false } => "resume the restored cluster".to_owned(),
        BackupCommand::Resume { take_over: true } => "resume the restored cluster, and take its repository over".to_owned(),
    }
}

fn cluster_backup(detail: String) -> Action {
    Action { kind: "cluster_backup", tables: Vec::new(), detail }
}

fn table_admin(before: &ClusterState, command: &TableAdminCommand) -> Option<Action> {
    let (kind, table, detail) = match command {
        TableAdminCommand::Create { spec, .. } => ("create", Some(&spec.name), format!("create table {}", spec.name)),
        TableAdminCommand::Alter(change) => ("apply", Some(&change.spec.name), alteration(before, change)),
        TableAdminCommand::CreateBackup { table, backup } => ("snapshot", Some(table), format!("create backup '{}'", backup.name)),
        TableAdminCommand::CopyBackup(backup) => ("snapshot", None, format!("copy a backup to '{}'", backup.name)),
        TableAdminCommand::UpdateBackup(backup) => ("snapshot", None, format!("keep backup '{}' until {}", backup.name, backup.expires_at)),
        TableAdminCommand::DeleteBackup(name) => ("drop_snapshot", None, format!("delete backup '{name}'")),
        TableAdminCommand::Undo(command) => return Some(undo(before, command)),
        TableAdminCommand::RebuildIndexes { .. } | TableAdminCommand::SetLineage { .. } => return None,
        TableAdminCommand::Ddl(change) => return Some(statement(before, change)),
        TableAdminCommand::Restore { backup, name, .. } => return Some(restore(backup, name)),
    };
    Some(Action { kind, tables: table.into_iter().cloned().collect(), detail })
}

fn statement(before: &ClusterState, change: &DdlChange) -> Action {
    let specs = change.create.iter().chain(&change.change).chain(change.put.iter().map(|put| &put.spec));
    let mut tables: Vec<_> = specs.map(|spec| &spec.name).chain(&change.remove).chain(&change.drop).cloned().collect();
    let kind = if tables.len() > change.remove.len() + change.drop.len() || tables.is_empty() { "apply" } else { "drop" };
    tables.extend(change.put.iter().filter_map(|put| put.renamed_from.clone()));
    if let Some((id, name)) = &change.rename {
        tables.extend(before.tables.get(id).map(|table| &table.name).into_iter().chain([name]).cloned());
    }
    Action { kind, tables, detail: change.summary.clone() }
}

fn undo(before: &ClusterState, command: &UndoCommand) -> Action {
    let former = |id: &common::ids::TableId| Some(before.tables.get(id)?.dropped.as_ref()?.name.clone());
    let (kind, tables, detail): (_, Vec<String>, _) = match command {
        UndoCommand::DropForGood(name) => ("drop", vec![name.clone()], format!("drop table {name} for good")),
        UndoCommand::Purge(ids) => ("purge", ids.iter().filter_map(former).collect(), "delete dropped tables for good".to_owned()),
        UndoCommand::Undrop { table, name } => {
            ("undrop", former(table).into_iter().chain([name.clone()]).collect(), format!("bring dropped table {table} back as {name}"))
        }
        UndoCommand::Replace { table, with, .. } => {
            ("replace", vec![table.clone(), with.clone()], format!("replace table {table} by {with}"))
        }
    };
    Action { kind, tables, detail }
}

fn alteration(before: &ClusterState, change: &TableAlteration) -> String {
    let mut parts = before.table_named(&change.spec.name).map(|table| table.spec.differences(&change.spec)).unwrap_or_default();
    parts.extend(change.dropped_families.iter().map(|family| format!("drop family {family}")));
    parts.extend(change.protected.map(|protected| if protected { "protect" } else { "unprotect" }.to_owned()));
    format!("change table {}: {}", change.spec.name, parts.join(", "))
}

/// The description of a change to a table or its runs, if kind, tables and windows do not say everything.
pub(super) fn detail(before: &ClusterState, command: &Command) -> Option<String> {
    match command {
        Command::ChangeTable { spec } => {
            let keys = before.table_named(&spec.name)?.spec.differences(spec).join(", ");
            Some(format!("change table {}: {keys}", spec.name))
        }
        Command::OrderRuns { name, order: RunCommand::Cancel { run, pause } } => {
            let runs = run.map_or_else(|| "all runs".to_owned(), |run| format!("run {run}"));
            Some(format!("cancel {runs} of {name}{}", if *pause { " and pause the table" } else { "" }))
        }
        _ => None,
    }
}

/// The action that began a running procedure.
fn running(state: &ClusterState, id: ProcedureId) -> Option<Action> {
    if let Some(p) = state.maintenance.get(&id) {
        return Some(Action { kind: maintenance::verb(p.work), tables: vec![p.name.clone()], detail: p.describe() });
    }
    let on_tablets = state.procedures.get(&id).map(|p| tablet_action(state, &p.procedure));
    on_tablets.or_else(|| state.copies.get(&id).map(|p| table_action(p)))
}

fn tablet_action(state: &ClusterState, procedure: &Procedure) -> Action {
    let (kind, tablet) = match procedure {
        Procedure::Move { tablet, .. } => ("move", tablet),
        Procedure::Split { tablet, .. } => ("split", tablet),
        Procedure::Merge { tablets: [lower, _] } => ("merge", lower),
    };
    let table = state.tablets.get(tablet).and_then(|t| state.tables.get(&t.table));
    Action { kind, tables: table.map(|t| t.name.clone()).into_iter().collect(), detail: procedure.to_string() }
}

fn table_action(procedure: &TableProcedure) -> Action {
    match &procedure.what {
        TableOperation::Snapshot { table, name } => snapshot(table, name),
        TableOperation::Clone { source, table, .. } => clone(source, &table.name),
        TableOperation::Backup { source, location, .. } => backup(source, location),
        TableOperation::Restore { location, table, .. } => restore(location, &table.name),
        TableOperation::Cluster(operation) => cluster_backup(operation.describe()),
    }
}

fn snapshot(table: &str, name: &str) -> Action {
    Action { kind: "snapshot", tables: vec![table.to_owned()], detail: format!("take snapshot '{table}@{name}'") }
}

fn clone(source: &TableSource, name: &str) -> Action {
    Action { kind: "clone", tables: vec![table_of(source), name.to_owned()], detail: format!("clone {source} as '{name}'") }
}

fn backup(source: &TableSource, location: &str) -> Action {
    Action { kind: "backup", tables: vec![table_of(source)], detail: format!("back up {source} to '{}'", without_credentials(location)) }
}

fn restore(location: &str, name: &str) -> Action {
    Action { kind: "restore", tables: vec![name.to_owned()], detail: format!("restore '{name}' from '{}'", without_credentials(location)) }
}

fn table_of(source: &TableSource) -> String {
    let (TableSource::Table { table } | TableSource::Snapshot { table, .. } | TableSource::At { table, .. }) = source;
    table.clone()
}

/// Removes the user information, the query and the fragment of a URL. A folder has none of them.
fn without_credentials(location: &str) -> String {
    let Some((scheme, rest)) = location.split_once("://").filter(|(scheme, _)| *scheme != "file") else { return location.to_owned() };
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    // A password may contain an unescaped slash.
    let has_password = |user: &str| user.split('/').next().is_some_and(|start| start.contains(':'));
    let rest = rest.split_once('@').filter(|(user, _)| has_password(user)).map_or(rest, |(_, after)| after);
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", authority.rsplit('@').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_lose_their_credentials() {
        for (location, shown) in [
            ("s3://key:secret@bucket/a@b?token=x@y", "s3://bucket/a@b"),
            ("s3://key:se/cret@bucket/a", "s3://bucket/a"),
            ("az://container?sig=a/b#c", "az://container"),
            ("gs://bucket/folder", "gs://bucket/folder"),
            ("file:///backups/a?b", "file:///backups/a?b"),
            ("/backups/a@b", "/backups/a@b"),
        ] {
            assert_eq!(without_credentials(location), shown);
        }
    }
}
