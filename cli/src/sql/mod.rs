//! `stele sql`: runs a statement, a script or an interactive shell.
//!
//! - `output`: sends a query, and writes its result in a format.
//! - `parquet_writer`: converts a result to Parquet.
//! - `shell`: the interactive loop and its backslash commands.
//! - `statements`, `completion`: find the end of a statement, and complete its words.

mod completion;
mod output;
mod parquet_writer;
mod shell;
mod statements;

pub use output::grid;

use crate::client::{Client, UrlArgs};
use anyhow::{Context, Result, ensure};
use clap::Args;
use output::{Format, Output};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

/// Options of `stele sql`.
#[derive(Debug, Args)]
pub struct SqlArgs {
    /// The query. Without it or --file, the query is read from stdin, or an interactive shell starts if stdin is a terminal.
    #[arg(conflicts_with = "file")]
    query: Option<String>,
    /// Read the query from this file.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// The output format. `table` buffers the whole result in memory, and the others stream it. Default: the format that the ending of
    /// --output names, or else `table`.
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Write the result to this file. It is replaced only if the query succeeds.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// With --format csv: put `'` before text that a spreadsheet would run as a formula.
    #[arg(long)]
    escape_formulas: bool,
    /// Can only be 2, which is the default.
    #[arg(long, value_name = "VERSION")]
    sql_version: Option<u8>,
    /// Allow DML and DDL, and scripts of several statements. A script stops at its first error. The interactive shell always allows them.
    #[arg(short, long)]
    write: bool,
    /// Let read replicas answer queries if they are at most so far behind, such as `10s`. A query may then miss earlier writes.
    #[arg(long, value_name = "TIME", value_parser = common::time::parse_duration, conflicts_with = "write")]
    max_staleness: Option<std::time::Duration>,
    #[command(flatten)]
    url: UrlArgs,
}

/// Runs the command.
pub async fn run(args: SqlArgs) -> Result<ExitCode> {
    sql_dialect::check_version(args.sql_version).map_err(|e| e.context("--sql-version"))?;
    let format = args.format.or_else(|| Format::of_file(args.output.as_deref()?)).unwrap_or(Format::Table);
    ensure!(!args.escape_formulas || format == Format::Csv, "--escape-formulas applies to CSV only: add --format csv");
    let output = Output { format, escape_formulas: args.escape_formulas, allows_writes: args.write, timing: true, expanded: false };
    let (query, client) = (args.text()?.map(|text| text.trim_start_matches('\u{feff}').to_owned()), Client::new(&args.url.url)?);
    let client = client.with_max_staleness(args.max_staleness)?;
    match (query, &args.output) {
        (Some(query), Some(path)) => output.save(&client, &query, path).await?,
        (Some(script), None) if args.write => run_script(&client, output, &script).await?,
        (Some(query), None) => output.print(&client, &query).await?,
        (None, path) => {
            ensure!(path.is_none() && format != Format::Parquet, "no query: give it as an argument, in a file with -f, or on stdin");
            shell::run(client, Output { allows_writes: true, ..output }).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_script(client: &Client, output: Output, script: &str) -> Result<()> {
    let statements = statements::split(script).all();
    if statements.len() <= 1 {
        return output.print(client, script).await;
    }
    for (number, statement) in (1..).zip(statements) {
        output.print(client, statement).await.with_context(|| format!("statement {number}"))?;
    }
    Ok(())
}

impl SqlArgs {
    /// The query, or `None` if it would have to come from a terminal.
    fn text(&self) -> Result<Option<String>> {
        if let Some(path) = &self.file {
            return std::fs::read_to_string(path).map(Some).with_context(|| format!("cannot read '{}'", path.display()));
        }
        if self.query.is_some() || std::io::stdin().is_terminal() {
            return Ok(self.query.clone());
        }
        std::io::read_to_string(std::io::stdin()).map(Some).context("cannot read the query from stdin")
    }
}
