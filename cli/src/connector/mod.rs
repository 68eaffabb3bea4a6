//! Sources and exports on the command line.
//!
//! - `discover` writes source files, and `check` runs their setup checks. Both connect to the database themselves.
//! - `operate` lists and controls deployed connectors, and `secrets` has the options for their secrets.
//! - `verify` compares the tables of a deployed source with its database.

mod check;
mod discover;
pub mod operate;
mod secrets;
mod verify;

pub use check::refuse_hazards;
pub use secrets::SecretArgs;

use anyhow::Result;
use clap::Subcommand;
use protocol::connectors::ConnectorKind;
use std::process::ExitCode;

/// Subcommands of `stele source`.
#[derive(Debug, Subcommand)]
pub enum SourceCommand {
    /// Write a source file for the tables of a database.
    Discover(discover::DiscoverArgs),
    /// Check that a database has the settings, grants and columns that a source file needs.
    Check(check::CheckArgs),
    /// Compare the tables of a running source with its database, and repair the rows that differ.
    Verify(verify::VerifyArgs),
    #[command(flatten)]
    Operate(operate::OperateCommand),
}

/// Runs `stele export`.
pub async fn export(command: operate::OperateCommand) -> Result<ExitCode> {
    operate::run(ConnectorKind::Export, command).await.map(|()| ExitCode::SUCCESS)
}

/// Runs `stele source`.
pub async fn source(command: SourceCommand) -> Result<ExitCode> {
    match command {
        SourceCommand::Discover(args) => discover::run(args).await?,
        SourceCommand::Check(args) => check::run(args).await?,
        SourceCommand::Verify(args) => verify::run(args).await?,
        SourceCommand::Operate(command) => operate::run(ConnectorKind::Source, command).await?,
    }
    Ok(ExitCode::SUCCESS)
}
