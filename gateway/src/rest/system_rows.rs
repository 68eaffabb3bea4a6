//! Bounded row reads of system tables, for routes that masters serve without a SQL engine.

use super::row_query::{RowParams, RowQuery};
use cluster_client::Cluster;
use cluster_client::rows::json::{JsonRows, Shape};
use common::row::{ReadSpec, Row};
use common::{Error, Result};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use serde_json::{Map, Value};
use std::sync::Arc;
use std::time::Duration;

/// The number of rows that a search reads.
pub const MAX_SEARCHED_ROWS: usize = 5_000;
/// How long a read waits for its next rows.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A read of a system table.
pub struct SystemRows {
    format: JsonRows,
    batches: BoxStream<'static, Result<Vec<Row>>>,
    /// The number of rows returned so far.
    pub count: usize,
}

impl SystemRows {
    /// Starts a read of up to `limit` rows. `query` has the parameters of `GET /v1/tables/{table}/rows`.
    ///
    /// # Errors
    /// `NotFound` for the table; `InvalidArgument` for the query.
    pub fn read(cluster: &Arc<Cluster>, table: &str, query: &str, limit: usize) -> Result<Self> {
        let format = JsonRows::new(cluster.table(table)?);
        let query = RowQuery::parse(&format, &RowParams::parse(format.table(), query)?)?;
        let batches = cluster.read(format.table(), ReadSpec { row_limit: limit as u64, ..query.spec }, None);
        Ok(Self { format, batches, count: 0 })
    }

    /// The next rows as JSON objects, without their null columns.
    ///
    /// # Errors
    /// `Unavailable` if no tablet server answers in time.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<String>>> {
        let Ok(batch) = tokio::time::timeout(TIMEOUT, self.batches.try_next()).await else {
            let (table, seconds) = (&self.format.table().name, TIMEOUT.as_secs());
            return Err(Error::unavailable(format!("cannot read {table} within {seconds} s: check that its tablet server is running")));
        };
        let Some(rows) = batch? else { return Ok(None) };
        self.count += rows.len();
        let mut objects = Vec::with_capacity(rows.len());
        for row in &rows {
            let mut text = String::new();
            self.format.write(row, Shape::Values, &mut text)?;
            objects.push(text);
        }
        Ok(Some(objects))
    }

    /// The first `limit` rows that match, with all columns as SQL returns them.
    ///
    /// # Errors
    /// As [`Self::next_batch`].
    pub async fn search(&mut self, limit: usize, matches: impl Fn(&Value) -> bool + Send) -> Result<Vec<Value>> {
        let mut found = Vec::new();
        while let Some(objects) = self.next_batch().await? {
            for text in objects {
                let row: Value = serde_json::from_str(&text).map_err(|e| Error::internal(format!("a row is not valid JSON: {e}")))?;
                if matches(&row) {
                    found.push(self.with_nulls(&row));
                    if found.len() == limit {
                        return Ok(found);
                    }
                }
            }
        }
        Ok(found)
    }

    fn with_nulls(&self, row: &Value) -> Value {
        let table = self.format.table();
        let names = table.key.iter().map(|part| &part.name).chain(table.columns.iter().map(|column| &column.name));
        Value::Object(names.map(|name| (name.clone(), row[name.as_str()].clone())).collect::<Map<String, Value>>())
    }
}
