//! Undo: keeps changes reversible, whichever command makes them.
//!
//! - `dropped` keeps dropped tables, brings them back, and replaces a table by its copy.
//! - `replaced_rollups` gives a replaced metrics table the roll-ups of its copy.
//! - `history` records from when each table can be read as of a time.
//! - `grace` begins and ends the grace periods of shortened retentions.
//! - `journal` records what a change to production did, and restores the specs of raw tables for a rollback.
//!
//! The last two compare the states before and after a command.

pub(super) mod dropped;
mod grace;
pub(super) mod history;
mod journal;
mod replaced_rollups;

use super::ClusterState;
use common::Result;
use common::time::Micros;
pub(super) use grace::end as end_grace;
pub(super) use journal::{forget, restore_sources};
use protocol::rpc::master::{Command, Maintenance};

/// Follows a command that has turned `before` into `state`.
///
/// # Errors
/// `Internal` if an undo record cannot be encoded.
pub(super) fn follow_command(before: &ClusterState, state: &mut ClusterState, command: &Command, at: Micros) -> Result<()> {
    if !before.keeps_undo() {
        return Ok(());
    }
    grace::follow_tables(before, state, at);
    if let Command::Maintain { table, tablet: None, work: Maintenance::Compact } = command.plain() {
        grace::end(state, before.existing(table)?.id);
    }
    journal::note(before, state, command, at)
}
