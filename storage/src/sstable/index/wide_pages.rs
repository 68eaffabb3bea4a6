//! Wide page index: maps the keys of a block to the pages of its wide columns, so that a read fetches them together with the block.
//!
//! It only selects the bytes to fetch early. The block's header still decides which page holds a row.
//!
//! ```text
//! columns, each: place × 2 + (1 if every row has a cell and none is an exception) varint
//!                bytes from its first page to the block varint · pages varint
//!                pages, each: stored bytes varint · but for the first: separator
//! separator:     bytes shared with the block's first key varint · length varint · the rest
//! ```
//!
//! A separator is above the last key of the page before, and at most the first key of its own page.

use crate::codec::{Damaged, Input, Result, put_bytes, put_u64};
use bytes::Bytes;
use common::key::KeyRange;
use std::ops::Range;

/// A larger index is left out. Its block has so many pages that a second round of reads matters little.
const MAX_BYTES: usize = 1 << 10;

/// A wide column of a block. Its pages are adjacent.
pub(in crate::sstable) struct IndexedColumn<'a> {
    pub(in crate::sstable) place: u32,
    /// Every row has a cell, and none is an exception.
    pub(in crate::sstable) is_regular: bool,
    /// Bytes from its first page to the block.
    pub(in crate::sstable) distance: u64,
    pub(in crate::sstable) pages: Vec<IndexedPage<'a>>,
}

pub(in crate::sstable) struct IndexedPage<'a> {
    pub(in crate::sstable) stored: u32,
    /// The last key of the page before and its own first key. `None` for the first page.
    pub(in crate::sstable) keys: Option<(&'a [u8], &'a [u8])>,
}

/// The index of a block that begins with `first_key`.
pub(in crate::sstable) fn encode(first_key: &[u8], columns: &[IndexedColumn<'_>]) -> Bytes {
    let common = |a: &[u8], b: &[u8]| a.iter().zip(b).take_while(|(a, b)| a == b).count();
    let mut out = Vec::new();
    for column in columns {
        put_u64(&mut out, u64::from(column.place) * 2 + u64::from(column.is_regular));
        put_u64(&mut out, column.distance);
        put_u64(&mut out, column.pages.len() as u64);
        for page in &column.pages {
            put_u64(&mut out, u64::from(page.stored));
            if let Some((before, key)) = page.keys {
                let separator = &key[..key.len().min(common(before, key) + 1)];
                let shared = common(first_key, separator);
                put_u64(&mut out, shared as u64);
                put_bytes(&mut out, &separator[shared..]);
            }
        }
    }
    if out.len() <= MAX_BYTES { out.into() } else { Bytes::new() }
}

/// The bytes of the object that hold these keys, for each column that is `wanted` by its place and regularity.
///
/// The block begins with `first_key` and lies at `offset`. The ranges rise, and end before it.
pub(in crate::sstable) fn locate(
    (index, first_key, offset): (&Bytes, &[u8], u64),
    keys: &KeyRange,
    wanted: impl Fn(u32, bool) -> bool,
) -> Result<Vec<Range<u64>>> {
    let misfit = Damaged("a wide page index does not fit its block");
    let (mut input, mut separator, mut out) = (Input::new(index, 0, index.len()), Vec::new(), Vec::new());
    while !input.is_done() {
        let column = input.u32()?;
        let mut at = offset.checked_sub(input.u64()?).ok_or(misfit)?;
        let mut found = at..at;
        for page in 0..input.u32()? {
            let end = at.checked_add(u64::from(input.u32()?)).filter(|end| *end <= offset).ok_or(misfit)?;
            separator.clear();
            if page > 0 {
                separator.extend_from_slice(first_key.get(..input.u32()? as usize).ok_or(misfit)?);
                let (from, to) = input.span()?;
                separator.extend_from_slice(&index[from..to]);
            }
            if separator[..] <= keys.start[..] {
                found = at..end;
            } else if keys.end.as_ref().is_none_or(|limit| separator[..] < limit[..]) {
                found.end = end;
            }
            at = end;
        }
        if !found.is_empty() && wanted(column / 2, column % 2 == 1) {
            out.push(found);
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block at offset 1000 with two columns. The first has pages for the keys up to `ab`, up to `b1`, and the rest.
    fn located(keys: &KeyRange, wanted: impl Fn(u32, bool) -> bool) -> Vec<(u64, u64)> {
        let page = |stored, keys: Option<(&'static str, &'static str)>| IndexedPage {
            stored,
            keys: keys.map(|(a, b)| (a.as_bytes(), b.as_bytes())),
        };
        let pages = vec![page(10, None), page(20, Some(("ab", "acx"))), page(30, Some(("b1", "b10")))];
        let first = IndexedColumn { place: 4, is_regular: true, distance: 900, pages };
        let second = IndexedColumn { place: 2, is_regular: false, distance: 500, pages: vec![page(70, None)] };
        let ranges = locate((&encode(b"aa", &[first, second]), b"aa".as_slice(), 1000), keys, wanted).unwrap();
        ranges.into_iter().map(|range| (range.start, range.end)).collect()
    }

    #[test]
    fn keys_lead_to_their_pages() {
        for (key, page) in [("aa", (100, 110)), ("ab", (100, 110)), ("acx", (110, 130)), ("b1", (110, 130)), ("b10", (130, 160))] {
            assert_eq!(located(&KeyRange::single(key.as_bytes()), |_, _| true), [page, (500, 570)], "{key}");
        }
        assert_eq!(located(&KeyRange::prefix(b"a"), |place, _| place == 4), [(100, 130)]);
        assert_eq!(located(&KeyRange::ALL, |_, is_regular| is_regular), [(100, 160)]);
    }
}
