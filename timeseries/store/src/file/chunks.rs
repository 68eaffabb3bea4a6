//! The samples of a block. Each entry has one chunk of versions.
//!
//! Times, seqs and tombstone flags are stored as a first value and a *pattern* of offsets from it. Series that are scraped or
//! written together have equal patterns, which a block stores once.

use super::page::{COMPOSITES_VERSION, ROLLUPS_VERSION, VERSION};
use crate::codec::array::{BytesArray, BytesArrayWriter, IntArray};
use crate::codec::{composites, floats, integers, rollups};
use crate::versions::Versions;
use foldhash::HashMap;
use series_model::binary::{Reader, put_varint};
use series_model::{Error, InclusiveTimeRange, Result, Rollup};
use std::ops::Range;

/// The versions of a chunk. A chunk has more only to keep all versions of its last time together.
pub(super) const CHUNK_VERSIONS: usize = 2048;
/// A chunk also ends when its composite values take this much memory.
pub(super) const CHUNK_COMPOSITE_BYTES: usize = 256 << 10;

/// The values of an oversized chunk are padded to this length, so that the size of a page bounds the reader's allocations.
fn min_value_bytes(versions: usize) -> usize {
    versions.saturating_sub(CHUNK_VERSIONS) / 8
}

#[derive(Default)]
struct PatternColumnWriter {
    firsts: Vec<i64>,
    indexes: Vec<i64>,
    known: HashMap<Vec<i64>, i64>,
    /// The length and the last offset of each pattern.
    lengths: Vec<i64>,
    spans: Vec<i64>,
    streams: BytesArrayWriter,
    scratch: Vec<i64>,
}

impl PatternColumnWriter {
    fn add(&mut self, values: impl Iterator<Item = i64> + Clone) {
        let first = values.clone().next().unwrap_or(0);
        self.scratch.clear();
        self.scratch.extend(values.map(|value| value.wrapping_sub(first)));
        let index = self.known.get(&self.scratch).copied().unwrap_or_else(|| self.add_pattern());
        self.firsts.push(first);
        self.indexes.push(index);
    }

    fn add_pattern(&mut self) -> i64 {
        let index = self.streams.len() as i64;
        self.known.insert(self.scratch.clone(), index);
        self.lengths.push(self.scratch.len() as i64);
        self.spans.push(self.scratch[self.scratch.len() - 1]);
        self.streams.push(|out| integers::encode(&mut self.scratch, out));
        index
    }

    fn finish(mut self, with_extents: bool, out: &mut Vec<u8>) {
        IntArray::encode(&mut self.firsts, out);
        IntArray::encode(&mut self.indexes, out);
        put_varint(out, self.streams.len() as u64);
        self.streams.finish(out);
        if with_extents {
            IntArray::encode(&mut self.lengths, out);
            IntArray::encode(&mut self.spans, out);
        }
    }
}

#[derive(Default)]
pub(super) struct ChunksWriter {
    times: PatternColumnWriter,
    seqs: PatternColumnWriter,
    deleted: PatternColumnWriter,
    values: BytesArrayWriter,
    composites: BytesArrayWriter,
    rollups: BytesArrayWriter,
}

impl ChunksWriter {
    pub(super) fn add(&mut self, versions: &Versions, part: Range<usize>) {
        self.times.add(versions.times[part.clone()].iter().copied());
        self.seqs.add(versions.seqs[part.clone()].iter().map(|seq| *seq as i64));
        self.deleted.add(versions.deleted[part.clone()].iter().map(|deleted| i64::from(*deleted)));
        self.composites.push(|out| composites::encode(versions.composites_in(part.clone()), part.len(), out));
        self.rollups.push(|out| rollups::encode(versions.rollups_in(part.clone()), &versions.times[part.clone()], out));
        self.values.push(|out| {
            let min_end = out.len() + min_value_bytes(part.len());
            floats::encode(&versions.values[part], out);
            out.resize(out.len().max(min_end), 0);
        });
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.times.streams.bytes()
            + self.seqs.streams.bytes()
            + self.deleted.streams.bytes()
            + self.values.bytes()
            + self.composites.bytes()
            + self.rollups.bytes()
    }

    /// The oldest format that holds these chunks.
    pub(super) fn version(&self) -> u8 {
        match (self.rollups.bytes(), self.composites.bytes()) {
            (0, 0) => VERSION,
            (0, _) => COMPOSITES_VERSION,
            _ => ROLLUPS_VERSION,
        }
    }

    pub(super) fn finish(mut self, out: &mut Vec<u8>) {
        let version = self.version();
        self.times.finish(true, out);
        self.seqs.finish(false, out);
        self.deleted.finish(false, out);
        self.values.finish(out);
        if version >= COMPOSITES_VERSION {
            self.composites.finish(out);
        }
        if version >= ROLLUPS_VERSION {
            self.rollups.finish(out);
        }
    }
}

#[derive(Clone, Debug)]
struct PatternColumn {
    firsts: IntArray,
    indexes: IntArray,
    streams: BytesArray,
}

impl PatternColumn {
    fn parse(page: &[u8], reader: &mut Reader, entries: usize) -> Result<Self> {
        let (firsts, indexes) = (IntArray::parse(page, reader, entries)?, IntArray::parse(page, reader, entries)?);
        let patterns = reader.at_most(entries)?;
        Ok(Self { firsts, indexes, streams: BytesArray::parse(page, reader, patterns)? })
    }

    fn pattern(&self, page: &[u8], entry: u32) -> u32 {
        self.indexes.get(page, entry) as u32
    }

    fn read<T: Clone>(&self, page: &[u8], entry: u32, count: usize, convert: impl Fn(i64) -> T, out: &mut Vec<T>) -> Result<()> {
        let (first, stream) = (self.firsts.get(page, entry), self.streams.get(page, self.pattern(page, entry))?);
        if integers::is_zero(stream) {
            out.resize(out.len() + count, convert(first));
        } else {
            out.extend(integers::decode_vec(&mut Reader(stream), count)?.iter().map(|offset| convert(first.wrapping_add(*offset))));
        }
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub(super) struct Chunks {
    times: PatternColumn,
    lengths: IntArray,
    spans: IntArray,
    seqs: PatternColumn,
    deleted: PatternColumn,
    values: BytesArray,
    composites: Option<BytesArray>,
    rollups: Option<BytesArray>,
}

impl Chunks {
    pub(super) fn parse(page: &[u8], reader: &mut Reader, entries: usize, version: u8) -> Result<Self> {
        let times = PatternColumn::parse(page, reader, entries)?;
        let patterns = times.streams.len() as usize;
        Ok(Self {
            times,
            lengths: IntArray::parse(page, reader, patterns)?,
            spans: IntArray::parse(page, reader, patterns)?,
            seqs: PatternColumn::parse(page, reader, entries)?,
            deleted: PatternColumn::parse(page, reader, entries)?,
            values: BytesArray::parse(page, reader, entries)?,
            composites: (version >= COMPOSITES_VERSION).then(|| BytesArray::parse(page, reader, entries)).transpose()?,
            rollups: (version >= ROLLUPS_VERSION).then(|| BytesArray::parse(page, reader, entries)).transpose()?,
        })
    }

    pub(super) fn len(&self) -> u32 {
        self.values.len()
    }

    pub(super) fn times(&self, page: &[u8], entry: u32) -> InclusiveTimeRange {
        let first = self.times.firsts.get(page, entry);
        InclusiveTimeRange::new(first, first.wrapping_add(self.spans.get(page, self.times.pattern(page, entry))))
    }

    pub(super) fn count(&self, page: &[u8], entry: u32) -> usize {
        self.lengths.get(page, self.times.pattern(page, entry)) as u32 as usize
    }

    /// Appends a whole chunk. After an error, the columns of `out` may differ in length.
    pub(super) fn read(&self, page: &[u8], entry: u32, out: &mut Versions) -> Result<()> {
        let (start, count, values) = (out.len(), self.count(page, entry), self.values.get(page, entry)?);
        if count == 0 || values.len() < min_value_bytes(count) {
            return Err(Error::corrupt("the length of a chunk is out of range"));
        }
        self.times.read(page, entry, count, |time| time, &mut out.times)?;
        self.seqs.read(page, entry, count, |seq| seq as u64, &mut out.seqs)?;
        self.deleted.read(page, entry, count, |flag| flag != 0, &mut out.deleted)?;
        let times = &out.times[start..];
        if !times.is_sorted() || InclusiveTimeRange::new(times[0], times[count - 1]) != self.times(page, entry) {
            return Err(Error::corrupt("the times of a chunk are out of order or out of bounds"));
        }
        if let Some(stream) = self.composites.as_ref().map(|all| all.get(page, entry)).transpose()?.filter(|stream| !stream.is_empty()) {
            out.composites.resize(start, None);
            composites::decode(stream, count, &mut out.composites)?;
        }
        if let Some(stream) = self.rollups.as_ref().map(|all| all.get(page, entry)).transpose()?.filter(|stream| !stream.is_empty()) {
            out.rollups.resize(start, Rollup::default());
            rollups::decode(stream, times, &mut out.rollups)?;
        }
        floats::decode(&mut Reader(values), count, &mut out.values)
    }
}
