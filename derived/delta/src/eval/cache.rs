//! A cache of lookups: the rows that one step has found for a node, with the keys that it has asked for.

use crate::budget::Meter;
use crate::error::Result;
use crate::probe::Probe;
use crate::rows::{Encoded, pick};
use crate::tree::{NodeId, Tree};
use crate::weighted::Weighted;
use foldhash::{HashMap, HashSet};
use parking_lot::Mutex;

/// The rows of a node that have been looked up by keys of the same columns.
struct Fetched {
    keys: HashSet<Vec<u8>>,
    rows: Weighted,
}

/// The columns of its probes must be [in order](Probe::in_column_order).
pub(super) struct LookupCache<'a> {
    tree: &'a Tree,
    /// By node and key columns. The lock is never held across an await.
    fetched: Mutex<HashMap<(NodeId, Vec<usize>), Fetched>>,
}

impl<'a> LookupCache<'a> {
    pub fn new(tree: &'a Tree) -> Self {
        Self { tree, fetched: Mutex::default() }
    }

    /// The keys of `probe` whose rows are not cached.
    pub fn missing(&self, node: NodeId, probe: &Probe) -> Result<Probe> {
        let (keys, fetched) = (Encoded::keys(probe.keys(), probe.len())?, self.fetched.lock());
        let has_all = fetched.contains_key(&(node, Vec::new()));
        let known = fetched.get(&(node, probe.columns().to_vec()));
        probe.retain(|key| !has_all && known.is_none_or(|known| !known.keys.contains(keys.get(key))))
    }

    /// Caches the rows that `probe` selects. `rows` must have all of them.
    pub fn add(&self, node: NodeId, probe: &Probe, rows: &Weighted, meter: &Meter) -> Result<()> {
        if probe.is_empty() {
            return Ok(());
        }
        let (schema, rows) = (&self.tree.nodes[node].schema, probe.select(rows)?);
        meter.hold(rows.bytes())?;
        let mut fetched = self.fetched.lock();
        let empty = || Fetched { keys: HashSet::default(), rows: Weighted::empty(schema.clone()) };
        let fetched = fetched.entry((node, probe.columns().to_vec())).or_insert_with(empty);
        // A concurrent lookup may have added some of these keys.
        let found = Encoded::keys(&pick(rows.batch(), probe.columns()), rows.len())?;
        let rows = rows.retain(|row, _| !fetched.keys.contains(found.get(row)))?;
        fetched.rows = Weighted::concat(schema, [fetched.rows.clone(), rows])?;
        fetched.keys.extend(Encoded::keys(probe.keys(), probe.len())?.iter().map(<[u8]>::to_vec));
        Ok(())
    }

    /// At least the rows that `probe` selects, once none of its keys is [missing](Self::missing).
    pub fn rows(&self, node: NodeId, probe: &Probe) -> Weighted {
        let fetched = self.fetched.lock();
        let known = fetched.get(&(node, Vec::new())).or_else(|| fetched.get(&(node, probe.columns().to_vec())));
        known.map_or_else(|| Weighted::empty(self.tree.nodes[node].schema.clone()), |known| known.rows.clone())
    }
}
