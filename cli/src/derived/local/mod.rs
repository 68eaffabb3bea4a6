//! Commands that work on a project's files. They need no cluster, but look up deployed definitions, undeclared tables or sample rows in one.
//!
//! - `docs`: generates a static documentation site.
//! - `fmt`: formats files.
//! - `init`: scaffolds a project.
//! - `lineage`: prints table and column dependencies.
//! - `lint`: reports lint findings.
//! - `show`: `list`, `show`, `explain`, `render` and `schema`.
//! - `test`: runs and creates unit tests.
//! - `validate`: compiles the project, and reports errors.

pub(super) mod docs;
pub(super) mod fmt;
pub(super) mod init;
pub(super) mod lineage;
pub(super) mod lint;
pub(super) mod show;
pub(super) mod test;
pub(super) mod validate;
