//! The header of a columnar block: what pages it has, and where they lie.
//!
//! ```text
//! length of the header u32 LE, its CRC32C u32 LE
//! rows varint, first ordinal varint
//! heads of the pages of keys, timestamps, seqs
//! columns varint, each: place varint, flags u8 (1 dense, 2 with exceptions, 4 wide, 8 FSST), with FSST the decoded bytes of its
//!     strings varint, then its page's head, or for a wide one: pages varint, each: rows varint, bytes from it to the block varint, head
//! flags u8 (1 the head of the overflow follows, 2 keys lie part by part, 4 the overflow lies field by field, 8 it is sparse)
//! the head of the overflow · if that lies field by field, its cells varint
//! pages: keys, timestamps, seqs, each column that is not wide, overflow
//! ```

use super::super::index::IndexEntry;
use super::super::layout::MAX_BLOCK_ROWS;
use super::super::page::{PageHead, RawPage};
use super::Object;
use super::columnar::{ColumnInfo, ColumnSlot, ColumnarBlock, OverflowSlot, Pages, RowReads, WidePage};
use super::hash_index::MAX_BYTES_PER_ROW as POINT_BYTES;
use super::keys::{BlockKeys, KeyCoding};
use super::overflow::{OverflowCell, OverflowCoding};
use super::popularity::Popularity;
use super::versions::VersionsSlot;
use crate::codec::{Damaged, Input, Result, put_u64};
use bytes::Bytes;
use std::sync::{Arc, OnceLock};

pub(super) const HEADER_BYTES: usize = 8;
const DENSE: u8 = 1;
const EXCEPTIONS: u8 = 2;
const WIDE: u8 = 4;
const FSST: u8 = 8;
/// Flags of the block itself.
const OVERFLOW: u8 = 1;
const PARTED: u8 = 2;
const OVERFLOW_BY_FIELD: u8 = 4;
const SPARSE_OVERFLOW: u8 = 8;

/// A page of a wide column that is written already.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) struct WideRun {
    pub(in crate::sstable) rows: usize,
    pub(in crate::sstable) offset: u64,
    pub(in crate::sstable) head: PageHead,
}

/// A column as a header says it.
pub(in crate::sstable) struct HeaderColumn<'a> {
    pub(in crate::sstable) info: ColumnInfo,
    /// The bytes of its FSST strings when they are decoded.
    pub(in crate::sstable) expanded: usize,
    pub(in crate::sstable) pages: HeaderPages<'a>,
}

/// An overflow page as a header says it.
#[derive(Clone, Copy, Debug)]
pub(in crate::sstable) struct HeaderOverflow {
    pub(in crate::sstable) head: PageHead,
    pub(in crate::sstable) coding: OverflowCoding,
    pub(in crate::sstable) cells: usize,
    /// See [`ColumnarBlock::overflow_is_sparse`].
    pub(in crate::sstable) sparse: bool,
}

impl HeaderOverflow {
    fn flags(self) -> u8 {
        OVERFLOW | (u8::from(self.coding == OverflowCoding::ByField) * OVERFLOW_BY_FIELD) | (u8::from(self.sparse) * SPARSE_OVERFLOW)
    }
}

pub(in crate::sstable) enum HeaderPages<'a> {
    Narrow(PageHead),
    Wide(&'a [WideRun]),
}

pub(in crate::sstable) struct Header<'a> {
    pub(in crate::sstable) rows: usize,
    pub(in crate::sstable) first_ordinal: u64,
    pub(in crate::sstable) key_coding: KeyCoding,
    /// Keys, timestamps, seqs.
    pub(in crate::sstable) rows_pages: [PageHead; 3],
    pub(in crate::sstable) columns: Vec<HeaderColumn<'a>>,
    pub(in crate::sstable) overflow: Option<HeaderOverflow>,
}

impl Header<'_> {
    /// The header of a block at `offset`, its pages to follow.
    pub(in crate::sstable) fn encode(&self, offset: u64) -> Vec<u8> {
        let mut out = vec![0; HEADER_BYTES];
        put_u64(&mut out, self.rows as u64);
        put_u64(&mut out, self.first_ordinal);
        self.rows_pages.iter().for_each(|head| head.put(&mut out));
        put_u64(&mut out, self.columns.len() as u64);
        for HeaderColumn { info, expanded, pages } in &self.columns {
            put_u64(&mut out, u64::from(info.place));
            let wide = if matches!(pages, HeaderPages::Wide(_)) { WIDE } else { 0 };
            out.push((u8::from(info.dense) * DENSE) | (u8::from(info.exceptions) * EXCEPTIONS) | wide | (u8::from(*expanded > 0) * FSST));
            if *expanded > 0 {
                put_u64(&mut out, *expanded as u64);
            }
            match pages {
                HeaderPages::Narrow(head) => head.put(&mut out),
                HeaderPages::Wide(runs) => put_runs(runs, offset, &mut out),
            }
        }
        out.push(self.overflow.map_or(0, HeaderOverflow::flags) | (u8::from(self.key_coding == KeyCoding::Parted) * PARTED));
        if let Some(overflow) = self.overflow {
            overflow.head.put(&mut out);
            if overflow.coding == OverflowCoding::ByField {
                put_u64(&mut out, overflow.cells as u64);
            }
        }
        let length = (out.len() - HEADER_BYTES) as u32;
        out[..4].copy_from_slice(&length.to_le_bytes());
        let crc = checksum(&out);
        out[4..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        out
    }
}

fn put_runs(runs: &[WideRun], offset: u64, out: &mut Vec<u8>) {
    put_u64(out, runs.len() as u64);
    for run in runs {
        put_u64(out, run.rows as u64);
        put_u64(out, offset - run.offset);
        run.head.put(out);
    }
}

fn checksum(header: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..4]), &header[HEADER_BYTES..])
}

/// Reads a block; all but its keys is decoded when asked for.
pub(in crate::sstable) fn parse(object: &Arc<Object>, entry: &IndexEntry, bytes: &Bytes) -> Result<ColumnarBlock> {
    let offset = entry.offset;
    let u32_at = |at: usize| bytes.get(at..at + 4).map(|b| u32::from_le_bytes([b[0], b[1], b[2], b[3]]));
    let length = u32_at(0).ok_or(Damaged("a block is cut short"))? as usize;
    let end = HEADER_BYTES.saturating_add(length);
    if bytes.len() < end || u32_at(4) != Some(checksum(&bytes[..end])) {
        return Err(Damaged("the checksum of a block's header does not match"));
    }
    let mut parser = Parser { input: Input::new(bytes, HEADER_BYTES, end), bytes, page_at: end, offset, weight: bytes.len() as u64 };
    parser.block(object, entry)
}

struct Parser<'a> {
    input: Input<'a>,
    bytes: &'a Bytes,
    /// Where the next page begins.
    page_at: usize,
    offset: u64,
    weight: u64,
}

impl Parser<'_> {
    fn block(&mut self, object: &Arc<Object>, entry: &IndexEntry) -> Result<ColumnarBlock> {
        let rows = self.input.u64()? as usize;
        let first_ordinal = self.input.u64()?;
        if rows > MAX_BLOCK_ROWS {
            return Err(Damaged("a block of too many rows"));
        }
        let (keys, timestamps, seqs) = (self.page()?, self.page()?, self.page()?);
        let count = self.input.u64()? as usize;
        let mut columns = Vec::with_capacity(count.min(self.input.left()));
        for _ in 0..count {
            columns.push(self.column(rows)?);
        }
        let flags = self.input.u8()?;
        let coding = if flags & OVERFLOW_BY_FIELD == 0 { OverflowCoding::ByCell } else { OverflowCoding::ByField };
        let overflow = match flags & OVERFLOW {
            0 => None,
            _ => Some(self.overflow(coding)?),
        };
        if self.page_at != self.bytes.len() || !self.input.is_done() {
            return Err(Damaged("the pages of a block do not add up to its length"));
        }
        let unpacked = if keys.head.stored < keys.head.length { keys.head.length as usize } else { 0 };
        let keys = BlockKeys::decode(if flags & PARTED == 0 { KeyCoding::Front } else { KeyCoding::Parted }, &keys.open()?, rows)?;
        let parsed = keys.weight() + size_of::<ColumnarBlock>() + size_of_val(columns.as_slice());
        let weight = self.weight + (parsed + rows * (16 + POINT_BYTES) + keys.full_weight()) as u64;
        let bare_weight = self.bytes.len() + unpacked + parsed;
        Ok(ColumnarBlock {
            object: object.clone(),
            offset: self.offset,
            first_ordinal,
            keys,
            points: OnceLock::new(),
            row_reads: RowReads::default(),
            popularity: Popularity::default(),
            page_cache: OnceLock::new(),
            versions: VersionsSlot { timestamps, seqs, decoded: OnceLock::new() },
            columns,
            overflow,
            sparse_overflow: flags & SPARSE_OVERFLOW != 0,
            bounds: Some(entry.values.clone()),
            weight,
            bare_weight: bare_weight as u64,
            damaged: Arc::default(),
        })
    }

    fn page(&mut self) -> Result<RawPage> {
        let head = PageHead::read(&mut self.input)?;
        let to = self.page_at.checked_add(head.stored as usize).filter(|to| *to <= self.bytes.len());
        let to = to.ok_or(Damaged("a page extends past the end of its block"))?;
        let stored = self.bytes.slice(self.page_at..to);
        self.page_at = to;
        self.weight += u64::from(head.length);
        Ok(RawPage { head, stored })
    }

    fn overflow(&mut self, coding: OverflowCoding) -> Result<OverflowSlot> {
        let raw = self.page()?;
        if coding == OverflowCoding::ByField {
            // Its cells may take no stored bytes at all, so the length of the page says nothing about their memory.
            self.weight += u64::from(self.input.u32()?) * size_of::<OverflowCell>() as u64;
        }
        Ok(OverflowSlot { raw, coding, decoded: OnceLock::new() })
    }

    fn column(&mut self, rows: usize) -> Result<ColumnSlot> {
        let place = self.input.u32()?;
        let flags = self.input.u8()?;
        let info = ColumnInfo { place, dense: flags & DENSE != 0, exceptions: flags & EXCEPTIONS != 0 };
        if flags & FSST != 0 {
            self.weight += u64::from(self.input.u32()?);
        }
        if flags & WIDE != 0 {
            return Ok(ColumnSlot { info, pages: Pages::Wide(self.wide(rows)?) });
        }
        self.weight += 8 * rows as u64;
        Ok(ColumnSlot { info, pages: Pages::Narrow { raw: self.page()?, decoded: OnceLock::new() } })
    }

    fn wide(&mut self, rows: usize) -> Result<Vec<WidePage>> {
        let count = self.input.u64()? as usize;
        let mut pages = Vec::with_capacity(count.min(rows));
        let mut first_row = 0;
        for _ in 0..count {
            let of_page = self.input.u64()? as usize;
            let offset = self.offset.checked_sub(self.input.u64()?).ok_or(Damaged("a wide page before the object's start"))?;
            let head = PageHead::read(&mut self.input)?;
            if of_page == 0 || of_page > rows - first_row {
                return Err(Damaged("wide pages do not fit their block's rows"));
            }
            pages.push(WidePage { first_row, rows: of_page, offset, head });
            first_row += of_page;
        }
        if first_row == rows { Ok(pages) } else { Err(Damaged("wide pages do not fit their block's rows")) }
    }
}
