//! Tests of the runner with all roles in one process, on real storage. An incrementally maintained table must equal a full recomputation.
//!
//! Seeded tests have a short form by default. `STELE_TEST_LONG=1` selects the long form.

mod added_columns;
mod append;
mod atomic_publish;
mod backfills;
mod data_tests;
mod distributed;
mod environments;
mod equivalence;
pub(super) mod gates;
mod grammar;
mod harness;
mod indexes;
mod keys;
mod lifecycle;
mod merges;
mod models;
mod notices;
mod partial_aggregates;
mod random_projects;
mod reach;
mod repairs;
mod rules;
mod scans;
mod seeds;
mod self_reference;
mod system;

use derived::Project;
use derived::project::Compiled;
use query::session_without_tables;

/// A project of files that must be valid: paths with their texts.
pub(super) fn compiled(files: &[(&str, &str)]) -> Compiled {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
    let compiled = Project::from_files(files).compile(&session_without_tables, &[]);
    let problems: Vec<_> = compiled.problems().map(ToString::to_string).collect();
    assert!(problems.is_empty(), "{problems:#?}");
    compiled
}
