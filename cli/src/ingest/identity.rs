//! Table identity: detects that a table was dropped and recreated during a load.
//!
//! Requests address a table by name, so they also succeed on a new table of that name. Table ids are never reused.

use crate::client::{Client, ErrorResponse};
use anyhow::{Result, bail};
use common::ids::TableId;
use reqwest::StatusCode;
use serde_json::Value;

/// The id of `table`. `None` if the table does not exist.
pub async fn table_id(client: &Client, table: &str) -> Result<Option<TableId>> {
    match client.get::<Value>(&["tables", table, "ingest", "packed"]).await {
        Ok(layout) => Ok(layout["table"]["id"].as_u64().map(TableId)),
        Err(e) if e.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == StatusCode::NOT_FOUND) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Fails if the id of `table` is no longer `expected`. A missing table passes, because the load's other requests report it.
pub async fn check_table_id(client: &Client, table: &str, expected: Option<TableId>) -> Result<()> {
    let Some(expected) = expected else { return Ok(()) };
    match table_id(client, table).await? {
        Some(found) if found != expected => bail!(
            "table '{table}' was dropped and recreated during the load (its id changed from {expected} to {found}), \
             and the rows stored before the drop are lost: load all of the input again"
        ),
        _ => Ok(()),
    }
}
