//! Deployment: takes the files of a project and plans, applies or tests them.
//!
//! - `apply` compiles, plans and applies definitions. `plan_view` has its responses.
//! - [`access_policy`] plans the changes of `access/*.yaml` and their effects. `rights` checks the rights of the author.
//! - [`connectors`] plans the changes of sources and exports. `exports` has the rules for the latter.
//! - [`ddl`] does the same for the changes of a DDL statement.
//! - `copy_subjects` warns of what a new subject means for the copies of a table.
//! - `earlier_reads` records the inputs of a replaced definition whose rows stay.
//! - `origins` keeps a project to its own tables. [`readers`] finds the deployed definitions that a change affects or breaks.
//! - [`column_changes`] checks new constraints against the rows, and column drops and renames against the access policy.
//! - [`alterations`] fills and checks existing rows after such a change, also after an interruption.
//! - `seeds` loads the project's lookup tables.
//! - `source_freshness` stores the `freshness` and `owner` of sources.
//! - `stream_history` warns of changes that discard a change stream's history.
//! - `cost_estimate` adds row and byte counts to a plan.
//! - `environments` lists, promotes and drops environments.
//! - `preview` runs a definition that is not applied.
//! - `bounds_check` checks declared input bounds against the cluster's data.
//! - `lint_and_test` lints and unit-tests submitted files.
//! - [`unit_tests`] runs one unit test without a cluster.

pub mod access_policy;
pub mod alterations;
pub(crate) mod apply;
pub(crate) mod bounds_check;
pub mod column_changes;
pub mod connectors;
pub mod copy_subjects;
pub(crate) mod cost_estimate;
pub mod ddl;
pub mod earlier_reads;
pub(crate) mod environments;
mod exports;
pub(crate) mod lint_and_test;
mod origins;
mod plan_view;
pub(crate) mod preview;
pub mod readers;
mod related;
pub(crate) mod rights;
pub(crate) mod seeds;
mod source_freshness;
pub(crate) mod stream_history;
pub mod totals;
pub mod unit_tests;
