//! The filter tree.

use super::pattern::Pattern;
use crate::key::KeyRange;
use crate::time::TimeRange;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A filter of a row's cells. RPCs carry it in bincode, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Filter {
    /// All cells.
    PassAll,
    /// No cell.
    BlockAll,
    /// The output of each filter is the input of the next.
    Chain(Vec<Filter>),
    /// The outputs of all filters, sorted together. Duplicates stay.
    Interleave(Vec<Filter>),
    /// One of two filters, applied to the input.
    Condition {
        /// Holds if it outputs a cell.
        predicate: Box<Filter>,
        /// Applied if the predicate holds.
        then: Box<Filter>,
        /// Applied if it does not.
        otherwise: Box<Filter>,
    },
    /// Moves its input to the final output, past all enclosing filters.
    Sink,
    /// Rows whose key matches.
    RowKey(Pattern),
    /// Random rows, with this probability in units of 2^-64.
    Sample(u64),
    /// Cells whose family name matches.
    Family(Pattern),
    /// Cells whose qualifier matches.
    Qualifier(Pattern),
    /// Cells of one family whose qualifier is in a range.
    ColumnRange(String, KeyRange),
    /// Cells whose timestamp is in a range.
    Timestamps(TimeRange),
    /// Cells whose value matches.
    Value(Pattern),
    /// Cells whose value is in a range.
    ValueRange(KeyRange),
    /// Cells whose value has the length of this mask, and all of its bits.
    ValueBitmask(Bytes),
    /// All but the first cells of the row.
    RowOffset(u32),
    /// The first cells of the row.
    RowLimit(u32),
    /// The first cells of each column.
    ColumnLimit(u32),
    /// Empties the values.
    StripValue,
    /// Sets the label.
    Label(Bytes),
}

impl Filter {
    /// The number of nodes that pass `test`, including this one.
    pub fn count(&self, test: fn(&Self) -> bool) -> usize {
        let nested = match self {
            Self::Chain(list) | Self::Interleave(list) => list.iter().map(|filter| filter.count(test)).sum(),
            Self::Condition { predicate, then, otherwise } => predicate.count(test) + then.count(test) + otherwise.count(test),
            _ => 0,
        };
        nested + usize::from(test(self))
    }
}
