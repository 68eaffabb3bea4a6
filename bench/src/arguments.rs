//! Options that several commands have.

use clap::Args;
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// The binary that is measured.
#[derive(Clone, Debug, Args)]
pub struct Binary {
    /// A release build of the `stele` binary.
    #[arg(long)]
    pub stele: PathBuf,
}

/// The binary, and what it is to do with many tables.
#[derive(Clone, Debug, Args)]
pub struct WithDag {
    /// What is measured.
    #[command(flatten)]
    pub binary: Binary,
    /// The number of tables in the DAG.
    #[arg(long, default_value = "1000")]
    pub tables: NonZeroUsize,
}

/// The binary, and the bare database beside it.
#[derive(Clone, Debug, Args)]
pub struct WithDuckdb {
    /// What is measured.
    #[command(flatten)]
    pub binary: Binary,
    /// A Python that has DuckDB.
    #[arg(long, default_value = "python3")]
    pub python: PathBuf,
}
