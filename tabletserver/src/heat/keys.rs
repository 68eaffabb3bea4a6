//! Keys in telemetry: the leading parts that group rows, and ranges whose bounds have at most [`MAX_BOUND_BYTES`].

use bytes::Bytes;
use common::key::{KeyRange, prefix_end};
use common::schema::{KeyPart, KeySchema};
use common::value::ValueType;
use protocol::rpc::master::telemetry::MAX_BOUND_BYTES;

/// The conventional separator of the fields of a Bigtable row key.
const RAW_KEY_SEPARATOR: u8 = b'#';

/// Finds the prefix that the rows of one entity share, such as the `user_id` of a key `(user_id, at)`.
///
/// The prefix ends after the first key part that is neither hidden nor a time. In a table without key parts, it ends after the first
/// `#`.
#[derive(Debug)]
pub struct LeadingParts<'a> {
    schema: KeySchema<'a>,
    /// The bytes in front of the first part.
    marker: Vec<u8>,
    /// `None` if the prefix would be the whole key.
    parts: Option<&'a [KeyPart]>,
}

impl<'a> LeadingParts<'a> {
    /// The leading parts of keys of `schema`.
    pub fn new(schema: KeySchema<'a>) -> Self {
        let all = schema.parts();
        let last = all.iter().position(|part| !part.hidden && !matches!(part.codec.ty, ValueType::Timestamp | ValueType::Date));
        Self { schema, marker: schema.prefix(), parts: last.filter(|last| last + 1 < all.len()).map(|last| &all[..=last]) }
    }

    /// The prefix of `key`, if the table has such prefixes and `key` holds a whole one.
    pub fn prefix<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        if self.schema.parts().is_empty() {
            return key.iter().position(|byte| *byte == RAW_KEY_SEPARATOR).map(|at| &key[..=at]);
        }
        let (mut rest, mut scratch) = (key.strip_prefix(self.marker.as_slice())?, Vec::new());
        for part in self.parts? {
            part.codec.decode_ref(&mut rest, &mut scratch).ok()?;
        }
        Some(&key[..key.len() - rest.len()])
    }

    /// Whether a sampled key can be that of a visible row. The start of an empty range is sampled too, and may be any bytes.
    pub fn is_row_key(&self, key: &[u8]) -> bool {
        let unchecked = self.schema.parts().is_empty() || key.len() == MAX_BOUND_BYTES;
        !key.is_empty() && key.starts_with(&self.marker) && (unchecked || self.schema.decode(key).is_ok())
    }

    /// The row key or the prefix that all keys of `range` start with.
    pub fn common_key<'k>(&self, range: &'k KeyRange) -> Option<&'k [u8]> {
        let start: &[u8] = &range.start;
        let is_one_row = self.schema.decode(start).is_ok() && !start.is_empty() && KeyRange::prefix(start).covers(range);
        if is_one_row { Some(start) } else { self.prefix(start).filter(|prefix| KeyRange::prefix(prefix).covers(range)) }
    }
}

/// The first [`MAX_BOUND_BYTES`] of `key`.
pub fn truncate(key: &[u8]) -> &[u8] {
    &key[..key.len().min(MAX_BOUND_BYTES)]
}

/// The range of the rows that a sampled key stands for. A key of the maximum length may be truncated, and is then a prefix.
pub fn row_range(key: &[u8]) -> KeyRange {
    if key.len() < MAX_BOUND_BYTES { KeyRange::single(key) } else { KeyRange::prefix(key) }
}

/// A copy of `range` with long bounds rounded inwards. If nothing would remain, it is the range of the prefix that both bounds share.
pub fn shorten(range: &KeyRange) -> KeyRange {
    let first = truncate(&range.start);
    let start = if first.len() == range.start.len() { Some(Bytes::copy_from_slice(first)) } else { prefix_end(first) };
    let end = range.end.as_ref().map(|end| Bytes::copy_from_slice(truncate(end)));
    start.map(|start| KeyRange { start, end }).filter(|inner| !inner.is_empty()).unwrap_or_else(|| KeyRange::prefix(first))
}

/// The smallest range that covers both.
pub fn hull(a: KeyRange, b: KeyRange) -> KeyRange {
    KeyRange { start: a.start.min(b.start), end: a.end.zip(b.end).map(|(a, b)| a.max(b)) }
}
