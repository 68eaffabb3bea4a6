//! Captured tables: what the master reads from the records of sources.

use crate::state::ClusterState;
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use protocol::connectors::captured::{Behind, Owner, Versions};

impl ClusterState {
    /// The source that writes a table, with its writer epoch.
    pub(crate) fn owner_of(&self, table: TableId) -> Option<Owner> {
        self.records.get(&Owner::key(&self.tables.get(&table)?.name))?.parse().ok()
    }

    /// The seq of a source's checkpoint in a range of its table.
    pub(crate) fn checkpoint_pin(&self, table: TableId, range: &KeyRange) -> Option<Seq> {
        Versions::pin(self.records.get(&Versions::key(&self.tables.get(&table)?.name))?, range)
    }

    /// The keys of the records that a run needs to read a captured table.
    pub(crate) fn captured_keys(&self, table: TableId) -> Option<[String; 4]> {
        let (owner, name) = (self.owner_of(table)?, &self.tables.get(&table)?.name);
        Some([Owner::key(name), Versions::key(name), Behind::key(name), owner.watermark_key()])
    }
}
