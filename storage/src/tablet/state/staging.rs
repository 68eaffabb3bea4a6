//! Staging area: the rows of runs that are not yet published, and of transactions that are not yet decided. No other read sees them.
//!
//! They are stored either in the WAL and in memory, or in SSTables that a WAL record references.

use super::sstable_handle::FreshSstables;
use crate::format::{LogBody, Manifest, NO_SEGMENT, Rows, SstableRef, StagedRef, StoredRow};
use common::ids::{RunId, Seq};
use common::time::Micros;
use common::transaction::{Step, TransactionId};
use std::collections::{BTreeMap, VecDeque};

/// Number of applied runs that are retained to detect a duplicate stage or apply.
pub(crate) const MAX_APPLIED_RUNS: usize = 64;

/// The number of the one part that a run has once it is [sealed](Staged::seal).
const SEALED: u32 = u32::MAX;

/// A tablet's staged sets, and the runs applied last.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    runs: BTreeMap<RunId, StagedRun>,
    applied: VecDeque<(RunId, Seq)>,
}

#[derive(Clone, Debug)]
struct StagedRun {
    parts: BTreeMap<u32, Part>,
    /// The first log segment that holds some of it; [`NO_SEGMENT`] while it is sealed.
    log_from: u64,
}

/// What one call has staged.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    Rows(Vec<StoredRow>),
    Sstables(Vec<SstableRef>, FreshSstables),
}

impl Part {
    /// Bytes that count as staged.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Rows(rows) => rows.iter().map(StoredRow::weight).sum(),
            Self::Sstables(..) => 0,
        }
    }

    pub(crate) fn sstables(&self) -> &[SstableRef] {
        match self {
            Self::Rows(_) => &[],
            Self::Sstables(sstables, _) => sstables,
        }
    }

    /// What the log says of it.
    pub(crate) fn record(&self, run: RunId, part: u32, timestamp: Micros) -> LogBody {
        match self {
            Self::Rows(rows) => LogBody::Stage { run, part, timestamp, rows: Rows::of(rows, timestamp) },
            Self::Sstables(sstables, _) => LogBody::StageSstables { run, part, sstables: sstables.clone() },
        }
    }
}

/// What a run set.
#[derive(Debug)]
pub(crate) struct Taken {
    /// Ready for the memtable.
    pub(crate) rows: Vec<StoredRow>,
    /// Yet to be numbered.
    pub(crate) sstables: Vec<SstableRef>,
    pub(crate) warmth: FreshSstables,
    pub(crate) log_from: u64,
    /// Bytes that were counted as staged.
    pub(crate) weight: usize,
}

impl Taken {
    fn of(runs: impl IntoIterator<Item = StagedRun>) -> Self {
        let mut taken = Self { rows: Vec::new(), sstables: Vec::new(), warmth: FreshSstables::new(), log_from: u64::MAX, weight: 0 };
        let mut rows = Vec::new();
        for staged in runs {
            taken.log_from = taken.log_from.min(staged.log_from);
            for part in staged.parts.into_values() {
                taken.weight += part.weight();
                match part {
                    Part::Rows(more) => rows.extend(more),
                    Part::Sstables(more, warmth) => {
                        taken.sstables.extend(more);
                        taken.warmth.extend(warmth);
                    }
                }
            }
        }
        // A log may hold a part from before its run was sealed, too.
        taken.sstables.sort_by_key(|s| s.name);
        taken.sstables.dedup_by_key(|s| s.name);
        // Mostly they are sorted; rows of one key keep their order.
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        for row in rows {
            let joined = match taken.rows.pop_if(|earlier| earlier.key == row.key) {
                Some(earlier) => earlier.then(row),
                None => row,
            };
            taken.rows.push(joined);
        }
        taken
    }
}

impl Staged {
    /// What a manifest says without the log.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        let mut this = Self { runs: BTreeMap::new(), applied: manifest.applied_runs.clone().into() };
        manifest.staged.iter().filter(|run| run.log_from == 0).for_each(|run| this.seal(run.run, run.sstables.clone()));
        this
    }

    /// All of a run is in these SSTables: the next manifest says so, and no log is needed for it.
    pub(crate) fn seal(&mut self, run: RunId, sstables: Vec<SstableRef>) {
        self.runs.insert(run, StagedRun { parts: [(SEALED, Part::Sstables(sstables, FreshSstables::new()))].into(), log_from: NO_SEGMENT });
    }

    pub(crate) fn is_sealed(&self, run: RunId) -> bool {
        self.runs.get(&run).is_some_and(|r| r.log_from == NO_SEGMENT)
    }

    /// A run that is not sealed, with a copy of what it has staged.
    pub(crate) fn unsealed(&self) -> Option<(RunId, Taken)> {
        let (run, staged) = self.runs.iter().find(|(_, r)| r.log_from != NO_SEGMENT)?;
        Some((*run, Taken::of([staged.clone()])))
    }

    pub(crate) fn has_run(&self, run: RunId) -> bool {
        self.runs.contains_key(&run)
    }

    pub(crate) fn has_part(&self, run: RunId, part: u32) -> bool {
        self.runs.get(&run).is_some_and(|r| r.parts.contains_key(&part))
    }

    pub(crate) fn is_applied(&self, run: RunId) -> bool {
        self.applied.iter().any(|(r, _)| *r == run)
    }

    /// Adds a part; what it replaces. A part that comes twice is the same part.
    pub(crate) fn add(&mut self, run: RunId, part: u32, content: Part, log_from: u64) -> Option<Part> {
        let staged = self.runs.entry(run).or_insert_with(|| StagedRun { parts: BTreeMap::new(), log_from });
        staged.log_from = staged.log_from.min(log_from);
        staged.parts.insert(part, content)
    }

    /// Takes the rows of runs published together: parts in order, rows of one key joined in order.
    pub(crate) fn take(&mut self, runs: &[RunId]) -> Taken {
        Taken::of(runs.iter().filter_map(|run| self.runs.remove(run)))
    }

    pub(crate) fn remember(&mut self, runs: &[RunId], version: Seq) {
        self.applied.extend(runs.iter().map(|run| (*run, version)));
        while self.applied.len() > MAX_APPLIED_RUNS {
            self.applied.pop_front();
        }
    }

    /// The first log segment that a staged set needs; `u64::MAX` if there is none.
    pub(crate) fn log_from(&self) -> u64 {
        self.runs.values().map(|r| r.log_from).min().unwrap_or(u64::MAX)
    }

    pub(crate) fn applied_up_to(&self, version: Seq) -> Vec<(RunId, Seq)> {
        self.applied.iter().filter(|(_, v)| *v <= version).copied().collect()
    }

    pub(crate) fn references(&self) -> Vec<StagedRef> {
        let sstables = |run: &StagedRun| run.parts.values().flat_map(Part::sstables).cloned().collect();
        let log_from = |run: &StagedRun| if run.log_from == NO_SEGMENT { 0 } else { run.log_from };
        self.runs.iter().map(|(run, r)| StagedRef { run: *run, log_from: log_from(r), sstables: sstables(r) }).collect()
    }

    /// All parts, for copying them to another log.
    pub(crate) fn parts(&self) -> impl Iterator<Item = (RunId, u32, &Part)> {
        self.runs.iter().flat_map(|(run, r)| r.parts.iter().map(|(part, content)| (*run, *part, content)))
    }

    /// A copy of the steps of a transaction, in order. Each has one part.
    pub(crate) fn steps(&self, id: TransactionId) -> Vec<(RunId, Part)> {
        let runs = self.runs.range(id.run(0)..=id.run(Step::MAX));
        runs.flat_map(|(run, staged)| staged.parts.values().map(|part| (*run, part.clone()))).collect()
    }

    /// All of it now lies in the log from this segment on.
    pub(crate) fn moved_to(&mut self, log_from: u64) {
        self.runs.values_mut().for_each(|r| r.log_from = log_from);
    }
}
