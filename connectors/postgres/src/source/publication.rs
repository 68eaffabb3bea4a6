//! The source's publication. Stele changes it only if it is its own.

use super::catalog::Reading;
use super::position::History;
use super::server::Server;
use super::table::Table;
use crate::connect::{Client, failure};
use connector_api::{Failure, Result};
use postgres_protocol::escape::escape_identifier;

/// Longer than the default `deadlock_timeout`, after which autovacuum gives way. Reads and writes do not queue behind this lock.
pub(super) const LOCK_TIMEOUT: &str = "set lock_timeout = '3s'";
const OTHER_TABLES: &str = "
    select format('%I.%I', n.nspname, c.relname) from pg_publication p join pg_publication_rel r on r.prpubid = p.oid
    join pg_class c on c.oid = r.prrelid join pg_namespace n on n.oid = c.relnamespace where pubname = $1::text and c.oid <> all($2)";

async fn manage(server: &Server, client: &Client, command: &str, clause: &str) -> Result<()> {
    if server.catalog.owns_publication {
        client.run(&format!("{command} {} {clause}", escape_identifier(&server.catalog.publication))).await?;
    }
    Ok(())
}

/// Creates it without tables. It has generated columns in any case, so that a later `REPLICA IDENTITY FULL` forbids no updates.
pub(super) async fn create(server: &Server, client: &Client) -> Result<()> {
    let generated = if server.catalog.can_publish_generated() { ", publish_generated_columns = stored" } else { "" };
    manage(server, client, "create publication", &format!("with (publish_via_partition_root = true{generated})")).await
}

pub(super) async fn remove(server: &Server, client: &Client) -> Result<()> {
    manage(server, client, "drop publication if exists", "").await
}

/// The table must have passed the checks.
pub(super) async fn add(server: &Server, client: &Client, table: &Table) -> Result<()> {
    if table.member.is_some() {
        return Ok(());
    }
    if table.is_listed {
        manage(server, client, "alter publication", &format!("drop table only {}", table.quoted)).await?;
    }
    let added = manage(server, client, "alter publication", &format!("add table {}", table.own_rows())).await;
    added.map_err(|failure| failure.context(format!("cannot publish {}", table.quoted)))
}

/// Returns whether it has succeeded. It does not wait for a lock.
pub(super) async fn withdraw(server: &Server, quoted: &str) -> bool {
    let outcome = manage(server, &server.client, "alter publication", &format!("drop table only {quoted}")).await;
    outcome.inspect_err(|failure| tracing::warn!(table = quoted, %failure, "cannot remove a table from the publication yet")).is_ok()
}

/// Removes the tables that are no longer captured. Returns whether none is left.
pub(super) async fn prune(server: &Server, captured: &[Reading]) -> Result<bool> {
    if !server.catalog.owns_publication {
        return Ok(true);
    }
    let oids: Vec<u32> = captured.iter().filter_map(|reading| reading.table.as_ref()).map(|table| table.oid).collect();
    for row in server.client.query(OTHER_TABLES, &[&server.catalog.publication, &oids]).await.map_err(failure)? {
        if !withdraw(server, row.get(0)).await {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The present history of these tables on the server with this identity.
pub(super) fn history(server: &Server, identity: &str, readings: &[Reading]) -> Result<History> {
    let Some(settings) = readings.first().and_then(|reading| reading.publication) else {
        return Err(Failure::history_lost(format!("the publication {} does not exist", server.catalog.publication)));
    };
    let members = readings.iter().filter_map(|reading| listed_entry(reading.table.as_ref()?));
    Ok(History { server: identity.to_owned(), settings: settings.version, newest_member: members.max().unwrap_or(0) })
}

/// The OID of the entry that names the table itself.
pub(super) fn listed_entry(table: &Table) -> Option<u32> {
    table.member.filter(|_| table.is_listed).and_then(|entry| entry.try_into().ok())
}

/// Fails if the publication may have omitted changes of all tables since `then`, or must be created again.
pub(super) fn verify(server: &Server, then: &History, reading: &Reading) -> Result<()> {
    let catalog = &server.catalog;
    let needs_generated =
        catalog.owns_publication && catalog.can_publish_generated() && reading.table.as_ref().is_some_and(|table| table.needs_generated());
    let problem = match reading.publication {
        None => "was dropped",
        Some(settings) if settings.version != then.settings => "was changed",
        Some(settings) if !settings.has_generated && needs_generated => "lacks generated columns",
        Some(_) => return Ok(()),
    };
    Err(Failure::history_lost(format!("the publication {} {problem}", catalog.publication)))
}
