//! Read view, like RocksDB's `SuperVersion`: the memtables, SSTables and table schema as one immutable value that is replaced atomically.

use super::bases::Base;
use super::change_files::ChangeFiles;
pub(crate) use super::sstable_handle::SstHandle;
use crate::arrow::ProjectionCache;
use crate::compaction::SnapshotList;
use crate::event_time::EventTimes;
use crate::format::{SstableName, SstableRef};
use crate::memtable::Memtable;
use crate::read::{Rules, Sources, rules};
use common::ids::Seq;
use common::schema::Table;
use common::time::Micros;
use std::borrow::Cow;
use std::sync::Arc;

/// The table's schema and the data derived from it. It is replaced together with the read view.
#[derive(Clone, Debug)]
pub(crate) struct TableInfo {
    pub(crate) table: Arc<Table>,
    /// Its GC rules, as reads want them.
    pub(crate) rules: Rules,
    /// Whether some rule looks at the age of cells.
    pub(crate) ages: bool,
    pub(crate) is_rollup: bool,
    pub(crate) projections: Arc<ProjectionCache>,
}

impl TableInfo {
    /// Whether reads go through [`crate::series`].
    pub(crate) fn has_series(&self) -> bool {
        self.is_rollup || self.table.is_metrics()
    }

    /// Whether an SSTable holds series pages instead of rows.
    pub(crate) fn has_pages(&self, file: &SstableRef) -> bool {
        self.table.is_metrics() || (self.is_rollup && file.slice.has_rollup_pages())
    }
}

impl From<Arc<Table>> for TableInfo {
    fn from(table: Arc<Table>) -> Self {
        let ages = table.families.iter().any(|f| f.gc.looks_at_age());
        Self { rules: rules(&table), ages, is_rollup: table.is_rollup(), projections: Arc::default(), table }
    }
}

/// A memtable on its way to an SSTable.
#[derive(Clone, Debug)]
pub(crate) struct Frozen {
    pub(crate) table: Arc<Memtable>,
    /// Once it is flushed, every seq up to here is.
    pub(crate) upto: Seq,
    /// SSTables that came right after it, at `upto`.
    pub(crate) ingested: Option<Ingested>,
}

/// SSTables that can be read and that no manifest lists yet: the log does.
#[derive(Clone, Debug)]
pub(crate) struct Ingested {
    pub(crate) files: Arc<[SstableRef]>,
    /// The first log segment that may hold the record of them.
    pub(crate) log_from: u64,
}

impl Frozen {
    /// The first log segment that it needs until it is flushed.
    pub(crate) fn log_from(&self) -> u64 {
        self.table.log_from().min(self.ingested.as_ref().map_or(u64::MAX, |i| i.log_from))
    }

    /// What was ingested right after it.
    pub(crate) fn ingested(&self) -> &[SstableRef] {
        self.ingested.as_ref().map_or(&[], |i| &i.files)
    }
}

/// What reads see; replaced, never changed.
#[derive(Clone, Debug)]
pub(crate) struct State {
    /// Counts the memtables that were frozen, and twice those that SSTables were ingested after: who holds a state and the active
    /// memtable of the next misses nothing.
    pub(crate) generation: u64,
    pub(crate) active: Arc<Memtable>,
    /// Oldest first.
    pub(crate) frozen: Vec<Frozen>,
    /// In any order; those too that were ingested after some frozen memtable, and are listed with it.
    pub(crate) sstables: Vec<SstHandle>,
    /// Oldest first.
    pub(crate) bases: Vec<Arc<Base>>,
    pub(crate) change_files: ChangeFiles,
    /// Which seqs can be read.
    pub(crate) readable: SnapshotList,
    /// The table as last set.
    pub(crate) known: TableInfo,
}

impl State {
    /// The state with the fewest SSTables for reads at `from` or later. `None` if that is this one.
    pub(crate) fn since(&self, from: Seq) -> Option<Self> {
        let base = self.bases.iter().rfind(|base| base.at <= from)?;
        let newer = self.sstables.iter().filter(|sstable| !base.covers(&sstable.0.entry));
        Some(Self {
            generation: self.generation,
            active: self.active.clone(),
            frozen: self.frozen.clone(),
            sstables: base.sstables.iter().chain(newer).cloned().collect(),
            bases: Vec::new(),
            change_files: self.change_files.clone(),
            readable: self.readable.clone(),
            known: self.known.clone(),
        })
    }

    /// The state that reads of the newest version use.
    pub(crate) fn current(self: Arc<Self>) -> Arc<Self> {
        self.since(Seq::MAX).map_or(self, Arc::new)
    }

    /// Drops the bases that a compaction has outdated. Below the floor, it may have removed a tombstone that hides a row of the base.
    /// An SSTable with seqs on both sides of a base can neither be left out nor be read beside it.
    pub(crate) fn drop_outdated_bases(&mut self) {
        let Self { bases, sstables, readable, .. } = self;
        let is_divided = |base: &Base, file: &SstableRef| file.seqs.0 <= base.at && !base.covers(file);
        bases.retain(|base| readable.floor() <= base.at && !sstables.iter().any(|sstable| is_divided(base, &sstable.0.entry)));
    }

    pub(crate) fn has_change_stream(&self) -> bool {
        self.known.table.spec.change_stream.is_some()
    }

    /// Those that rows of these event times may lie in.
    pub(crate) fn sources_of(&self, times: Option<&EventTimes>) -> Sources<SstHandle> {
        let sstables = self.sstables.iter().filter(|s| times.is_none_or(|times| times.meet(s.0.entry.event_times)));
        Sources { memtables: self.memtables().cloned().collect(), sstables: sstables.cloned().collect() }
    }

    /// SSTables that a row with this event time may lie in.
    pub(crate) fn sstables_at(&self, time: Option<Micros>) -> Cow<'_, [SstHandle]> {
        let Some(time) = time else { return Cow::Borrowed(&self.sstables) };
        Cow::Owned(self.sstables.iter().filter(|s| s.may_hold(time)).cloned().collect())
    }

    /// Oldest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> + Clone {
        self.frozen.iter().map(|f| &f.table).chain([&self.active])
    }

    /// SSTables that no manifest lists yet. They may be numbered above what a frozen memtable holds.
    pub(crate) fn unlisted(&self) -> impl Iterator<Item = SstableName> {
        self.frozen.iter().flat_map(Frozen::ingested).map(|f| f.name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = SstableName> {
        self.sstables.iter().map(|s| s.0.entry.name)
    }

    pub(crate) fn memtable_bytes(&self) -> usize {
        self.active.bytes() + self.frozen.iter().map(|f| f.table.bytes()).sum::<usize>()
    }
}
