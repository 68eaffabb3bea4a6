//! Commit queue: the WAL appends that are not yet applied, in WAL order.

use super::staging::{Part, Staged};
use crate::format::SstableRef;
use crate::memtable::{Batch, Entry, Versions};
use crate::range_delete::RangeDelete;
use bytes::Bytes;
use common::ids::{RunId, Seq};
use common::time::Micros;
use series_model::SampleBatch;
use std::collections::{HashMap, VecDeque, hash_map};

/// Runs published together, and their version.
pub(crate) type Version = (Vec<RunId>, Seq);

/// What a durable append does.
#[derive(Debug)]
pub(crate) enum Effect {
    Write(Batch),
    Samples(Seq, Box<SampleBatch>),
    Stage {
        run: RunId,
        part: u32,
        content: Part,
    },
    Apply {
        versions: Vec<Version>,
    },
    Drop {
        run: RunId,
    },
    /// The end of a transaction. Its steps leave the staging area, and `writes` become visible together. Their rows are locked until then.
    Finish {
        steps: Vec<RunId>,
        writes: Vec<Effect>,
    },
    /// SSTables that were written before; they have the seq.
    Ingest {
        seq: Seq,
        files: Vec<SstableRef>,
    },
    /// A row-range delete.
    DeleteRange(RangeDelete),
    /// Nothing but being remembered.
    Note,
}

#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) ticket: u64,
    /// The log holds it in this segment or a later one.
    pub(crate) log_from: u64,
    pub(crate) commit_time: Micros,
    pub(crate) effect: Effect,
    /// Bytes taken from the budget (memtables for a write, staged rows for a stage).
    pub(crate) reserved: usize,
}

/// The pending appends of one tablet, in WAL order.
#[derive(Debug)]
pub(crate) struct CommitQueue {
    next_ticket: u64,
    pending: VecDeque<Pending>,
    /// The rows of `pending` by key. Made when a conditional write asks for it, gone once nothing is pending: other writes do
    /// not pay for it.
    by_key: Option<HashMap<Bytes, Versions>>,
    /// How many of `pending` are row-range deletes.
    ranges: usize,
    /// How many are ingests.
    ingests: usize,
    pub(crate) staged: Staged,
    /// Bytes of `staged` in the budget.
    pub(crate) staged_bytes: usize,
    /// Of a derived table: the newest version that log or manifest has. Later ones may be visible already.
    pub(crate) logged: Seq,
}

impl CommitQueue {
    pub(crate) fn new(staged: Staged, staged_bytes: usize, logged: Seq) -> Self {
        Self { next_ticket: 0, pending: VecDeque::new(), by_key: None, ranges: 0, ingests: 0, staged, staged_bytes, logged }
    }

    /// Bytes of staged rows in the budget.
    pub(crate) fn staged_weight(&self) -> usize {
        self.staged_bytes
    }

    pub(crate) fn push(&mut self, log_from: u64, commit_time: Micros, effect: Effect, reserved: usize) -> u64 {
        self.next_ticket += 1;
        if let (Some(index), Effect::Write(batch)) = (&mut self.by_key, &effect) {
            batch.entries.iter().for_each(|entry| add(index, entry));
        }
        self.ranges += usize::from(matches!(effect, Effect::DeleteRange(_)));
        self.ingests += usize::from(matches!(effect, Effect::Ingest { .. }));
        self.pending.push_back(Pending { ticket: self.next_ticket, log_from, commit_time, effect, reserved });
        self.next_ticket
    }

    /// The oldest append up to `ticket` that has not taken effect. The log is durable in order: all of them are.
    pub(crate) fn pop_up_to(&mut self, ticket: u64) -> Option<Pending> {
        let popped = self.pending.pop_front_if(|p| p.ticket <= ticket)?;
        if self.pending.is_empty() {
            self.by_key = None;
        }
        self.ranges -= usize::from(matches!(popped.effect, Effect::DeleteRange(_)));
        self.ingests -= usize::from(matches!(popped.effect, Effect::Ingest { .. }));
        if let (Some(index), Effect::Write(batch)) = (&mut self.by_key, &popped.effect) {
            batch.entries.iter().for_each(|entry| remove(index, entry));
        }
        Some(popped)
    }

    /// Adds the seqs of the row-range deletes in flight that cover the key.
    pub(crate) fn covers(&self, key: &[u8], out: &mut Vec<Seq>) {
        if self.ranges > 0 {
            out.extend(self.pending.iter().filter_map(|p| match &p.effect {
                Effect::DeleteRange(delete) => delete.covers(key, Seq::MAX).then_some(delete.seq),
                _ => None,
            }));
        }
    }

    /// The seq of the last ingest in flight: what it brings can be read only once it has taken effect.
    pub(crate) fn ingesting(&self) -> Option<Seq> {
        let seq = |p: &Pending| if let Effect::Ingest { seq, .. } = p.effect { Some(seq) } else { None };
        if self.ingests == 0 { None } else { self.pending.iter().rev().find_map(seq) }
    }

    /// What is in flight of a row.
    pub(crate) fn in_flight(&mut self, key: &[u8]) -> Option<&Versions> {
        let pending = &self.pending;
        let index = self.by_key.get_or_insert_with(|| {
            let mut index = HashMap::new();
            for Pending { effect, .. } in pending {
                if let Effect::Write(batch) = effect {
                    batch.entries.iter().for_each(|entry| add(&mut index, entry));
                }
            }
            index
        });
        index.get(key)
    }

    /// The ticket that was given last.
    pub(crate) fn last_ticket(&self) -> u64 {
        self.next_ticket
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether this part of a run was staged before.
    pub(crate) fn knows(&self, run: RunId, part: u32) -> bool {
        self.staged.is_applied(run) || self.staged.has_part(run, part) || self.is_applying(run)
    }

    /// Whether a part of this run, or its drop, is on its way.
    pub(crate) fn is_staging(&self, run: RunId) -> bool {
        self.pending.iter().any(|p| matches!(p.effect, Effect::Stage { run: of, .. } | Effect::Drop { run: of } if of == run))
    }

    /// How many runs are on their way to being applied.
    pub(crate) fn applying(&self) -> usize {
        let runs =
            |p: &Pending| if let Effect::Apply { versions } = &p.effect { versions.iter().map(|(runs, _)| runs.len()).sum() } else { 0 };
        self.pending.iter().map(runs).sum()
    }

    /// Whether an apply of this run is on its way.
    pub(crate) fn is_applying(&self, run: RunId) -> bool {
        self.pending.iter().any(|p| match &p.effect {
            Effect::Apply { versions } => versions.iter().any(|(runs, _)| runs.contains(&run)),
            _ => false,
        })
    }

    /// The first log segment that something in here needs; `u64::MAX` if nothing does.
    pub(crate) fn log_from(&self) -> u64 {
        self.pending.iter().map(|p| p.log_from).min().unwrap_or(u64::MAX).min(self.staged.log_from())
    }
}

fn add(index: &mut HashMap<Bytes, Versions>, entry: &Entry) {
    match index.entry(entry.key_bytes()) {
        hash_map::Entry::Vacant(place) => {
            place.insert(Versions::One(entry.clone()));
        }
        hash_map::Entry::Occupied(place) => place.into_mut().push(entry.clone()),
    }
}

fn remove(index: &mut HashMap<Bytes, Versions>, entry: &Entry) {
    let key = entry.row().key();
    if index.get_mut(key).is_some_and(|versions| versions.remove(entry)) {
        index.remove(key);
    }
}
