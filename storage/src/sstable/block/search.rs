//! Key search in a block: finds a key, or counts the rows that precede it.

use super::columnar::ColumnarBlock;
use super::keys::{BlockKeys, Coded};
use crate::sstable::encode::ColumnarKeys;
use std::ops::Range;

impl ColumnarBlock {
    /// How many of these rows come before `limit`, from the first in the scan's direction on.
    pub(crate) fn count_before(&self, rows: &Range<usize>, limit: Option<&[u8]>, reverse: bool) -> usize {
        match limit {
            None => rows.len(),
            Some(limit) if reverse => count(rows.len(), |i| self.key(rows.end - 1 - i) > limit),
            Some(limit) => self.keys.count_before(rows, limit),
        }
    }

    /// The first row with a key at or above `key`; the number of rows if there is none.
    pub(crate) fn row_at_or_above(&self, key: &[u8]) -> usize {
        self.keys.search(key).unwrap_or_else(|before| before)
    }

    /// The row with this key; as an error, how many rows come before it.
    pub(in crate::sstable) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.keys.search(key)
    }

    /// False if it is cheap to prove that no row key is in both blocks, which are of one table.
    pub(crate) fn may_share_a_key(&self, other: &Self) -> bool {
        self.keys.may_meet(&other.keys)
    }
}

impl BlockKeys {
    fn count_before(&self, rows: &Range<usize>, limit: &[u8]) -> usize {
        match (self.if_full(), &*self.coded) {
            (Some(keys), _) => count(rows.len(), |i| keys.get(rows.start + i) < limit),
            (None, Coded::Front(keys)) => keys.search(rows, limit).unwrap_or_else(|before| before),
            (None, Coded::Parted(_)) => {
                let mut key = Vec::with_capacity(2 * limit.len());
                count(rows.len(), |i| self.copy(rows.start + i, &mut key) < limit)
            }
        }
    }

    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        if let Some(keys) = self.if_full() {
            return keys.search(key);
        }
        if let Coded::Parted(keys) = &*self.coded {
            return search_by_parts(keys, key);
        }
        let row = self.count_before(&(0..self.len()), key);
        if row < self.len() && self.copy(row, &mut Vec::new()) == key { Ok(row) } else { Err(row) }
    }

    fn may_meet(&self, other: &Self) -> bool {
        match (&*self.coded, &*other.coded) {
            (Coded::Parted(mine), Coded::Parted(theirs)) => mine.may_meet(theirs),
            _ => true,
        }
    }
}

/// Narrows the rows by one part after the other, so that most steps touch the memory of the first part only.
/// No value of a part is a prefix of another.
fn search_by_parts(keys: &ColumnarKeys, mut rest: &[u8]) -> Result<usize, usize> {
    let (mut rows, mut value) = (0..keys.len(), Vec::with_capacity(rest.len()));
    for part in &keys.columns {
        let entries = if rows.len() == keys.len() { 0..part.entries(keys.len()) } else { part.entries_of(&rows) };
        let mut matched = 0;
        let mut order = |entry: usize| {
            value.clear();
            part.put(entry, &mut value);
            let order = value[..].cmp(&rest[..value.len().min(rest.len())]);
            if order.is_eq() {
                matched = value.len();
            }
            order
        };
        let first = bisect(entries.clone(), |entry| order(entry).is_lt());
        let end = first + gallop(entries.end - first, |after| order(first + after).is_eq());
        let row_of = |entry: usize| part.rows_before(entry).clamp(rows.start, rows.end);
        rows = row_of(first)..row_of(end);
        if rows.is_empty() {
            return Err(rows.start);
        }
        rest = &rest[matched..];
    }
    if rest.is_empty() && !rows.is_empty() { Ok(rows.start) } else { Err(rows.end) }
}

/// How many of the first of `len` items are inside, where nothing is inside behind what is not. Looks at the last first,
/// then ever further from the beginning: most runs take all or little.
fn count(len: usize, mut inside: impl FnMut(usize) -> bool) -> usize {
    if len == 0 || inside(len - 1) { len } else { gallop(len, inside) }
}

/// [`count`] that looks ever further from the beginning only.
fn gallop(len: usize, mut inside: impl FnMut(usize) -> bool) -> usize {
    let mut step = 1;
    while step < len && inside(step - 1) {
        step *= 2;
    }
    bisect(step / 2..step.min(len), inside)
}

/// The first of some items that is not inside, or their end.
fn bisect(items: Range<usize>, mut inside: impl FnMut(usize) -> bool) -> usize {
    let (mut low, mut high) = (items.start, items.end);
    while low < high {
        let middle = low.midpoint(high);
        if inside(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::super::keys::KeyCoding;
    use super::*;
    use crate::sstable::encode::encode_keys;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// Keys as their parts.
    type Sorted = BTreeSet<Vec<Vec<u8>>>;

    /// No value is the beginning of another one.
    fn part(kind: u8) -> BoxedStrategy<Vec<u8>> {
        let word = |n: u64| n.to_be_bytes().to_vec();
        match kind {
            0 => (0u64..3).prop_map(word).boxed(),
            1 => (0u64..3000).prop_map(move |n| [vec![1], word(7 + n * 1000)].concat()).boxed(),
            2 => prop_oneof![9 => any::<u64>(), 1 => Just(0), 1 => Just(u64::MAX)].prop_map(word).boxed(),
            3 => "id-[a-c]{2}".prop_map(String::into_bytes).boxed(),
            4 => "[ab]xxxxxxxx[ab]".prop_map(String::into_bytes).boxed(),
            _ => "u[ab]{0,3};".prop_map(String::into_bytes).boxed(),
        }
    }

    fn two_blocks() -> impl Strategy<Value = [Sorted; 2]> {
        let block =
            |kinds: &[u8]| prop::collection::vec(kinds.iter().copied().map(part).collect::<Vec<_>>(), 1..60).prop_map(Sorted::from_iter);
        prop::collection::vec(0u8..6, 1..4).prop_flat_map(move |kinds| [block(&kinds), block(&kinds)])
    }

    fn coded(keys: &Sorted, coding: KeyCoding) -> (Vec<Vec<u8>>, BlockKeys) {
        let (full, mut page): (Vec<_>, _) = (keys.iter().map(|parts| parts.concat()).collect(), Vec::new());
        let part = |at: usize| keys.iter().map(|key| key[at].as_slice()).collect();
        match coding {
            KeyCoding::Front => encode_keys(&full.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut page),
            KeyCoding::Parted => ColumnarKeys::encode(&(0..keys.first().unwrap().len()).map(part).collect::<Vec<_>>(), &mut page),
        }
        (full, BlockKeys::decode(coding, &page.into(), keys.len()).unwrap())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(crate::tests::cases(64, 256)))]
        #[test]
        fn keys_by_parts_compare_as_full_ones([mine, theirs] in two_blocks(), mixed: bool) {
            let (all, keys) = coded(&mine, KeyCoding::Parted);
            let (others, other) = coded(&theirs, if mixed { KeyCoding::Front } else { KeyCoding::Parted });
            for key in all.iter().chain(&others) {
                prop_assert_eq!(keys.search(key), all.binary_search(key));
                for bound in [key[..key.len() / 2].to_vec(), key[..key.len() - 1].to_vec(), [&key[..], &[0_u8][..]].concat()] {
                    prop_assert_eq!(keys.search(&bound), all.binary_search(&bound));
                }
            }
            prop_assert!(keys.may_meet(&other) || mine.is_disjoint(&theirs));
            prop_assert!((0..all.len()).map(|row| keys.full().get(row)).eq(&all));
        }
    }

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
