//! Writer task of the replicated WAL: numbers the appends, acknowledges them in order, and offloads them to the object store.
//!
//! Each object takes all entries so far, and one put is in flight at a time. A lost put means that the WAL is fenced.

use super::link::LinkEvent;
use super::messages::Entry;
use super::replica_set::ReplicaSet;
use super::tail::{encode_object, hedge_delay};
use crate::metrics::WAL_COMMIT_SECONDS;
use crate::wal::batch::Done;
use crate::wal::index::Index;
use crate::wal::object::{Objects, Put, StoredLog};
use crate::wal::object_format::ObjectHeader;
use common::{Error, Result};
use futures::future::BoxFuture;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// Entries are offloaded at this age, or at [`OBJECT_BYTES`].
const OFFLOAD_DELAY: Duration = Duration::from_secs(1);
const OBJECT_BYTES: usize = 8 << 20;
/// An append without a quorum for this long is committed through the object store.
const FALLBACK_DELAY: Duration = Duration::from_millis(100);
/// How often these delays and the replica set are checked.
const TICK_INTERVAL: Duration = Duration::from_millis(50);
/// At the close, the time to tell the replicas.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(super) enum Job {
    /// The writer numbers the entry.
    Append(Entry, Done),
    /// Answered once all earlier appends are in the object store.
    Offload(Done),
    Close(Done),
}

/// The entries of the next object.
#[derive(Default)]
struct Segment {
    entries: Vec<Entry>,
    weight: usize,
    since: Option<Instant>,
    /// The [`Job::Offload`] requests that wait for it.
    waiting: Vec<Done>,
}

struct InFlightPut {
    put: BoxFuture<'static, Result<Put>>,
    /// Without its entries.
    segment: Segment,
    index: Index,
    bytes: usize,
    began: Instant,
}

pub(super) struct Writer {
    log: StoredLog,
    set: ReplicaSet,
    /// Set while a put is overdue.
    is_store_slow: Arc<AtomicBool>,
    /// The last entry in the store, in an object, and at all: `last_stored <= last_cut <= last`.
    last_stored: u64,
    last_cut: u64,
    last: u64,
    open: Segment,
    flying: Option<InFlightPut>,
    unacknowledged: VecDeque<(u64, Instant, Done)>,
    closing: Option<Done>,
}

impl Writer {
    pub(super) fn new(log: StoredLog, set: ReplicaSet, is_store_slow: Arc<AtomicBool>) -> Self {
        let (open, unacknowledged) = Default::default();
        Self { log, set, is_store_slow, last_stored: 0, last_cut: 0, last: 0, open, flying: None, unacknowledged, closing: None }
    }

    /// Runs until the WAL is closed or fenced.
    pub(super) async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>, events: mpsc::UnboundedReceiver<(u64, LinkEvent)>) {
        let outcome = self.serve(&mut jobs, events).await.map(|()| self.log.newest());
        if let Err(e) = &outcome {
            tracing::error!(error = %e, "the log has ended; this server takes no more writes");
            self.log.shared.now(None, Some(e));
        }
        jobs.close();
        let refusal = outcome.clone().and_then(|_| Err(closed()));
        let queued = std::iter::from_fn(|| jobs.try_recv().ok()).map(|(Job::Append(_, done) | Job::Offload(done) | Job::Close(done))| done);
        let offloads = self.flying.into_iter().flat_map(|flying| flying.segment.waiting).chain(self.open.waiting);
        for done in self.unacknowledged.into_iter().map(|(.., done)| done).chain(offloads).chain(queued) {
            let _ = done.send(refusal.clone());
        }
        if let Some(done) = self.closing {
            let _ = done.send(outcome);
        }
    }

    async fn serve(
        &mut self,
        jobs: &mut mpsc::UnboundedReceiver<Job>,
        mut events: mpsc::UnboundedReceiver<(u64, LinkEvent)>,
    ) -> Result<()> {
        let mut ticks = interval(TICK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.closing.is_none() || self.flying.is_some() {
            tokio::select! {
                biased;
                put = outcome_of(&mut self.flying) => self.landed(put?)?,
                Some((session, event)) = events.recv() => self.set.record(session, event),
                _ = ticks.tick() => self.tick(),
                Some(job) = jobs.recv(), if self.closing.is_none() => self.take_all(job, jobs),
            }
            self.acknowledge();
            if self.flying.is_none() && self.is_cut_due() {
                self.cut()?;
            }
        }
        let _ = timeout(LEAVE_TIMEOUT, self.set.closed()).await;
        Ok(())
    }

    fn take_all(&mut self, first: Job, jobs: &mut mpsc::UnboundedReceiver<Job>) {
        let queued = jobs.len();
        for job in std::iter::once(first).chain(std::iter::from_fn(|| jobs.try_recv().ok()).take(queued)) {
            match (job, &mut self.flying) {
                (Job::Append(entry, done), _) => self.append(entry, done),
                (Job::Offload(done), _) if self.last > self.last_cut => self.open.waiting.push(done),
                (Job::Offload(done), Some(flying)) => flying.segment.waiting.push(done),
                (Job::Offload(done), None) => drop(done.send(Ok(self.log.newest()))),
                (Job::Close(done), _) => {
                    self.closing = Some(done);
                    return self.set.begin_closing();
                }
            }
        }
    }

    fn append(&mut self, entry: Entry, done: Done) {
        self.last += 1;
        let (entry, now) = (Entry { number: self.last, ..entry }, Instant::now());
        self.log.metrics.log_bytes.add(entry.records.len() as u64);
        self.set.send(&entry);
        self.unacknowledged.push_back((self.last, now, done));
        self.open.since.get_or_insert(now);
        self.open.weight += entry.weight();
        self.open.entries.push(entry);
    }

    fn acknowledge(&mut self) {
        let committed = self.set.commit_point(self.last_cut).max(self.last_stored);
        let count = self.unacknowledged.partition_point(|(number, ..)| *number <= committed);
        if count > 0 {
            WAL_COMMIT_SECONDS.observe(self.unacknowledged[0].1.elapsed().as_secs_f64());
            self.log.metrics.log_groups.add(1);
        }
        // Before the answers, so that a caller's next append is not refused for a wait that is over.
        self.log.shared.now(self.unacknowledged.get(count).map(|(_, since, _)| *since), None);
        for (number, _, done) in self.unacknowledged.drain(..count) {
            let _ = done.send(Ok(self.log.newest() - u64::from(number <= self.last_stored)));
        }
    }

    fn tick(&mut self) {
        self.set.review();
        let oldest = self.flying.as_ref().and_then(|flying| flying.segment.since).or(self.open.since);
        self.set.publish(oldest.map_or(Duration::ZERO, |since| since.elapsed()));
        let is_overdue = self.flying.as_ref().is_some_and(|flying| flying.began.elapsed() > hedge_delay(flying.bytes));
        self.is_store_slow.store(is_overdue, Ordering::Relaxed);
        // During an outage of the store, callers time out and ask again.
        for segment in self.flying.iter_mut().map(|flying| &mut flying.segment).chain([&mut self.open]) {
            segment.waiting.retain(|done| !done.is_closed());
        }
    }

    fn is_cut_due(&self) -> bool {
        let lacks_quorum =
            self.set.is_empty() || self.unacknowledged.front().is_some_and(|(_, since, _)| since.elapsed() >= FALLBACK_DELAY);
        let is_urgent = lacks_quorum || !self.open.waiting.is_empty() || self.open.weight >= OBJECT_BYTES;
        self.set.wants_change() || self.open.since.is_some_and(|since| is_urgent || since.elapsed() >= OFFLOAD_DELAY)
    }

    fn cut(&mut self) -> Result<()> {
        let (number, nonce, mut segment) = (self.log.newest(), common::store::nonce(), std::mem::take(&mut self.open));
        let header = ObjectHeader { log: self.log.objects.name, number, nonce, kind: self.set.cut(self.last) };
        let (object, index) = encode_object(header, std::mem::take(&mut segment.entries))?;
        let bytes = object.len();
        let objects = Objects { attempt: hedge_delay(bytes), ..self.log.objects.clone() };
        let put = Box::pin(async move { objects.put_until_known(number, nonce, object).await });
        self.flying = Some(InFlightPut { put, segment, index, bytes, began: Instant::now() });
        self.last_cut = self.last;
        Ok(())
    }

    fn landed(&mut self, put: Put) -> Result<()> {
        let (name, number) = (self.log.objects.name, self.log.newest());
        let Some(InFlightPut { segment, index, bytes, .. }) = self.flying.take_if(|_| put == Put::Won) else {
            return Err(Error::fenced(format!(
                "the log of server {} incarnation {} is fenced at object {number}",
                name.server, name.incarnation
            )));
        };
        self.log.shared.durable(number, bytes as u64, self.log.clock.monotonic(), Arc::new(index));
        self.log.shared.answered(segment.weight);
        self.last_stored = self.last_cut;
        self.set.landed(self.last_stored);
        segment.waiting.into_iter().for_each(|done| drop(done.send(Ok(number))));
        Ok(())
    }
}

async fn outcome_of(flying: &mut Option<InFlightPut>) -> Result<Put> {
    match flying {
        Some(flying) => flying.put.as_mut().await,
        None => std::future::pending().await,
    }
}

pub(super) fn closed() -> Error {
    Error::unavailable("the log is closed: the server is shutting down")
}
