//! `stele derived`: the commands for derived tables.
//!
//! - `local`: works on a project's files.
//! - `deploy`: compares a project with a cluster, and deploys it.
//! - `operate`: monitors and controls deployed tables.
//! - `support`: options, requests and output that the commands share.

mod deploy;
mod local;
mod operate;
mod support;

pub use operate::status::wait_fresh;
pub use support::upload::apply;

use anyhow::Result;
use clap::Subcommand;
use deploy::{adopt, apply, ci, diff, environments, preview, sources, sync};
use local::{docs, fmt, init, lineage, lint, show, test, validate};
use operate::{audit, control, runs, status};
use std::process::ExitCode;
use support::offline;

/// Subcommands of `stele derived`.
#[derive(Debug, Subcommand)]
pub enum DerivedCommand {
    /// Create a small example project with a passing unit test.
    Init(init::InitArgs),
    /// Check a project's definitions for errors. Nothing is changed.
    Validate(validate::ValidateArgs),
    #[command(flatten)]
    Show(show::ShowCommand),
    /// Show the upstream or downstream lineage of a table or a column.
    Lineage(lineage::LineageArgs),
    /// Format definitions and SQL files, and keep their comments. Exit code 2: files changed.
    Fmt(fmt::FmtArgs),
    /// Report likely mistakes in valid definitions. Exit code 2: there are findings other than warnings.
    Lint(offline::ProjectArgs),
    /// Manage the project's `sources/` folder.
    #[command(subcommand)]
    Sources(sources::SourcesCommand),
    /// Run a project's unit tests on their fixture rows.
    Test(test::TestArgs),
    /// Run a local definition on the cluster's data and show the rows. Nothing is written.
    Preview(preview::PreviewArgs),
    /// Generate a static documentation site with the DAG and column lineage.
    Docs(docs::DocsArgs),
    /// Run the definitions' data tests on the published rows. Exit code 2: a test failed.
    Audit(audit::AuditArgs),
    /// Compare the tables of two environments, as computed from the same input rows. Exit code 2: they differ.
    Diff(diff::DiffArgs),
    /// Validate, test, plan and trial-build a project, and write a Markdown report for a pull request. Exit code 2: there are
    /// changes.
    Ci(ci::CiArgs),
    /// Deploy continuously from a folder or a git repository. Changes that exceed the policy wait for approval.
    Sync(sync::SyncArgs),
    /// Turn tables and views that SQL statements have created into files of a project. Nothing is rebuilt.
    Adopt(adopt::AdoptArgs),
    #[command(flatten)]
    Apply(apply::ApplyCommand),
    #[command(flatten)]
    Environment(environments::EnvironmentCommand),
    #[command(flatten)]
    Status(status::StatusCommand),
    #[command(flatten)]
    Runs(runs::RunsCommand),
    #[command(flatten)]
    Orders(control::ControlCommand),
}

/// Runs the command.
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
        DerivedCommand::Adopt(args) => adopt::run(args).await,
        DerivedCommand::Sync(args) => sync::run(args).await,
        DerivedCommand::Apply(command) => apply::run(command).await,
        DerivedCommand::Environment(command) => environments::run(command).await,
        DerivedCommand::Status(command) => status::run(command).await,
        DerivedCommand::Runs(command) => runs::run(command).await,
        DerivedCommand::Orders(command) => control::run(command).await,
    }
}
