//! `stele table`: infers, creates, changes, lists, shows and deletes tables, and manages their indexes.

mod cardinality;
mod index;

use crate::client::{ChangeArgs, Client, UrlArgs};
use crate::confirm;
use crate::ingest::{InferArgs, print_inferred};
use crate::print::Grid;
use anyhow::{Context, Result, anyhow};
use clap::Subcommand;
use common::schema::TableSpec;
use derived::definition::Source;
use reqwest::Method;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Subcommands of `stele table`.
#[derive(Debug, Subcommand)]
pub enum TableCommand {
    /// Create tables from YAML or JSON specs. A table that already exists with the same spec is left unchanged.
    Create {
        /// The spec files.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Infer a table spec from a sample of files, and print it. No cluster is needed.
    Infer(Box<InferArgs>),
    /// Change the specs of existing tables, such as to add columns or set the lateness or a GC rule. Stored rows are not rewritten.
    Change {
        /// The spec files, YAML or JSON. Each must describe its whole table.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// Do not ask for confirmation, even if a column loses a privacy tag or the table its subject.
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
    /// List tables.
    List {
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Show a table as JSON.
    Get {
        /// The table, as dataset.name.
        table: String,
        #[command(flatten)]
        url: UrlArgs,
    },
    /// Show the active series of a metrics table, and the metrics and labels that cause most of them.
    Cardinality(cardinality::CardinalityArgs),
    /// List, add, drop and rebuild the secondary indexes of a table.
    #[command(subcommand)]
    Index(index::IndexCommand),
    /// Drop a table. `stele admin undrop` brings it back for 7 days.
    Delete {
        /// The table, as dataset.name.
        table: String,
        /// Drop the table for good, and free its space at once.
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        url: ChangeArgs,
    },
}

/// Runs the command.
pub async fn run(command: TableCommand) -> Result<ExitCode> {
    match command {
        TableCommand::Create { files, url } => {
            let specs = read_specs(&files)?;
            let client = Client::new(&url.url)?;
            for spec in specs {
                create(&client, &spec).await?;
                println!("table {} is created", spec.name);
            }
        }
        TableCommand::Infer(args) => print_inferred(&args)?,
        TableCommand::Change { files, yes, url } => {
            let specs = read_specs(&files)?;
            let client = url.client()?;
            let losses = losses(&client, &specs).await?;
            if !yes && losses.iter().any(|losses| !losses.is_empty()) {
                confirm::ask(&confirm::widenings(losses.iter().flatten()))?;
            }
            for (spec, losses) in specs.iter().zip(&losses) {
                let changed: Value = client.json(client.request(Method::PUT, &["tables", &spec.name]).json(spec)).await?;
                println!("table {} matches its spec", spec.name);
                print!("{}", confirm::widenings(losses));
                let warnings = changed["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
                for warning in warnings.filter(|warning| !losses.iter().any(|loss| loss == warning)) {
                    eprintln!("warning: {}: {warning}", spec.name);
                }
            }
        }
        TableCommand::List { url } => print!("{}", list(&Client::new(&url.url)?).await?.render("", usize::MAX)),
        TableCommand::Get { table, url } => {
            let found: Value = Client::new(&url.url)?.get(&["tables", &table]).await?;
            println!("{}", serde_json::to_string_pretty(&found)?);
        }
        TableCommand::Cardinality(args) => cardinality::show(&args).await?,
        TableCommand::Index(command) => index::run(command).await?,
        TableCommand::Delete { table, purge, url } => {
            let client = url.client()?;
            let request = client.request(Method::DELETE, &["tables", &table]);
            let response = client.send(if purge { request.query(&[("purge", "true")]) } else { request }).await?;
            println!("table {table} is deleted");
            match response.headers().get("stele-undrop-until").and_then(|until| until.to_str().ok()) {
                Some(until) => eprintln!("note: `stele admin undrop {table}` brings it back until {until}"),
                None if !purge => eprintln!("note: it cannot be brought back, except from a snapshot or a backup"),
                None => {}
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The protection that each spec takes from its table.
async fn losses(client: &Client, specs: &[TableSpec]) -> Result<Vec<Vec<String>>> {
    let mut losses = Vec::new();
    for (at, new) in specs.iter().enumerate() {
        let old = match specs[..at].iter().rfind(|earlier| earlier.name == new.name) {
            Some(earlier) => earlier.clone(),
            None => spec(client, &new.name).await?,
        };
        losses.push(access_policy::spec_losses(&old, new));
    }
    Ok(losses)
}

/// Creates a table, or finds that it exists with the same spec.
pub async fn create(client: &Client, spec: &TableSpec) -> Result<()> {
    client.done(client.request(Method::POST, &["tables"]).json(spec)).await
}

/// Reads and checks a spec; what a project's source says beside is left to the project.
pub fn parse_spec(text: &str, name: &str) -> Result<TableSpec> {
    Source::parse(name, text.trim_start_matches('\u{feff}')).map(|source| source.spec).map_err(|e| anyhow!("{e}"))
}

/// Reads all, before anything is done: nothing is half applied for a mistake in the last.
fn read_specs(files: &[PathBuf]) -> Result<Vec<TableSpec>> {
    files.iter().map(|path| read_spec(path)).collect()
}

fn read_spec(path: &Path) -> Result<TableSpec> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read '{}'", path.display()))?;
    parse_spec(&text, &path.display().to_string())
}

/// The spec of a table that exists.
pub async fn spec(client: &Client, table: &str) -> Result<TableSpec> {
    let found: Value = client.get(&["tables", table]).await?;
    let spec = found.get("spec").unwrap_or(&found);
    serde_json::from_value(spec.clone()).with_context(|| format!("the gateway's description of table '{table}'"))
}

/// The tables that the caller may see.
pub async fn list(client: &Client) -> Result<Grid> {
    let found: Value = client.get(&["tables"]).await?;
    let mut grid = Grid::with(&["table", "kind", ">tablets", "complete until", "key"]);
    for table in found["tables"].as_array().into_iter().flatten() {
        let text = |name: &str| table[name].as_str().unwrap_or_default().to_owned();
        grid.push(vec![text("name"), text("kind"), table["tablets"].to_string(), text("watermark"), key_text(table)]);
    }
    Ok(grid)
}

/// `user_id, at desc`.
fn key_text(table: &Value) -> String {
    let spec = table.get("spec").unwrap_or(table);
    let parts = spec["key"].as_array().into_iter().flatten().filter_map(Value::as_object);
    let part = |(name, words): (&String, &Value)| format!("{name}: {}", words.as_str().unwrap_or_default());
    parts.flat_map(|p| p.iter().map(part).collect::<Vec<_>>()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_names_file_and_key() {
        let wrong = format!("{:#}", parse_spec("name: a.b\ncolums: {}\n", "b.yaml").unwrap_err());
        assert!(wrong.contains("b.yaml") && wrong.contains("colums"), "{wrong}");
        assert!(parse_spec("{name: a.b, families: {log: {gc: {max_versions: 3}}}}", "b.yaml").is_ok());
        let wrong = format!("{:#}", parse_spec("name: nodot\n", "b.yaml").unwrap_err());
        assert!(wrong.contains("nodot") && wrong.contains("dataset.name"), "{wrong}");
    }
}
