//! Commands that compare a project with a cluster, or deploy it.
//!
//! - `adopt`: turns SQL objects into project files.
//! - `apply`: `plan` and `apply`.
//! - `ci`: the report for a pull request.
//! - `diff`: compares two environments.
//! - `environments`: `env`, `promote` and `rollback`.
//! - `preview`: runs a definition without writing.
//! - `sources`: writes source files for a cluster's tables.
//! - `sync`: continuous deployment from a folder or a git repository.
//! - `sync_policy`: decides which changes `sync` applies without approval.

pub(super) mod adopt;
pub(super) mod apply;
pub(super) mod ci;
pub(super) mod diff;
pub(super) mod environments;
pub(super) mod preview;
pub(super) mod sources;
pub(super) mod sync;
pub(super) mod sync_policy;
