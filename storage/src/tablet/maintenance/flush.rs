//! Flush: writes frozen memtables to SSTables and records them in the manifest.
//!
//! Durability depends on three ordering rules:
//!
//! 1. An SSTable is durable before a manifest references it.
//! 2. The manifest references it before the memtable is dropped and the WAL may be trimmed.
//! 3. An SSTable is deleted only when no manifest references it.

use super::change_log::flush_changes;
use crate::compaction::{self, Output, SnapshotList, Target};
use crate::format::{ChangeLogRef, Manifest, NO_SEGMENT};
use crate::memtable::Memtable;
use crate::metrics::FLUSH_SECONDS;
use crate::sstable::Warm;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{Frozen, SstHandle, State};
use crate::tablet::state::sstable_handle::{Sst, reference};
use boxed::boxed;
use common::ids::Seq;
use common::{ErrorKind, Result};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::Instant;
use tracing::Instrument;
use tracing::field::Empty;

impl Inner {
    /// Flushes everything visible now, and brings the manifest up to date.
    #[boxed]
    pub(crate) async fn flush(&self) -> Result<()> {
        let _one = self.flushing.lock().await;
        self.check_serving()?;
        self.freeze();
        while let Some(frozen) = self.state().frozen.first().cloned() {
            let span = tracing::debug_span!(target: "stele_trace", parent: None, "flush", tablet = self.id.0, otel.status_code = Empty);
            let flushed = Box::pin(self.flush_one(frozen)).instrument(span.clone()).await;
            let flushed = flushed.inspect_err(|_| _ = span.record("otel.status_code", "error"));
            flushed.inspect_err(|_| self.shared.metrics.flush_failures.add(u64::from(!self.has_ended())))?;
        }
        // A tablet that has ended meanwhile has dropped its memtables without flushing them.
        self.check_serving()?;
        self.note_position().await
    }

    fn freeze(&self) {
        // Under the queue's lock nothing is inserted, so `visible` is what the memtable holds.
        let _queue = self.queue.lock();
        let upto = self.visible();
        self.change_state(|state| {
            if !state.active.is_empty() {
                state.generation += 1;
                let table = std::mem::replace(&mut state.active, Memtable::new());
                state.frozen.push(Frozen { table, upto, ingested: None });
            }
        });
    }

    async fn flush_one(&self, frozen: Frozen) -> Result<()> {
        let started = Instant::now();
        let warm = Warm { cache: self.shared.reader.cache.clone(), rows: true, partitions: true };
        let pending = self.integrity.begin_outputs();
        let outputs = self.write_table(&frozen.table, pending.track(self.target(u64::MAX, Some(warm)))).await?;
        let inputs = || (self.state().sources_of(None), pending.track(self.target(u64::MAX, None)));
        let changes = flush_changes(&self.shared, &self.table(), &frozen.table, inputs).await?;
        let new = self.open_outputs(&outputs, 0);
        let entries: Vec<_> = new.iter().map(|sst| sst.entry.clone()).collect();
        self.shared.metrics.flush_bytes_written.add(entries.iter().map(|e| e.size).sum());
        let edit = |m: &mut Manifest| {
            m.change_log = Some(m.change_log_or_empty().join(changes));
            m.sstables.extend(entries);
            m.sstables.extend(frozen.ingested().iter().cloned());
            m.flushed = m.flushed.max(frozen.upto);
        };
        let install = |state: &mut State| {
            state.frozen.retain(|f| !Arc::ptr_eq(&f.table, &frozen.table));
            state.sstables.extend(new.into_iter().map(SstHandle));
        };
        self.put_manifest(Some(&frozen.table), edit, install).await?;
        pending.commit();
        self.memory().release(frozen.table.bytes());
        if !frozen.table.is_empty() {
            self.shared.metrics.flushes.add(1);
            FLUSH_SECONDS.observe(started.elapsed().as_secs_f64());
        }
        Ok(())
    }

    pub(crate) async fn write_table(&self, table: &Arc<Memtable>, target: Target) -> Result<Vec<Output>> {
        if table.is_empty() {
            return Ok(Vec::new());
        }
        let table = table.clone();
        self.shared.pool.run(async move { compaction::flush(&table, target).await }).await
    }

    /// Opens what a merge has written.
    pub(crate) fn open_outputs(&self, outputs: &[Output], level: u32) -> Vec<Arc<Sst>> {
        self.shared.metrics.sstable_bytes_written.add(outputs.iter().map(|o| o.finished.size).sum());
        let open = |o: &Output| Sst::open_fresh(&self.shared, reference(o, level, &self.range), o.finished.fresh.as_deref());
        outputs.iter().map(open).collect()
    }

    /// Puts a manifest if the flushed seq or the log position has moved without a flush.
    pub(crate) async fn note_position(&self) -> Result<()> {
        let (mut flushed, mut moved) = (None, false);
        {
            let current = self.manifest.lock().await;
            let queue = self.queue.lock();
            let state = self.state();
            if state.frozen.is_empty() && state.active.is_empty() && self.visible() > current.current().flushed {
                flushed = Some(self.visible());
            }
            drop(queue);
            moved |= self.log_needed(None) > current.current().log_from;
            // Who opens it next, at the same epoch perhaps, must not give names again that an ingest has given up.
            moved |= self.is_closing() && self.next_sstable.load(Ordering::Acquire) > current.current().next_sstable;
        }
        if flushed.is_none() && !moved {
            return Ok(());
        }
        self.put_manifest(None, |m| m.flushed = m.flushed.max(flushed.unwrap_or_default()), |_| {}).await
    }

    /// The first log segment that recovery would need if `except` were flushed.
    fn log_needed(&self, except: Option<&Arc<Memtable>>) -> u64 {
        // Read first: what is appended later goes to this segment or a later one.
        let newest = self.shared.log.newest();
        let queue = self.queue.lock();
        let state = self.state();
        let frozen = state.frozen.iter().filter(|f| except.is_none_or(|e| !Arc::ptr_eq(e, &f.table)));
        let kept = frozen.map(Frozen::log_from).fold(state.active.log_from(), u64::min);
        let needed = queue.log_from().min(kept);
        // While it closes nothing more is appended.
        if needed == NO_SEGMENT && self.is_closing() { NO_SEGMENT } else { newest.min(needed) }
    }

    /// Replaces the manifest, then the state.
    pub(crate) async fn put_manifest(
        &self,
        flushing: Option<&Arc<Memtable>>,
        edit: impl FnOnce(&mut Manifest),
        install: impl FnOnce(&mut State),
    ) -> Result<()> {
        let mut store = self.manifest.lock().await;
        self.check_serving()?;
        let mut next = store.current().clone();
        // The read view knows where the log is complete even if no manifest has stored that yet.
        next.change_log.get_or_insert_with(|| ChangeLogRef::empty(self.state().change_files.complete_from.clone()));
        edit(&mut next);
        let change_log = next.change_log_or_empty();
        next.change_log = change_log.clone().stored(self.state().has_change_stream());
        next.log_from = self.log_needed(flushing);
        next.highest_timestamp = self.numbering.lock().highest;
        next.schema_version = self.table().schema_version;
        next.next_sstable = self.next_sstable.load(Ordering::Acquire);
        next.applied = if self.check_kind(true).is_ok() { next.flushed } else { Seq::ZERO };
        {
            let queue = self.queue.lock();
            next.applied_runs = queue.staged.applied_up_to(next.flushed);
            // Those of an applied run stay named until they are listed: of an earlier epoch, a next owner would take them for orphans.
            let waiting: Vec<_> = self.state().unlisted().filter(|name| next.sstables.iter().all(|s| s.name != *name)).collect();
            next.staged.retain(|run| run.sstables.iter().any(|s| waiting.contains(&s.name)));
            next.staged.extend(queue.staged.references());
        }
        next.history = self.history_to_store();
        let (log_from, readable) = (next.log_from, SnapshotList::new(next.points.clone(), next.floor));
        if let Err(e) = store.put(next).await {
            if e.kind == ErrorKind::Fenced {
                self.end(e.clone());
            }
            return Err(e);
        }
        self.log_from.store(log_from, Ordering::Release);
        self.change_state(|state| {
            state.readable = readable;
            state.change_files.update(&self.shared, &change_log).iter().for_each(|file| file.0.retire(self.id, self.epoch));
            install(state);
            state.drop_outdated_bases();
        });
        self.update_level0_count();
        self.note_space();
        self.update_compaction_debt();
        Ok(())
    }
}
