//! External SSTables: written concurrently with other writes, before they have a seq. Ingests, loads and large runs use them.
//!
//! The writer owns the objects until it hands a record that references them to the WAL. If it is dropped earlier, it has them deleted.
//! Afterwards the record owns them, even if the append fails, because the WAL may hold the record.
//! The next owner collects the objects that a crashed one left, after it has recovered the WAL.

use crate::compaction::{Names, Output, Outputs, Target, series};
use crate::format::{Delete, RowsBuilder, SliceKey, SstableName, SstableRef};
use crate::memtable::Batch;
use crate::raw::{RawDelete, RawRow};
use crate::sstable::{ColumnRun, UNNUMBERED, Warm};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::sstable_handle::{FreshSstables, reference};
use bytes::Bytes;
use common::Result;
use common::row::RowMutation;
use common::time::Micros;
use parking_lot::Mutex;
use series_store::Versions;
use std::sync::Arc;

/// Bytes at which an SSTable is closed and the next begun: an upload holds at most 160 GiB.
const FILE_BYTES: u64 = 32 << 30;

/// Writes them. It must run on a pool, and not on a thread that serves requests.
pub(crate) struct Builder {
    inner: Arc<Inner>,
    outputs: Outputs,
    /// Finished SSTables of series pages.
    paged: Vec<Output>,
    names: AllocatedNames,
}

/// Finished external SSTables.
pub(crate) struct ExternalSstables {
    pub(crate) files: Vec<SstableRef>,
    pub(crate) warmth: FreshSstables,
    names: AllocatedNames,
}

impl ExternalSstables {
    /// They belong to a log record now.
    pub(crate) fn hand_over(&self) {
        self.names.names.lock().clear();
    }
}

/// The names allocated to a builder. The SSTables are deleted on drop, unless they were [handed over](ExternalSstables::hand_over).
struct AllocatedNames {
    inner: Arc<Inner>,
    names: Arc<Mutex<Vec<SstableName>>>,
}

impl Drop for AllocatedNames {
    fn drop(&mut self) {
        self.inner.schedule_deletion(self.names.lock().drain(..));
    }
}

impl Builder {
    pub(crate) fn new(inner: &Arc<Inner>, warm: Option<Warm>) -> Self {
        let names: Arc<Mutex<Vec<SstableName>>> = Arc::default();
        let (next, given) = (inner.sstable_names(), names.clone());
        let named: Names = Arc::new(move || {
            let name = next();
            given.lock().push(name);
            name
        });
        let target = Target { names: named, ..inner.target(FILE_BYTES, warm) };
        Self {
            inner: inner.clone(),
            outputs: Outputs::new(target),
            paged: Vec::new(),
            names: AllocatedNames { inner: inner.clone(), names },
        }
    }

    /// Adds [rows](Inner::unnumbered) whose keys rise.
    pub(crate) async fn add(&mut self, batch: Batch) -> Result<()> {
        let _building = self.inner.building.read().await;
        self.inner.check_open()?;
        self.outputs.add_batch(batch, self.inner.shared.config.ingest_bytes).await
    }

    pub(crate) fn target(&self) -> &Target {
        self.outputs.target()
    }

    /// See [`Outputs::add_columns`].
    pub(crate) async fn add_columns(&mut self, slice: SliceKey, run: &ColumnRun<'_>) -> Result<()> {
        let _building = self.inner.building.read().await;
        self.inner.check_open()?;
        self.outputs.add_columns(slice, run).await?;
        self.outputs.hold_at_most(self.inner.shared.config.ingest_bytes).await
    }

    /// Adds deletes of whole rows of a table without slices. Their keys must rise, apart from those of the cells.
    pub(crate) async fn add_row_deletes(&mut self, keys: Vec<Bytes>) -> Result<()> {
        let _building = self.inner.building.read().await;
        self.inner.check_open()?;
        let mut row = RawRow { deletes: vec![RawDelete { what: Delete::Row, seq: UNNUMBERED }], ..RawRow::default() };
        for key in keys {
            row.key = key;
            self.outputs.put(SliceKey::default(), &row, None).await?;
        }
        Ok(())
    }

    /// See [`series::write_rollups`].
    pub(crate) async fn add_rollups(&mut self, rollups: &[(&str, &str, Versions)]) -> Result<()> {
        let _building = self.inner.building.read().await;
        self.inner.check_open()?;
        let target = Target { warm: None, ..self.outputs.target().clone() };
        let written = series::write_rollups(rollups, target).await?;
        self.paged.extend(written);
        Ok(())
    }

    pub(crate) async fn finish(self) -> Result<ExternalSstables> {
        let Self { inner, outputs, paged, names } = self;
        let _building = inner.building.read().await;
        inner.check_open()?;
        let mut made = outputs.finish().await?;
        made.extend(paged);
        let files: Vec<_> = made.iter().map(|output| reference(output, 0, &inner.range)).collect();
        let bytes = files.iter().map(|f| f.size).sum();
        inner.shared.metrics.sstable_bytes_written.add(bytes);
        inner.shared.metrics.ingest_bytes_written.add(bytes);
        let warmth = made.into_iter().filter_map(|output| Some((output.finished.name, output.finished.fresh?))).collect();
        Ok(ExternalSstables { files, warmth, names })
    }

    pub(crate) async fn abort(self) {
        self.outputs.abort().await;
    }
}

impl Inner {
    /// Rows for a [`Builder`]; cells without a timestamp get this one.
    pub(crate) fn unnumbered(&self, rows: Vec<RowMutation>, timestamp: Micros) -> Batch {
        let mut draft = RowsBuilder::for_rows(&rows, &self.shapes);
        rows.into_iter().for_each(|row| draft.push(row));
        Batch::of(UNNUMBERED, timestamp, draft.finish(timestamp))
    }
}
