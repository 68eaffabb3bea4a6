//! The steps of a transaction in the staging area. They move, split and merge with the tablet, as the rows of runs do.
//!
//! A commit turns them into the WAL records of plain writes, in one append. Recovery, change streams and replicas need nothing else.

use crate::format::{LogBody, NO_SEGMENT, Rows, SstableRef, StoredCell, StoredRow};
use crate::memtable::{Batch, Memtable};
use crate::range_delete::RangeDelete;
use crate::raw::{RawCell, RawDelete, RawRow, Scan};
use crate::read::{Merge, Sources, stored};
use crate::sstable::UNNUMBERED;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::lock_table::{Checked, Locks};
use crate::tablet::state::sstable_handle::{FreshSstables, Sst, SstHandle, reference};
use crate::tablet::state::staging::Part;
use crate::tablet::write::external_sstables::{Builder, ExternalSstables};
use crate::wal::{Durable, EncodedRecords};
use bytes::Bytes;
use common::ids::{RunId, Seq};
use common::key::KeyRange;
use common::row::RowMutation;
use common::time::Micros;
use common::transaction::TransactionId;
use common::{Error, Result};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

/// A step becomes SSTables from this multiple of `staged_sstable_bytes` on. Mutations weigh several times their stored size.
const WEIGHT_PER_STORED_BYTE: usize = 16;
/// Rows that are encoded at a time.
const BATCH_ROWS: usize = 1024;
/// The most cells of a transaction that are read back from SSTables for a change stream. Only a stream that began meanwhile meets more.
const MAX_STREAMED_CELLS: u64 = 4 << 20;

/// A copy of one staged step.
pub(super) struct StagedStep {
    run: RunId,
    part: Part,
    readers: OnceLock<Vec<SstHandle>>,
}

impl StagedStep {
    /// Only a truncation has any. A split or merge clips them to the rows that have not yet seen it.
    pub(super) fn deleted_ranges(&self) -> impl Iterator<Item = KeyRange> {
        self.part.sstables().iter().filter_map(|file| file.range_deletes.clone())
    }

    pub(super) fn may_have(&self, key: &Bytes) -> bool {
        let mut bounds = self.part.sstables().iter().flat_map(|file| [&file.keys, &file.delete_keys]).flatten();
        self.in_memory(key).is_some() || bounds.any(|(first, last)| first <= key && key <= last)
    }

    fn in_memory(&self, key: &Bytes) -> Option<&StoredRow> {
        let Part::Rows(rows) = &self.part else { return None };
        rows.binary_search_by(|row| row.key.cmp(key)).ok().map(|at| &rows[at])
    }

    fn readers(&self, inner: &Inner) -> &[SstHandle] {
        self.readers.get_or_init(|| self.part.sstables().iter().map(|file| SstHandle(Sst::open(&inner.shared, file.clone()))).collect())
    }

    /// Its changes to a row, as if they had this seq.
    pub(super) async fn row(&self, inner: &Inner, key: &Bytes, seq: Seq) -> Result<RawRow> {
        let row = match self.in_memory(key) {
            Some(row) => row.clone(),
            None if self.may_have(key) => without_seqs(stored(self.readers(inner), key, &Scan::all(Vec::new(), Seq::MAX)).await?),
            None => without_seqs(RawRow::default()),
        };
        let cell = |StoredCell { family, qualifier, timestamp, kind, value }| RawCell { family, qualifier, timestamp, seq, kind, value };
        Ok(RawRow {
            key: key.clone(),
            cells: row.cells.into_iter().map(cell).collect(),
            deletes: row.deletes.into_iter().map(|what| RawDelete { what, seq }).collect(),
            covers: self.deleted_ranges().filter(|range| range.contains(key)).map(|_| seq).collect(),
        })
    }

    /// Its rows in key order. They have fitted one request.
    async fn into_rows(self, inner: &Inner) -> Result<Vec<StoredRow>> {
        if let Part::Rows(rows) = self.part {
            return Ok(rows);
        }
        let scan = Arc::new(Scan { fill_cache: false, ..Scan::all(vec![inner.range.clone()], Seq::MAX) });
        let (mut merge, mut rows) =
            (Merge::new(&Sources { memtables: Vec::new(), sstables: self.readers(inner).to_vec() }, &scan), Vec::new());
        while let Some(row) = merge.next().await? {
            rows.push(without_seqs(row));
            tokio::task::consume_budget().await;
        }
        Ok(rows)
    }
}

fn without_seqs(row: RawRow) -> StoredRow {
    let cell = |RawCell { family, qualifier, timestamp, kind, value, .. }| StoredCell { family, qualifier, timestamp, kind, value };
    let deletes: BTreeSet<_> = row.deletes.into_iter().map(|delete| delete.what).collect();
    StoredRow { key: row.key, deletes: deletes.into_iter().collect(), cells: row.cells.into_iter().map(cell).collect() }
}

/// A committed step that has no seq yet.
enum Write {
    Rows(Vec<StoredRow>),
    DeleteRange(KeyRange),
    Sstables(Vec<SstableRef>),
}

impl Write {
    /// Its record and its effect from `seq` on, and its last seq.
    fn numbered(self, seq: Seq, timestamp: Micros) -> (LogBody, Effect, Seq) {
        match self {
            Self::Rows(rows) => {
                let (last, rows) = (Seq(seq.0 + rows.len() as u64 - 1), Rows::of(&rows, timestamp));
                let effect = Effect::Write(Batch::rising(seq, timestamp, rows.clone()));
                (LogBody::Write { request: None, timestamp, refused: Vec::new(), rows }, effect, last)
            }
            Self::DeleteRange(range) => (
                LogBody::DeleteRange { request: None, timestamp, range: range.clone() },
                Effect::DeleteRange(RangeDelete { range, seq }),
                seq,
            ),
            Self::Sstables(files) => {
                let files: Vec<_> = files.into_iter().map(|file| file.numbered(seq)).collect();
                (LogBody::Ingest { request: None, timestamp, sstables: files.clone() }, Effect::Ingest { seq, files }, seq)
            }
        }
    }
}

impl Inner {
    pub(super) fn staged_steps(&self, id: TransactionId) -> Vec<StagedStep> {
        self.queue.lock().staged.steps(id).into_iter().map(|(run, part)| StagedStep { run, part, readers: OnceLock::new() }).collect()
    }

    /// Locks the rows that transactions have staged under an earlier owner.
    pub(crate) async fn restore_locks(&self) -> Result<()> {
        let ids: BTreeSet<_> = self.queue.lock().staged.parts().filter_map(|(run, ..)| TransactionId::of_run(run)).collect();
        for id in ids {
            let mut locks = Locks::default();
            for step in self.staged_steps(id) {
                locks.is_exclusive |= step.deleted_ranges().next().is_some();
                let rows = step.into_rows(self).await?;
                locks.add(&Vec::from_iter(rows.iter().map(|row| &row.key[..])));
            }
            // A part of a split may have none of the keys. Without a lock, nothing would ask for the outcome.
            if !locks.may_meet(&self.range) {
                locks.add(&[&self.range.start]);
            }
            let staged = Some(Checked { table: self.table(), catalog_version: 0 });
            if let Some(open) = self.locks.lock().join(id, self.opened.elapsed()) {
                (open.locks, open.staged) = (locks, staged);
            }
        }
        Ok(())
    }

    pub(super) async fn stage_rows(self: &Arc<Self>, run: RunId, rows: Vec<RowMutation>) -> Result<()> {
        let (weight, count, staged) = (rows.iter().map(RowMutation::weight).sum::<usize>(), rows.len(), &self.shared.staged);
        // The commit cannot wait for memory or compaction, so the transaction waits here.
        drop(self.reserve(0).await?);
        let is_large = weight / WEIGHT_PER_STORED_BYTE >= self.shared.config.staged_sstable_bytes || staged.used() > staged.limit() / 4;
        if is_large && !self.state().has_change_stream() {
            let made = self.shared.load_pool.run(self.clone().write_sstables(rows)).await?;
            let submitted = self.submit_stage(run, 0, |_| Part::Sstables(made.files.clone(), FreshSstables::new()))?;
            made.hand_over();
            self.await_staged(submitted).await?;
        } else {
            self.stage_in_wal(run, 0, rows).await?;
        }
        self.shared.metrics.rows_written.add(count as u64);
        self.shared.metrics.bytes_written.add(weight as u64);
        Ok(())
    }

    async fn write_sstables(self: Arc<Self>, rows: Vec<RowMutation>) -> Result<ExternalSstables> {
        let timestamp = self.timestamp(&mut self.numbering.lock());
        let (mut builder, mut rows) = (Builder::new(&self, None), rows.into_iter());
        while rows.len() > 0 {
            if let Err(e) = builder.add(self.unnumbered(rows.by_ref().take(BATCH_ROWS).collect(), timestamp)).await {
                builder.abort().await;
                return Err(e);
            }
        }
        builder.finish().await
    }

    /// Stages an SSTable that has one range tombstone.
    pub(super) async fn stage_truncation(self: &Arc<Self>, run: RunId) -> Result<()> {
        let table = self.table();
        if table.spec.append_only {
            return Err(Error::refused(format!("table '{}' is append-only: it takes no deletes", table.name)));
        }
        let _building = self.building.read().await;
        self.check_open()?;
        let (tombstone, pending) = (Memtable::new(), self.integrity.begin_outputs());
        tombstone.insert_range_delete(RangeDelete { range: self.range.clone(), seq: UNNUMBERED }, NO_SEGMENT);
        let made = self.write_table(&tombstone, pending.track(self.target(u64::MAX, None))).await?;
        let files = made.iter().map(|output| reference(output, 0, &self.range)).collect();
        let submitted = self.submit_stage(run, 0, |_| Part::Sstables(files, FreshSstables::new()))?;
        pending.commit();
        self.await_staged(submitted).await
    }

    /// Applies or drops all steps of a transaction, and frees its locks.
    pub(super) async fn finish(self: &Arc<Self>, id: TransactionId, commits: bool) -> Result<()> {
        let steps = self.staged_steps(id);
        let runs: Vec<RunId> = steps.iter().map(|step| step.run).collect();
        if !runs.is_empty() {
            let writes = if commits { self.writes_of(steps).await? } else { Vec::new() };
            let (ticket, durable) = self.submit_finish(id, runs, writes)?;
            self.apply_when_durable(ticket, durable).await?;
        }
        self.unlock(id);
        Ok(())
    }

    async fn writes_of(&self, steps: Vec<StagedStep>) -> Result<Vec<Write>> {
        let cells: u64 = steps.iter().flat_map(|step| step.part.sstables()).map(|file| file.puts + file.deletes).sum();
        let (needs_rows, mut writes) = (self.state().has_change_stream() && cells <= MAX_STREAMED_CELLS, Vec::new());
        for step in steps {
            let deleted: Vec<_> = step.deleted_ranges().map(Write::DeleteRange).collect();
            if !deleted.is_empty() {
                writes.extend(deleted);
            } else if needs_rows || step.part.sstables().is_empty() {
                writes.extend(Some(step.into_rows(self).await?).filter(|rows| !rows.is_empty()).map(Write::Rows));
            } else {
                writes.push(Write::Sstables(step.part.sstables().to_vec()));
            }
        }
        Ok(writes)
    }

    fn submit_finish(&self, id: TransactionId, steps: Vec<RunId>, writes: Vec<Write>) -> Result<(u64, Durable)> {
        let mut numbering = self.begin_numbering()?;
        let (timestamp, mut next, mut encoded, mut effects) =
            (self.timestamp(&mut numbering), numbering.next, EncodedRecords::default(), Vec::new());
        for write in writes {
            let (body, effect, last) = write.numbered(next, timestamp);
            encoded.push(&self.record(next, last, body))?;
            effects.push(effect);
            next = last.next();
        }
        steps.iter().try_for_each(|&run| encoded.push(&self.record(Seq::ZERO, Seq::ZERO, LogBody::DropStaged { run })))?;
        if next > numbering.next {
            self.locks.lock().note_commit(id, Seq(next.0 - 1), self.opened.elapsed());
        }
        numbering.next = next;
        Ok(self.submit(&mut numbering, encoded, Effect::Finish { steps, writes: effects }, 0))
    }
}
