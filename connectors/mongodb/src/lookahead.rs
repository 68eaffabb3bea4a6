//! A delay queue that keeps transactions over several shards whole.
//!
//! Each shard logs its part at a cluster time of its own, and no event says how many parts there are. A commit event that follows a
//! transaction therefore waits until the stream is some seconds further. If another part arrives first, the commit is dropped.

use connector_api::{Event, EventSender};
use mongodb::bson::Timestamp;
use std::collections::{HashMap, VecDeque};
use std::time::Duration;

/// Above this size, commits stop waiting.
const MAX_BYTES: usize = 64 << 20;
/// If transactions overlap without a gap for this long, one commit is kept anyway.
const MAX_OVERLAP_SECONDS: u32 = 30;

/// A session, and the transaction's number in it.
type TransactionId = (Vec<u8>, i64);

struct PendingCommit {
    event: Event,
    time: Timestamp,
    /// The number of changes before it, since the start of the stream.
    changes: usize,
    /// The second of cluster time at which it is released.
    due: u32,
    is_forced: bool,
}

#[derive(Default)]
pub(crate) struct Lookahead {
    wait_seconds: u32,
    changes: VecDeque<Event>,
    commits: VecDeque<PendingCommit>,
    bytes: usize,
    released_changes: usize,
    released_commit: Option<Timestamp>,
    /// The time of the last event of each recent transaction.
    transactions: HashMap<TransactionId, Timestamp>,
    /// The second that the stream has reached.
    now: u32,
    /// The second by which all transactions so far count as whole.
    due: u32,
}

impl Lookahead {
    pub fn new(wait: Duration) -> Self {
        Self { wait_seconds: wait.as_secs() as u32, ..Self::default() }
    }

    /// Drops the commits between an event of a transaction and its previous one.
    pub fn record_transaction(&mut self, id: TransactionId, time: Timestamp) {
        if self.wait_seconds == 0 {
            return;
        }
        // Cluster times are rounded down to seconds.
        self.due = time.time.saturating_add(self.wait_seconds + 1);
        let Some(previous) = self.transactions.insert(id, time) else { return };
        while self.commits.back().is_some_and(|commit| commit.time >= previous && !commit.is_forced) {
            self.bytes -= self.commits.pop_back().map_or(0, |commit| commit.event.weight());
        }
    }

    pub fn push(&mut self, change: Event) {
        self.bytes += change.weight();
        self.changes.push_back(change);
    }

    /// Queues a commit that follows all events up to `time`.
    pub fn push_commit(&mut self, time: Timestamp, event: Event) {
        if self.now < time.time {
            self.now = time.time;
            self.transactions.retain(|_, last| time.time.saturating_sub(last.time) <= self.wait_seconds);
        }
        let previous = self.commits.back().map(|commit| commit.time).or(self.released_commit).unwrap_or(time);
        let is_forced = time.time.saturating_sub(previous.time) >= MAX_OVERLAP_SECONDS;
        self.bytes += event.weight();
        self.commits.push_back(PendingCommit {
            event,
            time,
            changes: self.released_changes + self.changes.len(),
            due: self.due,
            is_forced,
        });
    }

    /// Sends all events before the first commit that must wait.
    pub async fn release(&mut self, events: &mut EventSender) {
        while let Some(event) = self.pop() {
            self.bytes -= event.weight();
            events.send(event).await;
        }
    }

    fn pop(&mut self) -> Option<Event> {
        match self.commits.front().filter(|commit| commit.changes == self.released_changes) {
            None => self.changes.pop_front().inspect(|_| self.released_changes += 1),
            Some(commit) if self.now < commit.due && self.bytes <= MAX_BYTES => None,
            Some(commit) => {
                self.released_commit = Some(commit.time);
                self.commits.pop_front().map(|commit| commit.event)
            }
        }
    }
}
