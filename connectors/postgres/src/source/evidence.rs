//! Settles the doubts about an origin by a look at a few rows. It gives up quickly, because the stream waits for it.

use super::origin::Doubts;
use super::table::{Node, Table};
use crate::connect::{Client, failure};
use connector_api::Result;
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::PgLsn;

const LIMITS: &str = "set lock_timeout = '200ms'; set statement_timeout = '2s'";
const SAMPLE_ROWS: usize = 1_000;
/// Rows have 32-bit transaction IDs, so an older horizon cannot be compared with them.
const MAX_HORIZON_AGE: u64 = 1 << 30;

pub(super) enum Verdict {
    /// No row has changed. The doubtful partitions were empty at this LSN.
    Unchanged(u64),
    /// The reason for a new copy.
    Changed(String),
    /// A lock hides the rows.
    Locked,
}

/// `client` is a new session. `horizons` are those of the origin and of the present.
pub(super) async fn examine(client: &Client, table: &Table, doubts: &Doubts<'_>, horizons: (u64, u64)) -> Result<Verdict> {
    client.run(LIMITS).await?;
    match settle(client, table, doubts, horizons).await {
        Ok(verdict) => Ok(verdict),
        Err(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => Ok(Verdict::Locked),
        Err(error) if error.code().is_some() && !client.is_closed() => {
            Ok(Verdict::Changed(format!("it has a new file, whose rows cannot be read: {}", failure(error))))
        }
        Err(error) => Err(failure(error)),
    }
}

async fn settle(client: &Client, table: &Table, doubts: &Doubts<'_>, horizons: (u64, u64)) -> Result<Verdict, tokio_postgres::Error> {
    if let Some(reason) = find_change(client, table, doubts, horizons).await? {
        return Ok(Verdict::Changed(reason));
    }
    let now: PgLsn = client.query_one("select pg_current_wal_insert_lsn()", &[]).await?.get(0);
    // Before version 15, the stream may omit a row that was written between the first look and this LSN.
    Ok(find_unlogged(client, doubts).await?.map_or(Verdict::Unchanged(now.into()), Verdict::Changed))
}

async fn find_unlogged(client: &Client, doubts: &Doubts<'_>) -> Result<Option<String>, tokio_postgres::Error> {
    for leaf in &doubts.unlogged {
        if client.execute("select where pg_relation_size($1::oid) = 0", &[&leaf.oid]).await? == 0 {
            return Ok(Some(format!("the partition {} has rows that were not logged", leaf.quoted)));
        }
    }
    Ok(None)
}

async fn find_change(
    client: &Client,
    table: &Table,
    doubts: &Doubts<'_>,
    (horizon, now): (u64, u64),
) -> Result<Option<String>, tokio_postgres::Error> {
    if let Some(reason) = find_unlogged(client, doubts).await? {
        return Ok(Some(reason));
    }
    let new_values: String = doubts.new_columns.iter().map(|name| format!(", {}", escape_identifier(name))).collect();
    for leaf in &doubts.moved {
        let rows = rows_of(client, table, leaf).await?;
        let old_row = format!(
            "select from (select xmin, num_nonnulls(null::int4{new_values}) from {rows} limit {SAMPLE_ROWS}) as sample(writer, new_values)
             where age(writer) > age('{}'::xid) and new_values = 0 limit 1",
            horizon as u32
        );
        if now.saturating_sub(horizon) > MAX_HORIZON_AGE || client.execute(&old_row, &[]).await? == 0 {
            return Ok(Some(format!("{} was rewritten or truncated", leaf.quoted)));
        }
    }
    Ok(None)
}

/// A grant on a partitioned table lets the user read a partition only through that table.
async fn rows_of(client: &Client, table: &Table, leaf: &Node) -> Result<String, tokio_postgres::Error> {
    let bounds = "select coalesce(pg_get_partition_constraintdef($1), 'true') where not has_table_privilege($1::oid, 'select')";
    Ok(match client.query_opt(bounds, &[&leaf.oid]).await? {
        Some(row) => format!("{} where tableoid = {} and {}", table.own_rows(), leaf.oid, row.get::<_, &str>(0)),
        None => format!("only {}", leaf.quoted),
    })
}
