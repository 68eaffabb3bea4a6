//! Reads of single rows, whose TOAST values are neither in the stream nor stored.

use super::checks;
use super::copy::Selection;
use super::position::WalPosition;
use super::server::Server;
use crate::connect::failure;
use crate::input;
use common::value::Value;
use connector_api::{Failure, Layout, Position, Result, Row};
use futures::TryStreamExt;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use std::time::Duration;

/// A read sees asynchronous commits that are not flushed yet. Taking a transaction ID logs a commit, so an idle stream gets this far.
pub(super) const END_OF_WAL: &str = "select pg_current_wal_insert_lsn(), txid_current()";
/// All tables wait for the read.
const LOCK_TIMEOUT: &str = "set lock_timeout = '2s'";

pub(super) async fn run(server: &Server, index: usize, layout: &Layout, keys: &[Vec<Value>], from: &str) -> Result<(Vec<Row>, Position)> {
    let (client, condition) = (server.session().await?, has_key(layout, keys)?);
    let table = checks::suitable_one(server, index, &server.read(&[index], Duration::ZERO).await?[0])?;
    client.run(LOCK_TIMEOUT).await?;
    server.wait_until_streamed_is_visible().await?;
    let selection = Selection { config: &server.config, index, table: &table, layout, encoding: server.catalog.encoding };
    let rows = selection.rows(&client, &condition).await?.try_collect().await?;
    let lsn = client.query_one(END_OF_WAL, &[]).await.map_err(failure)?.get(0);
    Ok((rows, WalPosition { lsn, anchor: None, ..WalPosition::parse(from)? }.to_string()))
}

fn has_key(layout: &Layout, keys: &[Vec<Value>]) -> Result<String> {
    let mut alternatives = Vec::new();
    for key in keys {
        let mut parts = Vec::new();
        for (name, value) in layout.key.iter().zip(key) {
            parts.push(format!("{} = {}", escape_identifier(name), escape_literal(&input::text(value).map_err(Failure::incompatible)?)));
        }
        alternatives.push(parts.join(" and "));
    }
    Ok(alternatives.join(" or "))
}
