//! Setup checks. They run before a table is published, because publishing one without a replica identity breaks its updates.

use super::catalog::Table;
use super::server::Server;
use crate::connect::failure;
use connector_api::{FailureKind, Finding, Result};

/// Managed services grant replication through a role of their own.
const SERVER_PROBLEMS: &str = "
    select problem from (values
        (current_setting('server_version_num')::int >= 130000, 'the server is older than PostgreSQL 13: upgrade it'),
        (not pg_is_in_recovery(), 'the server is a standby: connect to the primary'),
        (current_setting('wal_level') = 'logical',
         format('wal_level is %s: run ALTER SYSTEM SET wal_level = logical, and restart the server', current_setting('wal_level'))),
        (current_setting('max_wal_senders')::int > 0, 'max_wal_senders is 0: raise it, and restart the server'),
        (current_setting('max_replication_slots')::int > (select count(*) from pg_replication_slots where slot_name <> $1::text),
         'all replication slots are in use: drop one, or raise max_replication_slots and restart the server'),
        (exists (select from pg_roles where rolname = current_user and (rolsuper or rolreplication)
                    or rolname = 'rds_replication' and pg_has_role(oid, 'member')),
         format('the user cannot replicate: run ALTER ROLE %I REPLICATION', current_user)),
        (not $2 or has_database_privilege(current_database(), 'create'),
         format('the user cannot create a publication: run GRANT CREATE ON DATABASE %I TO %I, or set the option `publication`',
                current_database(), current_user))
    ) as checks(passes, problem) where not passes";

pub(super) async fn run(server: &Server) -> Result<Vec<Finding>> {
    let problems = server.client.query(SERVER_PROBLEMS, &[&server.config.id, &server.owns_publication()]).await.map_err(failure)?;
    let mut findings: Vec<_> = problems.iter().map(|row| Finding::Error(row.get(0))).collect();
    let tables = match server.tables().await {
        Err(missing) if missing.kind == FailureKind::Incompatible && !findings.is_empty() => Vec::new(),
        tables => tables?,
    };
    let published = server.published().await?;
    for table in &tables {
        let unpublished = (!published.contains(&table.quoted)).then(|| publication_obstacle(server, table)).flatten();
        findings.extend(obstacle(table).into_iter().chain(unpublished).map(Finding::Error));
        findings.extend(limits(table).into_iter().map(Finding::Warning));
    }
    Ok(findings)
}

/// Why a table cannot be captured.
pub(super) fn obstacle(table: &Table) -> Option<String> {
    let name = &table.quoted;
    Some(if !table.is_readable {
        format!("the user cannot read {name}: GRANT SELECT ON {name}, and USAGE on its schema")
    } else if !table.is_logged {
        format!("{name} is unlogged: run ALTER TABLE {name} SET LOGGED")
    } else if table.hides_rows {
        format!("row-level security would hide rows of {name}: give the user BYPASSRLS")
    } else if table.key.is_empty() {
        format!("{name} has no key to serve as its replica identity: add a primary key")
    } else {
        let part = table.lacks_identity.as_ref()?;
        format!("the replica identity of {part} does not identify its rows: run ALTER TABLE {part} REPLICA IDENTITY FULL")
    })
}

fn publication_obstacle(server: &Server, table: &Table) -> Option<String> {
    let (name, publication) = (&table.quoted, &server.publication);
    if server.owns_publication() {
        let remedy = "have its owner run CREATE PUBLICATION, and name that in the option `publication`";
        return (!table.is_owned).then(|| format!("the user does not own {name}, and so cannot publish it: {remedy}"));
    }
    Some(format!(
        "the publication {publication} does not have all changes of {name}: add the table without a row filter or a column list, \
         publish all operations, and set publish_via_partition_root"
    ))
}

pub(super) fn limits(table: &Table) -> Vec<String> {
    let name = &table.quoted;
    let generated = |column| format!("the generated column {column} of {name} is not captured: compute it in a derived table");
    let partitions = table.is_partitioned.then(|| {
        format!("{name} is partitioned: run `stele source resnapshot` after you attach, detach, drop or truncate a partition with rows")
    });
    let children =
        table.is_inherited.then(|| format!("tables inherit from {name}, and their rows are not captured with it: list them too"));
    table.generated.iter().map(generated).chain(partitions).chain(children).collect()
}
