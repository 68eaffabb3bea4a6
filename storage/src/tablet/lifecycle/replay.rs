//! WAL replay: applies records on top of a manifest, and rebuilds the in-memory state that the previous owner lost.

use crate::format::{DedupEntry, History, LogBody, LogRecord, Manifest, Shapes, SstableRef};
use crate::memtable::{Batch, Memtable};
use crate::range_delete::RangeDelete;
use crate::tablet::state::request_dedup::{DedupCache, joined, of_record, prune_replayed};
use crate::tablet::state::sstable_handle::FreshSstables;
use crate::tablet::state::staging::{Part, Staged};
use crate::wal::RecordStream;
use common::ids::{RunId, Seq};
use common::schema::Table;
use common::time::{Clock, Micros};
use common::version::VersionMap;
use common::{Error, Result};
use futures::TryStreamExt;
use series_model::SampleBatch;
use std::sync::Arc;

/// A tablet's state in memory after replay.
#[derive(Debug)]
pub(crate) struct Replayed {
    /// Rows above the manifest's flushed seq.
    pub(crate) memtable: Arc<Memtable>,
    /// SSTables ingested or published above it.
    pub(crate) ingested: Vec<SstableRef>,
    pub(crate) staged: Staged,
    pub(crate) staged_bytes: usize,
    /// Requests to copy to the new log, and the same as a book.
    pub(crate) remembered: Vec<DedupEntry>,
    pub(crate) requests: DedupCache,
    pub(crate) visible: Seq,
    pub(crate) highest: Micros,
    pub(crate) history: History,
    pub(crate) shapes: Shapes,
    table: Arc<Table>,
}

impl Replayed {
    /// Replays a tablet's records, given with their segments, over its manifest; of the tablets that it was made of, what
    /// they have `inherited` to it counts for requests only. So do the `flushed` segments, which a request checkpoint replaces.
    ///
    /// # Errors
    /// What the streams give.
    pub(crate) async fn read(
        manifest: &Manifest,
        (flushed, mut records): (RecordStream, RecordStream),
        inherited: Vec<RecordStream>,
        clock: &dyn Clock,
        table: &Arc<Table>,
    ) -> Result<Self> {
        let mut this = Self::of(manifest, table.clone());
        let mut has_checkpoint = false;
        while let Some((segment, record)) = records.try_next().await? {
            has_checkpoint |= matches!(record.body, LogBody::Requests(_)) && record.last > Seq::ZERO && record.last == manifest.flushed;
            this.record(manifest, segment, record)?;
            this.history.record(this.highest, this.visible);
            if table.is_metrics() {
                // One chunk of the WAL can hold a million samples.
                tokio::task::yield_now().await;
            }
        }
        // The manifest may have samples of versions that were visible, but not yet durable.
        this.history = this.history.up_to(&VersionMap::whole(this.visible), this.highest, this.visible);
        let mut own = if has_checkpoint { Vec::new() } else { requests(flushed).await? };
        own.append(&mut this.remembered);
        let mut known = vec![own];
        for records in inherited {
            known.push(requests(records).await?);
        }
        known.iter_mut().for_each(|of_one| prune_replayed(of_one, manifest.floor, clock.now()));
        this.remembered = joined(known);
        // Restored ids are remembered for a whole minute more: longer never hurts.
        this.remembered.iter().for_each(|r| this.requests.restore(r, clock.monotonic()));
        Ok(this)
    }

    pub(crate) fn of(manifest: &Manifest, table: Arc<Table>) -> Self {
        Self {
            memtable: Memtable::new(),
            ingested: Vec::new(),
            staged: Staged::of(manifest),
            staged_bytes: 0,
            remembered: Vec::new(),
            requests: DedupCache::default(),
            visible: manifest.flushed,
            highest: manifest.highest_timestamp,
            history: manifest.history_or_latest(),
            shapes: Shapes::default(),
            table,
        }
    }

    /// Forgets everything but request ids and times.
    fn restart(&mut self, manifest: &Manifest) {
        let (remembered, highest) = (std::mem::take(&mut self.remembered), self.highest);
        *self = Self { remembered, highest, history: self.history.clone(), ..Self::of(manifest, self.table.clone()) };
    }

    fn stage(&mut self, run: RunId, part: u32, content: Part, segment: u64) {
        if !self.staged.is_applied(run) && !self.staged.is_sealed(run) {
            self.staged_bytes += content.weight();
            self.staged_bytes -= self.staged.add(run, part, content, segment).map_or(0, |replaced| replaced.weight());
        }
    }

    fn insert(&self, batch: Batch, time: Micros, segment: u64) {
        self.memtable.commits().add_rows(time, &batch, self.table.spec.change_stream.is_some());
        if self.table.is_metrics() { self.memtable.insert_sample_rows(&batch, segment) } else { self.memtable.insert(batch, segment) }
    }

    fn insert_samples(&mut self, encoded: &[u8], seq: Seq, segment: u64) -> Result<()> {
        let batch = SampleBatch::decode(encoded).map_err(|e| Error::corrupt(format!("WAL segment {segment}, seq {seq}: {e}")))?;
        self.memtable.insert_samples(&batch, seq, segment);
        self.visible = seq;
        Ok(())
    }

    fn record(&mut self, manifest: &Manifest, segment: u64, record: LogRecord) -> Result<()> {
        let above = record.last > manifest.flushed;
        self.remembered.extend(of_record(&record));
        match record.body {
            LogBody::Write { timestamp, mut rows, .. } => {
                self.highest = self.highest.max(timestamp);
                // A batch enters a memtable whole: it is flushed whole or not at all.
                if above {
                    rows.share(&self.shapes);
                    self.insert(Batch::rising(record.first, timestamp, rows), timestamp, segment);
                    self.visible = record.last;
                }
            }
            LogBody::Samples { timestamp, batch, .. } => {
                self.highest = self.highest.max(timestamp);
                if above {
                    self.insert_samples(&batch, record.last, segment)?;
                }
            }
            LogBody::Conditional { timestamp, row, .. } => {
                self.highest = self.highest.max(timestamp);
                if let Some(row) = row.filter(|_| above) {
                    self.insert(Batch::at(record.last, &[row]), timestamp, segment);
                    self.visible = record.last;
                }
            }
            LogBody::DeleteRange { timestamp, range, .. } => {
                self.highest = self.highest.max(timestamp);
                if above {
                    let delete = RangeDelete { range, seq: record.last };
                    self.memtable.commits().add_range(timestamp, &delete, self.table.spec.change_stream.is_some());
                    self.memtable.insert_range_delete(delete, segment);
                    self.visible = record.last;
                }
            }
            LogBody::Ingest { timestamp, sstables, .. } => {
                self.highest = self.highest.max(timestamp);
                if above {
                    self.memtable.commits().skip(self.highest, record.last);
                    self.ingested.extend(sstables.into_iter().map(|s| s.numbered(record.last)));
                    self.visible = record.last;
                }
            }
            LogBody::Stage { run, part, timestamp, rows } => {
                self.highest = self.highest.max(timestamp);
                self.stage(run, part, Part::Rows(rows.iter(timestamp).map(|row| row.to_stored()).collect()), segment);
            }
            LogBody::StageSstables { run, part, sstables } => {
                self.stage(run, part, Part::Sstables(sstables, FreshSstables::new()), segment)
            }
            LogBody::Apply { runs } => {
                let taken = self.staged.take(&runs);
                self.staged_bytes -= taken.weight;
                if above {
                    self.memtable.insert(Batch::at(record.last, &taken.rows), taken.log_from.min(segment));
                    self.ingested.extend(taken.sstables.into_iter().map(|s| s.numbered(record.last)));
                    self.staged.remember(&runs, record.last);
                    self.visible = record.last;
                }
            }
            LogBody::DropStaged { run } => self.staged_bytes -= self.staged.take(&[run]).weight,
            LogBody::Requests(remembered) => self.remembered.extend(remembered),
            LogBody::Restart => self.restart(manifest),
            LogBody::ClosedTablet => {}
        }
        Ok(())
    }
}

/// The requests that records answer.
async fn requests(mut records: RecordStream) -> Result<Vec<DedupEntry>> {
    let mut all = Vec::new();
    while let Some((_, record)) = records.try_next().await? {
        all.extend(of_record(&record));
        if let LogBody::Requests(remembered) = record.body {
            all.extend(remembered);
        }
    }
    Ok(all)
}
