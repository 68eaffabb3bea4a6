//! Data model of the cluster state. Serialized field and variant names, and their order, are a stored format.
//!
//! - `backup_records` reads the records of cluster backups, and defines their holds.
//! - `captured` reads the owners and checkpoints of the tables that sources write.
//! - `records` defines tablets, servers, definitions, refresh state and claims.
//! - `table_procedure` defines snapshot, clone, backup and restore procedures.
//! - `history` records restores, which invalidate cursors and tokens.
//! - `ids` allocates ids.
//! - `reference_index` stores object pins.
//! - `by_table` indexes tablets and readers by table.
//! - `graph` detects cycles among definitions, and `checked_graph` finds the definitions to check.
//! - `table_map` indexes tables by name.
//! - `names` protects the `system` dataset.

pub(super) mod backup_records;
pub(super) mod by_table;
mod captured;
pub(super) mod checked_graph;
pub(super) mod graph;
pub(super) mod history;
pub(super) mod ids;
pub(super) mod names;
pub(super) mod records;
pub(super) mod reference_index;
pub(super) mod table_map;
pub(super) mod table_procedure;
