//! Setup checks: server settings, grants, and tables whose changes the binary log would miss.

use crate::catalog::Table;
use crate::connect::{LOCK_WAIT_TIMEOUT, NO_SUCH_TABLE, Session, if_allowed};
use crate::server::Server;
use connector_api::{FailureKind, Finding, Result};
use mysql_async::prelude::Queryable;
use mysql_async::{BinlogStreamRequest, Error};
use std::sync::Arc;

const REQUIRED_SETTINGS: [(&str, &str); 3] = [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_metadata", "FULL")];
/// Each takes a second, and a dump can lock all tables.
const MAX_LOCK_WAITS: usize = 3;
const MIN_RETENTION_SECONDS: u64 = 86_400;
/// DDL has run since the catalog was read: an unknown column or table, a deadlock on the metadata lock, or a changed definition.
const CONCURRENT_DDL_ERRORS: [u16; 4] = [1054, NO_SUCH_TABLE, 1213, 1412];

pub(crate) async fn run(server: &Server) -> Result<Vec<Finding>> {
    if server.variable("binlog_row_metadata").is_empty() {
        return Ok(vec![Finding::Error("the server is older than MySQL 8.0 or MariaDB 10.5: upgrade it".to_owned())]);
    }
    let (mut session, tables) = (server.catalog_session().await?, server.tables().await?);
    let mut findings: Vec<_> = setting_errors(server, session.is_mariadb).into_iter().map(Finding::Error).collect();
    let mut probe = Probe::default();
    for (index, table) in tables.iter().enumerate() {
        let obstacle = match table {
            Ok(table) => probe.obstacle(&mut session, table).await?,
            Err(failure) => (failure.kind == FailureKind::Incompatible).then(|| failure.message.clone()),
        };
        findings.extend(obstacle.map(|text| Finding::Table(index, text)));
    }
    findings.extend(log_findings(session, &tables).await?);
    findings.extend(warnings(server, &tables).into_iter().map(Finding::Warning));
    Ok(findings)
}

pub(crate) fn warnings(server: &Server, tables: &[Result<Arc<Table>>]) -> Vec<String> {
    setting_warnings(server).into_iter().chain(tables.iter().flatten().flat_map(|table| limits(server, table))).collect()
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
        (
            was_replica || server.variable("read_only") == "ON",
            "the server looks like a replica, whose own lag the watermark does not show: windows can close before their last rows arrive",
        ),
    ];
    warnings.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

/// Privileges can come from nested roles, so they are tested by using them.
async fn log_findings(mut session: Session, tables: &[Result<Arc<Table>>]) -> Result<Vec<Finding>> {
    let account = session.account().await?;
    let lacks = |privilege| Finding::Error(format!("the user lacks a privilege: run GRANT {privilege} ON *.* TO {account}"));
    let has_new_syntax = !session.is_mariadb && session.conn.server_version() >= (8, 2, 0);
    let status = session.rows_if_allowed(if has_new_syntax { "show binary log status" } else { "show master status" }).await?;
    let mut findings = Vec::from_iter(status.is_none().then(|| lacks("REPLICATION CLIENT")));
    for [_, _, only, ignored] in status.into_iter().flatten() {
        for (index, name) in tables.iter().enumerate().filter_map(|(index, table)| Some((index, &table.as_ref().ok()?.name))) {
            let is_in = |list: &str| list.split(',').any(|database| database == name.database);
            let is_omitted = if only.is_empty() { is_in(&ignored) } else { !is_in(&only) };
            if is_omitted {
                findings.push(Finding::Table(index, format!("the binary log omits {name}: remove binlog_do_db and binlog_ignore_db")));
            }
        }
    }
    // The ID 0 is for clients that are not replicas, and displaces no running connector.
    if if_allowed(session.conn.get_binlog_stream(BinlogStreamRequest::new(0).with_non_blocking()).await)?.is_none() {
        findings.push(lacks("REPLICATION SLAVE"));
    }
    Ok(findings)
}

/// Tests whether tables can be captured.
#[derive(Default)]
pub(crate) struct Probe {
    /// The reads that have waited for a lock in vain.
    locked: usize,
}

impl Probe {
    /// Why a table cannot be captured. One that is locked or being altered counts as readable: if it is not, its copy says so.
    pub async fn obstacle(&mut self, session: &mut Session, table: &Table) -> Result<Option<String>> {
        if !table.columns.is_empty() && self.locked < MAX_LOCK_WAITS {
            match session.conn.query_drop(format!("{} limit 0", table.select())).await {
                Err(Error::Server(error)) if error.code == LOCK_WAIT_TIMEOUT => self.locked += 1,
                Err(Error::Server(error)) if CONCURRENT_DDL_ERRORS.contains(&error.code) => {}
                outcome => match if_allowed(outcome) {
                    Ok(Some(())) => {}
                    Ok(None) => return Ok(Some(table.unreadable())),
                    // A damaged table, or one without its tablespace.
                    Err(failure) => {
                        session.run("do 0").await?;
                        let (cause, name) = (failure.context(&table.name).message, table.name.quoted());
                        return Ok(Some(format!("{cause} (run CHECK TABLE {name}, and repair or restore the table)")));
                    }
                },
            }
        }
        Ok(table.obstacle())
    }
}

fn limits(server: &Server, table: &Table) -> Vec<String> {
    let (name, mut limits) = (&table.name, Vec::new());
    if !table.has_transactions() && table.obstacle().is_none() {
        limits.push(format!("{name} has no transactions, and a snapshot blocks its writers: convert it to InnoDB"));
    }
    // From 9.6 on, MySQL runs cascades above the storage engine, and logs them.
    if server.variable("innodb_native_foreign_keys") != "OFF" {
        limits.extend(table.cascades.iter().map(|constraint| {
            format!(
                "the foreign key {constraint} of {name} cascades, and the binary log omits cascaded changes: change child rows \
                 explicitly, or run `stele source verify` afterwards"
            )
        }));
    }
    limits
}
