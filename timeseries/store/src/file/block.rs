//! Blocks: the labels and samples of consecutive series.

use super::chunks::Chunks;
use super::label_columns::LabelColumns;
use super::page;
use crate::selection::Selection;
use crate::versions::Versions;
use bytes::Bytes;
use series_model::binary::Reader;
use series_model::key::first_time_from;
use series_model::{Error, InclusiveTimeRange, Result};

/// The limit on the entries of a block.
pub(super) const MAX_ENTRIES: usize = 256;

/// A block page, which is read in place.
///
/// Its entries are in key order, and each is one chunk of a series. A long series has consecutive entries with disjoint times,
/// which may continue in the next block.
#[derive(Clone, Debug)]
pub struct Block {
    page: Bytes,
    labels: LabelColumns,
    chunks: Chunks,
}

impl Block {
    /// Parses the layout of a page. The contents of an entry are checked when they are read.
    pub fn decode(page: Bytes) -> Result<Self> {
        let (version, mut reader) = match page.split_first() {
            Some((version @ (&page::COMPOSITES_VERSION | &page::ROLLUPS_VERSION), rest)) => (*version, Reader(rest)),
            _ => (page::VERSION, page::open(&page)?),
        };
        let entries = reader.at_most(MAX_ENTRIES)?;
        let labels = LabelColumns::parse(&page, &mut reader, entries)?;
        let chunks = Chunks::parse(&page, &mut reader, entries, version)?;
        if !reader.is_empty() {
            return Err(Error::corrupt("trailing bytes in a block"));
        }
        Ok(Self { page, labels, chunks })
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.chunks.len() as usize
    }

    /// Whether the block has no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entries that satisfy the matchers, and whose bounds overlap the selected keys and times.
    pub fn select(&self, selection: &Selection) -> Result<Vec<u32>> {
        let mut entries: Vec<u32> = (0..self.chunks.len()).collect();
        for matcher in &selection.matchers {
            if !entries.is_empty() {
                self.labels.filter(&self.page, matcher, &mut entries)?;
            }
        }
        entries.retain(|entry| self.times(*entry).overlaps(selection.times));
        if let Some(end) = &selection.keys.end {
            entries.truncate(self.count_below(&entries, end, |times| times.min)?);
        }
        if !selection.keys.start.is_empty() {
            entries.drain(..self.count_below(&entries, &selection.keys.start, |times| times.max)?);
        }
        Ok(entries)
    }

    /// The number of `entries` whose row key at the chosen time is below `bound`.
    fn count_below(&self, entries: &[u32], bound: &[u8], time: fn(InclusiveTimeRange) -> i64) -> Result<usize> {
        let (mut name, mut labels) = (String::new(), String::with_capacity(256));
        let (mut low, mut high) = (0, entries.len());
        while low < high {
            // Most blocks lie entirely on one side of the bound, so both ends are tried first.
            let middle = if low == 0 {
                0
            } else if high == entries.len() {
                high - 1
            } else {
                low.midpoint(high)
            };
            self.series(entries[middle], &mut name, &mut labels)?;
            if first_time_from(&name, &labels, bound).is_none_or(|first| time(self.times(entries[middle])) < first) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Replaces `name` and `labels` with those of an entry.
    pub fn series(&self, entry: u32, name: &mut String, labels: &mut String) -> Result<()> {
        overwrite(name, |out| self.labels.write_name(&self.page, entry, out))?;
        overwrite(labels, |out| self.labels.write_labels(&self.page, entry, out))
    }

    /// The first and the last time of an entry.
    pub fn times(&self, entry: u32) -> InclusiveTimeRange {
        self.chunks.times(&self.page, entry)
    }

    /// The number of versions in an entry.
    pub fn count(&self, entry: u32) -> usize {
        self.chunks.count(&self.page, entry)
    }

    /// Appends the sorted versions of an entry that are within `times`. An error leaves `out` unchanged.
    pub fn read(&self, entry: u32, times: InclusiveTimeRange, out: &mut Versions) -> Result<()> {
        let start = out.len();
        self.chunks.read(&self.page, entry, out).inspect_err(|_| out.truncate(start))?;
        if !times.contains(out.times[start]) || !times.contains(out.times[out.len() - 1]) {
            out.clip_from(start, times);
        }
        Ok(())
    }
}

fn overwrite(text: &mut String, write: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    let mut bytes = std::mem::take(text).into_bytes();
    bytes.clear();
    write(&mut bytes)?;
    *text = String::from_utf8(bytes).map_err(|_| Error::corrupt("a label is not UTF-8"))?;
    Ok(())
}
