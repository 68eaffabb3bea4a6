//! What a process remembers of each table's last delta, so that the next one reads less.
//!
//! A run takes its table's cache, and returns it only after a delta. The cache is valid if that run has made the next one's base version.
//! Losing it changes no result.

use super::changes::changed;
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::weighted_delta::SoleRows;
use common::ids::{RunId, SchemaVersion, Seq, TableId};
use common::version::VersionMap;
use delta::{InputCache, StateCache};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};

/// The tables of which one process keeps a cache.
const MAX_TABLES: usize = 128;
/// The kinds of lookups that are cached for one input.
pub(super) const MAX_LOOKUPS_PER_INPUT: usize = 2;

/// The caches of the inputs that may have some, by table name.
pub(super) type InputCaches = BTreeMap<String, Vec<InputCache>>;

/// The cache of one table.
pub struct TableCache {
    pub(super) state: StateCache,
    pub(super) rows: SoleRows,
    pub(super) inputs: InputCaches,
    /// The limit of each of `inputs`.
    pub(super) lookup_bytes: usize,
}

struct Kept {
    table: TableId,
    /// The run, and the table's version after it.
    after: (RunId, Seq),
    pins: Vec<(TableId, SchemaVersion, VersionMap)>,
    cache: TableCache,
}

/// The caches of one process, oldest first. The lock is never held across an await.
#[derive(Default)]
pub struct TableCaches(Mutex<VecDeque<Kept>>);

impl TableCaches {
    /// The cache for a run on the version `base`. The caches of all tables together take `max_bytes`.
    pub fn take(&self, work: &RunSpec, base: Seq, max_bytes: usize) -> TableCache {
        let mut all = self.0.lock();
        let kept = all.iter().position(|kept| kept.table == work.table.id).and_then(|at| all.remove(at));
        let (pins, mut cache) = match kept.filter(|kept| work.previous_run.zip(Some(base)) == Some(kept.after)) {
            Some(kept) => (kept.pins, kept.cache),
            None => (Vec::new(), TableCache::new(work, max_bytes)),
        };
        let continues = |input: &PinnedInput| {
            let is_followed = !work.has_moved(input) || changed(work).any(|(other, _)| other.table.id == input.table.id);
            is_followed && input.since.clone().is_some_and(|since| pins.contains(&(input.table.id, input.table.schema_version, since)))
        };
        // Without fixed ages, rows expire without a change.
        let cached =
            work.inputs.iter().filter(|input| work.ranges.is_none() && input.table.max_age().is_some() == work.ages(input).is_some());
        let mut lookups = |input: &PinnedInput| cache.inputs.remove(&input.table.name).filter(|_| continues(input)).unwrap_or_default();
        cache.inputs = cached.filter(|input| !input.table.is_metrics()).map(|input| (input.table.name.clone(), lookups(input))).collect();
        cache
    }

    /// Keeps the cache of a delta, after which the table has this run and version.
    pub fn keep(&self, work: &RunSpec, after: (RunId, Seq), cache: TableCache, max_bytes: usize) {
        let pins = work.inputs.iter().map(|input| (input.table.id, input.table.schema_version, input.version.clone())).collect();
        let mut all = self.0.lock();
        all.push_back(Kept { table: work.table.id, after, pins, cache });
        while all.len() > MAX_TABLES || all.iter().map(|kept| kept.cache.bytes()).sum::<usize>() > max_bytes {
            all.pop_front();
        }
    }
}

impl TableCache {
    /// Few tables need all three parts, so their limits add up to more than `max_bytes`.
    fn new(work: &RunSpec, max_bytes: usize) -> Self {
        let most = max_bytes / 8 * 7;
        let (state, rows) = (StateCache::new(most), SoleRows::new(max_bytes - most));
        Self { state, rows, inputs: InputCaches::new(), lookup_bytes: most / work.inputs.len().max(MAX_LOOKUPS_PER_INPUT) }
    }

    fn bytes(&self) -> usize {
        self.state.bytes() + self.rows.bytes() + self.inputs.values().flatten().map(InputCache::bytes).sum::<usize>()
    }
}
