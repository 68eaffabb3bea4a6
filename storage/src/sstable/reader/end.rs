//! The tail of an SSTable: its footer and metadata. It is usually read in one request, and is kept in the disk cache.

use super::{Meta, Reader};
use crate::range_delete::RangeDelete;
use crate::sstable::UNNUMBERED;
use crate::sstable::cache::Partition;
use crate::sstable::filter::{FILTER_INDEX_MAGIC, FilterPartition};
use crate::sstable::footer::{FOOTER_BYTES, Footer, SectionHandle};
use crate::sstable::index::{PARTITION_ENTRIES, PartitionEntry, TOP_MAGIC};
use crate::sstable::properties::{DICTIONARY_MAGIC, Dictionary, META_FORMAT, PROPERTIES_MAGIC};
use crate::sstable::range_deletes::RANGE_DELETES_MAGIC;
use bytes::Bytes;
use common::Result;
use common::envelope::{self, Magic};
use futures::FutureExt;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Bytes that the first read of an SSTable takes from its end: all the metadata of most.
const TAIL_BYTES: u64 = 64 << 10;
/// From a remote store, the first read includes the index and the filter if they are estimated to fit in this size.
const MAX_REMOTE_TAIL_BYTES: u64 = 1 << 20;
/// A generous estimate of the filter's size per row, key prefixes included.
const FILTER_BYTES_PER_ROW: u64 = 3;
/// The index is estimated at 1/n of the object.
const INDEX_DIVISOR: u64 = 128;
/// The offset under which the disk cache holds a tail. No block starts there.
const TAIL_KEY: u64 = u64::MAX;

/// The end of an object.
struct Tail {
    bytes: Bytes,
    /// Where `bytes` begins in the object.
    from: u64,
}

impl Tail {
    fn section(&self, offset: u64, length: u32) -> Option<Bytes> {
        let from = usize::try_from(offset.checked_sub(self.from)?).ok()?;
        let to = from.checked_add(length as usize).filter(|to| *to <= self.bytes.len())?;
        Some(self.bytes.slice(from..to))
    }
}

impl Reader {
    pub(crate) async fn meta(&self) -> Result<Arc<Meta>> {
        match self.cached_meta() {
            Some(meta) => Ok(meta),
            None => self.read_meta().boxed().await,
        }
    }

    async fn read_meta(&self) -> Result<Arc<Meta>> {
        let _one = self.meta.loading.lock().await;
        if let Some(meta) = self.cached_meta() {
            return Ok(meta);
        }
        let (tail, meta) = match self.tail_from_disk().await {
            Some(found) => found,
            None => self.tail_from_store().await?,
        };
        if self.context.remote.is_some() {
            self.keep_sections(&tail, &meta);
        }
        let meta = Arc::new(meta);
        self.meta.set(&self.context.cache, &meta);
        Ok(meta)
    }

    async fn tail_from_disk(&self) -> Option<(Tail, Meta)> {
        let disk = self.context.cache.disk()?;
        let bytes = disk.find(self.entry.name, TAIL_KEY).await?;
        let tail = Tail { from: self.entry.size.checked_sub(bytes.len() as u64)?, bytes };
        let Ok(meta) = self.object.decode_cached(|| self.footer(&tail).and_then(|footer| self.decode_meta(&tail, footer))) else {
            disk.remove(self.entry.name, TAIL_KEY);
            return None;
        };
        self.context.metrics.disk_cache_hits.add(1);
        self.context.metrics.disk_cache_bytes_read.add(tail.bytes.len() as u64);
        Some((tail, meta))
    }

    async fn tail_from_store(&self) -> Result<(Tail, Meta)> {
        let mut tail = self.tail(self.entry.size.saturating_sub(self.tail_bytes())).await?;
        let footer = self.footer(&tail)?;
        if footer.filter_index.offset < tail.from {
            tail = self.tail(footer.filter_index.offset).await?;
        }
        let meta = self.decode_meta(&tail, footer)?;
        if let Some(disk) = self.context.cache.disk() {
            // Data blocks are cached on their own.
            let blocks = footer.range_deletes.offset.saturating_sub(tail.from) as usize;
            self.context.metrics.disk_cache_misses.add(1);
            disk.insert(self.entry.name, TAIL_KEY, Bytes::copy_from_slice(tail.bytes.get(blocks..).unwrap_or_default()));
        }
        Ok((tail, meta))
    }

    /// The size of the first read.
    fn tail_bytes(&self) -> u64 {
        let with_index = self.entry.rows.saturating_mul(FILTER_BYTES_PER_ROW).saturating_add(self.entry.size / INDEX_DIVISOR + TAIL_BYTES);
        if self.context.remote.is_some() && with_index <= MAX_REMOTE_TAIL_BYTES { with_index } else { TAIL_BYTES }
    }

    fn footer(&self, tail: &Tail) -> Result<Footer> {
        let size = self.entry.size;
        let footer = tail.bytes.len().checked_sub(FOOTER_BYTES).map(|at| &tail.bytes[at..]).unwrap_or_default();
        Footer::decode(footer, size).map_err(|why| self.damaged(size.saturating_sub(FOOTER_BYTES as u64), &why))
    }

    fn decode_meta(&self, tail: &Tail, footer: Footer) -> Result<Meta> {
        let mut meta = Meta {
            properties: self.record(tail, footer.properties, PROPERTIES_MAGIC)?,
            dictionary: self.record::<Dictionary>(tail, footer.dictionary, DICTIONARY_MAGIC)?.shared(),
            filter: self.record(tail, footer.filter_index, FILTER_INDEX_MAGIC)?,
            top: self.record(tail, footer.top, TOP_MAGIC)?,
            footer,
        };
        self.check(&meta)?;
        meta.number(self.object.given);
        Ok(meta)
    }

    /// Caches the partitions and range deletes that the tail includes. A damaged one is skipped, and read again when it is needed.
    fn keep_sections(&self, tail: &Tail, meta: &Meta) {
        for place in meta.top.cells.iter().chain(&meta.top.deletes) {
            if let Some(Ok(entries)) = tail.section(place.offset, place.length).map(|stored| self.index_partition(meta, place, &stored)) {
                self.keep_partition(place.offset, Partition::Index(Arc::new(entries)));
            }
        }
        for place in &meta.filter.partitions {
            if let Some(Ok(filter)) = tail.section(place.offset, place.length).map(|stored| FilterPartition::decode(&stored)) {
                self.keep_partition(place.offset, Partition::Filter(Arc::new(filter)));
            }
        }
        let SectionHandle { offset, length } = meta.footer.range_deletes;
        if let Some(Ok(deletes)) = tail.section(offset, length).map(|stored| self.decode_range_deletes(offset, &stored)) {
            // Fails only if they are loaded already.
            let _ = self.range_deletes.set(deletes);
        }
    }

    fn check(&self, meta: &Meta) -> Result<()> {
        let footer = &meta.footer;
        if meta.properties.name != self.entry.name {
            let why = format!("it says that it is {:?}", meta.properties.name);
            return Err(self.damaged(footer.properties.offset, &why));
        }
        if self.entry.given.is_some() && meta.properties.seqs != (UNNUMBERED, UNNUMBERED) {
            return Err(self.damaged(footer.properties.offset, "the manifest assigns it a seq, but it already has its own"));
        }
        let full = |top: &[PartitionEntry]| {
            top.iter().rev().skip(1).all(|p| p.entries as usize == PARTITION_ENTRIES)
                && top.windows(2).all(|w| w[0].first_key <= w[1].first_key)
                && top.iter().all(|p| p.entries > 0 && p.entries as usize <= PARTITION_ENTRIES)
        };
        if !full(&meta.top.cells) || !full(&meta.top.deletes) {
            return Err(self.damaged(footer.top.offset, "the top index is out of order"));
        }
        if !meta.filter.is_sorted() {
            return Err(self.damaged(footer.filter_index.offset, "the filter's index is out of order"));
        }
        Ok(())
    }

    async fn tail(&self, from: u64) -> Result<Tail> {
        let size = self.entry.size;
        let bytes = self.get(from..size).await?;
        if bytes.len() as u64 == size - from {
            Ok(Tail { bytes, from })
        } else {
            Err(self.damaged(from, &format!("found {} bytes, expected {}", bytes.len(), size - from)))
        }
    }

    fn record<T: DeserializeOwned>(&self, tail: &Tail, place: SectionHandle, magic: Magic) -> Result<T> {
        let bytes = tail.section(place.offset, place.length);
        let bytes = bytes.ok_or_else(|| self.damaged(place.offset, "the section lies outside the object's end"))?;
        self.decode(place.offset, &bytes, magic)
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, offset: u64, bytes: &[u8], magic: Magic) -> Result<T> {
        envelope::decode(magic, META_FORMAT, bytes).map_err(|e| self.damaged(offset, &e.message))
    }

    pub(super) async fn read_range_deletes(&self) -> Result<Arc<[RangeDelete]>> {
        let SectionHandle { offset, length } = self.meta().await?.footer.range_deletes;
        let bytes = self.get(offset..offset + u64::from(length)).await?;
        self.decode_range_deletes(offset, &bytes)
    }

    fn decode_range_deletes(&self, offset: u64, bytes: &[u8]) -> Result<Arc<[RangeDelete]>> {
        let all: Vec<RangeDelete> = self.decode(offset, bytes, RANGE_DELETES_MAGIC)?;
        let numbered = |d: RangeDelete| RangeDelete { seq: self.entry.given.unwrap_or(d.seq), ..d };
        let mut counted = Vec::new();
        for (range, cap) in self.entry.caps_or_none().entries() {
            counted.extend(all.iter().filter_map(|d| d.within(range)).map(numbered).filter(|d| d.seq <= *cap));
        }
        Ok(counted.into())
    }
}
