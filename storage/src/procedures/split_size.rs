//! Split threshold: the size at which a tablet is split, from the number of tablets in its table.

use crate::slice::is_by_entity;
use common::schema::Table;
use common::value::ValueType;

/// Few tablets split early: a table's first tablet at this size, and each of n at n² times that.
const FIRST_SPLIT_BYTES: u64 = 256 << 20;
const DEFAULT_SPLIT_BYTES: u64 = 8 << 30;
/// Every tablet of a table by entity flushes and has every time slice, so both costs grow with their number. Above this many tablets,
/// the threshold grows with the square of that number.
const GROWTH_FROM_TABLETS: u64 = 128;
/// It is reached at 1,024 tablets, and bounds the work of an erasure or a major compaction.
const MAX_SPLIT_BYTES: u64 = 512 << 30;

/// The bytes above which one of the `tablets` of a table is split. A `limit` replaces the default and its growth.
#[must_use]
pub fn split_bytes(table: &Table, tablets: u64, limit: Option<u64>) -> u64 {
    let square = tablets.saturating_mul(tablets);
    let grown = if has_entity_key(table) { (DEFAULT_SPLIT_BYTES / GROWTH_FROM_TABLETS.pow(2)).saturating_mul(square) } else { 0 };
    FIRST_SPLIT_BYTES.saturating_mul(square).min(limit.unwrap_or(grown.clamp(DEFAULT_SPLIT_BYTES, MAX_SPLIT_BYTES)))
}

/// Whether its key is like `(user_id, at)`. Its writes reach all tablets whether or not it declares a time column.
fn has_entity_key(table: &Table) -> bool {
    let first_time = table.key.iter().position(|part| matches!(part.codec.ty, ValueType::Timestamp | ValueType::Date));
    is_by_entity(table) || (table.time_column.is_none() && first_time.is_some_and(|part| part > 0))
}
