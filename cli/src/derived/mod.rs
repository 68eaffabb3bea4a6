//! `stele derived`: a file a group of commands.
//!
//! Modules import one way: `files`, `offline`, `applied`, `git`, `markdown` → `planned`, `status`, `show`, `diff`, `test` → `verify`, `backfill`, `policy` →
//! all other commands → this one.

mod deploy;
mod local;
mod operate;
mod support;

pub use operate::status::wait_fresh;
pub use support::upload::apply;

use anyhow::Result;
use clap::Subcommand;
use deploy::{ci, diff, environments, preview, sources, sync};
use local::{docs, fmt, init, lineage, lint, show, test, validate};
use operate::{audit, control, runs, status};
use std::process::ExitCode;
use support::offline;

/// What to do with derived tables.
#[derive(Debug, Subcommand)]
pub enum DerivedCommand {
    /// Write a small project that validates and whose test holds.
    Init(init::InitArgs),
    /// Check all definitions of a folder; nothing is changed.
    Validate(validate::ValidateArgs),
    #[command(flatten)]
    Show(show::ShowCommand),
    /// Show what a table or a column comes from, or what comes from it.
    Lineage(lineage::LineageArgs),
    /// Bring definitions and SQL files into one layout; comments stay. Exit code 2: files changed.
    Fmt(fmt::FmtArgs),
    /// Find what is not wrong and still worth a look. Exit code 2: there is something.
    Lint(offline::ProjectArgs),
    /// Work on `sources/`.
    #[command(subcommand)]
    Sources(sources::SourcesCommand),
    /// Run unit tests: rows in, rows out.
    Test(test::TestArgs),
    /// Show rows that a definition of a folder would give over a cluster's data; nothing is written.
    Preview(preview::PreviewArgs),
    /// Write a static site with the DAG and the lineage of columns.
    Docs(docs::DocsArgs),
    /// Hold the tests of definitions against what is published; exit code 2 if one does not hold.
    Audit(audit::AuditArgs),
    /// Compare the tables of two environments, as they follow from the same rows; exit code 2 if something differs.
    Diff(diff::DiffArgs),
    /// Validate, plan, test, and build beside production what changes: a Markdown report for a pull request. Exit code 2: it changes something.
    Ci(ci::CiArgs),
    /// Follow a folder or a repository: what is harmless is applied by itself, the rest waits for a person's consent.
    Sync(sync::SyncArgs),
    #[command(flatten)]
    Apply(apply::ApplyCommand),
    #[command(flatten)]
    Environment(environments::EnvironmentCommand),
    #[command(flatten)]
    Status(status::StatusCommand),
    #[command(flatten)]
    Runs(runs::RunsCommand),
    #[command(flatten)]
    Orders(control::OrderCommand),
}

/// Does it.
pub async fn run(command: DerivedCommand) -> Result<ExitCode> {
    match command {
        DerivedCommand::Init(args) => init::run(&args),
        DerivedCommand::Validate(args) => validate::run(args).await,
        DerivedCommand::Show(command) => show::run(command).await,
        DerivedCommand::Lineage(args) => lineage::run(args).await,
        DerivedCommand::Fmt(args) => fmt::run(&args),
        DerivedCommand::Lint(args) => lint::run(args).await,
        DerivedCommand::Sources(command) => sources::run(command).await,
        DerivedCommand::Test(args) => test::run(args).await,
        DerivedCommand::Preview(args) => preview::run(args).await,
        DerivedCommand::Docs(args) => docs::run(args).await,
        DerivedCommand::Audit(args) => audit::run(args).await,
        DerivedCommand::Diff(args) => diff::run(args).await,
        DerivedCommand::Ci(args) => ci::run(args).await,
        DerivedCommand::Sync(args) => sync::run(args).await,
        DerivedCommand::Apply(command) => apply::run(command).await,
        DerivedCommand::Environment(command) => environments::run(command).await,
        DerivedCommand::Status(command) => status::run(command).await,
        DerivedCommand::Runs(command) => runs::run(command).await,
        DerivedCommand::Orders(command) => control::run(command).await,
    }
}
