//! TODO-DOC

pub(super) mod admin;
pub(super) mod batch;
pub(super) mod conditional;
pub(super) mod definitions;
pub(super) mod delete;
pub(super) mod derived;
pub(super) mod environments;
pub(super) mod health;
pub(super) mod ingest;
pub(super) mod mutate;
pub(super) mod rows;
pub(super) mod runs;
pub(super) mod snapshots;
pub(super) mod sql;
pub(super) mod tables;
pub(super) mod tablets;
