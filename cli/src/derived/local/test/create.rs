//! `test --create`: generates a unit test file from a table's current input and output rows in a cluster.

use crate::client::{Client, NDJSON};
use crate::derived::local::show::range;
use crate::derived::support::offline::{LoadedProject, ProjectArgs};
use anyhow::{Context, Result, bail};
use common::time::{Micros, TimeRange};
use derived::Artifact;
use derived::definition::unit_test::{FixtureRow, TestWindow, UnitTestFile};
use std::process::ExitCode;

/// The maximum number of rows of one table in a generated test. More would not be readable.
const MAX_FIXTURE_ROWS: usize = 500;

/// Writes `tests/<table>_<start>.yaml`.
pub async fn run(loaded: &LoadedProject, project: &ProjectArgs, table: &str, window: Option<&str>) -> Result<ExitCode> {
    let artifact = loaded.artifact(table)?;
    let window = match (&artifact.window, window) {
        (Some(_), None) => bail!("'{table}' has windows: choose one, as in --window 2026-01-01"),
        (None, Some(_)) => bail!("'{table}' has no windows: omit --window"),
        (_, text) => text.map(|text| range(artifact, text)).transpose()?,
    };
    let client = Client::new(&project.more.url.url)?;
    let mut contents = UnitTestFile {
        table: table.to_owned(),
        description: Some("as it was in a cluster".into()),
        window: window.map(|(start, end)| TestWindow { start: start.to_rfc3339(), end: Some(end.to_rfc3339()) }),
        inputs: std::collections::BTreeMap::new(),
        expect: Vec::new(),
        partial: false,
    };
    let mut private: Vec<_> = tagged(loaded, table).iter().map(|column| format!("{table}.{column}")).collect();
    for input in &artifact.inputs {
        let times = artifact.reads(input, window);
        let filter = input.time.as_ref().zip(times).map(|(time, times)| within(&time.column, time.date, times));
        let mut rows = rows(&client, loaded, &input.name, filter.as_deref()).await?;
        let is_key = |column: &str| loaded.table(&input.name).is_some_and(|table| table.key_part(column).is_some());
        let is_needed = |column: &String| is_key(column) || input.columns.as_ref().is_none_or(|read| read.contains(column));
        let (needed, spared): (Vec<_>, Vec<_>) = tagged(loaded, &input.name).into_iter().partition(is_needed);
        rows.iter_mut().for_each(|row| row.retain(|column, _| !spared.contains(column)));
        private.extend(needed.iter().map(|column| format!("{}.{column}", input.name)));
        contents.inputs.insert(input.name.clone(), rows);
    }
    let filter = window.and_then(|window| published(artifact, window));
    if matches!(artifact.strategy, derived::artifact::Strategy::Merge(_)) {
        bail!("'{table}' merges the rows of all windows, so a test cannot be generated from one window; write one by hand");
    }
    contents.expect = rows(&client, loaded, table, filter.as_deref()).await?;
    let start = window.map(|(start, _)| format!("_{}", start.to_rfc3339().chars().take(10).collect::<String>())).unwrap_or_default();
    let folder = if project.dir.join("derived").is_dir() { project.dir.join("tests") } else { project.dir.join("../tests") };
    let path = folder.join(format!("{}{start}.yaml", table.replace('.', "_")));
    anyhow::ensure!(!path.exists(), "'{}' already exists: nothing was written", path.display());
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create the folder '{}'", folder.display()))?;
    std::fs::write(&path, derived::definition::yaml::write(&contents)?).with_context(|| format!("cannot write '{}'", path.display()))?;
    println!("{}: {} rows expected", path.display(), contents.expect.len());
    if !private.is_empty() {
        eprintln!("warning: it has real values of columns with privacy tags; replace them before it is committed: {}", private.join(", "));
    }
    Ok(ExitCode::SUCCESS)
}

/// The columns of a table that have privacy tags.
fn tagged(loaded: &LoadedProject, table: &str) -> Vec<String> {
    match loaded.artifact(table) {
        Ok(artifact) => artifact.columns.iter().filter(|c| !c.tags.is_empty()).map(|c| c.name.clone()).collect(),
        Err(_) => {
            let notes = loaded.table(table).map(|table| table.spec.notes.clone()).unwrap_or_default();
            notes.into_iter().filter(|(_, note)| !note.tags.is_empty()).map(|(column, _)| column).collect()
        }
    }
}

fn published(artifact: &Artifact, (start, end): (Micros, Micros)) -> Option<String> {
    let window = artifact.window.as_ref()?;
    let times = TimeRange { start: window.time_value(start), end: window.time_value(end) };
    Some(within(&window.time_column, window.date, times))
}

/// A predicate; rows without a time are always there.
fn within(column: &str, date: bool, times: TimeRange) -> String {
    let literal = |at: Micros| {
        let text = at.to_rfc3339();
        match date {
            true => format!("date '{}'", text.split('T').next().unwrap_or_default()),
            false => format!("timestamp '{}'", text.trim_end_matches('Z')),
        }
    };
    let mut ends = Vec::new();
    if times.start != Micros::MIN {
        ends.push(format!("\"{column}\" >= {}", literal(times.start)));
    }
    if times.end != Micros::MAX {
        ends.push(format!("\"{column}\" < {}", literal(times.end)));
    }
    if ends.is_empty() { "true".into() } else { format!("(\"{column}\" is null or ({}))", ends.join(" and ")) }
}

async fn rows(client: &Client, loaded: &LoadedProject, table: &str, filter: Option<&str>) -> Result<Vec<FixtureRow>> {
    let filter = filter.map(|f| format!("where {f}")).unwrap_or_default();
    let known = loaded.table(table);
    let attributes = known.as_ref().and_then(|t| t.undeclared.and_then(|id| t.family_by_id(id))).map(|f| f.name.as_str());
    let answer = client.sql(&format!("select * from {table} {filter} limit {}", MAX_FIXTURE_ROWS + 1), NDJSON).await?;
    let text = String::from_utf8(answer.bytes().await?)?;
    let rows = text.lines().filter(|l| !l.trim().is_empty()).map(|line| {
        let row: FixtureRow = serde_json::from_str(line).context("a row of the response is not a JSON object")?;
        Ok(flattened(row, attributes))
    });
    let rows: Vec<FixtureRow> = rows.collect::<Result<_>>()?;
    anyhow::ensure!(
        rows.len() <= MAX_FIXTURE_ROWS,
        "'{table}' has more than {MAX_FIXTURE_ROWS} rows for this window, too many for a test: choose a smaller window, or write it by hand"
    );
    Ok(rows)
}

/// Nulls are left out; undeclared attributes, a map of JSON texts, become members like all others.
fn flattened(row: FixtureRow, family: Option<&str>) -> FixtureRow {
    let mut out = FixtureRow::new();
    for (name, value) in row {
        match value {
            serde_json::Value::Null => {}
            serde_json::Value::Object(attributes) if family == Some(name.as_str()) => {
                for (name, value) in attributes {
                    let json = value.as_str().and_then(|text| serde_json::from_str(text).ok());
                    out.insert(name, json.unwrap_or(value));
                }
            }
            other => _ = out.insert(name, other),
        }
    }
    out
}
