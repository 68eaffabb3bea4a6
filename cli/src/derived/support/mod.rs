//! Options, requests and output that several `stele derived` commands share.
//!
//! - `applied`: selects deployed tables.
//! - `deployed`: fetches and describes a deployed definition.
//! - `git`: runs git with a timeout.
//! - `markdown`: escapes text for reports.
//! - `offline`: compiles a project locally.
//! - `old_windows`: options for windows that predate a definition change.
//! - `plan_output`: renders and saves plans.
//! - `upload`: sends definitions to a gateway.

pub(super) mod applied;
pub(super) mod deployed;
pub(super) mod git;
pub(super) mod markdown;
pub(super) mod offline;
pub(super) mod old_windows;
pub(super) mod plan_output;
pub(super) mod upload;
