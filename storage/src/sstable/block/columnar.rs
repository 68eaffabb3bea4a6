//! A columnar block in memory: keys, a timestamp and a seq a row, and columns; all but the keys are decoded when first asked for, and
//! those are put together then.

use super::super::encode::KeyColumn;
use super::super::object::Object;
use super::super::page::{PageHead, RawPage};
use super::column::{self, ColumnPage};
use super::hash_index::HashIndex;
use super::keys::{BlockKeys, Coded};
use super::overflow::{self, Overflow, OverflowCoding};
use super::popularity::Popularity;
use super::versions::{Versions, VersionsSlot};
use crate::codec::Damaged;
use crate::sstable::filter::KeyHash;
use crate::sstable::index::ColumnBounds;
use bytes::Bytes;
use common::Result;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// A columnar block in memory, decoded lazily. Rows count from 0 within the block.
#[derive(Debug)]
pub(crate) struct ColumnarBlock {
    pub(super) object: Arc<Object>,
    /// Of the block in the object.
    pub(super) offset: u64,
    pub(super) first_ordinal: u64,
    pub(super) keys: BlockKeys,
    /// Made when a single row is first looked for; `None` if there are too many rows.
    pub(super) points: OnceLock<Option<HashIndex>>,
    pub(in crate::sstable) row_reads: RowReads,
    pub(in crate::sstable) popularity: Popularity,
    /// Set only in a copy that is not itself cached.
    pub(super) page_cache: OnceLock<Arc<dyn PageCache>>,
    pub(super) versions: VersionsSlot,
    /// In the order of family and qualifier.
    pub(super) columns: Vec<ColumnSlot>,
    pub(super) overflow: Option<OverflowSlot>,
    /// See [`Self::overflow_is_sparse`].
    pub(super) sparse_overflow: bool,
    /// Those of its index entry. An excerpt has none.
    pub(super) bounds: Option<Arc<[ColumnBounds]>>,
    /// Bytes in memory once everything is decoded, wide pages apart.
    pub(super) weight: u64,
    /// The same while nothing is.
    pub(super) bare_weight: u64,
    /// Some page of it, or of a [bare](Self::bare) copy, did not decode.
    pub(super) damaged: Arc<AtomicBool>,
}

/// Keeps the decoded pages of an SSTable's [bare](ColumnarBlock::bare) blocks, each under an offset within its block.
pub(in crate::sstable) trait PageCache: std::fmt::Debug + Send + Sync {
    fn get(&self, offset: u64) -> Option<Arc<ColumnPage>>;
    fn put(&self, offset: u64, page: &Arc<ColumnPage>);
}

/// How often single rows of a block were read.
#[derive(Debug, Default)]
pub(in crate::sstable) struct RowReads {
    reads: AtomicU32,
    in_vain: AtomicBool,
}

impl RowReads {
    /// Building the [row-major copy](super::rowwise::Rowwise) of a block costs about one point read per this many rows.
    const ROWS_PER_READ: usize = 16;
    const MIN_READS: usize = 4;

    /// Counts a read; whether it is time to lay out the rows, of which there are so many.
    pub(in crate::sstable) fn is_due(&self, rows: usize) -> bool {
        let due = (rows / Self::ROWS_PER_READ).max(Self::MIN_READS) as u32;
        (self.reads.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(due) && !self.in_vain.load(Ordering::Relaxed)
    }

    /// It would not help.
    pub(in crate::sstable) fn are_in_vain(&self) {
        self.in_vain.store(true, Ordering::Relaxed);
    }
}

/// A column of a block.
#[derive(Debug)]
pub(crate) struct ColumnSlot {
    pub(crate) info: ColumnInfo,
    pub(super) pages: Pages,
}

/// What a block's header says of a column: known without decoding its page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ColumnInfo {
    /// Its place in the dictionary.
    pub(crate) place: u32,
    /// Every row has a cell of it.
    pub(crate) dense: bool,
    /// Some cell has another timestamp or seq than its row.
    pub(crate) exceptions: bool,
}

#[derive(Debug)]
pub(super) enum Pages {
    /// In the block itself.
    Narrow { raw: RawPage, decoded: OnceLock<Arc<ColumnPage>> },
    /// Apart from it, each for some of its rows, in order and without gaps. None in an excerpt that omits the column.
    Wide(Vec<WidePage>),
}

/// Where a page of a wide column lies: cached and read by itself.
#[derive(Clone, Debug)]
pub(crate) struct WidePage {
    /// First row of the block that it is about, and how many.
    pub(crate) first_row: usize,
    pub(crate) rows: usize,
    /// In the object.
    pub(crate) offset: u64,
    pub(in crate::sstable) head: PageHead,
}

#[derive(Debug)]
pub(super) struct OverflowSlot {
    pub(super) raw: RawPage,
    pub(super) coding: OverflowCoding,
    pub(super) decoded: OnceLock<Overflow>,
}

impl ColumnarBlock {
    pub(crate) fn rows(&self) -> usize {
        self.keys.len()
    }

    /// Where it lies in its object.
    pub(in crate::sstable) fn offset(&self) -> u64 {
        self.offset
    }

    /// The place of the first row among all rows of the SSTable.
    pub(crate) fn first_ordinal(&self) -> u64 {
        self.first_ordinal
    }

    pub(crate) fn key(&self, row: usize) -> &[u8] {
        self.keys.full().get(row)
    }

    pub(crate) fn key_bytes(&self, row: usize) -> Bytes {
        self.keys.full().get_bytes(row)
    }

    /// Puts a row's key in the place of what `out` holds.
    pub(crate) fn copy_key(&self, row: usize, out: &mut Vec<u8>) {
        self.keys.copy(row, out);
    }

    /// One for each key part, the first with its table's prefix in front; `None` if it does not keep its keys so.
    pub(crate) fn key_columns(&self) -> Option<&[KeyColumn]> {
        match &*self.keys.coded {
            Coded::Parted(keys) => Some(&keys.columns),
            Coded::Front(_) => None,
        }
    }

    /// Puts the keys together, so that whoever asks for them need not.
    pub(crate) fn put_keys_together(&self) {
        self.keys.full();
    }

    /// The row of exactly this key. The first time it takes as long as hashing all keys: for blocks that stay in memory.
    pub(in crate::sstable) fn row_of(&self, key: &[u8], hash: KeyHash) -> Option<usize> {
        if self.is_excerpt() {
            return self.search(key).ok();
        }
        let keys = self.keys.full();
        match self.points.get_or_init(|| HashIndex::of(keys)) {
            Some(points) => points.find(keys, key, hash),
            None => self.search(key).ok(),
        }
    }

    /// What most cells of each row have in common. A scan of rows that need no judging does not ask for it.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(crate) fn versions(&self) -> Result<&Versions> {
        let slot = &self.versions;
        if let Some(versions) = slot.decoded.get() {
            return Ok(versions);
        }
        let versions = slot.decode(self.rows(), &(0..self.rows()), self.object.given).map_err(|d| self.damaged(d))?;
        Ok(slot.decoded.get_or_init(|| versions))
    }

    /// Whether a row may have a cell numbered above `seq`. It decodes no value of a column without exceptions.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(in crate::sstable) fn may_have_cells_above(&self, row: usize, seq: u64) -> Result<bool> {
        let own = self.versions()?.of(row);
        if own.1 > seq || self.overflow()?.is_some_and(|overflow| overflow.of_row(row).iter().any(|cell| cell.version(own).1 > seq)) {
            return Ok(true);
        }
        for slot in self.columns.iter().filter(|slot| slot.info.exceptions) {
            // The exceptions of a wide column are stored apart, with its values.
            if self.page(slot)?.is_none_or(|page| page.exception(row).is_some_and(|(_, own)| own > seq)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The block's columns in the order of family and qualifier; others are absent or in the overflow only.
    pub(crate) fn columns(&self) -> &[ColumnSlot] {
        &self.columns
    }

    fn slot(&self, place: u32) -> Option<&ColumnSlot> {
        self.columns.iter().find(|slot| slot.info.place == place)
    }

    /// A column's page; `None` if it has none here: it is absent, in the overflow only, or [wide](Self::wide).
    ///
    /// # Errors
    /// `Corrupt`.
    pub(crate) fn column(&self, place: u32) -> Result<Option<Arc<ColumnPage>>> {
        match self.slot(place) {
            Some(slot) => Ok(self.page(slot)?.cloned()),
            None => Ok(None),
        }
    }

    /// A slot's page; `None` if the column is wide.
    pub(crate) fn page<'a>(&self, slot: &'a ColumnSlot) -> Result<Option<&'a Arc<ColumnPage>>> {
        let Pages::Narrow { raw, decoded } = &slot.pages else { return Ok(None) };
        if let Some(page) = decoded.get() {
            return Ok(Some(page));
        }
        let page = self.decode_page(slot.info.place, raw)?;
        Ok(Some(decoded.get_or_init(|| page)))
    }

    fn decode_page(&self, place: u32, raw: &RawPage) -> Result<Arc<ColumnPage>> {
        let decode = || column::decode(raw, self.rows(), self.object.given).map_err(|d| self.damaged(d));
        let Some(cache) = self.page_cache.get() else { return decode().map(Arc::new) };
        // The header has several bytes for each column, so nothing else begins at this offset.
        let offset = self.offset + 1 + self.columns.iter().take_while(|slot| slot.info.place != place).count() as u64;
        if let Some(page) = cache.get(offset) {
            return Ok(page);
        }
        let mut page = decode()?;
        page.detach();
        let page = Arc::new(page);
        cache.put(offset, &page);
        Ok(page)
    }

    /// Shares the pages that it decodes with other copies of the block. It must not be cached afterwards, as it then holds the cache.
    pub(in crate::sstable) fn share_pages(&self, cache: Arc<dyn PageCache>) {
        self.page_cache.get_or_init(|| cache);
    }

    /// Where the pages of a wide column lie; empty if the column is not wide here.
    pub(crate) fn wide(&self, place: u32) -> &[WidePage] {
        self.slot(place).map_or(&[], ColumnSlot::wide)
    }

    /// Whether it holds only some rows of a stored block. Its offset is then that of the whole block.
    pub(crate) fn is_excerpt(&self) -> bool {
        self.bounds.is_none()
    }

    /// The exact statistics of a declared column. `None` if the column has no cell here or was not declared, and in an excerpt.
    pub(crate) fn value_bounds(&self, place: u32) -> Option<&ColumnBounds> {
        let bounds = self.bounds.as_deref()?;
        bounds.binary_search_by_key(&place, |column| column.place).ok().map(|at| &bounds[at])
    }

    /// Whether it may have overflow cells. Nothing is decoded.
    pub(crate) fn has_overflow(&self) -> bool {
        self.overflow.is_some()
    }

    /// Whether each overflow cell is known to be a plain value, and the only cell of its row in a dictionary column that has no page.
    pub(crate) fn overflow_is_sparse(&self) -> bool {
        self.sparse_overflow
    }

    /// Rows with overflow cells; `None` if there are none.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(crate) fn overflow(&self) -> Result<Option<&Overflow>> {
        let Some(slot) = &self.overflow else { return Ok(None) };
        if let Some(overflow) = slot.decoded.get() {
            return Ok(Some(overflow));
        }
        let overflow = overflow::decode(&slot.raw, slot.coding, self.rows()).map_err(|d| self.damaged(d))?;
        Ok(Some(slot.decoded.get_or_init(|| overflow)))
    }

    pub(in crate::sstable) fn damaged(&self, d: Damaged) -> common::Error {
        self.damaged.store(true, Ordering::Relaxed);
        self.object.damaged(self.offset, d.0)
    }

    /// Whether some page turned out damaged when it was asked for.
    pub(in crate::sstable) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Verifies the pages that are in the block, decoded or not.
    ///
    /// # Errors
    /// `Corrupt`.
    pub(in crate::sstable) fn verify(&self) -> Result<()> {
        let narrow = self.columns.iter().filter_map(|slot| match &slot.pages {
            Pages::Narrow { raw, .. } => Some(raw),
            Pages::Wide(_) => None,
        });
        let versions = [&self.versions.timestamps, &self.versions.seqs];
        let mut all = versions.into_iter().chain(narrow).chain(self.overflow.iter().map(|slot| &slot.raw));
        all.try_for_each(|raw| raw.head.verify(&raw.stored)).map_err(|d| self.damaged(d))
    }

    /// A [bare](Self::bare) copy whose checksums are verified once for all reads. `None` if the block is damaged.
    pub(in crate::sstable) fn verified(&self) -> Option<Self> {
        let mut copy = self.bare();
        let narrow = copy.columns.iter_mut().filter_map(|slot| match &mut slot.pages {
            Pages::Narrow { raw, .. } => Some(raw),
            Pages::Wide(_) => None,
        });
        let versions = [&mut copy.versions.timestamps, &mut copy.versions.seqs];
        let overflow = copy.overflow.iter_mut().map(|slot| &mut slot.raw);
        let is_intact = versions.into_iter().chain(narrow).chain(overflow).all(|raw| raw.verify_once().is_ok());
        (is_intact && !self.is_damaged()).then_some(copy)
    }

    /// Bytes in memory once everything is decoded.
    pub(crate) fn weight(&self) -> u64 {
        self.weight
    }

    /// The same while nothing is.
    pub(in crate::sstable) fn bare_weight(&self) -> u64 {
        self.bare_weight
    }

    /// The same block with nothing decoded. It shares the stored bytes, so it must not be an excerpt.
    pub(in crate::sstable) fn bare(&self) -> Self {
        let VersionsSlot { timestamps, seqs, .. } = &self.versions;
        Self {
            object: self.object.clone(),
            keys: self.keys.bare(),
            points: OnceLock::new(),
            row_reads: RowReads::default(),
            popularity: Popularity::default(),
            page_cache: OnceLock::new(),
            versions: VersionsSlot { timestamps: timestamps.clone(), seqs: seqs.clone(), decoded: OnceLock::new() },
            columns: self.columns.iter().map(ColumnSlot::bare).collect(),
            overflow: self.overflow.as_ref().map(|slot| OverflowSlot {
                raw: slot.raw.clone(),
                coding: slot.coding,
                decoded: OnceLock::new(),
            }),
            bounds: self.bounds.clone(),
            damaged: self.damaged.clone(),
            ..*self
        }
    }
}

impl ColumnSlot {
    fn bare(&self) -> Self {
        let pages = match &self.pages {
            Pages::Narrow { raw, .. } => Pages::Narrow { raw: raw.clone(), decoded: OnceLock::new() },
            Pages::Wide(pages) => Pages::Wide(pages.clone()),
        };
        Self { info: self.info, pages }
    }

    /// Where the pages of a wide column lie; empty if the column is not wide here.
    pub(crate) fn wide(&self) -> &[WidePage] {
        match &self.pages {
            Pages::Narrow { .. } => &[],
            Pages::Wide(pages) => pages,
        }
    }

    /// Where the page of a wide column lies that holds a row; `None` if the column is not wide here.
    pub(in crate::sstable) fn wide_of(&self, row: usize) -> Option<&WidePage> {
        let wide = self.wide();
        wide.get(wide.partition_point(|page| page.first_row <= row).checked_sub(1)?)
    }
}
