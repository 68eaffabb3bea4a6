//! The key parts of a block's rows as arrays.

use super::page::Rows;
use super::projection::Projection;
use super::value::{behind_prefix, wrong};
use crate::sstable::ColumnarBlock;
use arrow_array::ArrayRef;
use common::Result;
use common::key::KeyError;

/// By part, as far as `wanted` goes: the values of these rows where it says so.
///
/// # Errors
/// `Corrupt`, naming table, key part and key.
pub(super) fn key_parts(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Result<Vec<Option<ArrayRef>>> {
    let wanted = &wanted[..wanted.iter().rposition(|wanted| *wanted).map_or(0, |last| last + 1)];
    at_fixed_places(projection, block, rows, wanted).map_or_else(|| of_full_keys(projection, block, rows, wanted), Ok)
}

/// Numbers that lie behind nothing but numbers are read as the block has them, without putting keys together; `None` if that cannot be.
fn at_fixed_places(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Option<Vec<Option<ArrayRef>>> {
    let parts = projection.table().key.iter().zip(wanted);
    if !parts.clone().all(|(part, _)| part.codec.is_word()) {
        return None;
    }
    let mut arrays = Vec::with_capacity(wanted.len());
    for ((part, wanted), offset) in parts.zip((projection.key_prefix.len()..).step_by(size_of::<u64>())) {
        arrays.push(if *wanted { Some(rows.of(&part.codec.decode_words(block.key_words(offset)?)?).ok()?) } else { None });
    }
    Some(arrays)
}

fn of_full_keys(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Result<Vec<Option<ArrayRef>>> {
    let (table, mut rest) = (projection.table(), Vec::with_capacity(rows.len()));
    rows.each(|row| behind_prefix(table, block.key(row), &projection.key_prefix).map(|key| rest.push(key)))?;
    let mut arrays = Vec::with_capacity(wanted.len());
    for (part, wanted) in table.key.iter().zip(wanted) {
        let read = if *wanted { part.codec.decode_array(&mut rest).map(Some) } else { part.codec.skip_all(&mut rest).map(|()| None) };
        arrays.push(read.map_err(|(i, e): KeyError| wrong(table, &part.name, block.key(rows.at(i)), &e))?);
    }
    Ok(arrays)
}
