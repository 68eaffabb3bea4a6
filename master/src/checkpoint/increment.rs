//! Incremental checkpoints: two states go in, and the difference that turns the first into the second comes out.

use crate::raft::Applied;
use crate::state::differences;
use bytes::Bytes;
use common::Result;
use common::envelope::{self, AsJson};
use common::ids::{ProcedureId, TableId, TabletId};
use imbl::OrdMap;
use protocol::catalog::cuts::{CutId, Track};
use serde::{Deserialize, Serialize};

const MAGIC: envelope::Magic = *b"STRI";
const FORMAT: u16 = 1;

/// The changes since the preceding version of the register.
#[derive(Serialize, Deserialize)]
pub(super) struct Increment {
    /// The version of the full checkpoint that begins its chain.
    pub base: u64,
    /// A snapshot of the new state, in which the maps of [`Removed`] have only their changed entries.
    pub changed: Bytes,
    removed: AsJson<Removed>,
}

/// The keys that are gone from each of the large maps.
#[derive(Serialize, Deserialize)]
struct Removed {
    tables: Vec<TableId>,
    tablets: Vec<TabletId>,
    ended: Vec<TabletId>,
    snapshots: Vec<ProcedureId>,
    copies: Vec<ProcedureId>,
    definitions: Vec<String>,
    retired: Vec<String>,
    derived: Vec<TableId>,
    records: Vec<String>,
    cut_nodes: Vec<TableId>,
    cut_spans: Vec<(Track, CutId)>,
}

impl Increment {
    pub fn encode(base: u64, from: &Applied, to: &Applied) -> Result<Vec<u8>> {
        let mut changed = to.clone();
        let (old, new, mut tables) = (&from.state, &mut changed.state, OrdMap::clone(&to.state.tables));
        let removed = Removed {
            tables: reduce(&old.tables, &mut tables),
            tablets: reduce(&old.tablets, &mut new.tablets),
            ended: reduce(&old.ended, &mut new.ended),
            snapshots: reduce(&old.snapshots, &mut new.snapshots),
            copies: reduce(&old.copies, &mut new.copies),
            definitions: reduce(&old.definitions, &mut new.definitions),
            retired: reduce(&old.retired, &mut new.retired),
            derived: reduce(&old.derived, &mut new.derived),
            records: reduce(&old.records, &mut new.records),
            cut_nodes: reduce(&old.cuts.nodes, &mut new.cuts.nodes),
            cut_spans: reduce(&old.cuts.spans, &mut new.cuts.spans),
        };
        new.tables = tables.into();
        envelope::encode(MAGIC, FORMAT, &Self { base, changed: changed.encode()?.into(), removed: AsJson(removed) })
    }

    /// `None` for a full checkpoint.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>> {
        bytes.starts_with(&MAGIC).then(|| envelope::decode(MAGIC, FORMAT, bytes)).transpose()
    }

    pub fn apply(self, from: Applied) -> Result<Applied> {
        let mut to = Applied::decode(&self.changed)?;
        let (mut old, new, AsJson(removed)) = (from.state, &mut to.state, self.removed);
        removed.tables.iter().for_each(|id| drop(old.tables.remove(id)));
        old.tables.extend(OrdMap::clone(&new.tables));
        new.tables = old.tables;
        complete(old.tablets, &mut new.tablets, &removed.tablets);
        complete(old.ended, &mut new.ended, &removed.ended);
        complete(old.snapshots, &mut new.snapshots, &removed.snapshots);
        complete(old.copies, &mut new.copies, &removed.copies);
        complete(old.definitions, &mut new.definitions, &removed.definitions);
        complete(old.retired, &mut new.retired, &removed.retired);
        complete(old.derived, &mut new.derived, &removed.derived);
        complete(old.records, &mut new.records, &removed.records);
        complete(old.cuts.nodes, &mut new.cuts.nodes, &removed.cut_nodes);
        complete(old.cuts.spans, &mut new.cuts.spans, &removed.cut_spans);
        Ok(to)
    }
}

/// Leaves only the changed entries in `new`, and returns the removed keys.
fn reduce<K: Ord + Clone, V: Clone + PartialEq>(old: &OrdMap<K, V>, new: &mut OrdMap<K, V>) -> Vec<K> {
    let (all, mut removed) = (std::mem::take(new), Vec::new());
    for (key, value) in differences(old, &all) {
        match value {
            Some(value) => drop(new.insert(key.clone(), value.clone())),
            None => removed.push(key.clone()),
        }
    }
    removed
}

/// The inverse of [`reduce`].
fn complete<K: Ord + Clone, V: Clone>(old: OrdMap<K, V>, new: &mut OrdMap<K, V>, removed: &[K]) {
    let changed = std::mem::replace(new, old);
    removed.iter().for_each(|key| drop(new.remove(key)));
    new.extend(changed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Entry, Operation};
    use common::schema::TableSpec;
    use common::time::Micros;
    use protocol::rpc::master::Command;

    #[test]
    fn a_chain_of_small_increments_gives_the_state() {
        let creates = (0..100).map(|n| Command::CreateTable { spec: TableSpec::named(format!("raw.t{n}")) });
        let drops = (0..5).map(|n| Command::DropTable { name: format!("raw.t{n}") });
        let (mut live, mut restored, mut largest) = (Applied::default(), Applied::default(), 0);
        for command in creates.chain(drops) {
            let before = live.clone();
            crate::state::apply(&mut live.state, &Entry { at: Micros(1), what: Operation::Command(AsJson(command)) }).unwrap();
            let bytes = Increment::encode(1, &before, &live).unwrap();
            restored = Increment::decode(&bytes).unwrap().unwrap().apply(restored).unwrap();
            assert_eq!(restored.state, live.state);
            largest = largest.max(bytes.len());
        }
        let full = live.encode().unwrap();
        assert!(largest * 10 < full.len() && Increment::decode(&full).unwrap().is_none());
    }
}
