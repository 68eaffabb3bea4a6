//! State transitions of tablets and tablet servers.
//!
//! - `servers` registers servers, and starts and ends their incarnations.
//! - `assignment` creates tablets and gives them owners.
//! - `fences` records where the WALs of dead incarnations end.
//! - `presplit` computes the initial key ranges of a table.
//! - `procedures` moves, splits and merges tablets.
//! - `pins` records references to the SSTables of other tablets.
//! - `tablet_gc` queues obsolete tablets for deletion.

pub(super) mod assignment;
pub(super) mod fences;
pub(super) mod pins;
pub(super) mod presplit;
pub(super) mod procedures;
pub(super) mod servers;
pub(super) mod tablet_gc;
