//! The lock table: a tablet's open transactions with their row locks, and its last two-phase commits.
//!
//! It does no I/O and reads no clock. Times count from the opening of the tablet.

use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Timing;
use common::transaction::{Holder, TransactionId};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

/// The lease of a transaction that nobody waits for.
const IDLE_LEASE: Duration = Duration::from_secs(60);
/// The ended transactions that are remembered, for late requests and for snapshots.
const MAX_REMEMBERED: usize = 4096;
/// Longer runs of hashes are not merged, because writers wait meanwhile.
const MAX_MERGED_HASHES: usize = 1 << 20;

/// A set of keys that takes 8 bytes for each. A collision of two hashes only causes a needless wait or lookup.
#[derive(Debug, Default)]
struct KeySet {
    /// Each is sorted.
    runs: Vec<Vec<u64>>,
    /// Covers all keys.
    span: Option<KeyRange>,
}

fn hash(key: &[u8]) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(key)
}

impl KeySet {
    fn contains(&self, key: &[u8]) -> bool {
        let hash = self.span.as_ref().filter(|span| span.contains(key)).map(|_| hash(key));
        hash.is_some_and(|hash| self.runs.iter().any(|run| run.binary_search(&hash).is_ok()))
    }

    /// `keys` are ascending.
    fn extend(&mut self, keys: &[&[u8]]) {
        let Some((first, last)) = keys.first().zip(keys.last()) else { return };
        let added = KeyRange::new(Bytes::copy_from_slice(first), KeyRange::single(last).end);
        let old = self.span.take().unwrap_or_else(|| added.clone());
        self.span = Some(KeyRange::new(old.start.min(added.start), old.end.max(added.end)));
        let mut run: Vec<u64> = keys.iter().map(|key| hash(key)).collect();
        while let Some(earlier) = self.runs.pop_if(|last| last.len() <= 2 * run.len() && last.len() + run.len() <= MAX_MERGED_HASHES) {
            run = [earlier, run].concat();
        }
        // The stable sort merges sorted parts in linear time.
        run.sort_by(u64::cmp);
        self.runs.push(run);
    }
}

/// The locks of one transaction.
#[derive(Debug, Default)]
pub(crate) struct Locks {
    keys: KeySet,
    /// It truncates the table.
    pub(crate) is_exclusive: bool,
}

impl Locks {
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.is_exclusive || self.has_key(key)
    }

    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.keys.contains(key)
    }

    pub(crate) fn may_meet(&self, range: &KeyRange) -> bool {
        if range.is_single() {
            return self.covers(&range.start);
        }
        self.is_exclusive || self.keys.span.as_ref().is_some_and(|span| span.intersect(range).is_some())
    }

    /// Adds ascending keys. Returns for each whether it was there.
    pub(crate) fn add(&mut self, keys: &[&[u8]]) -> Vec<bool> {
        let known: Vec<bool> = keys.iter().map(|key| self.has_key(key)).collect();
        self.keys.extend(&Vec::from_iter(keys.iter().zip(&known).filter(|(_, is_known)| !**is_known).map(|(key, _)| *key)));
        known
    }
}

/// The rules that the staged rows of a transaction have passed.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) table: Arc<Table>,
    pub(crate) catalog_version: u64,
}

/// An open transaction.
#[derive(Debug, Default)]
pub(crate) struct Participant {
    pub(crate) locks: Locks,
    /// Present once it begins to stage. From then on, only its outcome ends it.
    pub(crate) staged: Option<Checked>,
    pub(crate) renewed: Duration,
    pub(crate) is_blocked: bool,
    /// Whether a writer has waited for it.
    is_awaited: bool,
    /// Held by each of its requests, so that a retry waits for the first attempt.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
}

impl Participant {
    pub(crate) fn has_expired(&self, now: Duration) -> bool {
        let lease = Timing::current().transaction_lease;
        now > self.renewed + if self.is_awaited { lease } else { IDLE_LEASE.max(lease) }
    }
}

/// A two-phase commit that a tablet has applied.
#[derive(Clone, Copy, Debug)]
pub struct AppliedCommit {
    /// Its transaction.
    pub id: TransactionId,
    /// Its last seq.
    pub seq: Seq,
    /// The time since it got that seq.
    pub age: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct LockTable {
    pub(crate) open: BTreeMap<TransactionId, Participant>,
    /// Two generations, the newer one first.
    ended: [HashSet<TransactionId>; 2],
    /// Oldest first, with their times.
    applied: VecDeque<(TransactionId, Seq, Duration)>,
    /// `applied` has all commits after this time.
    complete_from: Duration,
    /// No transaction stages rows before this time.
    pub(crate) paused_until: Duration,
}

impl LockTable {
    /// Opens or renews a transaction. `None` if it has ended.
    pub(crate) fn join(&mut self, id: TransactionId, now: Duration) -> Option<&mut Participant> {
        if self.ended.iter().any(|ended| ended.contains(&id)) {
            return None;
        }
        let participant = self.open.entry(id).or_default();
        participant.renewed = now;
        Some(participant)
    }

    /// A transaction other than `own` whose locks are in a writer's way.
    pub(crate) fn holder(&mut self, own: Option<TransactionId>, conflicts: &dyn Fn(&Locks) -> bool) -> Option<Holder> {
        let (id, holder) = self.open.iter_mut().find(|(id, other)| Some(**id) != own && conflicts(&other.locks))?;
        holder.is_awaited = true;
        Some(Holder { id: *id, is_blocked: holder.is_blocked })
    }

    pub(crate) fn end(&mut self, id: TransactionId) {
        self.open.remove(&id);
        if self.ended[0].len() == MAX_REMEMBERED {
            self.ended[1] = std::mem::take(&mut self.ended[0]);
        }
        self.ended[0].insert(id);
    }

    /// Frees the locks of silent transactions that have staged nothing. If such a one goes on, it locks and checks its rows again.
    pub(crate) fn expire(&mut self, now: Duration) {
        self.open.retain(|_, open| open.staged.is_some() || !open.has_expired(now) || Arc::strong_count(&open.turn) > 1);
    }

    pub(crate) fn note_commit(&mut self, id: TransactionId, seq: Seq, now: Duration) {
        if self.applied.len() == MAX_REMEMBERED {
            self.complete_from = self.applied.pop_front().map_or(now, |(.., time)| time);
        }
        self.applied.push_back((id, seq, now));
    }

    /// The commits of the last `window`, and how far back that list is complete.
    pub(crate) fn recent_commits(&self, window: Duration, now: Duration) -> (Vec<AppliedCommit>, Duration) {
        let first = self.applied.partition_point(|(.., time)| now.saturating_sub(*time) > window);
        let complete_from = self.applied.range(..first).next_back().map_or(self.complete_from, |(.., time)| *time);
        let commits = self.applied.range(first..).map(|&(id, seq, time)| AppliedCommit { id, seq, age: now.saturating_sub(time) });
        (commits.collect(), now.saturating_sub(complete_from))
    }
}
