//! Borrowed key ranges, ordered across tables.

use common::ids::TableId;

/// A position in the key space of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Edge<'a> {
    /// Just before this key.
    Key(&'a [u8]),
    /// After all keys.
    End,
}

impl Edge<'_> {
    /// A copy of the key, or `None` at the end of the table.
    pub(super) fn to_key(self) -> Option<Box<[u8]>> {
        match self {
            Self::Key(key) => Some(Box::from(key)),
            Self::End => None,
        }
    }
}

/// A half-open key range of one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span<'a> {
    pub(super) table: TableId,
    pub(super) start: Edge<'a>,
    pub(super) end: Edge<'a>,
}

impl<'a> Span<'a> {
    pub(super) fn new(table: TableId, start: &'a [u8], end: Option<&'a [u8]>) -> Self {
        Self { table, start: Edge::Key(start), end: end.map_or(Edge::End, Edge::Key) }
    }

    pub(super) fn whole(table: TableId) -> Self {
        Self::new(table, &[], None)
    }

    pub(super) fn is_empty(self) -> bool {
        self.start >= self.end
    }

    pub(super) fn contains(self, other: Self) -> bool {
        self.table == other.table && self.start <= other.start && other.end <= self.end
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.table == other.table && self.start < other.end && other.start < self.end
    }
}

/// The first key after all keys that start with `prefix`, or `None` if there is no such key.
pub(super) fn prefix_end(prefix: &[u8]) -> Option<Box<[u8]>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end: Box<[u8]> = Box::from(&prefix[..=last]);
    end[last] += 1;
    Some(end)
}
