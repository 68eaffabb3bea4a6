//! The calls of a session to its gateway. Each call that reads or writes rows checks the token, the rights and the quotas.
//!
//! `client` has the identity and resolves names. `queries`, `subscriptions` and `catalog` make the calls.
//! `relations` lists tables for the catalogs, and `activity` lists and signals sessions. `own_writes` tracks what a session has written.

mod activity;
mod catalog;
mod client;
mod own_writes;
mod queries;
mod relations;
mod subscriptions;

pub(crate) use client::Backend;
pub(crate) use relations::CatalogCache;
