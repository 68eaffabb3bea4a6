//! Change planning: compares a compiled project with the catalog. The `runner` crate applies the result.
//!
//! - [`plan`]: classifies each change and decides where its table is built.
//! - [`reader_index`]: finds the deployed readers of a table.
//! - [`selected_subgraph`]: restricts a project to a `--select` expression.
//! - [`partial_apply`]: removes the plan entries that broken definitions block.
//! - [`dev_environment`]: input modes of development environments, and checks before promotion and rollback.

pub mod dev_environment;
pub mod partial_apply;
pub mod plan;
pub mod reader_index;
pub mod selected_subgraph;
