//! Setup checks. They run before a table is published, because publishing one without a suitable replica identity breaks its updates.

use super::catalog::Reading;
use super::server::Server;
use super::slot;
use super::table::{Generated, Node, Table};
use crate::connect::failure;
use connector_api::{Failure, Finding, Result};
use postgres_protocol::escape::escape_identifier;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const OLDEST_VERSION: i32 = 130_000;
/// Managed services grant replication through a role of their own.
const SERVER_PROBLEMS: &str = "
    select problem from (values
        (not pg_is_in_recovery(), 'the server is a standby: connect to the primary'),
        (current_setting('wal_level') = 'logical',
         format('wal_level is %s: run ALTER SYSTEM SET wal_level = logical, and restart the server', current_setting('wal_level'))),
        (current_setting('max_wal_senders')::int > 0, 'max_wal_senders is 0: raise it, and restart the server'),
        (current_setting('max_replication_slots')::int > (
            select count(*) from pg_replication_slots where slot_name <> $1::text and not (temporary and starts_with(slot_name, $1::text))),
         'all replication slots are in use: drop one, or raise max_replication_slots and restart the server'),
        (exists (select from pg_roles where rolname = current_user and (rolsuper or rolreplication)
                    or rolname = 'rds_replication' and pg_has_role(oid, 'member')),
         format('the user cannot replicate: run ALTER ROLE %I REPLICATION', current_user)),
        (not $2 or has_database_privilege(current_database(), 'create'),
         format('the user cannot create a publication: run GRANT CREATE ON DATABASE %I TO %I, or set the option `publication`',
                current_database(), current_user))
    ) as checks(passes, problem) where not passes";

pub(super) async fn run(server: &Server) -> Result<Vec<Finding>> {
    if server.catalog.version < OLDEST_VERSION {
        return Ok(vec![Finding::Error("the server is older than PostgreSQL 13: upgrade it".into())]);
    }
    let problems = server.client.query(SERVER_PROBLEMS, &[&server.config.id, &server.catalog.owns_publication]).await.map_err(failure)?;
    let mut findings: Vec<_> = problems.iter().map(|row| Finding::Error(row.get(0))).collect();
    findings.extend(standby_hazard(server).await?.map(Finding::Error));
    let readings = server.read_all(Duration::ZERO).await?;
    for (index, table) in suitable(server, &readings).into_iter().enumerate() {
        findings.extend(table.err().map(|failure| Finding::Table(index, failure.message)));
    }
    findings.extend(warnings(server, &readings).await?.into_iter().map(Finding::Warning));
    Ok(findings)
}

/// The problems with which a publication or a stream would break the application's writes.
pub(super) async fn hazards(server: &Server) -> Result<Vec<String>> {
    let (standby, readings) = (standby_hazard(server).await?, server.read_all(Duration::ZERO).await?);
    Ok(readings.iter().filter_map(|reading| identity_obstacle(reading.table.as_ref()?)).chain(standby).collect())
}

async fn standby_hazard(server: &Server) -> Result<Option<String>> {
    let standbys = server.client.query_one("select current_setting('synchronous_standby_names')", &[]).await.map_err(failure)?;
    Ok(standby_problem(server, standbys.get(0)))
}

/// Why the server would take Stele for a synchronous standby. Its commits would then wait for Stele, and not for a real standby.
pub(super) fn standby_problem(server: &Server, setting: &str) -> Option<String> {
    let own = &server.client.endpoint.options.application_name;
    let list = setting.split_once('(').map_or(setting, |(_, list)| list);
    let mut names = list.split([',', ')']).map(|name| name.trim().trim_matches('"')).filter(|name| !name.is_empty());
    names.any(|name| name == "*" || name.eq_ignore_ascii_case(own)).then(|| {
        format!(
            "synchronous_standby_names is '{setting}', so commits would wait for Stele: list the standbys there by name, \
             and leave out the application_name '{own}'"
        )
    })
}

/// Each table of the source file, or why it cannot be captured.
pub(super) fn suitable(server: &Server, readings: &[Reading]) -> Vec<Result<Arc<Table>>> {
    let mut seen = BTreeSet::new();
    let check = |(index, reading): (usize, &Reading)| match suitable_one(server, index, reading)? {
        table if seen.insert(table.oid) => Ok(table),
        table => Err(Failure::incompatible(format!("{} is listed under two names: remove one from the source file", table.quoted))),
    };
    readings.iter().enumerate().map(check).collect()
}

/// An obstacle is transient, because it is removed at the source, and nobody need resume anything then.
pub(super) fn suitable_one(server: &Server, index: usize, reading: &Reading) -> Result<Arc<Table>> {
    let Some(table) = &reading.table else {
        let name = &server.config.tables[index].name;
        return Err(Failure::incompatible(format!("table '{name}' does not exist: `stele source discover` lists the tables")));
    };
    match obstacle(table).or_else(|| publication_obstacle(server, table, reading.publication.is_some())) {
        Some(obstacle) => Err(Failure::transient(obstacle)),
        None => Ok(table.clone()),
    }
}

/// Why a table cannot be captured through any publication.
pub(super) fn obstacle(table: &Table) -> Option<String> {
    let name = &table.quoted;
    Some(if !table.is_readable {
        format!("the user cannot read {name}: GRANT SELECT ON {name}, and USAGE on its schema")
    } else if let Some(Node { quoted, .. }) = table.nodes.iter().find(|node| !node.is_logged && (node.is_leaf || node.oid == table.oid)) {
        format!("{quoted} is unlogged: run ALTER TABLE {quoted} SET LOGGED")
    } else if table.hides_rows {
        format!("row-level security would hide rows of {name}: give the user BYPASSRLS")
    } else {
        identity_obstacle(table)?
    })
}

/// Why the table must not be published. Partitions do not inherit a replica identity, so each is judged by its own.
pub(super) fn identity_obstacle(table: &Table) -> Option<String> {
    let key = BTreeSet::from_iter(table.key_names());
    if key.is_empty() {
        return Some(format!("{} has no key to serve as its replica identity: add a primary key", table.quoted));
    }
    let is_deferred = table.key.as_ref().is_some_and(|key| key.is_deferred);
    let lacks_identity = |node: &Node| !node.logs_rows && (is_deferred || BTreeSet::from_iter(&node.identity) != key);
    if let Some(Node { quoted, .. }) = table.nodes.iter().find(|node| (node.is_leaf || node.oid == table.oid) && lacks_identity(node)) {
        return Some(format!(
            "the replica identity of {quoted} does not identify its rows: run ALTER TABLE {quoted} REPLICA IDENTITY FULL"
        ));
    }
    let conflicts =
        |kind: &Generated| table.leaves().find(|leaf| leaf.logs_rows && leaf.generated.contains(kind)).map(|leaf| (*kind, leaf));
    let (kind, Node { quoted, .. }) = table.forbidden.iter().find_map(conflicts)?;
    let remedy = match kind {
        Generated::Stored => "set publish_generated_columns = stored on the publication",
        Generated::Virtual => "make its virtual columns stored",
    };
    Some(format!(
        "PostgreSQL refuses updates of {quoted} while it is published with REPLICA IDENTITY FULL and without its generated columns: \
         {remedy}, or run ALTER TABLE {quoted} REPLICA IDENTITY DEFAULT"
    ))
}

fn publication_obstacle(server: &Server, table: &Table, exists: bool) -> Option<String> {
    let (name, publication) = (&table.quoted, &server.catalog.publication);
    if table.member.is_some() {
        None
    } else if !server.catalog.owns_publication && !exists {
        Some(format!(
            "the publication {publication} does not exist in this database: correct the option `publication`, \
             or run CREATE PUBLICATION {} FOR TABLE {name} WITH (publish_via_partition_root)",
            escape_identifier(publication)
        ))
    } else if !server.catalog.owns_publication {
        Some(format!(
            "the publication {publication} does not have all changes of {name}: add the table without a row filter or a column list, \
             publish all operations, and set publish_via_partition_root if it is partitioned"
        ))
    } else if table.entries.iter().skip(1).any(|entry| *entry != 0) {
        Some(format!("{name} is a partition of another captured table: remove one of them from the source file"))
    } else {
        let remedy = "have its owner run CREATE PUBLICATION, and name that in the option `publication`";
        (!table.is_owned).then(|| format!("the user does not own {name}, and so cannot publish it: {remedy}"))
    }
}

pub(super) async fn warnings(server: &Server, readings: &[Reading]) -> Result<Vec<String>> {
    let mut warnings = slot::leftovers(server).await?;
    for table in readings.iter().filter_map(|reading| reading.table.as_ref()) {
        let name = &table.quoted;
        for column in table.columns.iter().filter(|column| !column.is_captured) {
            let is_published = table.forbidden == [Generated::Virtual] && column.generated == Some(Generated::Stored);
            let remedy = if is_published { "declare it in the source file" } else { "compute it in a derived table" };
            warnings.push(format!("the generated column {} of {name} is not captured: {remedy}", column.name));
        }
        if table.is_inherited {
            warnings.push(format!("tables inherit from {name}, and their rows are not captured with it: list them too"));
        }
    }
    Ok(warnings)
}
