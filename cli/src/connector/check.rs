//! `stele source check`: runs the setup checks of a source file from this machine. An apply runs those that protect the database.

use super::secrets::SecretArgs;
use crate::print::{count, escape};
use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use connector_api::{Connection, Finding, Secrets};
use connector_drivers as drivers;
use derived::definition::parse_sources;
use protocol::connectors::Connector;
use std::path::PathBuf;
use std::sync::Arc;

/// Options of `stele source check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// A file of `sources/` with a connection. Its secrets are read on this machine.
    file: PathBuf,
    #[command(flatten)]
    secrets: SecretArgs,
}

/// A parsed source file.
pub(super) struct SourceFile {
    connector: Arc<Connector>,
    tables: Vec<Arc<Table>>,
}

impl SourceFile {
    pub fn parse(file: &str, text: &str) -> Result<Self> {
        let sources = parse_sources(file, text.trim_start_matches('\u{feff}')).map_err(|problem| problem.to_error())?;
        let connector = sources.first().and_then(|source| source.connector.clone()).with_context(|| format!("{file} has no connection"))?;
        drivers::check(&connector).map_err(|why| anyhow!("{file}: {why}"))?;
        let tables = sources.into_iter().map(|source| Table::create(TableId(0), TableKind::Raw, source.spec).map(Arc::new));
        Ok(Self { connector, tables: tables.collect::<Result<_, _>>()? })
    }

    /// Prints the findings, and returns the number of errors.
    pub async fn check(&self, connection: &Connection) -> Result<u64> {
        let checked = drivers::SOURCES.check(&self.connector, &self.tables, connection.clone()).await;
        let mut errors = 0;
        for finding in checked.map_err(|failure| connection.redact(failure))? {
            match finding {
                Finding::Warning(text) => eprintln!("warning: {text}"),
                Finding::Error(text) | Finding::Table(_, text) => {
                    eprintln!("problem: {text}");
                    errors += 1;
                }
            }
        }
        Ok(errors)
    }
}

/// Fails if one of the `changed` sources among a project's files would make its database's own writes fail or wait.
///
/// A database that this machine cannot reach passes. The process that runs the source refuses such a set-up too.
pub async fn refuse_hazards<'a>(
    files: impl Iterator<Item = (&'a String, &'a String)>,
    changed: &[&str],
    secrets: SecretArgs,
) -> Result<()> {
    let secrets = Secrets::from(secrets);
    let parsed = files.filter(|(path, _)| !changed.is_empty() && path.starts_with("sources/"));
    let parsed: Vec<_> = parsed.filter_map(|(path, text)| Some((path, SourceFile::parse(path, text).ok()?))).collect();
    for (path, SourceFile { connector, tables }) in parsed {
        if !changed.contains(&connector.id.to_string().as_str()) {
            continue;
        }
        let Ok(connection) = secrets.resolve(&connector.connection) else { continue };
        match drivers::SOURCES.hazards(&connector, &tables, connection.clone()).await {
            Ok(hazards) => ensure!(hazards.is_empty(), "{path}: {}; nothing was applied", hazards.join("; ")),
            Err(failure) => eprintln!("note: {path} cannot be checked from here: {}", escape(&connection.redact(failure).message)),
        }
    }
    Ok(())
}

pub(super) async fn run(args: CheckArgs) -> Result<()> {
    let name = args.file.display().to_string();
    let file = SourceFile::parse(&name, &std::fs::read_to_string(&args.file).with_context(|| format!("cannot read '{name}'"))?)?;
    let errors = file.check(&Secrets::from(args.secrets).resolve(&file.connector.connection)?).await?;
    ensure!(errors == 0, "{name}: the source has {}", count(errors, "problem"));
    println!("{name}: {} can be captured", count(file.tables.len() as u64, "table"));
    Ok(())
}
