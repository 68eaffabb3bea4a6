//! The same SQL on the server and on in-memory tables.

use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::compute::concat_batches;
use arrow::datatypes::Float64Type;
use arrow::ipc::reader::StreamReader;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::prelude::SessionContext;
use std::sync::Arc;
use tokio::runtime::Runtime;

/// Rows of a difference that are shown.
const SHOWN: usize = 5;

pub struct Oracle {
    runtime: Runtime,
    client: reqwest::Client,
    url: String,
    token: Option<String>,
    session: SessionContext,
}

impl Oracle {
    /// An oracle without tables, for the server at `url`.
    pub fn new(url: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let session = query::session_with(Vec::new()).unwrap();
        let oracle = Self { runtime, client: reqwest::Client::new(), url: format!("{url}/v1/sql"), token: None, session };
        for sql in ["set datafusion.execution.target_partitions = 1", "create schema raw", "create schema app"] {
            oracle.runtime.block_on(oracle.session.sql(sql)).unwrap();
        }
        oracle
    }

    /// The same for a server with authentication.
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    pub fn add(&self, table: &str, rows: RecordBatch) {
        self.session.register_batch(table, rows).unwrap();
    }

    /// Adds the result of a query as a table with this row key, and returns its columns.
    pub fn add_result(&self, table: &str, sql: &str, key: &[&str]) -> Vec<String> {
        let batches = self.in_memory(sql).unwrap_or_else(|e| panic!("{sql}: {e}"));
        let rows = concat_batches(&batches[0].schema(), &batches).unwrap();
        let names: Vec<_> = rows.schema().fields().iter().map(|field| field.name().clone()).collect();
        let stored =
            |(name, column): (&String, &ArrayRef)| if key.contains(&name.as_str()) { unsigned_zero(column) } else { column.clone() };
        self.add(table, RecordBatch::try_new(rows.schema(), names.iter().zip(rows.columns()).map(stored).collect()).unwrap());
        names
    }

    /// Compares both results as multisets, and returns the number of rows.
    pub fn compare(&self, sql: &str) -> Result<usize, String> {
        let expected = lines(&self.in_memory(sql).map_err(|e| format!("the query fails in memory: {e}"))?);
        let found = lines(&self.on_server(sql).map_err(|e| format!("the query fails on the server: {e}"))?);
        if found == expected {
            return Ok(found.len());
        }
        let only = |rows: &[String], other: &[String]| -> Vec<String> {
            rows.iter().filter(|row| other.binary_search(row).is_err()).take(SHOWN).cloned().collect()
        };
        let (missing, extra) = (only(&expected, &found), only(&found, &expected));
        Err(format!("{} rows instead of {}; missing {missing:?}; unexpected {extra:?}", found.len(), expected.len()))
    }

    fn in_memory(&self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        self.runtime.block_on(async {
            let plan = query::plan(&self.session.state(), sql).await?;
            Ok(self.session.execute_logical_plan(plan).await?.collect().await?)
        })
    }

    fn on_server(&self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        self.runtime.block_on(async {
            let mut request = self.client.post(&self.url).header("accept", "application/vnd.apache.arrow.stream");
            if let Some(token) = &self.token {
                request = request.bearer_auth(token);
            }
            let response = request.json(&serde_json::json!({ "query": sql })).send().await?;
            let (status, body) = (response.status(), response.bytes().await?);
            anyhow::ensure!(status.is_success(), "{status}: {}", String::from_utf8_lossy(&body));
            Ok(StreamReader::try_new(body.as_ref(), None)?.collect::<Result<_, _>>()?)
        })
    }
}

/// A float column with 0 for -0, which a row key does not keep apart and SQL treats as equal.
fn unsigned_zero(column: &ArrayRef) -> ArrayRef {
    match column.as_primitive_opt::<Float64Type>() {
        Some(floats) => Arc::new(floats.unary::<_, Float64Type>(|f| f + 0.0)),
        None => column.clone(),
    }
}

/// Rows as sorted text.
fn lines(batches: &[RecordBatch]) -> Vec<String> {
    let (options, mut lines) = (FormatOptions::new().with_null("NULL"), Vec::new());
    for batch in batches {
        let columns: Vec<_> = batch.columns().iter().map(unsigned_zero).collect();
        let columns: Vec<_> = columns.iter().map(|column| ArrayFormatter::try_new(column, &options).unwrap()).collect();
        lines.extend((0..batch.num_rows()).map(|row| columns.iter().map(|column| format!("{}|", column.value(row))).collect::<String>()));
    }
    lines.sort_unstable();
    lines
}
