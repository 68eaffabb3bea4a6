//! The SSTables of a metrics table. Each row holds one page of `series_store`, and the manifest entry describes the samples.

use super::slices::Slices;
use crate::compaction::outputs::{CONCURRENT_FINISHES, Output, Outputs, Target};
use crate::format::{CellKind, Slice, SliceKey};
use crate::range_delete::RangeDelete;
use crate::raw::{RawCell, RawRow};
use crate::sstable::{Layout, Writer};
use bytes::Bytes;
use common::ids::{FamilyId, Seq};
use common::time::Micros;
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};
use series_store::{FileWriter, Page, Versions};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The samples of any further slices share one SSTable without a slice.
const MAX_OPEN_SLICES: usize = 256;

/// The output SSTables of a flush or merge, one per time slice.
pub(super) struct SeriesOutputs {
    target: Target,
    slices: Slices,
    open: BTreeMap<Option<Slice>, Box<OpenFile>>,
}

struct OpenFile {
    pages: FileWriter,
    sstable: Writer,
}

impl SeriesOutputs {
    pub(super) fn new(target: Target, slices: Slices) -> Self {
        // Each page is a cell block of its own, so that it is fetched and cached alone.
        let layout = Arc::new(Layout { cell_block_cells: 0, block_bytes: 1, ..target.layout.untyped() });
        Self { target: Target { layout, ..target }, slices, open: BTreeMap::new() }
    }

    /// Adds versions of a series. Row keys must rise from call to call.
    pub(super) async fn add(&mut self, name: &str, labels: &str, versions: &Versions) -> Result<()> {
        let mut start = 0;
        while let Some(first) = versions.times.get(start) {
            let slice = self.slices.at(Micros(*first));
            let times = slice.times();
            let end = start + versions.times[start..].partition_point(|time| times.contains(Micros(*time)));
            let file = self.file(slice);
            file.pages.add(name, labels, versions, start..end).map_err(|e| Error::internal(format!("cannot encode samples: {e}")))?;
            let pages = file.pages.take_pages();
            if !pages.is_empty() {
                Box::pin(write_pages(&mut file.sstable, pages)).await?;
            }
            start = end;
        }
        Ok(())
    }

    fn file(&mut self, slice: Slice) -> &mut OpenFile {
        let key = Some(slice).filter(|slice| self.open.len() < MAX_OPEN_SLICES || self.open.contains_key(&Some(*slice)));
        self.open.entry(key).or_insert_with(|| Box::new(OpenFile { pages: FileWriter::default(), sstable: self.target.writer() }))
    }

    /// Makes the SSTables durable, with one more for the range deletes. If `added` is an error, it abandons them.
    pub(super) async fn conclude(self, added: Result<()>, range_deletes: Vec<RangeDelete>) -> Result<Vec<Output>> {
        if let Err(e) = added {
            for file in self.open.into_values() {
                file.sstable.abort().await;
            }
            return Err(e);
        }
        let family = self.target.slicer.table().marker_family();
        let max_age = if self.target.slicer.table().is_metrics() { 0 } else { SliceKey::ROLLUP_PAGES };
        let files = stream::iter(self.open).map(|(slice, file)| file.finish(SliceKey { max_age, slice }, family));
        let mut outputs: Vec<_> = files.buffer_unordered(CONCURRENT_FINISHES).try_collect().await?;
        let mut deletes = Outputs::new(self.target);
        deletes.add_range_deletes(range_deletes);
        outputs.extend(deletes.finish().await?);
        Ok(outputs)
    }
}

impl OpenFile {
    async fn finish(mut self, slice: SliceKey, family: FamilyId) -> Result<Output> {
        let (pages, summary) = self.pages.finish();
        write_pages(&mut self.sstable, pages).await?;
        let mut finished = self.sstable.finish().await?;
        // The manifest entry is made from these properties. Those in the object describe its pages.
        let (logical, times) = (&mut finished.properties, (Micros(summary.times.min), Micros(summary.times.max)));
        logical.keys = Some((summary.first_key.into(), summary.last_key.into()));
        (logical.seqs, logical.timestamps) = ((Seq(summary.min_seq), Seq(summary.max_seq)), times);
        (logical.rows, logical.puts, logical.deletes) = (summary.samples, summary.samples, summary.tombstones);
        logical.delete_seqs = (summary.tombstones > 0).then_some(logical.seqs);
        Ok(Output { finished, slice, families: vec![family], event_times: Some(times), late_cells: false, low: false })
    }
}

async fn write_pages(sstable: &mut Writer, pages: Vec<Page>) -> Result<()> {
    for page in pages {
        let (key, value) = (Bytes::copy_from_slice(&page.id.key()), page.bytes.into());
        let cell =
            RawCell { family: FamilyId(0), qualifier: Bytes::new(), timestamp: Micros(0), seq: Seq(1), kind: CellKind::Value, value };
        sstable.add(&RawRow { key, cells: vec![cell], ..RawRow::default() }).await?;
    }
    Ok(())
}
