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

pub mod ancestry;
pub mod bounds;
pub mod chosen;
pub mod compile;
pub mod definition;
pub mod document;
pub mod due;
pub mod earlier;
pub mod explain;
pub mod floats;
pub mod fold;
mod graph;
pub mod layout;
pub mod lineage;
pub mod lint;
pub mod plan;
pub mod problem;
pub mod project;
pub mod row_test;
pub mod schedule;
pub mod select;
pub mod sound;
pub mod sql;
mod template;
#[cfg(test)]
mod testing;
pub mod touched;
pub mod trial;
pub mod unit_test;
pub mod window;
pub mod yaml;

pub use document::Artifact;
pub use problem::Problem;
pub use project::Project;
