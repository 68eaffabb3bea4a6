//! Range conversion: the API's open and closed bounds become half-open ranges.

use crate::v2::column_range::{EndQualifier, StartQualifier};
use crate::v2::row_range::{EndKey, StartKey};
use crate::v2::value_range::{EndValue, StartValue};
use crate::v2::{ColumnRange, RowRange, RowSet, TimestampRange, ValueRange};
use bytes::Bytes;
use common::key::KeyRange;
use common::time::{Micros, TimeRange};
use common::{Error, Result};

/// The next byte string in order.
fn successor(bytes: &[u8]) -> Bytes {
    [bytes, &[0]].concat().into()
}

/// The ranges of a row set. An empty set is the whole table.
pub fn of_row_set(set: RowSet) -> Result<Vec<KeyRange>> {
    if set.row_keys.is_empty() && set.row_ranges.is_empty() {
        return Ok(vec![KeyRange::ALL]);
    }
    if set.row_keys.iter().any(Bytes::is_empty) {
        return Err(empty_key());
    }
    let keys = set.row_keys.into_iter().map(|key| Ok(KeyRange { end: Some(successor(&key)), start: key }));
    keys.chain(set.row_ranges.iter().map(of_rows)).collect()
}

/// Clients look for this text.
pub fn empty_key() -> Error {
    Error::invalid("Row keys must be non-empty")
}

/// The end key as the client wrote it. It is empty for an unbounded range.
pub fn end_key(range: &RowRange) -> Bytes {
    range.end_key.as_ref().map(|(EndKey::EndKeyOpen(key) | EndKey::EndKeyClosed(key))| key.clone()).unwrap_or_default()
}

pub fn of_rows(range: &RowRange) -> Result<KeyRange> {
    let (first, start) = match &range.start_key {
        Some(StartKey::StartKeyClosed(key)) => (&key[..], key.clone()),
        Some(StartKey::StartKeyOpen(key)) => (&key[..], successor(key)),
        None => Default::default(),
    };
    let last = end_key(range);
    if last.is_empty() {
        return Ok(KeyRange { start, end: None });
    }
    if first > &last[..] {
        let (first, last) = (first.escape_ascii(), last.escape_ascii());
        return Err(Error::invalid(format!("row range from '{first}' to '{last}': start_key must be less than end_key")));
    }
    let is_closed = matches!(range.end_key, Some(EndKey::EndKeyClosed(_)));
    Ok(KeyRange { start, end: Some(if is_closed { successor(&last) } else { last }) })
}

pub fn of_qualifiers(range: ColumnRange) -> KeyRange {
    let start = range.start_qualifier.map(|start| match start {
        StartQualifier::StartQualifierClosed(bytes) => bytes,
        StartQualifier::StartQualifierOpen(bytes) => successor(&bytes),
    });
    let end = range.end_qualifier.map(|end| match end {
        EndQualifier::EndQualifierClosed(bytes) => successor(&bytes),
        EndQualifier::EndQualifierOpen(bytes) => bytes,
    });
    KeyRange { start: start.unwrap_or_default(), end }
}

pub fn of_values(range: ValueRange) -> KeyRange {
    let start = range.start_value.map(|start| match start {
        StartValue::StartValueClosed(bytes) => bytes,
        StartValue::StartValueOpen(bytes) => successor(&bytes),
    });
    let end = range.end_value.map(|end| match end {
        EndValue::EndValueClosed(bytes) => successor(&bytes),
        EndValue::EndValueOpen(bytes) => bytes,
    });
    KeyRange { start: start.unwrap_or_default(), end }
}

/// Zero at either end means no bound.
pub fn of_timestamps(TimestampRange { start_timestamp_micros: start, end_timestamp_micros: end }: TimestampRange) -> TimeRange {
    TimeRange { start: if start == 0 { Micros::MIN } else { Micros(start) }, end: if end == 0 { Micros::MAX } else { Micros(end) } }
}
