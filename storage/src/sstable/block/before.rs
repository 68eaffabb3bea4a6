//! How far a block's rows come before a key, and how far they are its own.

use super::columnar::ColumnarBlock;
use std::ops::Range;

impl ColumnarBlock {
    /// How many of these rows come before `limit`, from the first in the scan's direction on.
    pub(crate) fn count_before(&self, rows: &Range<usize>, limit: Option<&[u8]>, reverse: bool) -> usize {
        let Some(limit) = limit else { return rows.len() };
        if reverse {
            return count(rows.len(), |i| self.key(rows.end - 1 - i) > limit);
        }
        match self.keys.if_full() {
            Some(keys) => count(rows.len(), |i| keys.get(rows.start + i) < limit),
            None => self.keys.coded.search(rows, limit).unwrap_or_else(|before| before),
        }
    }

    /// The first row with a key at or above `key`; the number of rows if there is none.
    pub(crate) fn row_at_or_above(&self, key: &[u8]) -> usize {
        self.search(key).unwrap_or_else(|before| before)
    }

    /// The row with this key; as an error, how many rows come before it.
    pub(in crate::sstable) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        match self.keys.if_full() {
            Some(keys) => keys.search(key),
            None => self.keys.coded.search(&(0..self.rows()), key),
        }
    }

    /// How many of these rows come, from the first on, before one that `other` has among `others` too, or that lies behind all of
    /// those: nothing is known of what follows them.
    pub(crate) fn count_apart(&self, rows: &Range<usize>, other: &Self, others: &Range<usize>) -> usize {
        self.keys.coded.count_apart(rows, &other.keys.coded, others)
    }

    /// The same where the two [share no key](Self::shares_a_key).
    pub(crate) fn count_up_to(&self, rows: &Range<usize>, other: &Self, others: &Range<usize>) -> usize {
        others.clone().next_back().map_or(0, |last| self.count_before(rows, Some(&other.keys.coded.key(last)), false))
    }

    /// Whether some row key is in both.
    pub(in crate::sstable) fn shares_a_key(&self, other: &Self) -> bool {
        let (rows, others) = (0..self.rows(), 0..other.rows());
        let apart = self.count_apart(&rows, other, &others);
        apart < rows.len() && other.search(&self.keys.coded.key(apart)).is_ok()
    }
}

/// How many of the first of `len` items are inside, where nothing is inside behind what is not. Looks at the last first,
/// then ever further from the beginning: most runs take all or little.
fn count(len: usize, inside: impl Fn(usize) -> bool) -> usize {
    if len == 0 || inside(len - 1) { len } else { gallop(len, inside) }
}

/// [`count`] that looks ever further from the beginning only.
fn gallop(len: usize, inside: impl Fn(usize) -> bool) -> usize {
    let mut step = 1;
    while step < len && inside(step - 1) {
        step *= 2;
    }
    let (mut low, mut high) = (step / 2, step.min(len));
    while low < high {
        let middle = low.midpoint(high);
        if inside(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_inside_is_counted() {
        for len in 0..70 {
            for inside in 0..=len {
                assert_eq!(count(len, |i| i < inside), inside, "{inside} of {len}");
                assert_eq!(gallop(len, |i| i < inside), inside, "{inside} of {len}");
            }
        }
    }
}
