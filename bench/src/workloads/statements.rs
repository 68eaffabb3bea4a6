//! Runs statements on DuckDB in a Python process, and measures their CPU time.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::json;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const SCRIPT: &str = include_str!("statements.py");

/// What a table holds: its name, the number of its rows, the sum of their digests.
pub type Sum = (String, i64, Option<String>);

/// What a process has done.
#[derive(Debug, Deserialize)]
pub struct Done {
    /// CPU-seconds of each statement.
    pub costs: Vec<f64>,
    /// CPU-seconds of bringing all of it into the file.
    pub closing: f64,
    /// The most memory that it has held.
    pub peak_mib: f64,
    /// What its query gave.
    pub rows: Vec<Sum>,
}

/// Runs `statements` and then `query`, which may be empty, on the database in `folder`.
pub fn run(python: &Path, folder: &Path, statements: &[String], query: &str) -> Result<Done> {
    let mut command = Command::new(python);
    command.args(["-c", SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.spawn().with_context(|| format!("start {}", python.display()))?;
    let work = json!({ "database": folder.join("peer.duckdb"), "statements": statements, "query": query });
    // Dropped at once: the end of stdin is the end of the work.
    let sent = process.stdin.take().context("python has no input")?.write_all(work.to_string().as_bytes());
    let done = process.wait_with_output()?;
    ensure!(done.status.success(), "DuckDB failed as said above: {} must have the package `duckdb`", python.display());
    sent.context("tell DuckDB what to do")?;
    serde_json::from_slice(&done.stdout).context("what DuckDB has done")
}

/// A path as SQL writes a text.
pub fn text(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', "''"))
}
