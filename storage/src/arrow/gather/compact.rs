//! Columns for [compact batches](common::row::compact): dictionaries and decimal units stay as their pages have them.

use super::{Piece, gather, nulls, numbers, other_type};
use crate::arrow::page::{Column, Form, internal};
use arrow_array::types::Decimal64Type;
use arrow_array::{Array, ArrayRef, DictionaryArray, UInt32Array};
use arrow_schema::{DECIMAL64_MAX_PRECISION, DataType};
use arrow_select::concat::concat;
use common::Result;
use foldhash::HashMap;
use std::sync::Arc;

/// A dictionary is kept if it has at least this many rows for each entry.
const MIN_ROWS_PER_ENTRY: usize = 2;

/// As [`gather`], but strings may come as a dictionary array, and decimals as a `Decimal64` array.
///
/// # Errors
/// As [`gather`].
pub(in crate::arrow) fn gather_compact(ty: &DataType, pieces: &[Piece<'_>], rows: usize) -> Result<ArrayRef> {
    let has_units = |piece: &Piece<'_>| matches!(piece.column.form, Form::Eights { .. } | Form::Absent);
    match ty {
        DataType::Decimal128(_, scale) if pieces.iter().all(has_units) => {
            let units = numbers::<Decimal64Type>(pieces, rows, |units| units)?;
            Ok(Arc::new(units.with_data_type(DataType::Decimal64(DECIMAL64_MAX_PRECISION, *scale))))
        }
        DataType::Utf8 | DataType::Binary if pieces.iter().any(Piece::is_dictionary) => {
            dictionary(pieces, rows)?.map_or_else(|| gather(ty, pieces, rows), Ok)
        }
        _ => gather(ty, pieces, rows),
    }
}

/// The concatenated entries of several pages.
#[derive(Default)]
struct Entries {
    arrays: Vec<ArrayRef>,
    count: usize,
    /// The position of the first entry of each dictionary, by the address of its column.
    added: HashMap<usize, usize>,
}

impl Entries {
    /// The position of the first entry of a piece. Each row of a piece without a dictionary becomes an entry.
    fn add(&mut self, piece: &Piece<'_>) -> Result<usize> {
        let (first, from, rows) = (self.count, piece.rows.start, piece.rows.len());
        let array: ArrayRef = match &piece.column.form {
            Form::Dict { entries, .. } => {
                let address = std::ptr::from_ref::<Column>(piece.column).addr();
                if let Some(known) = self.added.get(&address) {
                    return Ok(*known);
                }
                self.added.insert(address, first);
                entries.clone()
            }
            Form::Text(array) => Arc::new(array.slice(from, rows)),
            Form::Plain(array) => array.slice(from, rows),
            Form::Absent => return Ok(0),
            Form::Eights { .. } => return Err(other_type()),
        };
        self.count += array.len();
        self.arrays.push(array);
        Ok(first)
    }
}

/// `None` if the pieces have too many entries.
fn dictionary(pieces: &[Piece<'_>], rows: usize) -> Result<Option<ArrayRef>> {
    let (mut entries, mut all_codes) = (Entries::default(), Vec::<u32>::with_capacity(rows));
    for piece in pieces {
        let first = entries.add(piece)? as u32;
        if entries.count * MIN_ROWS_PER_ENTRY > rows {
            return Ok(None);
        }
        match &piece.column.form {
            Form::Dict { codes, .. } => all_codes.extend(codes.values()[piece.rows.clone()].iter().map(|code| first + code)),
            Form::Absent => all_codes.resize(all_codes.len() + piece.rows.len(), 0),
            _ => all_codes.extend(first..first + piece.rows.len() as u32),
        }
    }
    let arrays: Vec<&dyn Array> = entries.arrays.iter().map(AsRef::as_ref).collect();
    let (keys, values) = (UInt32Array::new(all_codes.into(), nulls(pieces, rows)), concat(&arrays).map_err(|e| internal(&e))?);
    Ok(Some(Arc::new(DictionaryArray::try_new(keys, values).map_err(|e| internal(&e))?)))
}
