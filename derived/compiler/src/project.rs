//! Projects: the folder of files that defines a cluster's derived tables, like a dbt project.
//!
//! | File | Contents |
//! |---|---|
//! | `sources/*.yaml` | one raw table each, or a connection with its tables |
//! | `seeds/*.csv`, with optional `*.yaml` | one lookup table each, with its rows |
//! | `derived/*.yaml`, with optional `*.sql` | one derived table each |
//! | `macros/*.jinja` | macros for SQL |
//! | `tests/*.yaml` | one unit test each |
//! | `access/*.yaml` | roles, masks and row policies |
//! | `stele.yaml` | `name:`, `variables:` for SQL, `environments:` that override them, `defaults:` by folder, and `lint:` settings |
//!
//! A broken file fails its own table and blocks that table's dependents. All other tables still compile.
//!
//! - `files`: loads the files and the settings.
//! - `draft`: parses one definition and renders its SQL.
//! - `graph`: the dependency graph, with failed and blocked tables.
//! - `compiler`: incremental compilation.
//! - `views`: inlines views into their readers.
//! - `foreign`: adds the deployed inputs of another origin.
//! - `opt_out`, `subject`: exclude opted-out subjects, and infer the subject column of a derived table.
//! - `deployed`: lets a definition with the same rows keep its deployed fingerprint. `recompile`: compiles a deployed one again.
//! - `access_files`: reads the access policy. `column_tracer` follows row policies into derived tables.
//! - `nodes`: the compiled project.
//! - [`select`]: `--select` expressions.
//! - [`lint`]: lint rules.
//! - `deviations`: lint warnings for SQL whose values can differ from PostgreSQL's.

mod access_files;
mod column_tracer;
mod compiler;
mod deployed;
mod deviations;
mod draft;
mod files;
mod foreign;
mod graph;
pub mod lint;
mod nodes;
mod opt_out;
mod recompile;
pub mod select;
mod subject;
mod views;

pub use access_files::FindTable;
pub use column_tracer::ColumnTracer;
pub use compiler::Compiler;
pub use deployed::Deployed;
pub use deviations::deviations;
pub use files::{FOLDERS, Project, SETTINGS, unknown_file};
pub use nodes::{Compiled, Node, NodeState, Outline};
pub use recompile::recompile;

#[cfg(test)]
mod soundness;
#[cfg(test)]
mod tests;
