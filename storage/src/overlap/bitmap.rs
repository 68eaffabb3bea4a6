//! Sets of a block's rows as bitmaps. `None` is the empty set, which most blocks have.

use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};

/// A bitmap of `len` rows with none set.
pub(crate) fn unset(len: usize) -> BooleanBufferBuilder {
    let mut bits = BooleanBufferBuilder::new(len);
    bits.append_n(len, false);
    bits
}

/// These rows of a block of `len` rows.
pub(crate) fn of_rows(rows: impl IntoIterator<Item = usize>, len: usize) -> Option<BooleanBuffer> {
    let mut bits = None;
    for row in rows {
        bits.get_or_insert_with(|| unset(len)).set_bit(row, true);
    }
    bits.map(|mut bits: BooleanBufferBuilder| bits.finish())
}

pub(crate) fn non_empty(bits: BooleanBuffer) -> Option<BooleanBuffer> {
    bits.has_true().then_some(bits)
}

pub(crate) fn union(a: Option<BooleanBuffer>, b: Option<&BooleanBuffer>) -> Option<BooleanBuffer> {
    match (a, b) {
        (Some(a), Some(b)) => Some(&a | b),
        (a, b) => a.or_else(|| b.cloned()),
    }
}

/// The rows of `a` that are not in `b`.
pub(crate) fn difference(a: Option<BooleanBuffer>, b: Option<&BooleanBuffer>) -> Option<BooleanBuffer> {
    match (a, b) {
        (Some(a), Some(b)) => non_empty(&a & &!b),
        (a, _) => a,
    }
}
