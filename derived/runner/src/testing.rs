//! Support for the tests of this crate, and of those that use it.

use derived::Project;
use derived::project::Compiled;
use query::session_without_tables;

/// A project of files that must be valid: paths with their texts.
pub fn compiled(files: &[(&str, &str)]) -> Compiled {
    let files = files.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect();
    let compiled = Project::from_files(files).compile(&session_without_tables, &[]);
    let problems: Vec<_> = compiled.problems().map(ToString::to_string).collect();
    assert!(problems.is_empty(), "{problems:#?}");
    compiled
}
