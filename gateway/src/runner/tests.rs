//! All roles in this process, on real storage: what the runner keeps must equal the same SQL run at once.

mod added;
mod append;
mod environments;
mod equals;
pub(super) mod gates;
mod grammar;
mod groups;
mod halves;
mod itself;
mod keys;
mod life;
mod meaning;
mod merges;
mod notices;
mod reach;
mod repairs;
mod rules;
mod scans;
mod seeds;
mod system;
mod unique;
mod world;

use crate::sql::session_without_tables;
use derived::Project;
use derived::project::Compiled;

/// A project of files that must be valid: paths with their texts.
pub(super) fn compiled(files: &[(&str, &str)]) -> Compiled {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
    let compiled = Project::from_files(files).compile(&session_without_tables, &[]);
    let problems: Vec<_> = compiled.problems().map(ToString::to_string).collect();
    assert!(problems.is_empty(), "{problems:#?}");
    compiled
}
