//! Test evaluation: turns data tests into queries over a relation, and collects the rows that fail them.

use crate::table::test_failures::TestFailures;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use datafusion::arrow::array::BooleanArray;
use datafusion::execution::session_state::SessionState;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::prelude::DataFrame;
use derived::artifact::data_tests::is_unbuilt;
use derived::artifact::{Artifact, OutputWindow, Strategy};
use derived::definition::row_test::RowTest;
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use query::from_datafusion;
use sql_dialect::lexer::quoted_name;
use std::collections::{BTreeMap, BTreeSet};

/// One test, with the SQL of what it reads.
pub(super) struct TestQuery<'a> {
    pub test: &'a RowTest,
    /// The relation whose rows are tested.
    pub rows: String,
    /// Whether only the current versions of an `scd2` table are tested.
    pub is_of_current: bool,
    /// The relation in which a `references` test looks values up.
    pub referenced: String,
}

/// The tests of one table in one session.
pub(super) struct Evaluation<'a> {
    pub session: &'a SessionState,
    pub artifact: &'a Artifact,
    pub table: &'a Table,
}

impl Evaluation<'_> {
    /// The failing rows of each test. The tests of single values share a scan.
    pub async fn failures(&self, queries: &[TestQuery<'_>]) -> Result<Vec<TestFailures>> {
        let mut failures = vec![TestFailures::default(); queries.len()];
        let mut scans: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (at, query) in queries.iter().enumerate() {
            if query.test.is_of_value() {
                scans.entry(self.source(query)).or_default().push(at);
            } else if let Some(condition) = self.failing(query) {
                let found = self.rows_where(query, &condition).await;
                failures[at] = found.map_err(|e| e.context(format!("test '{}'", query.test)))?;
            }
        }
        for (source, tests) in scans {
            let columns = self.with_key(tests.iter().flat_map(|at| queries[*at].test.columns()));
            let mut batches = self.stream(&format!("select {columns} from {source}")).await?;
            while let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
                for at in &tests {
                    failures[*at].add(self.artifact, &batch, &queries[*at].test.failing(&batch)?)?;
                }
            }
        }
        Ok(failures)
    }

    /// The `FROM` and `WHERE` clauses of the tested rows. Rows that are kept from an earlier definition have passed its tests.
    fn source(&self, query: &TestQuery<'_>) -> String {
        let mut conditions = vec!["true".to_owned()];
        if let Strategy::Scd2(spec) = &self.artifact.strategy {
            conditions.extend(query.is_of_current.then(|| format!("_q.{} is null", quoted_name(spec.valid_to()))));
        }
        if let (Some(earlier), Some(window), Some(_)) = (&self.artifact.earlier, &self.artifact.window, &self.table.time_column) {
            conditions.extend(earlier.windows.ranges().iter().map(|range| outside(window, *range)));
        }
        format!("{} as _q where {}", query.rows, conditions.join(" and "))
    }

    /// The condition that the failing rows meet; `None` if no row can fail.
    fn failing(&self, query: &TestQuery<'_>) -> Option<String> {
        let (test, column) = (query.test, listed(query.test.columns()));
        match test {
            RowTest::Unique { column } if self.table.key_schema().unsalted().iter().all(|part| part.name == *column) => None,
            RowTest::Unique { .. } => Some(format!(
                "{column} in (select {column} from {} where {column} is not null group by {column} having count(*) > 1)",
                query.rows
            )),
            RowTest::Expect { expect, .. } => Some(format!("not ({expect}\n)")),
            _ => test.target().map(|(_, to)| {
                let found = format!("select 1 from {} as _r where _r.{} = _q.{column}", query.referenced, quoted_name(to));
                format!("_q.{column} is not null and not exists ({found})")
            }),
        }
    }

    async fn rows_where(&self, query: &TestQuery<'_>, condition: &str) -> Result<TestFailures> {
        // Duplicates are reported next to each other.
        let first = query.test.columns().iter().filter(|_| is_unique(query));
        let order = listed(first.chain(self.key().filter(|part| !query.test.columns().contains(part) || !is_unique(query))));
        let order = if order.is_empty() { order } else { format!("order by {order}") };
        let sql = format!("select {} from {} and {condition} {order}", self.with_key(query.test.columns()), self.source(query));
        let (mut batches, mut failures) = (self.stream(&sql).await?, TestFailures::default());
        while let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
            failures.add(self.artifact, &batch, &BooleanArray::from(vec![true; batch.num_rows()]))?;
        }
        Ok(failures)
    }

    async fn stream(&self, sql: &str) -> Result<SendableRecordBatchStream> {
        let plan = query::plan(self.session, sql).await?;
        DataFrame::new(self.session.clone(), plan).execute_stream().await.map_err(|e| from_datafusion(&e))
    }

    fn key(&self) -> impl Iterator<Item = &String> {
        self.table.key.iter().filter(|part| !part.hidden).map(|part| &part.name)
    }

    /// These columns and those of the key, each once.
    fn with_key<'c>(&'c self, columns: impl IntoIterator<Item = &'c String>) -> String {
        listed(self.key().chain(columns).collect::<BTreeSet<_>>())
    }
}

fn is_unique(query: &TestQuery<'_>) -> bool {
    matches!(query.test, RowTest::Unique { .. })
}

/// The catalog's name for a table that a test references; `None` while it has no version.
///
/// # Errors
/// `InvalidArgument` if it does not exist.
pub(super) fn referenced_table(catalog: &Catalog, artifact: &Artifact, name: &str) -> Result<Option<String>> {
    let missing = || Error::invalid(format!("table '{}': a test references '{name}', which does not exist: create it", artifact.name));
    let table = artifact.resolve(catalog, name).ok_or_else(missing)?;
    Ok((!is_unbuilt(catalog, table)).then(|| table.name.clone()))
}

/// The condition that a row is in none of these windows.
fn outside(window: &OutputWindow, (start, end): (Micros, Micros)) -> String {
    let compared = |operator: &str, at: Micros| {
        let time = window.time_value(at).to_rfc3339();
        format!("cast(_q.{} as timestamp) {operator} timestamp '{}'", quoted_name(&window.time_column), time.trim_end_matches('Z'))
    };
    let before = if start == Micros::MIN { "false".to_owned() } else { compared("<", start) };
    let after = if end == Micros::MAX { "false".to_owned() } else { compared(">=", end) };
    format!("({before} or {after})")
}

fn listed<'a>(columns: impl IntoIterator<Item = &'a String>) -> String {
    columns.into_iter().map(|column| quoted_name(column)).collect::<Vec<_>>().join(", ")
}
