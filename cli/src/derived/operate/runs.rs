//! `runs` and `logs`: list active and finished runs, and describe one run in detail.

use crate::client::{Client, UrlArgs};
use crate::derived::support::applied::TablesArgs;
use crate::exit::CHANGES;
use crate::print::{self, Grid, windows};
use anyhow::{Result, bail};
use clap::Subcommand;
use reqwest::Method;
use serde_json::Value;
use std::process::ExitCode;
use std::time::Duration;

/// The `runs` and `logs` subcommands.
#[derive(Debug, Subcommand)]
pub enum RunsCommand {
    /// List active and recently finished runs.
    Runs {
        #[command(flatten)]
        tables: TablesArgs,
        /// List only the runs with this status.
        #[arg(long, value_parser = ["published", "unchanged", "failed", "abandoned", "cancelled"])]
        status: Option<String>,
        /// The maximum number of runs to list.
        #[arg(long, default_value_t = 20)]
        limit: u32,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Show a run's inputs, changes and error. Exit code 2: the run failed.
    Logs {
        /// A run id, or a table name for that table's newest run.
        run: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        url: UrlArgs,
    },
}

/// Runs the command.
pub async fn run(command: RunsCommand) -> Result<ExitCode> {
    match command {
        RunsCommand::Runs { tables, status, limit, json, url } => {
            let (client, mut query) = (Client::new(&url.url)?, vec![("limit", limit.to_string())]);
            query.extend(tables.chosen(&client).await?.into_iter().map(|t| ("table", t)));
            query.extend(status.map(|s| ("status", s)));
            let found: Value = client.json(client.request(Method::GET, &["runs"]).query(&query)).await?;
            match json {
                true => println!("{}", serde_json::to_string_pretty(&found)?),
                false => print!("{}", list(&found).render("", 80)),
            }
            Ok(ExitCode::SUCCESS)
        }
        RunsCommand::Logs { run, json, url } => {
            let found = find(&Client::new(&url.url)?, &run).await?;
            match json {
                true => println!("{}", serde_json::to_string_pretty(&found)?),
                false => print!("{}", describe(&found)),
            }
            Ok(if found["run"]["status"] == "failed" { ExitCode::from(CHANGES) } else { ExitCode::SUCCESS })
        }
    }
}

fn list(found: &Value) -> Grid {
    let mut grid = Grid::with(&[">run", "table", "status", "reason", "windows", ">changed", ">ms", "began", "error"]);
    for run in items(&found["under_way"]) {
        let cells = ["run", "table", "", "", "", "", "", "since", ""].map(|key| text(&run[key]));
        let mut cells = cells.to_vec();
        (cells[2], cells[4]) = ("running".into(), windows(&run["windows"]));
        grid.push(cells);
    }
    for run in items(&found["runs"]) {
        let keys = ["run", "table_name", "status", "reason", "", "rows_changed", "duration_ms", "started_at", "error"];
        let mut cells = keys.map(|key| text(&run[key])).to_vec();
        cells[4] = windows(&run["windows"]);
        grid.push(cells);
    }
    grid
}

/// A run by its number, or the newest of a table.
async fn find(client: &Client, run: &str) -> Result<Value> {
    let number = match run.parse::<u64>() {
        Ok(number) => number,
        Err(_) => {
            let query = [("table", run), ("limit", "1")];
            let found: Value = client.json(client.request(Method::GET, &["runs"]).query(&query)).await?;
            let newest = found["under_way"].get(0).or(found["runs"].get(0));
            let Some(number) = newest.and_then(|r| r["run"].as_u64()) else {
                bail!("'{run}' has not run yet: `stele derived status {run}` says what it waits for")
            };
            number
        }
    };
    client.get(&["runs", &number.to_string()]).await
}

/// A run in sentences.
fn describe(found: &Value) -> String {
    let (ended, under_way) = (&found["run"], &found["under_way"]);
    if ended.is_null() {
        let [run, table, runner, since] = ["run", "table", "runner", "since"].map(|key| text(&under_way[key]));
        return format!("run {run} of {table} is running\n  windows: {}\n  by {runner} since {since}\n", windows(&under_way["windows"]));
    }
    let [run, table, status, reason] = ["run", "table_name", "status", "reason"].map(|key| text(&ended[key]));
    let mut out = format!("run {run} of {table}: {status} ({reason})\n");
    let mut say = |what: &str, text: String| {
        if !text.is_empty() {
            out.push_str(&format!("  {what}: {text}\n"));
        }
    };
    let took = print::time(Duration::from_millis(ended["duration_ms"].as_u64().unwrap_or_default()));
    say("began", format!("{}, took {took}, by {}", text(&ended["started_at"]), text(&ended["runner"])));
    say("windows", windows(&ended["windows"]));
    say("waited", texts(&ended["waited_for"]));
    say("path", text(&ended["path"]));
    say("execution", text(&ended["execution"]));
    say("read", format!("{} of {}", rows(&ended["rows_in"]), texts(&ended["inputs"])));
    let estimates = [("estimated_rows", "a delta"), ("rebuild_rows", "a rebuild")].into_iter().filter(|(key, _)| ended[key].is_u64());
    say("estimated", estimates.map(|(key, method)| format!("{} for {method}", rows(&ended[key]))).collect::<Vec<_>>().join(", "));
    let state = ended["state_bytes"].as_u64().filter(|bytes| *bytes > 0);
    say("state", state.map(|bytes| format!("{bytes} bytes; {} changed", rows(&ended["state_rows_changed"]))).unwrap_or_default());
    say("did not wait for", texts(&ended["mixed_with"]));
    // Among those that differ are rows that are gone.
    say("gave", format!("{}; {} differ from what was there", rows(&ended["rows_out"]), text(&ended["rows_changed"])));
    say("version", Some(text(&ended["version"])).filter(|v| v != "0").unwrap_or_default());
    for stage in items(&found["stages"]) {
        let [name, rows, cpu, bytes] = ["stage", "rows", "cpu_ms", "bytes_read"].map(|key| text(&stage[key]));
        say("stage", format!("{name}: {rows} rows, {cpu} ms of CPU, {bytes} bytes read"));
    }
    say("error", text(&ended["error"]));
    out
}

fn rows(count: &Value) -> String {
    print::count(count.as_u64().unwrap_or_default(), "row")
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn texts(value: &Value) -> String {
    items(value).map(text).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_run_is_told_in_sentences() {
        let run = json!({ "run": 7, "table_name": "a.b", "status": "failed", "reason": "late data", "duration_ms": 1500, "started_at": "then",
            "runner": "g1", "windows": [["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"]], "rows_in": 1, "inputs": ["raw.e@4", "raw.f@5"],
            "waited_for": ["raw.e is not complete, since then"], "rows_out": 2, "rows_changed": 0, "version": 0, "error": "test 'n is not null' does not hold for 1 row: (id = 'x')" });
        let said = describe(&json!({ "run": run, "under_way": null }));
        for line in [
            "run 7 of a.b: failed (late data)",
            "  windows: 2026-01-01 … 2026-01-02",
            "  waited: raw.e is not complete, since then",
            "  read: 1 row of raw.e@4, raw.f@5",
            "  gave: 2 rows; 0 differ",
            "(id = 'x')",
        ] {
            assert!(said.contains(line), "no '{line}' in\n{said}");
        }
        assert!(!said.contains("version") && !said.contains("path"), "{said}");
    }
}
