//! Second half of the commit path: waits for the WAL append to be durable, inserts into the memtable, publishes the seq and acknowledges.

use crate::format::DedupEntry;
use crate::memtable::{Batch, Memtable};
use crate::range_delete::RangeDelete;
use crate::tablet::state::commit_queue::{CommitQueue, Effect, Pending, Version};
use crate::tablet::state::inner::{Inner, Status};
use crate::tablet::state::request_dedup::{PendingResult, ResultSender};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::state::sstable_handle::FreshSstables;
use crate::tablet::state::staging::Taken;
use crate::wal::{Durable, EncodedRecords};
use common::ids::{RunId, Seq};
use common::time::Micros;
use common::{Error, Result};
use std::collections::HashSet;
use std::sync::Arc;
use tracing::Instrument;

/// A numbered batch that the log has.
pub(crate) struct Numbered {
    pub(crate) ticket: u64,
    pub(crate) durable: Durable,
    pub(crate) answer: Option<ResultSender>,
    pub(crate) remembered: DedupEntry,
    /// Bytes of its mutations.
    pub(crate) bytes: usize,
}

/// What numbering came to.
pub(crate) enum Step {
    New(Numbered),
    Repeated(PendingResult),
}

/// Waits until a batch is durable, then lets it take effect. A caller that goes away must not leave a durable write
/// without effect: what is left is then done by a task.
pub(crate) struct Acknowledge {
    inner: Arc<Inner>,
    numbered: Option<Numbered>,
}

impl Acknowledge {
    pub(crate) fn new(inner: &Arc<Inner>, numbered: Numbered) -> Self {
        Self { inner: inner.clone(), numbered: Some(numbered) }
    }

    pub(crate) async fn done(mut self) -> Result<Arc<DedupEntry>> {
        let span = tracing::debug_span!(target: "stele_trace", "wal.wait");
        let durable = match &mut self.numbered {
            Some(numbered) => outcome((&mut numbered.durable).instrument(span).await),
            None => Ok(()),
        };
        match self.numbered.take() {
            Some(numbered) => self.inner.acknowledge(numbered, durable),
            None => Err(Error::internal("a write was acknowledged twice")),
        }
    }
}

impl Drop for Acknowledge {
    fn drop(&mut self) {
        let (Some(mut numbered), Ok(runtime)) = (self.numbered.take(), tokio::runtime::Handle::try_current()) else { return };
        let inner = self.inner.clone();
        // Not another one of these: a runtime that ends drops its tasks, and new ones at once.
        runtime.spawn(async move {
            let durable = outcome((&mut numbered.durable).await);
            inner.acknowledge(numbered, durable)
        });
    }
}

fn outcome<T, E>(durable: std::result::Result<Result<T>, E>) -> Result<()> {
    match durable {
        Ok(done) => done.map(|_| ()),
        Err(_) => Err(Error::unavailable("the log has ended: the outcome of the write is unknown")),
    }
}

impl Inner {
    /// Hands records to the log. Under the numbering lock, so that the log's order is the queue's.
    pub(crate) fn submit(&self, numbering: &mut Sequencer, records: EncodedRecords, effect: Effect, reserved: usize) -> (u64, Durable) {
        if let Some(recorder) = numbering.recorder.upgrade() {
            recorder.record(&effect);
        }
        let log_from = self.shared.log.newest();
        let ticket = self.queue.lock().push(log_from, numbering.highest, effect, reserved);
        (ticket, self.shared.log.append(records))
    }

    fn acknowledge(&self, numbered: Numbered, durable: Result<()>) -> Result<Arc<DedupEntry>> {
        let applied = self.apply_durable(numbered.ticket, durable);
        let remembered = Arc::new(numbered.remembered);
        if applied.is_ok() {
            let accepted = remembered.rows as usize - remembered.refused.len();
            self.shared.metrics.rows_written.add(accepted as u64);
            self.shared.metrics.bytes_written.add(numbered.bytes as u64);
        }
        if let Some(answer) = numbered.answer {
            answer.send(applied.clone().map(|()| remembered.clone()));
        }
        applied.map(|()| remembered)
    }

    /// Waits until an append is durable, then applies it and all earlier appends.
    pub(crate) async fn apply_when_durable(&self, ticket: u64, durable: Durable) -> Result<()> {
        self.apply_durable(ticket, outcome(durable.await))
    }

    /// Applies a durable append and all earlier appends.
    fn apply_durable(&self, ticket: u64, durable: Result<()>) -> Result<()> {
        let applied = self.drain_commit_queue(ticket, durable);
        // Not every effect moves `visible`, but whoever drains waits for all of them.
        self.visible.wake();
        applied
    }

    fn drain_commit_queue(&self, ticket: u64, durable: Result<()>) -> Result<()> {
        if let Err(e) = durable {
            self.break_log(ticket, &e);
            return Err(e);
        }
        let mut queue = self.queue.lock();
        // A fence may have come while the log was written. What is durable then belongs to the next owner to judge.
        if let Status::Ended(e) = &*self.status.read() {
            while let Some(pending) = queue.pop_up_to(ticket) {
                self.give_back(&pending);
            }
            return Err(e.clone());
        }
        while let Some(pending) = queue.pop_up_to(ticket) {
            self.take_effect(&mut queue, pending);
        }
        self.record_history();
        self.snapshots.note(self.shared.config.clock.monotonic(), self.visible());
        Ok(())
    }

    fn take_effect(&self, queue: &mut CommitQueue, pending: Pending) {
        let Pending { log_from, commit_time, effect, reserved, .. } = pending;
        self.log_change(commit_time, &effect);
        match effect {
            Effect::Samples(seq, batch) => self.insert_series(seq, reserved, |active| active.insert_samples(&batch, seq, log_from)),
            Effect::Write(batch) if self.is_metrics() => {
                self.insert_series(batch.last().unwrap_or_default(), reserved, |active| active.insert_sample_rows(&batch, log_from));
                if batch.entries.iter().any(|entry| entry.row().cell_count() == 0) {
                    self.note_series_deletes();
                }
            }
            Effect::Write(batch) => {
                let (last, bytes) = (batch.last().unwrap_or_default(), batch.bytes);
                // What was reserved goes over to the memtable.
                self.memory().take(bytes.saturating_sub(reserved));
                self.insert(batch, log_from);
                self.memory().release(reserved.saturating_sub(bytes));
                self.visible.set(last);
            }
            Effect::DeleteRange(delete) => {
                // What was reserved is what the memtable counts.
                let seq = delete.seq;
                self.insert_range_delete(delete, log_from);
                self.visible.set(seq);
                self.note_series_deletes();
            }
            Effect::Ingest { seq, files } => self.show(seq, files, &FreshSstables::new(), log_from),
            Effect::Note => self.memory().release(reserved),
            Effect::Stage { run, part, content } => {
                queue.staged_bytes += reserved;
                if let Some(replaced) = queue.staged.add(run, part, content, log_from) {
                    queue.staged_bytes -= replaced.weight();
                    self.shared.staged.release(replaced.weight());
                    self.schedule_deletion(replaced.sstables().iter().map(|s| s.name));
                }
            }
            Effect::Drop { run } => self.schedule_deletion(self.unstage(queue, &[run]).sstables.iter().map(|s| s.name)),
            Effect::Finish { steps, writes } => self.show_together(queue, &steps, writes, (commit_time, log_from)),
            Effect::Apply { versions } => {
                self.show_versions(queue, &versions, log_from);
                queue.logged = versions.last().map_or(queue.logged, |(_, version)| *version);
            }
        }
    }

    /// Replaces the staged steps of a transaction by its writes. No reader sees a seq between them.
    fn show_together(&self, queue: &mut CommitQueue, steps: &[RunId], writes: Vec<Effect>, (commit_time, log_from): (Micros, u64)) {
        let taken = self.unstage(queue, steps);
        let (mut last, mut attached) = (self.visible(), HashSet::new());
        for write in writes {
            self.log_change(commit_time, &write);
            match write {
                Effect::Write(batch) => {
                    last = batch.last().unwrap_or(last);
                    self.memory().take(batch.bytes);
                    self.insert(batch, log_from);
                }
                Effect::DeleteRange(delete) => {
                    last = delete.seq;
                    self.memory().take(RangeDelete::weight(&delete.range));
                    self.insert_range_delete(delete, log_from);
                }
                Effect::Ingest { seq, files } => {
                    last = seq;
                    attached.extend(files.iter().map(|file| file.name));
                    self.attach(seq, files, &taken.warmth, log_from);
                }
                _ => {}
            }
        }
        self.visible.set(last);
        self.schedule_deletion(taken.sstables.iter().map(|file| file.name).filter(|name| !attached.contains(name)));
    }

    fn insert_range_delete(&self, delete: RangeDelete, log_from: u64) {
        let active = self.state().active.clone();
        active.times().add_untold((delete.seq, delete.seq));
        active.insert_range_delete(delete, log_from);
    }

    /// Adds a durable write to the change log. The caller holds the queue's lock, so the memtable is not frozen meanwhile.
    fn log_change(&self, time: Micros, effect: &Effect) {
        let state = self.state.load();
        match effect {
            Effect::Write(batch) => state.active.commits().add_rows(time, batch, state.has_change_stream()),
            Effect::DeleteRange(delete) => state.active.commits().add_range(time, delete, state.has_change_stream()),
            Effect::Ingest { seq, .. } | Effect::Samples(seq, _) => state.active.commits().skip(time, *seq),
            Effect::Note | Effect::Stage { .. } | Effect::Drop { .. } | Effect::Apply { .. } | Effect::Finish { .. } => {}
        }
    }

    /// Makes those of these versions visible that are not yet.
    pub(crate) fn show_versions(&self, queue: &mut CommitQueue, versions: &[Version], log_from: u64) {
        for (runs, version) in versions.iter().filter(|(_, version)| *version > self.visible()) {
            self.show_runs(queue, runs, *version, log_from);
        }
    }

    /// Makes what runs have staged visible, all at once. Their SSTables go the way of ingested ones from here on.
    fn show_runs(&self, queue: &mut CommitQueue, runs: &[RunId], version: Seq, log_from: u64) {
        let taken = self.unstage(queue, runs);
        let log_from = taken.log_from.min(log_from);
        let batch = Batch::at(version, &taken.rows);
        if !batch.entries.is_empty() {
            self.memory().take(batch.bytes);
            self.insert(batch, log_from);
        }
        queue.staged.remember(runs, version);
        if taken.sstables.is_empty() {
            self.visible.set(version);
        } else {
            self.show(version, taken.sstables.into_iter().map(|s| s.numbered(version)).collect(), &taken.warmth, log_from);
        }
    }

    fn unstage(&self, queue: &mut CommitQueue, runs: &[RunId]) -> Taken {
        let taken = queue.staged.take(runs);
        queue.staged_bytes -= taken.weight;
        self.shared.staged.release(taken.weight);
        taken
    }

    /// Inserts into the active memtable. Under the queue's lock, so that it is not frozen meanwhile.
    fn insert(&self, batch: Batch, log_from: u64) {
        let state = self.state();
        self.note_times(&state.active, &batch);
        state.active.insert(batch, log_from);
    }

    /// Inserts into the active memtable of a metrics table, whose growth is known only afterwards, and publishes `last`.
    fn insert_series(&self, last: Seq, reserved: usize, insert: impl FnOnce(&Memtable)) {
        let state = self.state();
        let counted = state.active.bytes() + reserved;
        insert(&state.active);
        let bytes = state.active.bytes();
        self.memory().take(bytes.saturating_sub(counted));
        self.memory().release(counted.saturating_sub(bytes));
        self.visible.set(last);
    }

    fn give_back(&self, pending: &Pending) {
        match &pending.effect {
            Effect::Write(_) | Effect::Samples(..) | Effect::DeleteRange(_) | Effect::Note => self.memory().release(pending.reserved),
            Effect::Stage { .. } => self.shared.staged.release(pending.reserved),
            Effect::Ingest { .. } | Effect::Apply { .. } | Effect::Drop { .. } | Effect::Finish { .. } => {}
        }
    }

    /// The log has failed: this append's outcome is unknown, and nothing may be numbered after it.
    fn break_log(&self, ticket: u64, e: &Error) {
        self.numbering.lock().broken.get_or_insert_with(|| e.clone());
        let mut queue = self.queue.lock();
        while let Some(pending) = queue.pop_up_to(ticket) {
            self.give_back(&pending);
        }
        self.visible.wake();
    }
}
