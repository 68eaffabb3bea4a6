//! State transitions of cluster backups. All of them need log format 6.
//!
//! - `commands` applies the requests of operators.
//! - `steps` applies the leader's entries, and cleans up after procedures that have ended.
//! - `due` decides when the schedule and the expiry begin a procedure.
//! - `versions` names the version of every table in one state.
//! - `ledger` selects the records that a repository always has in their newest form.
//! - `imports` keeps the ledgers of other clusters for the tables that were restored from them.
//! - `protection` carries the ledger and the row policy of one table to another cluster.
//! - `restore` turns the state in a backup into that of a new cluster.
//! - `derived_tables` installs one restored derived table.
//! - `stored` reads and writes the replicated records.

mod commands;
mod derived_tables;
mod due;
mod imports;
mod ledger;
mod protection;
mod restore;
mod steps;
mod stored;
mod versions;

pub(super) use commands::run_command;
pub(super) use derived_tables::{follow_name, install as install_derived};
pub use due::due_backup_operation;
pub(super) use imports::collect as collect_imports;
pub use ledger::Ledger;
pub use protection::{Protection, TableRestore};
pub use restore::{RestoreNotes, RestoredState};
pub(super) use steps::{follow, run_step};
pub use versions::{TableVersion, Versions};
