//! Key intersection: finds the rows of a block whose keys a rival has too.
//!
//! The keys of the newer block are searched in the older one. Each pair of blocks is compared once, because the result for the other
//! block is cached too. A small SSTable that spans many blocks of a large one therefore does not load them again.

use super::bitmap::{of_rows, union};
use super::cache::{BlockId, Other, OverlapCache, SharedRows};
use super::rivals::{Handle, Rival, SstableHandle};
use crate::event_time::{event_time, time_part};
use crate::sstable::{BlockKind, CacheAdmission, ColumnarBlock, IndexEntry, KeysOfBlock, Section};
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// Blocks of a rival that are loaded together.
const LOADED_BLOCKS: usize = 16;
/// With a search for at least 1/n of a block's rows, it is cheaper to decode all its keys.
const DENSE_DIVISOR: usize = 16;
/// Maximum keys of rival blocks that one scan retains for its next blocks.
const MAX_RETAINED_KEYS: usize = 1 << 17;
/// A retained block counts as at least one key for so many stored bytes, because its pages stay in memory too.
const BYTES_PER_KEY: u32 = 64;

/// Intersects keys for one scan.
#[derive(Debug)]
pub(super) struct Intersector {
    cache: Arc<OverlapCache>,
    table: Arc<Table>,
    fill_cache: bool,
    room: CacheAdmission,
    /// The block that the scan is at, by SSTable. The block cache may not have admitted it.
    current: HashMap<u64, Arc<ColumnarBlock>>,
    /// Rival blocks whose keys were searched, by SSTable and offset.
    retained: HashMap<(u64, u64), Arc<KeysOfBlock>>,
    /// The event time of each row of blocks in memory.
    times: HashMap<BlockId, Arc<[Option<Micros>]>>,
    /// Of `retained` and `times` together.
    retained_keys: usize,
}

/// A columnar block with its SSTable.
type Side<'a, R> = (&'a Handle<R>, &'a ColumnarBlock);

impl Intersector {
    pub(super) fn new(cache: Arc<OverlapCache>, table: Arc<Table>, fill_cache: bool, room: CacheAdmission) -> Self {
        Self { cache, table, fill_cache, room, current: HashMap::new(), retained: HashMap::new(), times: HashMap::new(), retained_keys: 0 }
    }

    /// Records the block that the scan has reached in an SSTable, or that it has reached the end.
    pub(super) fn set_current(&mut self, sstable: u64, block: Option<Arc<ColumnarBlock>>) {
        match block {
            Some(block) => self.current.insert(sstable, block),
            None => self.current.remove(&sstable),
        };
    }

    /// The rows of a block, whose first and last key are `span`, that `rival` has too.
    pub(super) async fn shared_rows<R: SstableHandle>(
        &mut self,
        own: Side<'_, R>,
        span: (&[u8], &[u8]),
        rival: &Rival<R>,
    ) -> Result<SharedRows> {
        let id = BlockId::of(own.0, own.1);
        if let Some(shared) = self.cache.shared_rows(id, rival.id()) {
            return Ok(shared);
        }
        let (mut shared, mut missing) = (SharedRows::default(), Vec::new());
        for entry in rival.sstable.entries_between(rival.section, span.0, span.1).await? {
            let other = Other::Block(BlockId::of_entry(&rival.sstable, &entry));
            if let Some(known) = (entry.kind == BlockKind::Columnar).then(|| self.cache.shared_rows(id, other)).flatten() {
                shared.rows = union(shared.rows.take(), known.rows.as_ref());
            } else if let Some(keys) = self.in_memory(&rival.sstable, &entry) {
                self.intersect(own, rival, &keys, &mut shared)?;
            } else {
                missing.push(entry);
            }
        }
        for entries in missing.chunks(LOADED_BLOCKS) {
            let loaded = rival.sstable.keys_of_blocks(entries, self.fill_cache, &self.room).await?;
            for (entry, keys) in entries.iter().zip(loaded) {
                self.intersect(own, rival, &keys, &mut shared)?;
                if rival.is_newer || entry.kind != BlockKind::Columnar {
                    self.make_room(entry.rows.max(entry.length / BYTES_PER_KEY) as usize);
                    self.retained.insert((rival.sstable.id(), entry.offset), Arc::new(keys));
                }
            }
            tokio::task::yield_now().await;
        }
        self.cache.keep_shared_rows(id, rival.id(), shared.clone());
        Ok(shared)
    }

    fn in_memory<R: SstableHandle>(&self, sstable: &Handle<R>, entry: &IndexEntry) -> Option<Arc<KeysOfBlock>> {
        let is_it = |block: &&Arc<ColumnarBlock>| {
            entry.kind == BlockKind::Columnar && BlockId::of(sstable, block) == BlockId::of_entry(sstable, entry)
        };
        match self.current.get(&sstable.id()).filter(is_it) {
            Some(block) => Some(Arc::new(KeysOfBlock::Columnar(block.clone()))),
            None => self.retained.get(&(sstable.id(), entry.offset)).cloned(),
        }
    }

    fn make_room(&mut self, keys: usize) {
        if self.retained_keys + keys > MAX_RETAINED_KEYS {
            self.retained.clear();
            self.times.clear();
            self.retained_keys = 0;
        }
        self.retained_keys += keys;
    }

    /// Adds the rows that one block of the rival has.
    fn intersect<R: SstableHandle>(&mut self, own: Side<'_, R>, rival: &Rival<R>, keys: &KeysOfBlock, out: &mut SharedRows) -> Result<()> {
        let block = own.1;
        let Some(range) = own.0.range().intersect(rival.sstable.range()) else { return Ok(()) };
        let rows = match keys {
            KeysOfBlock::Columnar(theirs) => {
                let other: Side<'_, R> = (&rival.sstable, theirs.as_ref());
                let (own_rows, their_rows): (Vec<usize>, Vec<usize>) = if rival.is_newer {
                    self.matches(other, own, &range).into_iter().map(|(newer, older)| (older, newer)).unzip()
                } else {
                    self.matches(own, other, &range).into_iter().unzip()
                };
                let for_them = SharedRows { rows: of_rows(their_rows, theirs.rows()), affected: None };
                self.cache.keep_shared_rows(BlockId::of(other.0, other.1), Other::Block(BlockId::of(own.0, block)), for_them);
                own_rows
            }
            KeysOfBlock::Listed(list) => {
                let (first, last) = key_span(block);
                let inside = list.partition_point(|(key, _)| key[..] < first[..])..list.partition_point(|(key, _)| key[..] <= last[..]);
                let found = search(&inside.collect::<Vec<_>>(), |at| &list[at].0[..], block, &range);
                if rival.section == Section::Deletes {
                    let affected = affected_rows(block, found.iter().map(|(at, row)| (*row, list[*at].1)))?;
                    out.affected = union(out.affected.take(), of_rows(affected, block.rows()).as_ref());
                }
                found.into_iter().map(|(_, row)| row).collect()
            }
        };
        out.rows = union(out.rows.take(), of_rows(rows, block.rows()).as_ref());
        Ok(())
    }

    /// The pairs of rows with equal keys in `range`, the newer block's first.
    fn matches<R: SstableHandle>(&mut self, newer: Side<'_, R>, older: Side<'_, R>, range: &KeyRange) -> Vec<(usize, usize)> {
        let rows = rows_within(newer.1, older.1);
        if rows.is_empty() {
            return Vec::new();
        }
        let is_dense = rows.len() * DENSE_DIVISOR >= older.1.rows();
        let candidates: Vec<usize> = match older.0.entry().event_times.filter(|_| newer.0.is_in_memory()) {
            // A memtable is not sliced by time, so most of its rows may be of other slices.
            Some((low, high)) => {
                let times = self.event_times(newer);
                rows.filter(|row| times[*row].is_none_or(|time| low <= time && time <= high)).collect()
            }
            None if is_dense && !newer.1.may_share_a_key(older.1) => Vec::new(),
            None => rows.collect(),
        };
        search(&candidates, |row| newer.1.key(row), older.1, range)
    }

    fn event_times<R: SstableHandle>(&mut self, (sstable, block): Side<'_, R>) -> Arc<[Option<Micros>]> {
        let id = BlockId::of(sstable, block);
        if let Some(times) = self.times.get(&id) {
            return times.clone();
        }
        let part = time_part(&self.table);
        let times: Arc<[Option<Micros>]> = (0..block.rows()).map(|row| event_time(&self.table, part?, block.key(row))).collect();
        self.make_room(times.len());
        self.times.insert(id, times.clone());
        times
    }
}

/// The first and the last key of a block.
pub(super) fn key_span(block: &ColumnarBlock) -> (Vec<u8>, Vec<u8>) {
    let (mut first, mut last) = (Vec::new(), Vec::new());
    if let Some(last_row) = block.rows().checked_sub(1) {
        block.copy_key(0, &mut first);
        block.copy_key(last_row, &mut last);
    }
    (first, last)
}

/// The rows of `block` from the first to the last key of `other`.
fn rows_within(block: &ColumnarBlock, other: &ColumnarBlock) -> Range<usize> {
    let (first, mut end) = key_span(other);
    end.push(0);
    block.row_at_or_above(&first)..block.row_at_or_above(&end)
}

/// Searches a block for the ascending keys of `candidates`. Returns each candidate in `range` that was found, with its row.
fn search<'k>(candidates: &[usize], key_of: impl Fn(usize) -> &'k [u8], block: &ColumnarBlock, range: &KeyRange) -> Vec<(usize, usize)> {
    if !candidates.is_empty() && candidates.len() * DENSE_DIVISOR >= block.rows() {
        block.put_keys_together();
    }
    let (mut found, mut row, mut key_of_row) = (Vec::new(), 0, Vec::new());
    for &candidate in candidates {
        let key = key_of(candidate);
        row += block.count_before(&(row..block.rows()), Some(key), false);
        if row == block.rows() {
            break;
        }
        block.copy_key(row, &mut key_of_row);
        if key_of_row == key && range.contains(key) {
            found.push((candidate, row));
        }
    }
    found
}

/// Of rows with the highest seq of their tombstones, those that may have an older cell. A write that replaces a row has none.
fn affected_rows(block: &ColumnarBlock, tombstones: impl Iterator<Item = (usize, Seq)>) -> Result<Vec<usize>> {
    let has_exceptions = block.columns().iter().any(|slot| slot.info.exceptions);
    let mut affected = Vec::new();
    for (row, tombstone) in tombstones {
        let own = block.versions()?.of(row);
        let spilled = block.overflow()?.map_or(&[][..], |overflow| overflow.of_row(row));
        if has_exceptions || own.1 < tombstone.0 || spilled.iter().any(|cell| cell.version(own).1 < tombstone.0) {
            affected.push(row);
        }
    }
    Ok(affected)
}
