//! The test `references`: a value is in a column of another table.
//!
//! The referenced table is no input of the definition, so a table may reference itself or one of its readers. The runner looks the
//! values up. Only an [embedded](super::embedded_tests) test joins the referenced table in the definition's SQL.

use super::{InputTable, Planner};
use crate::artifact::Artifact;
use crate::definition::problem::KeyError;
use crate::definition::row_test::RowTest;
use crate::definition::{ColumnTest, Definition};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the names of the columns that are asked for begin with.
const PREFIX: &str = "_reference_";

/// One test of a definition.
struct Reference<'a> {
    column: &'a str,
    table: &'a str,
    to: &'a str,
}

fn all(definition: &Definition) -> Vec<Reference<'_>> {
    let tests = definition.columns.iter().flat_map(|(column, rule)| rule.tests.iter().map(move |test| (column.as_str(), test)));
    let found = tests.filter_map(|(column, test)| match test {
        ColumnTest::References(spec) => Some(Reference { column, table: &spec.table, to: spec.column.as_deref().unwrap_or(column) }),
        _ => None,
    });
    found.collect()
}

/// Wraps `sql` to add one column for each `references` test, which is true if the value is null or found. `None` without such
/// tests.
pub(crate) fn with_reference_columns(definition: &Definition, sql: &str) -> Option<String> {
    let references = all(definition);
    if references.is_empty() {
        return None;
    }
    let (mut columns, mut joins) = (String::new(), String::new());
    for (at, Reference { column, table, to }) in references.iter().enumerate() {
        columns += &format!(", (_r{at}.v IS NOT NULL OR _q.\"{column}\" IS NULL) AS \"{PREFIX}{at}\"");
        joins += &format!("\nLEFT JOIN (SELECT DISTINCT \"{to}\" AS v FROM {table}) AS _r{at} ON _r{at}.v = _q.\"{column}\"");
    }
    Some(format!("SELECT _q.*{columns} FROM (\n{sql}\n) AS _q{joins}"))
}

/// Whether an output column was added for a test.
pub(super) fn is_test_column(column: &str) -> bool {
    column.starts_with(PREFIX)
}

/// The tests, in the order of their columns.
pub(super) fn tests(definition: &Definition, is_embedded: bool) -> impl Iterator<Item = RowTest> {
    all(definition).into_iter().enumerate().map(move |(at, r)| RowTest::References {
        column: r.column.to_owned(),
        to: format!("{}.{}", r.table, r.to),
        found: is_embedded.then(|| format!("{PREFIX}{at}")),
    })
}

/// Refuses a reference to a column that a known table does not have.
pub(super) fn check(definition: &Definition, known: &BTreeMap<String, Arc<InputTable>>) -> Result<(), KeyError> {
    for Reference { column, table, to } in all(definition) {
        let wrong = |why: String| Err(("columns", format!("columns: {column}: references: {why}")));
        let Some(known) = known.get(table) else { continue };
        let names: Vec<_> =
            known.table.key.iter().filter(|p| !p.hidden).map(|p| &p.name).chain(known.table.columns.iter().map(|c| &c.name)).collect();
        if !names.iter().any(|name| *name == to) {
            let names: Vec<_> = names.into_iter().map(String::as_str).collect();
            return wrong(format!(
                "{table} has no column '{to}'; it has {}: write references: {{table: {table}, column: …}}",
                names.join(", ")
            ));
        }
    }
    Ok(())
}

/// Checks the `references` tests of a compiled definition, once all tables are compiled. Tables that are not `known` are skipped.
pub(crate) fn check_targets(
    definition: &Definition,
    artifact: &Artifact,
    known: &BTreeMap<String, Arc<InputTable>>,
    planner: &mut Planner,
) -> Result<(), KeyError> {
    check(definition, known)?;
    for test in artifact.tests.iter().filter(|test| test.answer().is_none()) {
        let (Some((table, to)), [column]) = (test.target(), test.columns()) else { continue };
        let (Some(own), Some(other)) = (known.get(&artifact.name), known.get(table)) else { continue };
        let mut compare = || {
            planner.register(&own.table)?;
            planner.register(&other.table)?;
            let sql = format!("SELECT 1 AS one FROM {} AS _q JOIN {table} AS _r ON _r.\"{to}\" = _q.\"{column}\"", artifact.name);
            planner.plan(&planner.read(&sql, false)?)
        };
        let refused =
            |e: common::Error| ("columns", format!("columns: {column}: references: cannot compare it with {table}.{to}: {}", e.message));
        compare().map_err(refused)?;
    }
    Ok(())
}
