//! Reads from the object store.

use super::{Meta, Need, Reader};
use crate::sstable::Section;
use crate::sstable::block::column::ColumnPage;
use crate::sstable::block::columnar::WidePage;
use crate::sstable::block::{self, Block, column, keyed};
use crate::sstable::cache::{Partition, Rows};
use crate::sstable::disk_cache::DiskCache;
use crate::sstable::filter::FilterPartition;
use crate::sstable::index::{BlockKind, IndexEntry, PartitionEntry, decode_partition};
use crate::sstable::page::{self, RawPage};
use bytes::Bytes;
use common::store::failed;
use common::{Error, ErrorKind, Result};
use futures::FutureExt;
use futures::future::{join_all, try_join_all};
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

/// Ranges less than this apart may be read in one request.
const MAX_GAP: u64 = 1 << 20;
/// Ranges less than this apart always are.
const SMALL_GAP: u64 = 32 << 10;
/// Bytes of such a request at most, unless one range alone is larger.
const MAX_REQUEST: u64 = 8 << 20;
/// The time that a failed read may spend on checking the object's size.
const SIZE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// When checksums of pages that may not be needed are verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Now,
    /// When they are decoded.
    Later,
}

/// The data loaded for a step. It is held until the step runs, because the cache may evict it.
#[derive(Debug, Default)]
pub(in crate::sstable) struct PinnedReads {
    pub(in crate::sstable) meta: Option<Arc<Meta>>,
    pub(in crate::sstable) filters: Vec<(usize, Arc<FilterPartition>)>,
    pub(in crate::sstable) partitions: Vec<(Section, usize, Arc<Vec<IndexEntry>>)>,
    pub(in crate::sstable) blocks: Vec<(u64, Block)>,
    pub(in crate::sstable) pages: Vec<(u64, Arc<ColumnPage>)>,
}

impl Reader {
    pub(super) async fn get(&self, range: Range<u64>) -> Result<Bytes> {
        self.get_ranges(std::slice::from_ref(&range)).await?.pop().ok_or_else(|| Error::internal("a range was not read"))
    }

    /// Reads rising ranges, neighbouring ones in one request.
    async fn get_joined(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let mut joined: Vec<(Range<u64>, usize)> = Vec::new();
        // Bytes that are asked for in the last of them.
        let mut wanted = 0;
        for range in ranges {
            match joined.last_mut() {
                Some((last, count)) if is_near(last, wanted, range) && range.end - last.start <= MAX_REQUEST => {
                    last.end = last.end.max(range.end);
                    *count += 1;
                    wanted += range.end - range.start;
                }
                _ => {
                    joined.push((range.clone(), 1));
                    wanted = range.end - range.start;
                }
            }
        }
        let mut rest = ranges;
        let groups = joined.iter().map(|(_, count)| rest.split_off(..*count).unwrap_or_default());
        let read = try_join_all(groups.map(|group| self.get_group(group))).await?;
        Ok(read.into_iter().flatten().collect())
    }

    /// Reads ranges that lie near each other. None of what is given out keeps the others' memory: it may stay in a cache.
    async fn get_group(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let read = self.get_ranges(ranges).await?;
        if let Some((range, _)) = ranges.iter().zip(&read).find(|(range, bytes)| bytes.len() as u64 != range.end - range.start) {
            return Err(self.damaged(range.start, "the object is cut short"));
        }
        let own = |bytes: Bytes| if ranges.len() == 1 || bytes.is_unique() { bytes } else { Bytes::copy_from_slice(&bytes) };
        Ok(read.into_iter().map(own).collect())
    }

    pub(super) async fn get_ranges(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        // `object_store` joins ranges and cuts what a store gives without looking at its length: a short answer panics there.
        let asked = AssertUnwindSafe(self.context.store.get_ranges(&self.object.path, ranges)).catch_unwind().await;
        let Ok(read) = asked else { return Err(self.damaged(ranges.first().map_or(0, |r| r.start), "the object is cut short")) };
        let read = match read {
            Ok(read) => read,
            Err(e) => return Err(self.explain(e).boxed().await),
        };
        self.context.metrics.sstable_bytes_read.add(read.iter().map(|bytes| bytes.len() as u64).sum());
        Ok(read)
    }

    /// The error of a failed read. Stores reject a range beyond the end of a truncated object with a generic error, so the size is checked.
    async fn explain(&self, error: object_store::Error) -> Error {
        if matches!(error, object_store::Error::NotFound { .. }) {
            return self.object.missing();
        }
        match tokio::time::timeout(SIZE_CHECK_TIMEOUT, self.check_size()).await {
            Ok(Err(damage)) if damage.kind == ErrorKind::Corrupt => damage,
            _ => failed("read", &self.object.path, &error),
        }
    }

    /// Reads and decodes rising ranges, from the disk cache what it has of them. `fill`: what was not there stays there.
    async fn load<T>(&self, ranges: &[Range<u64>], fill: bool, decode: impl Fn(usize, &Bytes, Check) -> Result<T>) -> Result<Vec<T>> {
        let Some(disk) = self.context.cache.disk() else {
            let read = self.get_joined(ranges).await?;
            return read.iter().enumerate().map(|(i, stored)| decode(i, stored, Check::Later)).collect();
        };
        let mut found: Vec<Option<T>> = Vec::with_capacity(ranges.len());
        for (i, stored) in join_all(ranges.iter().map(|range| disk.get(self.entry.name, range))).await.into_iter().enumerate() {
            let decoded = stored.map(|stored| self.object.decode_cached(|| decode(i, &stored, Check::Now)));
            found.push(decoded.and_then(|decoded| self.undamaged(disk, &ranges[i], decoded)));
        }
        let missing: Vec<usize> = (0..ranges.len()).filter(|i| found[*i].is_none()).collect();
        let read = self.get_joined(&missing.iter().map(|i| ranges[*i].clone()).collect::<Vec<_>>()).await?;
        for (i, stored) in missing.into_iter().zip(read) {
            found[i] = Some(decode(i, &stored, if fill { Check::Now } else { Check::Later })?);
            self.context.metrics.disk_cache_misses.add(1);
            if fill {
                disk.insert(self.entry.name, ranges[i].start, stored);
            }
        }
        found.into_iter().collect::<Option<_>>().ok_or_else(|| Error::internal("a range was not read"))
    }

    fn undamaged<T>(&self, disk: &DiskCache, range: &Range<u64>, decoded: Result<T>) -> Option<T> {
        match decoded {
            Ok(decoded) => {
                self.context.metrics.disk_cache_hits.add(1);
                self.context.metrics.disk_cache_bytes_read.add(range.end - range.start);
                Some(decoded)
            }
            // The store has it still.
            Err(_) => {
                disk.remove(self.entry.name, range.start);
                None
            }
        }
    }

    /// Reads what a step needs. `fill`: blocks stay in the cache, and wide pages in its reserved pool.
    pub(in crate::sstable) async fn fetch(&self, need: Need, fill: bool, held: &mut PinnedReads) -> Result<()> {
        match need {
            Need::Meta => held.meta = Some(self.meta().await?),
            Need::Filter(n) => held.filters.push((n, self.load_filter(n).await?)),
            Need::Partition(section, n) => held.partitions.push((section, n, self.load_partition(section, n).await?)),
            Need::Block(_, entry) | Need::Rows(entry) => {
                let blocks = self.load_blocks(&[&entry], fill).await?;
                held.blocks.extend(blocks.into_iter().map(|block| (entry.offset, block)));
            }
            Need::Wide(block, pages) => {
                let places: Vec<&WidePage> = pages.iter().map(|(slot, page)| &block.columns()[*slot].wide()[*page]).collect();
                for (offset, page) in self.read_pages(&places, fill).await? {
                    if fill {
                        self.context.cache.reserve((self.number, offset), Rows::Page(page.clone()));
                    }
                    held.pages.push((offset, page));
                }
            }
        }
        Ok(())
    }

    async fn load_filter(&self, n: usize) -> Result<Arc<FilterPartition>> {
        let read = self.read_filters(&[n]).await?.pop();
        read.ok_or_else(|| Error::internal("a filter partition was not read"))
    }

    /// Reads filter partitions by ascending numbers, adjacent ones in one request.
    pub(super) async fn read_filters(&self, numbers: &[usize]) -> Result<Vec<Arc<FilterPartition>>> {
        let all = &self.meta().await?.filter.partitions;
        let places: Option<Vec<_>> = numbers.iter().map(|n| all.get(*n)).collect();
        let places = places.ok_or_else(|| Error::internal("a filter partition that is not there"))?;
        let ranges: Vec<_> = places.iter().map(|p| p.offset..p.offset.saturating_add(u64::from(p.length))).collect();
        let decode = |i: usize, stored: &Bytes, _| {
            FilterPartition::decode(stored).map(Arc::new).map_err(|e| self.damaged(places[i].offset, &e.message))
        };
        let read = self.load(&ranges, true, decode).await?;
        self.context.metrics.cache_filter_misses.add(read.len() as u64);
        for (place, filter) in places.iter().zip(&read) {
            self.keep_partition(place.offset, Partition::Filter(filter.clone()));
        }
        Ok(read)
    }

    async fn load_partition(&self, section: Section, n: usize) -> Result<Arc<Vec<IndexEntry>>> {
        let read = self.read_partitions(section, &[n]).await?.pop();
        read.ok_or_else(|| Error::internal("an index partition was not read"))
    }

    /// Reads partitions of the index by rising numbers, those that lie next to each other in one request.
    pub(in crate::sstable) async fn read_partitions(&self, section: Section, numbers: &[usize]) -> Result<Vec<Arc<Vec<IndexEntry>>>> {
        let meta = &self.meta().await?;
        let top = meta.top(section);
        let places: Option<Vec<_>> = numbers.iter().map(|n| top.get(*n)).collect();
        let places = places.ok_or_else(|| Error::internal("an index partition that is not there"))?;
        let ranges: Vec<_> = places.iter().map(|p| p.offset..p.offset.saturating_add(u64::from(p.length))).collect();
        let decode = |i: usize, stored: &Bytes, _| self.index_partition(meta, places[i], stored).map(Arc::new);
        let read = self.load(&ranges, true, decode).await?;
        self.context.metrics.cache_index_misses.add(read.len() as u64);
        for (place, partition) in places.iter().zip(&read) {
            self.keep_partition(place.offset, Partition::Index(partition.clone()));
        }
        Ok(read)
    }

    pub(super) fn index_partition(&self, meta: &Meta, place: &PartitionEntry, stored: &Bytes) -> Result<Vec<IndexEntry>> {
        let mut entries = decode_partition(meta.footer.version, stored).map_err(|e| self.damaged(place.offset, &e.message))?;
        entries.iter_mut().for_each(|e| e.bounds.number(self.object.given));
        let ordered = entries.windows(2).all(|w| w[0].first_key <= w[1].first_key);
        let inside = |e: &IndexEntry| e.offset.checked_add(u64::from(e.length)).is_some_and(|end| end <= meta.footer.range_deletes.offset);
        let as_said = entries.len() == place.entries as usize && entries.first().is_some_and(|e| e.first_key == place.first_key);
        if !ordered || !as_said || !entries.iter().all(inside) {
            return Err(self.damaged(place.offset, "the index is out of order"));
        }
        Ok(entries)
    }

    /// Loads all blocks of cells and their wide pages into the caches. It is for small SSTables.
    pub(crate) async fn preload_rows(&self) -> Result<()> {
        let numbers = Vec::from_iter(0..self.meta().await?.top(Section::Cells).len());
        for partition in self.read_partitions(Section::Cells, &numbers).await? {
            let entries = Vec::from_iter(partition.iter());
            let (blocks, mut pages) = (self.load_blocks(&entries, true).await?, Vec::<&WidePage>::new());
            for block in &blocks {
                if let Block::Columnar(block) = block {
                    pages.extend(block.columns().iter().flat_map(|slot| slot.wide().iter()));
                }
            }
            self.load_pages(&pages, true).await?;
        }
        Ok(())
    }

    /// Reads blocks at rising offsets.
    pub(in crate::sstable) async fn load_blocks(&self, entries: &[&IndexEntry], fill: bool) -> Result<Vec<Block>> {
        let blocks = self.read_blocks(entries, fill).await?;
        for (entry, block) in entries.iter().zip(&blocks).filter(|_| fill) {
            self.keep_rows(entry.offset, Rows::Block(block.clone()));
        }
        Ok(blocks)
    }

    /// The same without keeping them in memory.
    pub(super) async fn read_blocks(&self, entries: &[&IndexEntry], fill: bool) -> Result<Vec<Block>> {
        let ranges: Vec<_> = entries.iter().map(|e| e.offset..e.offset + u64::from(e.length)).collect();
        self.context.metrics.cache_misses.add(entries.len() as u64);
        self.load(&ranges, fill, |i, stored, check| self.parse(entries[i], stored, check)).await
    }

    /// Decodes a block that its writer left. What does not decode is read from the store.
    pub(super) fn stored_block(&self, entry: &IndexEntry, stored: &Bytes) -> Option<Block> {
        self.parse(entry, stored, Check::Later).ok()
    }

    /// The same for a page of a wide column, for all to come.
    pub(super) fn stored_page(&self, offset: u64, raw: &RawPage, rows: usize) -> Option<Arc<ColumnPage>> {
        let page = Arc::new(column::decode(raw, rows, self.object.given).ok()?);
        self.keep_rows(offset, Rows::Page(page.clone()));
        Some(page)
    }

    pub(super) fn parse(&self, entry: &IndexEntry, bytes: &Bytes, check: Check) -> Result<Block> {
        let parsed = match entry.kind {
            BlockKind::Columnar => block::parse(&self.object, entry, bytes).map(|block| Block::Columnar(Arc::new(block))),
            BlockKind::Cells | BlockKind::Deletes => {
                page::decode(bytes).and_then(|data| keyed::Block::parse(data, self.object.given)).map(Block::Keyed)
            }
        };
        let parsed = parsed.map_err(|d| self.damaged(entry.offset, d.0))?;
        match &parsed {
            Block::Columnar(block) if block.rows() != entry.rows as usize || block.first_ordinal() != entry.first_ordinal => {
                Err(self.damaged(entry.offset, "the block is not the one that the index names"))
            }
            // The copy remembers the result, so that no read computes the checksums again.
            Block::Columnar(block) if check == Check::Now => match block.verified() {
                Some(verified) => Ok(Block::Columnar(Arc::new(verified))),
                None => block.verify().map(|()| parsed),
            },
            _ => Ok(parsed),
        }
    }

    /// Decodes a wide page from bytes that were read speculatively, and puts them in the disk cache. `None` if they are damaged.
    pub(super) fn adopt_page(&self, page: &WidePage, stored: &[u8]) -> Option<Arc<ColumnPage>> {
        let raw = RawPage { head: page.head, stored: Bytes::copy_from_slice(stored) };
        let decoded = column::decode(&raw, page.rows, self.object.given).ok()?;
        self.context.metrics.cache_misses.add(1);
        if let Some(disk) = self.context.cache.disk() {
            self.context.metrics.disk_cache_misses.add(1);
            disk.insert(self.entry.name, page.offset, raw.stored);
        }
        Some(Arc::new(decoded))
    }

    /// Reads pages of wide columns, with their offsets.
    pub(in crate::sstable) async fn load_pages(&self, pages: &[&WidePage], fill: bool) -> Result<Vec<(u64, Arc<ColumnPage>)>> {
        let read = self.read_pages(pages, fill).await?;
        for (offset, page) in read.iter().filter(|_| fill) {
            self.keep_rows(*offset, Rows::Page(page.clone()));
        }
        Ok(read)
    }

    /// The same without keeping them in memory.
    pub(super) async fn read_pages(&self, pages: &[&WidePage], fill: bool) -> Result<Vec<(u64, Arc<ColumnPage>)>> {
        let mut pages = pages.to_vec();
        pages.sort_by_key(|p| p.offset);
        let ranges: Vec<_> = pages.iter().map(|p| p.offset..p.offset + u64::from(p.head.stored)).collect();
        self.context.metrics.cache_misses.add(pages.len() as u64);
        let decode = |i: usize, stored: &Bytes, _| {
            let raw = RawPage { head: pages[i].head, stored: stored.clone() };
            column::decode(&raw, pages[i].rows, self.object.given).map(Arc::new).map_err(|d| self.damaged(pages[i].offset, d.0))
        };
        let read = self.load(&ranges, fill, decode).await?;
        Ok(pages.iter().map(|page| page.offset).zip(read).collect())
    }
}

/// Whether a range is read together with those before it. What lies between is thrown away, so it must not outweigh what is
/// wanted: two columns of one block can lie megabytes apart, and each block would read them all.
fn is_near(before: &Range<u64>, wanted: u64, range: &Range<u64>) -> bool {
    let gap = range.start.saturating_sub(before.end);
    gap < SMALL_GAP || (gap < MAX_GAP && gap <= wanted + (range.end - range.start))
}
