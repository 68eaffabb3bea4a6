//! Setup checks: server settings, grants, and tables whose changes the binary log would miss.

use crate::catalog::Table;
use crate::connect::{Session, if_allowed, literal};
use crate::server::Server;
use crate::values::Kind;
use connector_api::{FailureKind, Finding, Result};
use mysql_async::BinlogStreamRequest;

const REQUIRED_SETTINGS: [(&str, &str); 3] = [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_metadata", "FULL")];
const TRANSACTIONAL_ENGINES: [&str; 2] = ["InnoDB", "ROCKSDB"];
const TABLE_LOCKING_ENGINES: [&str; 2] = ["MyISAM", "Aria"];
const MIN_RETENTION_SECONDS: u64 = 86_400;

pub(crate) async fn run(server: &Server) -> Result<Vec<Finding>> {
    if server.variable("binlog_row_metadata").is_empty() {
        return Ok(vec![Finding::Error("the server is older than MySQL 8.0 or MariaDB 10.5: upgrade it".to_owned())]);
    }
    let mut session = server.session().await?;
    let mut errors = setting_errors(server, session.is_mariadb);
    let tables = match server.tables().await {
        Err(missing) if missing.kind == FailureKind::Incompatible && !errors.is_empty() => Vec::new(),
        tables => tables?,
    };
    for table in &tables {
        errors.extend(obstacle(&mut session, table).await?);
    }
    let warnings = warnings(server, &mut session, &tables).await?;
    errors.extend(log_errors(session, &tables).await?);
    Ok(errors.into_iter().map(Finding::Error).chain(warnings.into_iter().map(Finding::Warning)).collect())
}

pub(crate) async fn warnings(server: &Server, session: &mut Session, tables: &[Table]) -> Result<Vec<String>> {
    let mut warnings = setting_warnings(server);
    for table in tables {
        warnings.extend(limits(server, session, table).await?);
    }
    Ok(warnings)
}

fn setting_errors(server: &Server, is_mariadb: bool) -> Vec<String> {
    let mut errors = Vec::new();
    if server.variable("log_bin") != "ON" {
        errors.push("log_bin is OFF: restart the server with --log-bin".to_owned());
    }
    let gtid_mode = server.variable("gtid_mode");
    if !is_mariadb && gtid_mode != "ON" {
        errors.push(format!("gtid_mode is {gtid_mode}: restart the server with --gtid-mode=ON --enforce-gtid-consistency=ON"));
    }
    for (name, required) in REQUIRED_SETTINGS.into_iter().filter(|(name, required)| server.variable(name) != *required) {
        errors.push(format!("{name} is {}: run SET GLOBAL {name} = '{required}', and add it to the option file", server.variable(name)));
    }
    errors
}

fn setting_warnings(server: &Server) -> Vec<String> {
    let retention = server.variable("binlog_expire_logs_seconds").parse().unwrap_or(0);
    let was_replica = !server.variable("gtid_slave_pos").is_empty();
    let warnings = [
        (server.variable("sync_binlog") != "1", "sync_binlog is not 1, so a power loss can drop changes from the binary log: set it to 1"),
        (
            (1..MIN_RETENTION_SECONDS).contains(&retention),
            "binlog_expire_logs_seconds is less than a day, and a longer outage or snapshot needs a new snapshot: raise it",
        ),
        (
            server.variable("log_replica_updates") == "OFF" || (was_replica && server.variable("log_slave_updates") == "OFF"),
            "changes that the server replicates from another one are not captured: enable log_replica_updates or log_slave_updates",
        ),
    ];
    warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

/// Privileges can come from nested roles, so they are tested by using them.
async fn log_errors(mut session: Session, tables: &[Table]) -> Result<Vec<String>> {
    let [account] = session.row("select current_user()").await?;
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    let lacks = |privilege| format!("the user lacks a privilege: run GRANT {privilege} ON *.* TO {}@{}", literal(user), literal(host));
    let has_new_syntax = !session.is_mariadb && session.conn.server_version() >= (8, 2, 0);
    let status = session.rows_if_allowed(if has_new_syntax { "show binary log status" } else { "show master status" }).await?;
    let mut errors = Vec::from_iter(status.is_none().then(|| lacks("REPLICATION CLIENT")));
    for [_, _, only, ignored] in status.into_iter().flatten() {
        for Table { name, .. } in tables {
            let is_in = |list: &str| list.split(',').any(|database| database == name.database);
            let is_logged = if only.is_empty() { !is_in(&ignored) } else { is_in(&only) };
            errors.extend((!is_logged).then(|| format!("the binary log omits {name}: remove binlog_do_db and binlog_ignore_db")));
        }
    }
    // The ID 0 is for clients that are not replicas, and displaces no running connector.
    if if_allowed(session.conn.get_binlog_stream(BinlogStreamRequest::new(0).with_non_blocking()).await)?.is_none() {
        errors.push(lacks("REPLICATION SLAVE"));
    }
    Ok(errors)
}

/// Why a table cannot be captured.
pub(crate) async fn obstacle(session: &mut Session, table: &Table) -> Result<Option<String>> {
    let (name, engine) = (table.name.quoted(), table.engine.as_str());
    Ok(Some(if table.table_type != "BASE TABLE" {
        format!("{name} has the type {}: capture only ordinary tables", table.table_type)
    } else if table.columns.is_empty() || session.rows_if_allowed::<0>(&format!("{} limit 0", table.select())).await?.is_none() {
        format!("the user cannot read {name}: GRANT SELECT ON {name}")
    } else if !TRANSACTIONAL_ENGINES.contains(&engine) && !TABLE_LOCKING_ENGINES.contains(&engine) {
        format!("the binary log does not describe {engine} tables: run ALTER TABLE {name} ENGINE = InnoDB")
    } else if table.key.is_empty() {
        format!("{name} has no key: add a primary key")
    } else if table.columns.iter().any(|column| column.native_type.contains("/* mariadb-5.3 */")) {
        format!("{name} stores times in the format of MariaDB 5.3: run ALTER TABLE {name} FORCE")
    } else if let Some(column) = table.columns.iter().find(|column| column.kind == Kind::Unknown && !column.is_excluded) {
        format!("column '{}' of {name} has the unsupported type {}: exclude it", column.name, column.native_type)
    } else {
        return Ok(None);
    }))
}

async fn limits(server: &Server, session: &mut Session, table: &Table) -> Result<Vec<String>> {
    let (name, mut limits) = (&table.name, Vec::new());
    if TABLE_LOCKING_ENGINES.contains(&table.engine.as_str()) {
        limits.push(format!("{name} has no transactions, and a snapshot blocks its writers: convert it to InnoDB"));
    }
    // From 9.6 on, MySQL runs cascades above the storage engine, and logs them.
    if server.variable("innodb_native_foreign_keys") == "OFF" {
        return Ok(limits);
    }
    for (constraint, rule) in name.definition(session).await?.lines().filter_map(|line| line.split_once(" FOREIGN KEY ")) {
        if rule.contains(" CASCADE") || rule.contains(" SET NULL") {
            limits.push(format!(
                "the foreign key {} of {name} cascades, and the binary log omits cascaded changes: change child rows explicitly, \
                 or run `stele source resnapshot` afterwards",
                constraint.trim().trim_start_matches("CONSTRAINT ")
            ));
        }
    }
    Ok(limits)
}
