//! `system.tests`: one row per data test of a derived table, with its latest result.
//!
//! Runs test the rows that they write, and audits test the stored rows. A test is failing while its last audit says so, or while the
//! newest failed run that names it has windows that no run has published since. A test without an audit has no other result.

use super::{definitions, numbers, record_batch, texts, times};
use cluster_client::Cluster;
use common::ids::TableId;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::Table;
use common::time::Micros;
use common::value::Value;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, TimestampMicrosecondType};
use derived::artifact::data_tests::{AuditRecord, Verdict};
use derived::definition::row_test::RowTest;
use futures::{StreamExt, TryStreamExt, stream};
use protocol::catalog::{Catalog, RUNS_TABLE};
use protocol::environment::system_for;
use std::sync::Arc;

/// The number of recent runs per table that are examined.
const MAX_RUNS: u64 = 200;
/// The maximum number of tables whose runs are read concurrently.
const MAX_CONCURRENT_READS: usize = 16;
const COLUMNS: [&str; 5] = ["run", "ended_at", "status", "windows", "error"];
const FAILED_TEST: &str = "failed_test";

/// What of a run's record tells how tests went.
#[derive(Clone, Debug, PartialEq)]
struct Run {
    run: u64,
    ended_at: Micros,
    /// `None`: it was published, so all tests held.
    error: Option<String>,
    failed_test: Option<String>,
    windows: RangeSet,
}

pub(super) struct Row {
    table: String,
    /// `None`: it is of several.
    column: Option<String>,
    test: String,
    last: Option<TestResult>,
}

/// The latest result of a test.
#[derive(Clone, Debug, PartialEq)]
struct TestResult {
    /// `None`: it comes from an audit.
    run: Option<u64>,
    at: Micros,
    /// `None`: it holds.
    error: Option<String>,
}

pub(super) async fn rows(cluster: &Arc<Cluster>, catalog: &Catalog) -> Result<Vec<Row>> {
    let tested = definitions(catalog)
        .filter(|(_, artifact)| !artifact.tests.is_empty())
        .map(|(d, artifact)| (d.name.clone(), d.table, artifact.tests));
    let of_table = |(table, id, tests): (String, TableId, Vec<RowTest>)| {
        // That of a new environment is there a moment later.
        let log = catalog.table(&system_for(&table, RUNS_TABLE));
        let audit = AuditRecord::of(catalog, id);
        async move {
            let runs = if let Some(log) = log { newest(cluster, log, &table).await? } else { Vec::new() };
            let row = |test: &RowTest| {
                let text = test.to_string();
                let column = test.columns().first().filter(|_| test.columns().len() == 1).cloned();
                Row { table: table.clone(), column, last: result(&table, test, last(&runs, &text), audit.as_ref()), test: text }
            };
            Ok::<_, Error>(tests.iter().map(row).collect::<Vec<_>>())
        }
    };
    let found: Vec<_> = stream::iter(tested.collect::<Vec<_>>()).map(of_table).buffered(MAX_CONCURRENT_READS).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Combines what the [`last`] run and the last audit say of a test.
fn result(table: &str, test: &RowTest, run: Option<Run>, audit: Option<&AuditRecord>) -> Option<TestResult> {
    let run = run.map(|run| TestResult { run: Some(run.run), at: run.ended_at, error: run.error });
    if run.as_ref().is_some_and(|run| run.error.is_some()) {
        return run;
    }
    let audit = audit.filter(|audit| audit.verdict(test).is_some_and(|verdict| verdict != Verdict::Deferred))?;
    let audited = TestResult { run: None, at: audit.at, error: audit.error(table, test) };
    // The audit of a table without a version has seen no rows.
    let is_run_newer = audit.version.0 == 0 || run.as_ref().is_some_and(|run| run.at > audit.at);
    if audited.error.is_none() && is_run_newer { run } else { Some(audited) }
}

/// The failure that still counts, else the newest run in which the test held.
fn last(runs: &[Run], test: &str) -> Option<Run> {
    let mut published = RangeSet::empty();
    for run in runs {
        // A table without windows is published whole.
        let windows = if run.windows.is_empty() { RangeSet::all() } else { run.windows.clone() };
        match &run.error {
            None => published = published.union(&windows),
            Some(_) if run.failed_test.as_deref() == Some(test) && !windows.subtract(&published).is_empty() => return Some(run.clone()),
            Some(_) => {}
        }
    }
    runs.iter().find(|r| r.error.is_none()).cloned()
}

/// The newest runs of a table that were published or failed, newest first.
async fn newest(cluster: &Arc<Cluster>, log: &Arc<Table>, table: &str) -> Result<Vec<Run>> {
    let prefix = log.key_schema().encode_prefix(&[Some(Value::String(table.to_owned()))])?;
    let spec = ReadSpec { ranges: vec![KeyRange::prefix(&prefix)], row_limit: MAX_RUNS, ..ReadSpec::default() };
    let columns = COLUMNS.into_iter().chain(log.column(FAILED_TEST).map(|_| FAILED_TEST)).map(str::to_owned).collect();
    let batches: Vec<_> = cluster.scan(log, columns, spec, None).try_collect().await?;
    Ok(batches.iter().flat_map(runs_of).collect())
}

fn runs_of(batch: &RecordBatch) -> Vec<Run> {
    let [run, ended_at, status, windows, error] = COLUMNS.map(|name| batch.column_by_name(name));
    let (Some(run), Some(ended_at), Some(status), Some(windows), Some(error)) = (run, ended_at, status, windows, error) else {
        return Vec::new();
    };
    let (run, ended_at) = (run.as_primitive::<Int64Type>(), ended_at.as_primitive::<TimestampMicrosecondType>());
    let (status, windows, error) = (status.as_string::<i32>(), windows.as_string::<i32>(), error.as_string::<i32>());
    let tests = batch.column_by_name(FAILED_TEST).map(AsArray::as_string::<i32>);
    let tells = |row: &usize| matches!(status.value(*row), "published" | "unchanged" | "failed");
    let one = |row: usize| Run {
        run: run.value(row).unsigned_abs(),
        ended_at: Micros(ended_at.value(row)),
        error: (status.value(row) == "failed").then(|| error.value(row).to_owned()),
        failed_test: tests.filter(|tests| tests.is_valid(row)).map(|tests| tests.value(row).to_owned()),
        windows: ranges(windows.value(row)),
    };
    (0..batch.num_rows()).filter(tells).map(one).collect()
}

/// Windows as a record has them: pairs of times, an open end is null.
fn ranges(text: &str) -> RangeSet {
    let pairs: Vec<[Option<String>; 2]> = serde_json::from_str(text).unwrap_or_default();
    let end = |time: Option<String>, open| time.and_then(|t| Micros::parse(&t).ok()).unwrap_or(open);
    pairs.into_iter().map(|[start, stop]| (end(start, Micros::MIN), end(stop, Micros::MAX))).collect()
}

pub(super) fn batch(rows: &[Row]) -> Result<RecordBatch> {
    let last = |r: &Row| r.last.clone();
    record_batch([
        ("table_name", texts(rows, |r| Some(r.table.clone()))),
        ("column_name", texts(rows, |r| r.column.clone())),
        ("test", texts(rows, |r| Some(r.test.clone()))),
        ("result", texts(rows, |r| Some(if r.last.as_ref()?.error.is_none() { "holds" } else { "fails" }.to_owned()))),
        ("run", numbers(rows, |r| last(r)?.run)),
        ("at", times(rows, |r| Some(last(r)?.at))),
        ("error", texts(rows, |r| last(r)?.error)),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(run: u64, windows: (i64, i64), error: Option<&str>) -> Run {
        let windows = RangeSet::of(Micros(windows.0), Micros(windows.1));
        Run { run, ended_at: Micros(0), error: error.map(str::to_owned), failed_test: None, windows }
    }

    #[test]
    fn a_test_fails_until_its_windows_are_published() {
        let failed = Run { failed_test: Some("a is unique".into()), ..run(1, (0, 10), Some("the test does not hold")) };
        let half = run(2, (0, 5), None);
        let rest = run(3, (5, 10), None);
        let result = |runs: &[&Run], test: &str| last(&runs.iter().copied().cloned().collect::<Vec<_>>(), test).map(|r| r.run);
        assert_eq!(result(&[&half, &failed], "a is unique"), Some(1));
        assert_eq!(result(&[&half, &failed], "b is unique"), Some(2));
        assert_eq!(result(&[&rest, &half, &failed], "a is unique"), Some(3));
        assert_eq!(result(&[&failed], "b is unique"), None);
        let recorded = Run { failed_test: Some("b is unique".into()), ..failed };
        assert_eq!(["a is unique", "b is unique"].map(|test| result(&[&recorded], test)), [None, Some(1)]);
    }

    #[test]
    fn windows_are_read_as_they_are_written() {
        let windows = RangeSet::of(Micros(0), Micros::MAX);
        assert_eq!(ranges(r#"[["1970-01-01T00:00:00Z",null]]"#), windows);
        assert!(ranges("").is_empty());
    }
}
