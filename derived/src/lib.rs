//! Derived tables, purely: definitions and their project, what a definition's SQL means and reads,
//! windows, which of them changes make dirty, what is due, and how rows merge. No I/O but reading a
//! project's files, no clock, no network; the runner executes what is planned here.
//!
//! A project is [loaded](project) and compiled into [`Artifact`]s, which are submitted to the master
//! and read back by runners; [`due::decide`] says what to run now.
//!
//! Modules import one way: `yaml`, `problem`, `floats`, `window`, `graph`, `sql`, `schedule` (on `window`) → `bounds`, `lineage`, `fold`, `row_test`, `unit_test` →
//! `touched` → `definition`, `template`, `layout` → `document` → `explain` → `compile` → `project` → `plan` (→ `sound`), `select`, `lint`;
//! `explain` → `due` → `trial`; `document` → `ancestry`.

pub mod analysis;
pub mod artifact;
pub mod compile;
pub mod definition;
pub mod deploy;
pub mod due;
pub mod project;
pub mod sql;
#[cfg(test)]
mod testing;
pub mod time;

pub use artifact::Artifact;
pub use definition::problem::Problem;
pub use project::Project;
