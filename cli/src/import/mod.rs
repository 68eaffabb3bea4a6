//! `stele import`: converts a compiled dbt project into a Stele project. `metrics` is the import of samples.
//!
//! - `manifest`, `warehouse`: dbt's artifacts, and the SQL dialect and types of its adapter.
//! - `tokens`, `names`, `sql`: rewrite compiled SQL to Stele's table names.
//! - `seeds`, `sources`, `models`, `incremental`, `microbatch`, `data_tests`: convert one kind of dbt resource each.
//! - `jinja`: finds compiled SQL that depends on the dbt command, the date or the data.
//! - `draft`, `report`, `output`: the files in memory, the notes for the user, and the atomic write.

mod data_tests;
mod draft;
mod incremental;
mod jinja;
mod manifest;
mod metrics;
mod microbatch;
mod models;
mod names;
mod output;
mod report;
mod seeds;
mod sources;
mod sql;
#[cfg(test)]
mod tests;
mod tokens;
mod warehouse;

use anyhow::Result;
use clap::{Args, Subcommand};
use draft::Draft;
use manifest::Dbt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const REPORT_FILE: &str = "import-report.txt";
const NAMES_FILE: &str = "dbt-names.json";
/// The number of names that stdout lists for one note. The report file lists all.
const PRINTED_NAMES: usize = 20;

/// The subcommands of `stele import`.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Write a Stele project from a compiled dbt project, and report what differs or is left out.
    Dbt(DbtArgs),
    /// Copy samples from Prometheus servers or OpenMetrics files. The same command resumes an interrupted import.
    Metrics(Box<metrics::MetricsArgs>),
}

/// Options of `stele import dbt`.
#[derive(Debug, Args)]
pub struct DbtArgs {
    /// The target/manifest.json of `dbt build --full-refresh`. A catalog.json next to it supplies column types.
    manifest: PathBuf,
    /// The folder for the Stele project. It must be new or empty.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// The dbt project's folder, from which seeds are read [default: the parent of the manifest's folder].
    #[arg(long, value_name = "DIR")]
    project_dir: Option<PathBuf>,
    /// Rewrite `/` to divide in floating point, as DuckDB does. Without it, dividing two integers truncates.
    #[arg(long)]
    float_division: bool,
    /// Leave out dbt's data tests.
    #[arg(long)]
    skip_tests: bool,
}

/// Runs a subcommand.
pub async fn run(command: ImportCommand) -> Result<ExitCode> {
    match command {
        ImportCommand::Dbt(args) => import_dbt(&args),
        ImportCommand::Metrics(args) => metrics::run(&args).await.map(|()| ExitCode::SUCCESS),
    }
}

fn import_dbt(args: &DbtArgs) -> Result<ExitCode> {
    output::check_unused(&args.out)?;
    let dbt = Dbt::read(&args.manifest)?;
    let project_dir = args.project_dir.clone().unwrap_or_else(|| args.manifest.with_file_name(".."));
    let draft = convert(&dbt, &project_dir, args.float_division, args.skip_tests)?;
    output::write(&args.out, &draft.files)?;
    print!("{}", draft.report.render(PRINTED_NAMES));
    println!("\nThe full report is in {}.", args.out.join(REPORT_FILE).display());
    println!("Next, check the project with `stele derived validate {}`.", args.out.display());
    Ok(ExitCode::SUCCESS)
}

fn convert(dbt: &Dbt, project_dir: &Path, float_division: bool, skip_tests: bool) -> Result<Draft> {
    let mut draft = Draft::new(dbt, float_division);
    // Seeds and sources come first, because they decide under which name models read them.
    seeds::convert(dbt, project_dir, &mut draft)?;
    sources::convert(dbt, &mut draft)?;
    models::convert(dbt, &mut draft);
    if !skip_tests {
        data_tests::convert(dbt, &mut draft);
    }
    let macros = jinja::Macros::of(dbt);
    for (node, definition) in draft.definitions.iter().filter_map(|(id, definition)| Some((dbt.nodes.get(id)?, definition))) {
        for (dependency, cause) in macros.dependencies(node) {
            draft.report.warn(dependency.note(), &format!("{} ({cause})", definition.name));
        }
    }
    draft.write_definitions()?;
    for (kind, id) in dbt.unsupported_resources() {
        draft.report.omit(&format!("{kind} are not imported."), id);
    }
    draft.files.insert(NAMES_FILE.into(), serde_json::to_string_pretty(&draft.names.tables())? + "\n");
    draft.files.insert(REPORT_FILE.into(), draft.report.render(usize::MAX));
    Ok(draft)
}
