//! In-memory executor for unit tests of derived tables: computes a definition over fixture rows, without a cluster.
//!
//! It uses the same queries, input restrictions, row tests, row encoding and merge fold as a real run. `fixture` converts its rows.

mod fixture;

pub use fixture::{ShownRow, expected};

use super::data_tests::written_rows::{OwnRows, Targets, WrittenRowTests};
use super::evaluate::Sink;
use crate::queries::window_plan::{self, Restriction};
use crate::table::encode::{Encoder, OutputCell, OutputRow};
use crate::table::row_checks;
use bytes::Bytes;
use cluster_client::rows::json::{JsonRows, Shape};
use common::ids::TableId;
use common::row::{Cell, Row};
use common::schema::{ROW_MARKER, Table, TableKind, TableSpec};
use common::time::{Micros, TimeRange};
use common::{Error, Result};
use datafusion::catalog::TableProvider;
use datafusion::execution::session_state::SessionState;
use derived::artifact::{Artifact, Query};
use derived::definition::row_test::RowTest;
use derived::definition::unit_test::FixtureRow;
use fixture::{batch, shown_value};
use query::{from_datafusion, session_with};
use serde_json::value::RawValue;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// Inputs in memory.
pub struct InMemoryRun {
    session: SessionState,
    /// The names of its tables.
    names: Vec<String>,
}

impl InMemoryRun {
    /// Tables with these rows, whose members are key parts, columns and undeclared attributes by their names.
    ///
    /// # Errors
    /// `InvalidArgument`, naming table, row and field.
    pub fn new(tables: &[(Arc<Table>, &[FixtureRow])]) -> Result<Self> {
        let mut found = Vec::new();
        for (table, rows) in tables {
            let batch = batch(table, rows).map_err(|e| e.context(format!("table '{}'", table.name)))?;
            let memory = sql_dialect::declared::in_memory(&table.spec, batch.schema(), vec![batch]).map_err(|e| from_datafusion(&e))?;
            found.push((table.name.clone(), Arc::new(memory) as _));
        }
        let names = tables.iter().map(|(table, _)| table.name.clone()).collect();
        Ok(Self { session: session_with(found)?.state(), names })
    }

    /// The rows that a definition's table would show once its windows in a range (`None`: all there is) are published and
    /// nothing else, in key order. `narrowed`: inputs are read as runs read them, else in full.
    ///
    /// # Errors
    /// As runs fail: a query that does not run, a test that does not hold, rows that do not fit the table.
    pub async fn compute(
        &self,
        artifact: &Artifact,
        table: &Arc<Table>,
        range: Option<(Micros, Micros)>,
        narrowed: bool,
    ) -> Result<Vec<ShownRow>> {
        let mut sink = Sink::of(table, artifact, Encoder::new(table, artifact.window.as_ref(), &artifact.unique));
        for query in queries(artifact, range)? {
            let plan = window_plan::plan(&self.session, &query.sql).await?;
            let restricted = if narrowed { restrictions(artifact, query.windows) } else { HashMap::new() };
            let output = window_plan::run(&self.session, window_plan::restrict_inputs(plan, &restricted)?).await?;
            row_checks::of_given(artifact, &output.batches)?;
            let piece = query.windows.map_or(TimeRange::ALL, |(start, end)| TimeRange { start, end });
            sink.push(output.batches, piece)?;
        }
        let (json, output) = (JsonRows::new(table.clone()), sink.finish()?);
        let written: Vec<_> = output.rows().collect();
        if let Some(tests) = WrittenRowTests::of(artifact, table, false) {
            tests.check(&self.session, Targets::Fixtures(&self.names), &written, OwnRows::default()).await?;
        }
        let rows: Vec<ShownRow> = written.iter().map(|row| shown(table, &json, *row)).collect::<Result<_>>()?;
        unique(artifact, &rows)?;
        Ok(rows)
    }
}

/// The queries of a range; of all there is, one.
fn queries(artifact: &Artifact, range: Option<(Micros, Micros)>) -> Result<Vec<Query>> {
    match (&artifact.window, range) {
        (Some(w), None) if w.per_window => Err(Error::invalid(format!(
            "table '{}' is the union of its windows: specify the windows, as in window: {{start: 2026-01-01}}",
            artifact.name
        ))),
        (None, Some(_)) => Err(Error::invalid(format!("table '{}' has no windows: leave window out", artifact.name))),
        (Some(w), Some((start, end))) if w.windows.floor(start) != start || w.windows.floor(end) != end => {
            Err(Error::invalid(format!("windows of table '{}' do not begin at {start} and end at {end}", artifact.name)))
        }
        (Some(_), None) => Ok(vec![Query { sql: artifact.sql.clone(), windows: None }]),
        (_, range) => Ok(artifact.queries(range)),
    }
}

/// What some windows read of each input, where that is not everything.
pub fn restrictions(artifact: &Artifact, windows: Option<(Micros, Micros)>) -> HashMap<String, Restriction> {
    let one = |input: &derived::artifact::Input| {
        let (time, times) = (input.time.as_ref()?, artifact.reads(input, windows)?);
        Some((input.name.clone(), Restriction { column: time.column.clone(), date: time.date, nullable: true, times }))
    };
    artifact.inputs.iter().filter_map(one).collect()
}

fn unique(artifact: &Artifact, rows: &[ShownRow]) -> Result<()> {
    for test in &artifact.tests {
        let RowTest::Unique { column } = test else { continue };
        let mut seen = HashSet::new();
        if let Some(twice) = rows.iter().filter_map(|row| row.get(column)).find(|value| !seen.insert(*value)) {
            return Err(test.violation(&artifact.name, &format!(": {twice} is there twice")));
        }
    }
    Ok(())
}

fn shown(table: &Table, json: &JsonRows, row: OutputRow<'_>) -> Result<ShownRow> {
    let cells = OutputCell::unpack(row.cells)?;
    let cell = |c: &OutputCell| Cell { family: c.family, qualifier: c.qualifier.clone(), timestamp: Micros(0), value: c.value.clone() };
    let seen = cells.iter().filter(|c| c.qualifier.as_ref() != ROW_MARKER).map(cell);
    let mut text = String::new();
    json.write(&Row { key: Bytes::copy_from_slice(row.key), cells: seen.collect() }, Shape::Values, &mut text)?;
    let row: HashMap<String, Box<RawValue>> =
        serde_json::from_str(&text).map_err(|e| Error::internal(format!("a row was serialized as invalid JSON: {e}")))?;
    let present = row.iter().filter(|(_, value)| value.get() != "null");
    Ok(present.map(|(name, value)| (name.clone(), shown_value(table, name, value.get()))).collect())
}

/// A table of these rows.
///
/// # Errors
/// As [`InMemoryRun::new`].
pub fn rows_in_memory(spec: &TableSpec, rows: &[FixtureRow]) -> Result<Arc<dyn TableProvider>> {
    let table = Table::create(TableId(0), TableKind::Derived, spec.clone())?;
    let batch = batch(&table, rows).map_err(|e| e.context(format!("table '{}'", table.name)))?;
    Ok(Arc::new(sql_dialect::declared::in_memory(&table.spec, batch.schema(), vec![batch]).map_err(|e| from_datafusion(&e))?))
}

#[cfg(test)]
mod tests;
