//! State transitions of tables.
//!
//! - `ddl` creates, alters, renames, protects and drops tables.
//! - `readers` refuses changes of a table that a definition reads.
//! - `system` maintains the system tables.
//! - `snapshots` records table snapshots and their schedules.
//! - `table_procedures` runs snapshots, clones, backups and restores.
//! - `sequences` passes the sequences in a repository to a restored table.
//! - `managed_backups` keeps the backups of the Bigtable API, which refer to snapshots.
//! - `quarantine` withholds restored and cloned tables until the erasure ledger is applied.
//! - `subjects` passes a new subject to a table's copies, and has the erasure ledger applied to their rows.
//! - `dropped_origins` passes the privacy tags and the subject of a dropped table to its copies.
//! - `renames` lets copies and backups follow a table to its new name or id.
//! - `lineage` stores the sources of SQL copies, and `former_inputs` the tables that derived tables have read.
//! - `maintenance` runs the flushes and compactions that operators request.
//! - `environment_clones` completes the clone of a production table for an environment.
//! - `retention` expires the samples of metrics tables and guards their roll-ups.
//! - `rollups` finds roll-ups, and `rollup_copies` installs their clones and restores.
//! - `indexes` creates and drops the tables of secondary indexes.
//! - `watermarks` records watermarks and open bulk ingests.
//! - `alerts` records alerts and queues their notifications.
//! - `reader_ages` finds the maximum age that applies to a reader of a table.

pub(super) mod alerts;
pub(super) mod ddl;
pub(super) mod dropped_origins;
pub(super) mod environment_clones;
pub(super) mod former_inputs;
pub(super) mod indexes;
pub(super) mod lineage;
pub(super) mod maintenance;
pub(super) mod managed_backups;
pub(super) mod quarantine;
pub(super) mod reader_ages;
pub(super) mod readers;
pub(super) mod renames;
pub(super) mod retention;
mod rollup_copies;
pub(super) mod rollups;
pub(super) mod sequences;
pub(super) mod snapshots;
pub(super) mod subjects;
pub(super) mod system;
pub(super) mod table_procedures;
pub(super) mod watermarks;
