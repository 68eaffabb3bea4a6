//! Reads of single rows, whose TOAST values are neither in the stream nor stored.

use super::position;
use super::server::{Server, session};
use super::snapshot::copy_rows;
use crate::connect::failure;
use crate::input;
use common::value::Value;
use connector_api::{Failure, Layout, Position, Result, Row};
use futures::TryStreamExt;
use postgres_protocol::escape::{escape_identifier, escape_literal};

/// A read sees asynchronous commits that are not flushed yet. Taking a transaction ID logs a commit, so an idle stream gets this far.
const END_OF_WAL: &str = "select pg_current_wal_insert_lsn(), txid_current()";

pub(super) async fn run(server: &Server, table: usize, layout: &Layout, keys: &[Vec<Value>], from: &str) -> Result<(Vec<Row>, Position)> {
    let (client, tables, condition) = (session(&server.config.connection).await?, server.tables().await?, has_key(layout, keys)?);
    server.wait_until_streamed_is_visible().await?;
    let rows = copy_rows(&client, &tables[table], layout, &server.config.tables[table].excluded, &condition).await?.try_collect().await?;
    let end = client.query_one(END_OF_WAL, &[]).await.map_err(failure)?.get(0);
    Ok((rows, position::format(end, &position::parse(from)?.1)))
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
