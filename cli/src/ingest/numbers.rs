//! Overwrite protection for keys that contain a row number.
//!
//! Row numbers restart with each load. Before a batch is sent, its keys are looked up. A stored row that equals the new one comes from
//! the same input, so repeating a load is harmless. A row that differs belongs to another load, and stops this one.
//! Concurrent loads take turns, so that none writes between the lookup and the write of another.

use super::batch::Batch;
use super::retry::with_retries;
use super::turn::Turn;
use crate::client::{Client, NDJSON};
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use cluster_client::rows::json::{JsonRows, Shape};
use common::row::{Cell, Mutation, Row};
use common::time::Micros;
use reqwest::Method;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tokio::sync::Mutex;

/// Keys per lookup.
const LOOKUP_KEYS: usize = 5_000;

/// Compares batches with the stored rows.
pub struct NumberGuard {
    rows: Arc<JsonRows>,
    column: String,
    turn: Turn,
    /// The last turn, and whether the table had rows when it began. Held while that is looked up.
    last_turn: Mutex<Option<(u64, bool)>>,
}

impl NumberGuard {
    /// A guard for the key part `column`.
    pub fn new(rows: Arc<JsonRows>, column: &str) -> Self {
        Self { turn: Turn::new(&rows.table().spec.name), rows, column: column.to_owned(), last_turn: Mutex::default() }
    }

    /// Whether the table may have rows.
    pub async fn has_rows(&self, client: &Client) -> Result<bool> {
        let spec = &self.rows.table().spec;
        // A key part named `limit` would take the parameter.
        if spec.key.iter().any(|part| part.name == "limit") {
            return Ok(true);
        }
        let request = client.request(Method::GET, &["tables", &spec.name, "rows"]).header(reqwest::header::ACCEPT, NDJSON);
        let first = client.send(request.query(&[("limit", "1")])).await?.text().await.context("the response was interrupted")?;
        Ok(!first.trim().is_empty())
    }

    /// Runs `write`, unless a row of its `batches` would overwrite a different row.
    pub async fn protect(&self, client: &Client, batches: &[Batch], write: impl Future<Output = Result<()>>) -> Result<()> {
        let checked_write = |turn: u64| async move {
            if self.may_have_other_rows(client, turn).await? {
                for batch in batches {
                    with_retries(|| self.check(client, batch)).await?;
                }
            }
            write.await
        };
        self.turn.run(client, checked_write).await
    }

    /// False while this is the only load of a table that was empty.
    async fn may_have_other_rows(&self, client: &Client, turn: u64) -> Result<bool> {
        let mut last = self.last_turn.lock().await;
        let has_rows = match *last {
            Some((known, has_rows)) if known == turn || has_rows => has_rows,
            _ => with_retries(|| self.has_rows(client)).await?,
        };
        *last = Some((turn, has_rows));
        Ok(has_rows)
    }

    /// Fails if a row of `batch` would overwrite a different row.
    async fn check(&self, client: &Client, batch: &Batch) -> Result<()> {
        let table = &self.rows.table().spec.name;
        let body = if batch.origins.is_empty() { Bytes::new() } else { batch.ndjson()? };
        let lines: Vec<&str> = std::str::from_utf8(&body)?.lines().collect();
        for (index, lines) in lines.chunks(LOOKUP_KEYS).enumerate() {
            let new: Vec<Value> = lines.iter().map(|line| self.as_stored(line)).collect::<Result<_>>()?;
            let keys: Vec<_> = new.iter().map(|row| self.key(row)).collect();
            let lookup = json!({ "reads": [{ "table": table, "keys": keys }] });
            let found: Value = client.put_json(Method::POST, &["rows:batchGet"], &lookup).await?;
            let stored = found["tables"][0]["rows"].as_array().context("the gateway's lookup returned no rows")?;
            if let Some(at) = stored.iter().zip(&new).position(|(stored, new)| !stored.is_null() && stored != new) {
                bail!(
                    "{}: '{table}' already has a different row with {} = {}. To add these rows, give --number-from {}. To overwrite the \
                     earlier load, give --mode replace.",
                    batch.origin((index * LOOKUP_KEYS + at + 1) as u64),
                    self.column,
                    new[at][&self.column],
                    self.first_free(client).await.map_or_else(|| "with a number above all stored ones".to_owned(), |n| n.to_string()),
                );
            }
        }
        Ok(())
    }

    /// The row of `line`, as a lookup would return it.
    fn as_stored(&self, line: &str) -> Result<Value> {
        let written = self.rows.read(line)?;
        let cells = written.mutations.into_iter().filter_map(|mutation| match mutation {
            Mutation::Set { family, qualifier, value, .. } => Some(Cell { family, qualifier, timestamp: Micros(0), value }),
            _ => None,
        });
        let mut row = Row { key: written.key, cells: cells.collect() };
        row.cells.sort_by(|a, b| (a.family, &a.qualifier).cmp(&(b.family, &b.qualifier)));
        let mut text = String::new();
        self.rows.write(&row, Shape::Values, &mut text)?;
        Ok(serde_json::from_str(&text)?)
    }

    fn key(&self, row: &Value) -> Map<String, Value> {
        let parts = self.rows.table().spec.key.iter().filter(|part| !part.hidden);
        parts.map(|part| (part.name.clone(), row[&part.name].clone())).collect()
    }

    async fn first_free(&self, client: &Client) -> Option<u64> {
        let query = format!("select max(\"{}\") as last from {}", self.column.replace('"', "\"\""), self.rows.table().spec.name);
        let row: Value = serde_json::from_slice(&client.sql(&query, NDJSON).await.ok()?.bytes().await.ok()?).ok()?;
        row["last"].as_u64()?.checked_add(1)
    }
}
