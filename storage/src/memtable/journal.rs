//! The journal of a memtable: its write batches and range deletes in seq order, from which read replicas copy it.
//!
//! An entry references the buffer that the memtable holds anyway, so the journal takes 24 bytes for each batch.

use crate::format::RowBuffer;
use crate::range_delete::RangeDelete;
use common::ids::Seq;
use std::sync::Arc;

/// One atomic change of a memtable.
#[derive(Clone, Debug)]
pub(crate) enum JournalEntry {
    /// All rows of a buffer. They have consecutive seqs, or all the same one.
    Rows {
        first: Seq,
        last: Seq,
        buffer: Arc<RowBuffer>,
    },
    Range(Box<RangeDelete>),
}

impl JournalEntry {
    pub(crate) fn first(&self) -> Seq {
        match self {
            Self::Rows { first, .. } => *first,
            Self::Range(delete) => delete.seq,
        }
    }

    /// Its encoded size, about.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Rows { buffer, .. } => buffer.parts().0.len() + buffer.parts().1.len(),
            Self::Range(delete) => RangeDelete::weight(&delete.range),
        }
    }
}
