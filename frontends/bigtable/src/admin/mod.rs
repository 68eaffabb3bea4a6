//! The table admin API: `google.bigtable.admin.v2.BigtableTableAdmin`, and the operations that its clients poll.
//!
//! - `service` routes the calls, and `context` gives them the cluster and the caller's rights.
//! - `tables`, `schema_changes`, `consistency`, `backups` and `operations` implement the methods.
//! - `stored_backup` reads backups, and `backup_query` filters and sorts them.
//! - `table_messages`, `families`, `gc_rules`, `value_types` and `wire` convert messages, and `encoding` serializes them.

mod backup_query;
mod backups;
mod consistency;
mod context;
mod encoding;
mod families;
mod gc_rules;
mod operations;
mod schema_changes;
mod service;
mod stored_backup;
mod table_messages;
mod tables;
mod value_types;
pub(crate) mod wire;

pub use service::routes;
