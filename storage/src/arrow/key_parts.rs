//! The key parts of a block's rows as arrays.

use super::page::{Form, Rows};
use super::projection::Projection;
use super::value::{behind_prefix, wrong};
use crate::event_time::EventTimes;
use crate::sstable::{ColumnarBlock, KeyColumn};
use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMicrosecondType;
use arrow_array::{ArrayRef, UInt32Array};
use arrow_buffer::BooleanBuffer;
use arrow_schema::DataType;
use arrow_select::take::take;
use common::Result;
use common::key::{KeyError, PartCodec};
use common::predicate::test_each;
use common::time::Micros;

/// If fewer than 1/n of the rows are selected, each is looked up separately. Otherwise the whole range is decoded.
const SPARSE_ROWS_DIVISOR: usize = 8;

/// By part, as far as `wanted` goes: the values of these rows where it says so.
///
/// # Errors
/// `Corrupt`, naming table, key part and key.
pub(super) fn key_parts(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Result<Vec<Option<Form>>> {
    let Some(last) = wanted.iter().rposition(|wanted| *wanted) else { return Ok(Vec::new()) };
    let wanted = &wanted[..=last];
    of_columns(projection, block, rows, wanted).map_or_else(|| of_full_keys(projection, block, rows, wanted), Ok)
}

/// Inclusive bounds of an integer, time or date part in all rows of a block, which then has no null there. Nothing is decoded.
pub(super) fn part_limits(projection: &Projection, block: &ColumnarBlock, at: usize) -> Option<(i64, i64)> {
    let parts = &projection.table().key;
    let (codec, columns) = (parts[at].codec, block.key_columns().filter(|columns| columns.len() == parts.len())?);
    let (first, last) = columns[at].word_limits().filter(|_| codec.is_word())?;
    let (lowest, highest) = if codec.descending { (!last, !first) } else { (first, last) };
    Some((lowest.cast_signed() ^ i64::MIN, highest.cast_signed() ^ i64::MIN))
}

/// Which rows of a block [pass](EventTimes::passes) for their event times.
pub(super) fn within(times: &EventTimes, block: &ColumnarBlock) -> BooleanBuffer {
    let ((at, codec), rows) = (times.part(), block.rows());
    let part = block.key_columns().and_then(|columns| numbers(columns.get(at)?, codec, &Rows::Range(0..rows)));
    match part.as_ref().and_then(|part| part.as_primitive_opt::<TimestampMicrosecondType>()) {
        Some(instants) => test_each(instants.values(), |time| times.wanted.contains(Micros(time))),
        None => BooleanBuffer::collect_bool(rows, |row| times.passes(block.key(row))),
    }
}

/// Without putting keys together; `None` if the block does not keep their parts apart, or something is wrong: full keys then say what.
fn of_columns(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Option<Vec<Option<Form>>> {
    let parts = &projection.table().key;
    let columns = block.key_columns().filter(|columns| columns.len() == parts.len())?;
    let form = |at: usize| {
        let (column, codec, prefix) = (&columns[at], parts[at].codec, if at == 0 { projection.key_prefix.len() } else { 0 });
        numbers(column, codec, rows).map(Form::Plain).or_else(|| of_entries(column, (prefix, codec), rows))
    };
    wanted.iter().enumerate().map(|(at, wanted)| if *wanted { form(at).map(Some) } else { Some(None) }).collect()
}

/// `None` for other types, and where some row of the block has null.
fn numbers(column: &KeyColumn, codec: PartCodec, rows: &Rows) -> Option<ArrayRef> {
    let span = codec.is_word().then(|| rows.span())?;
    codec.decode_words(match rows {
        Rows::List(list) if list.len() * SPARSE_ROWS_DIVISOR < span.len() => column.words_at(list.values())?,
        _ => rows.of_span(column.words_in(&span)?),
    })
}

/// Decodes each entry once; texts that rows share stay a dictionary.
fn of_entries(column: &KeyColumn, part: (usize, PartCodec), rows: &Rows) -> Option<Form> {
    let (span, entries) = (rows.span(), column.entries_of(&rows.span()));
    if rows.len() <= entries.len() {
        return decode(column, part, rows.iter().map(|row| column.entry_of(row))).map(Form::Plain);
    }
    let codes = UInt32Array::from(rows.of_span(column.spread(&span, (0..entries.len() as u32).collect())));
    let entries = decode(column, part, entries)?;
    if matches!(entries.data_type(), DataType::Utf8 | DataType::Binary) && entries.null_count() == 0 {
        return Some(Form::Dict { entries, codes });
    }
    take(&entries, &codes, None).ok().map(Form::Plain)
}

fn decode(column: &KeyColumn, (prefix, codec): (usize, PartCodec), entries: impl Iterator<Item = usize>) -> Option<ArrayRef> {
    let (mut data, mut offsets) = (Vec::new(), vec![0]);
    offsets.extend(entries.map(|entry| {
        column.put(entry, &mut data);
        data.len()
    }));
    let mut parts = offsets.array_windows().map(|[from, to]| data.get(from + prefix..*to)).collect::<Option<Vec<_>>>()?;
    codec.decode_array(&mut parts).ok()
}

fn of_full_keys(projection: &Projection, block: &ColumnarBlock, rows: &Rows, wanted: &[bool]) -> Result<Vec<Option<Form>>> {
    let (table, mut rest) = (projection.table(), Vec::with_capacity(rows.len()));
    rows.each(|row| behind_prefix(table, block.key(row), &projection.key_prefix).map(|key| rest.push(key)))?;
    let mut arrays = Vec::with_capacity(wanted.len());
    for (part, wanted) in table.key.iter().zip(wanted) {
        let read = if *wanted { part.codec.decode_array(&mut rest).map(Some) } else { part.codec.skip_all(&mut rest).map(|()| None) };
        arrays.push(read.map_err(|(i, e): KeyError| wrong(table, &part.name, block.key(rows.at(i)), &e))?.map(Form::Plain));
    }
    Ok(arrays)
}
