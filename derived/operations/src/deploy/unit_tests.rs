//! Unit tests of derived tables: computes a definition over fixture rows and compares the result with the expected rows.
//!
//! No cluster is needed.

mod diff;

pub use diff::diff;

use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::suggest::most_similar;
use common::time::Micros;
use common::{Error, Result};
use derived::Artifact;
use derived::artifact::Input;
use derived::definition::unit_test::{FixtureRow, UnitTest};
use derived::project::Compiled;
use runner::execute::in_memory::{InMemoryRun, ShownRow, expected};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The similarity from which an undeclared attribute counts as a misspelling of a column that its row lacks.
const MISSPELLING_SIMILARITY: f64 = 0.85;

/// What differs between the rows that a definition gives and those that its test expects; nothing if the test holds. `cluster`: the raw
/// tables that the project was compiled with.
///
/// # Errors
/// `InvalidArgument` for rows that do not fit their tables, and as runs fail.
pub async fn faults(compiled: &Compiled, cluster: &[Table], artifact: &Artifact, test: &UnitTest) -> Result<String> {
    let table = Arc::new(output_table(artifact)?);
    let want = wanted(&table, test)?;
    let inputs = in_memory_run(compiled, cluster, artifact, test)?;
    let mut got = inputs.compute(artifact, &table, range(artifact, test), true).await?;
    let named: BTreeSet<&String> = test.contents.expect.iter().flat_map(serde_json::Map::keys).collect();
    for row in &mut got {
        row.retain(|name, _| !test.contents.partial || named.contains(name));
    }
    let key: Vec<String> = table.key.iter().filter(|p| !p.hidden).map(|p| p.name.clone()).collect();
    Ok(diff(&key, want, got))
}

fn wanted(table: &Arc<Table>, test: &UnitTest) -> Result<Vec<ShownRow>> {
    let rows = test.contents.expect.iter().enumerate();
    rows.map(|(at, row)| expected(table, row).map_err(|e| Error::invalid(format!("{}: expect: row {}: {e}", test.file, at + 1)))).collect()
}

/// The output table of a definition.
///
/// # Errors
/// `InvalidArgument` if its spec is invalid.
pub fn output_table(artifact: &Artifact) -> Result<Table> {
    Table::create(TableId(0), TableKind::Derived, artifact.spec.clone())
}

/// Loads the inputs of a test into memory.
///
/// # Errors
/// `InvalidArgument` for a table that the definition does not read, and for rows that do not fit their table.
pub fn in_memory_run(compiled: &Compiled, cluster: &[Table], artifact: &Artifact, test: &UnitTest) -> Result<InMemoryRun> {
    let referenced: BTreeSet<&str> = artifact.referenced().map(|(name, _)| name).collect();
    let is_behind_view =
        |name: &str| compiled.artifacts().any(|a| a.spec.is_view() && referenced.contains(a.name.as_str()) && a.input(name).is_some());
    let is_read = |name: &str| artifact.input(name).is_some() || referenced.contains(name) || is_behind_view(name);
    if let Some(name) = test.contents.inputs.keys().find(|name| !is_read(name)) {
        let reads = artifact.inputs.iter().map(|i| i.name.as_str()).collect::<Vec<_>>().join(", ");
        return Err(Error::invalid(format!("{}: inputs: '{}' does not read '{name}'; it reads {reads}", test.file, artifact.name)));
    }
    let mut tables = Vec::new();
    for name in artifact.inputs.iter().map(|input| input.name.as_str()).chain(referenced.iter().copied()).collect::<BTreeSet<_>>() {
        let seeded = compiled.seeds.iter().find(|s| s.spec.name == name).map(|s| s.rows.as_slice());
        // A seed that a test does not give is as it is in the project.
        let rows = test.contents.inputs.get(name).map(Vec::as_slice).or(seeded);
        if rows.is_none() && artifact.input(name).is_none() {
            continue;
        }
        let (table, rows) = (compiled.table(name, cluster), rows.unwrap_or_default());
        let table = table.ok_or_else(|| Error::invalid(format!("table '{name}' is not known")))?;
        check_names(&table, artifact.input(name), rows)
            .map_err(|e| Error::invalid(format!("{}: inputs: table '{name}': {e}", test.file)))?;
        tables.push((Arc::new(table), rows));
    }
    InMemoryRun::new(&tables).map_err(|e| Error::invalid(format!("{}: inputs: {e}", test.file)))
}

/// Refuses a misspelt column, which a table with undeclared attributes would take for one.
///
/// A name counts as misspelt if it resembles a column that its row lacks. So does any undeclared name, if the SQL reads no attributes
/// and the row lacks a column that it does read.
fn check_names(table: &Table, input: Option<&Input>, rows: &[FixtureRow]) -> std::result::Result<(), String> {
    let Some(attributes) = table.undeclared.and_then(|id| table.family_by_id(id)) else { return Ok(()) };
    let key = table.key.iter().filter(|part| !part.hidden).map(|part| part.name.as_str());
    let declared: Vec<&str> = key.chain(table.columns.iter().map(|column| column.name.as_str())).collect();
    let read = input.and_then(|input| input.columns.as_ref()).filter(|read| !read.contains(&attributes.name));
    for (number, row) in (1..).zip(rows) {
        let lacking = || declared.iter().copied().filter(|column| !row.contains_key(*column));
        let needed = lacking().find(|column| read.is_some_and(|read| read.iter().any(|name| name == column)));
        for name in row.keys().filter(|name| !declared.contains(&name.as_str())) {
            if let Some(meant) = most_similar(&name.to_lowercase(), lacking(), MISSPELLING_SIMILARITY).or(needed) {
                let remedy = format!("if it is an undeclared attribute, also write `{meant}: null`");
                return Err(format!("row {number}: '{name}' is not a column; did you mean '{meant}'? ({remedy})"));
            }
        }
    }
    Ok(())
}

/// The times that a test computes.
fn range(artifact: &Artifact, test: &UnitTest) -> Option<(Micros, Micros)> {
    let (start, end) = test.window?;
    let Some(window) = &artifact.window else { return Some((start, end.unwrap_or(start))) };
    let contents = test.contents.window.as_ref()?;
    let instant = |text: &str, at: Micros| if text.trim().len() == "2026-01-01".len() { window.windows.instant(at) } else { at };
    let start = instant(&contents.start, start);
    let end = match (end, contents.end.as_deref()) {
        (Some(end), Some(text)) => instant(text, end),
        _ => window.windows.ceil(Micros(start.0 + 1)),
    };
    Some((start, end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use runner::testing::compiled;

    async fn outcome(sql: &str, inputs: &str) -> std::result::Result<String, String> {
        let definition = format!("name: a.x\ncolumns: {{id: {{tests: [{{references: {{table: raw.ids}}}}]}}}}\nsql: {sql}\n");
        let project = compiled(&[
            ("sources/a.yaml", "name: raw.a\nkey: [id: int64]\ncolumns: {price: int64}\n"),
            ("sources/ids.yaml", "name: raw.ids\nkey: [id: int64]\n"),
            ("derived/x.yaml", &definition),
        ]);
        let test = UnitTest::parse("tests/x.yaml", &format!("table: a.x\ninputs: {inputs}\nexpect: [{{id: 1}}]\n")).unwrap();
        faults(&project, &[], project.artifacts().next().unwrap(), &test).await.map_err(|e| e.message)
    }

    #[tokio::test]
    async fn a_misspelt_input_column_is_an_error_and_an_attribute_is_not() {
        let sql = "select id from raw.a where price is null";
        for name in ["prcie", "PRICE", "cost"] {
            let error = outcome(sql, &format!("{{raw.a: [{{id: 1, {name}: 5}}]}}")).await.unwrap_err();
            assert!(error.contains(&format!("row 1: '{name}' is not a column; did you mean 'price'?")), "{error}");
        }
        assert_eq!(outcome(sql, "{raw.a: [{id: 1, price: null, cost: 5}]}").await, Ok(String::new()));
        assert_eq!(outcome(&format!("{sql} and attrs->>'cost' = '5'"), "{raw.a: [{id: 1, cost: 5}]}").await, Ok(String::new()));
    }

    #[tokio::test]
    async fn a_reference_is_tested_if_its_table_is_given() {
        let sql = "select id from raw.a";
        assert_eq!(outcome(sql, "{raw.a: [{id: 1}]}").await, Ok(String::new()));
        assert_eq!(outcome(sql, "{raw.a: [{id: 1}], raw.ids: [{id: 1}]}").await, Ok(String::new()));
        assert!(outcome(sql, "{raw.a: [{id: 1}], raw.ids: [{id: 2}]}").await.unwrap_err().contains("'id is in raw.ids.id' does not hold"));
    }
}
