//! `stele sql`: runs a query, and prints the result as a table, CSV, JSON or NDJSON.

use crate::client::{ARROW, Client, NDJSON, UrlArgs, pipe};
use crate::print::{Grid, count, time};
use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use reqwest::Method;
use reqwest::header::ACCEPT;
use std::io::{IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

/// Options of `stele sql`.
#[derive(Debug, Args)]
pub struct SqlArgs {
    /// The query. Without it or --file, the query is read from stdin.
    #[arg(conflicts_with = "file")]
    query: Option<String>,
    /// Read the query from this file.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// The output format. `table` buffers the whole result in memory, and the others stream it.
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// With --format csv: put `'` before text that a spreadsheet would run as a formula.
    #[arg(long)]
    escape_formulas: bool,
    /// The SQL semantics: 2 for PostgreSQL's, or 1 for the results and result types of release 0.1.0. The default is as 2, except
    /// that a decimal which release 0.1.0 printed as a JSON string stays a string.
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u8).range(1..=2))]
    sql_version: Option<u8>,
    #[command(flatten)]
    url: UrlArgs,
}

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Aligned columns.
    Table,
    /// Comma-separated, with a header.
    Csv,
    /// One JSON document.
    Json,
    /// One JSON object per row.
    Ndjson,
}

/// Runs a query and prints its answer.
pub async fn run(args: SqlArgs) -> Result<ExitCode> {
    if args.escape_formulas && args.format != Format::Csv {
        bail!("--escape-formulas applies to CSV only: add --format csv");
    }
    let query = args.text()?;
    let client = Client::new(&args.url.url)?;
    let began = Instant::now();
    let accept = match args.format {
        Format::Table => ARROW,
        Format::Csv if args.escape_formulas => "text/csv; formulas=escape",
        Format::Csv => "text/csv",
        Format::Json => "application/json",
        Format::Ndjson => NDJSON,
    };
    let mut body = serde_json::json!({ "query": query });
    // A gateway of release 0.1.0 rejects the field.
    if let Some(version) = args.sql_version {
        body["sql_version"] = version.into();
    }
    let response = client.send(client.request(Method::POST, &["sql"]).header(ACCEPT, accept).json(&body)).await?;
    if args.format != Format::Table {
        pipe(response).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let ipc = response.bytes().await.context("the response was interrupted")?;
    let grid = if args.sql_version == Some(1) { Grid::from_v1_ipc(&ipc)? } else { Grid::from_ipc(&ipc)? };
    let mut out = std::io::stdout().lock();
    out.write_all(grid.render("", usize::MAX).as_bytes())?;
    writeln!(out, "({}, {})", count(grid.rows.len() as u64, "row"), time(began.elapsed()))?;
    Ok(ExitCode::SUCCESS)
}

/// A query's answer as text, for people and for picking values.
pub async fn grid(client: &Client, query: &str) -> Result<Grid> {
    let response = client.sql(query, ARROW).await?;
    Grid::from_ipc(&response.bytes().await.context("the response was interrupted")?)
}

impl SqlArgs {
    fn text(&self) -> Result<String> {
        if let Some(query) = &self.query {
            return Ok(query.clone());
        }
        if let Some(path) = &self.file {
            return std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()));
        }
        let mut text = String::new();
        if std::io::stdin().is_terminal() {
            bail!("no query: give it as an argument, in a file with -f, or on stdin");
        }
        std::io::stdin().read_to_string(&mut text).context("cannot read the query from stdin")?;
        Ok(text)
    }
}
