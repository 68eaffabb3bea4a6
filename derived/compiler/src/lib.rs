//! Incremental materialized views ("derived tables"): parsing, compilation, change planning and refresh decisions.
//!
//! A [`Project`] is a folder of YAML and SQL files, like a dbt project. Each definition compiles to an [`Artifact`], which the
//! master stores and runners read back. [`due::decide`] then says which windows to compute now, and the `runner` crate computes
//! them.
//!
//! This crate reads no clock and uses no network. Its only I/O is reading a project's files.
//!
//! - [`time`]: calendar windows and schedules.
//! - [`analysis`]: static analysis of logical plans: time bounds, affected rows and column lineage.
//! - [`definition`]: the file formats of a project, and the merge rules and data tests that they declare.
//! - [`artifact`]: the compiled definition that the catalog stores.
//! - [`rollup`]: generates the definitions of a metrics table's roll-ups.
//! - [`compile`]: compiles one definition to an artifact.
//! - [`project`]: loads, compiles, selects from and lints a whole project.
//! - [`due`]: decides which windows are due and which of them can run.
//! - [`deploy`]: plans the changes between a project and a cluster.

pub mod analysis;
pub mod artifact;
pub mod compile;
pub mod definition;
pub mod deploy;
pub mod due;
pub mod project;
pub mod rollup;
#[cfg(test)]
mod testing;
pub mod time;

pub use artifact::Artifact;
pub use definition::problem::Problem;
pub use project::Project;
