//! The rules by which Raft entries are applied. They are part of the log's stored format.
//!
//! A master replays its log from its last snapshot, and each entry must give the state that it gave when it was committed. These records
//! mark the entries from which further rules hold. The leader [writes them](crate::upgrade) before it takes a command, so only the replay
//! of an old log sees a state without them.

use super::ClusterState;

pub(crate) const UNDO: &str = "features/undo";
/// The record from which lineage is recorded.
pub const LINEAGE: &str = "features/lineage";
pub(crate) const SSTABLE_V5: &str = "features/sstable-v5";

impl ClusterState {
    /// Whether the rules of log format 6 hold: undo records, grace periods, and the records of drops and renames.
    pub(super) fn keeps_undo(&self) -> bool {
        self.records.contains_key(UNDO)
    }

    /// Whether the rules of log format 7 hold: lineage, and ages by reader.
    pub(super) fn keeps_lineage(&self) -> bool {
        self.records.contains_key(LINEAGE)
    }

    /// Whether metrics tables keep the history of their settings.
    pub(super) fn keeps_metrics_settings(&self) -> bool {
        self.keeps_undo() || self.records.contains_key(SSTABLE_V5)
    }
}
