//! Turns series in key order into the pages of one file.

use super::block::MAX_ENTRIES;
use super::chunks::{CHUNK_COMPOSITE_BYTES, CHUNK_VERSIONS, ChunksWriter};
use super::directory::{self, BlockMeta};
use super::label_columns::LabelColumnsWriter;
use super::page::{Page, PageId};
use super::postings::PostingsWriter;
use crate::versions::Versions;
use series_model::binary::put_varint;
use series_model::key::{row_key, write_row_key};
use series_model::{Error, InclusiveTimeRange, Result};
use std::mem::take;
use std::ops::Range;

/// A block ends when it reaches about this size.
const BLOCK_BYTES: usize = 32 << 10;

/// The bounds and counts of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSummary {
    /// The lowest row key.
    pub first_key: Vec<u8>,
    /// The highest row key.
    pub last_key: Vec<u8>,
    /// The earliest and the latest time.
    pub times: InclusiveTimeRange,
    /// The lowest seq.
    pub min_seq: u64,
    /// The highest seq.
    pub max_seq: u64,
    /// The number of series.
    pub series: u64,
    /// The number of versions, including tombstones.
    pub samples: u64,
    /// The number of tombstones.
    pub tombstones: u64,
}

/// Builds one file. Blocks can be taken as they fill, while the postings stay in memory until the end.
#[derive(Default)]
pub struct FileWriter {
    labels: LabelColumnsWriter,
    chunks: ChunksWriter,
    /// The start key and the statistics of the open block.
    start_key: Vec<u8>,
    meta: BlockMeta,
    blocks: Vec<(Vec<u8>, BlockMeta)>,
    postings: PostingsWriter,
    pages: Vec<Page>,
    closed_bytes: u64,
    min_seq: Option<u64>,
    tombstones: u64,
    last_key: Vec<u8>,
    scratch_key: Vec<u8>,
}

impl FileWriter {
    /// Adds a part of the sorted versions of a series with canonical labels.
    ///
    /// Their row keys must be above all that were added before. After an error, the writer must be dropped.
    pub fn add(&mut self, name: &str, labels: &str, versions: &Versions, mut part: Range<usize>) -> Result<()> {
        if part.is_empty() {
            return Ok(());
        }
        let key = &mut self.scratch_key;
        key.clear();
        write_row_key(name, labels, versions.times[part.start], key);
        if *key <= self.last_key || !versions.is_sorted(part.clone()) {
            return Err(Error::Invalid(format!("samples of the metric {name:?} were added to a file out of order")));
        }
        self.meta.series += u32::from(!self.last_key.starts_with(&key[..key.len() - size_of::<i64>()]));
        self.last_key.clear();
        write_row_key(name, labels, versions.times[part.end - 1], &mut self.last_key);
        while !part.is_empty() {
            let mut end = versions.end_within(part.start..part.end.min(part.start + CHUNK_VERSIONS), CHUNK_COMPOSITE_BYTES);
            end += versions.times[end..part.end].partition_point(|time| *time == versions.times[end - 1]);
            self.add_chunk(name, labels, versions, part.start..end)?;
            part.start = end;
        }
        Ok(())
    }

    fn add_chunk(&mut self, name: &str, labels: &str, versions: &Versions, part: Range<usize>) -> Result<()> {
        let times = InclusiveTimeRange::new(versions.times[part.start], versions.times[part.end - 1]);
        if self.start_key.is_empty() {
            self.start_key = row_key(name, labels, times.min);
        }
        let seqs = (self.min_seq.unwrap_or(u64::MAX), self.meta.max_seq);
        let seqs = versions.seqs[part.clone()].iter().fold(seqs, |(min, max), seq| (min.min(*seq), max.max(*seq)));
        (self.min_seq, self.meta.max_seq) = (Some(seqs.0), seqs.1);
        self.meta.times = self.meta.times.union(times);
        self.meta.samples += part.len() as u64;
        self.tombstones += versions.deleted[part.clone()].iter().map(|deleted| u64::from(*deleted)).sum::<u64>();
        self.labels.add(name, labels)?;
        self.chunks.add(versions, part);
        if self.chunks.len() == MAX_ENTRIES || self.open_bytes() >= BLOCK_BYTES {
            self.close_block();
        }
        Ok(())
    }

    fn open_bytes(&self) -> usize {
        self.labels.bytes() + self.chunks.bytes()
    }

    fn close_block(&mut self) {
        let number = self.blocks.len() as u32;
        self.labels.for_each_label(|label, values| self.postings.add(number, label, values));
        let mut bytes = Vec::with_capacity(self.open_bytes() + self.chunks.len() * 8);
        bytes.push(self.chunks.version());
        put_varint(&mut bytes, self.chunks.len() as u64);
        self.labels.finish(&mut bytes);
        take(&mut self.chunks).finish(&mut bytes);
        self.closed_bytes += bytes.len() as u64;
        self.blocks.push((take(&mut self.start_key), BlockMeta { bytes: bytes.len() as u32, ..take(&mut self.meta) }));
        self.pages.push(Page { id: PageId::Block(number), bytes });
    }

    /// Takes the pages that were completed since the last call.
    pub fn take_pages(&mut self) -> Vec<Page> {
        take(&mut self.pages)
    }

    /// The approximate size of all blocks so far.
    pub fn bytes(&self) -> u64 {
        self.closed_bytes + self.open_bytes() as u64
    }

    /// Whether nothing has been added.
    pub fn is_empty(&self) -> bool {
        self.last_key.is_empty()
    }

    /// Returns the remaining pages and the summary.
    pub fn finish(mut self) -> (Vec<Page>, FileSummary) {
        if self.chunks.len() > 0 {
            self.close_block();
        }
        let postings = self.postings.finish();
        let directory = directory::encode(&self.blocks, &postings);
        self.pages.extend((0..).zip(postings).map(|(number, page)| Page { id: PageId::Postings(number), bytes: page.bytes }));
        self.pages.push(Page { id: PageId::Directory, bytes: directory });
        let metas = || self.blocks.iter().map(|(_, meta)| meta);
        let summary = FileSummary {
            first_key: self.blocks.first().map(|(key, _)| key.clone()).unwrap_or_default(),
            last_key: self.last_key,
            times: metas().fold(InclusiveTimeRange::EMPTY, |times, meta| times.union(meta.times)),
            min_seq: self.min_seq.unwrap_or(0),
            max_seq: metas().map(|meta| meta.max_seq).max().unwrap_or(0),
            series: metas().map(|meta| u64::from(meta.series)).sum(),
            samples: metas().map(|meta| meta.samples).sum(),
            tombstones: self.tombstones,
        };
        (self.pages, summary)
    }
}
