//! Comparison of prefix-compressed (front-coded) keys without decoding them.
//!
//! Let *s* be the length of the prefix that a key shares with its predecessor, and *t* the length that the predecessor shares with the
//! target. If *s* differs from *t*, these lengths determine the order. Bytes are compared only if they are equal, so most keys are skipped.

use super::keys::{FrontCoded, common_prefix};
use std::cmp::Ordering;
use std::ops::Range;

/// Keys that are examined one at a time before switching to chunks.
const SCALAR_KEYS: usize = 4;
/// Keys that are examined together as one chunk.
const CHUNK_KEYS: usize = 32;

impl FrontCoded {
    /// The key at this place.
    pub(in crate::sstable) fn key(&self, at: usize) -> Vec<u8> {
        let mut missing = usize::from(self.shared[at]) + self.own(at).len();
        let (mut key, mut from) = (vec![0; missing], Some(at));
        // From its end on, each byte is of the last key up to there that has it as its own.
        while let Some(at) = from.filter(|_| missing > 0) {
            let shared = usize::from(self.shared[at]);
            key[shared..missing].copy_from_slice(&self.own(at)[..missing - shared]);
            missing = shared;
            from = last_below(&self.shared[..at], missing);
        }
        key
    }

    /// How many of these sorted keys come before `key`: as an error, if it is not the one behind them.
    pub(in crate::sstable) fn search(&self, keys: &Range<usize>, key: &[u8]) -> Result<usize, usize> {
        if keys.is_empty() {
            return Err(0);
        }
        let mut at = KeyCursor::new(self, keys);
        let (mut order, mut shared) = compare(&at.key, key, 0);
        while order == Ordering::Less {
            let Some(kept) = at.leap(shared) else { return Err(keys.len()) };
            (order, shared) = if kept < shared { (Ordering::Greater, kept) } else { compare(&at.key, key, shared) };
        }
        let before = at.at - keys.start;
        if order == Ordering::Equal { Ok(before) } else { Err(before) }
    }
}

/// How two keys compare that have their first `known` bytes in common, and how many they have.
fn compare(a: &[u8], b: &[u8], known: usize) -> (Ordering, usize) {
    let shared = known + common_prefix(&a[known..], &b[known..]);
    (a.get(shared).cmp(&b.get(shared)), shared)
}

/// A position in a sequence of keys.
struct KeyCursor<'k> {
    keys: &'k FrontCoded,
    at: usize,
    end: usize,
    key: Vec<u8>,
}

impl<'k> KeyCursor<'k> {
    fn new(keys: &'k FrontCoded, of: &Range<usize>) -> Self {
        Self { keys, at: of.start, end: of.end, key: keys.key(of.start) }
    }

    /// Goes to the next key that has not more than `shared` bytes in common with the one before, and so with this one; how many it
    /// has. `None` if there is none.
    fn leap(&mut self, shared: usize) -> Option<usize> {
        self.at = first_at_most(&self.keys.shared[..self.end], self.at + 1, shared)?;
        let kept = usize::from(self.keys.shared[self.at]);
        self.key.truncate(kept);
        self.key.extend_from_slice(self.keys.own(self.at));
        Some(kept)
    }
}

/// The first place from `from` on with at most `limit`.
fn first_at_most(all: &[u16], from: usize, limit: usize) -> Option<usize> {
    let limit = u16::try_from(limit).unwrap_or(u16::MAX);
    let rest = all.get(from..)?;
    let few = rest.len().min(SCALAR_KEYS);
    if let Some(at) = rest[..few].iter().position(|n| *n <= limit) {
        return Some(from + at);
    }
    let (many, _) = rest[few..].as_chunks::<CHUNK_KEYS>();
    // Without an early end within them, so that it is done several at a time.
    let none = many.iter().take_while(|many| !many.iter().fold(false, |any, n| any | (*n <= limit))).count();
    let passed = few + none * CHUNK_KEYS;
    rest[passed..].iter().position(|n| *n <= limit).map(|at| from + passed + at)
}

/// The last place with less than `limit`.
fn last_below(all: &[u16], limit: usize) -> Option<usize> {
    let limit = u16::try_from(limit).unwrap_or(u16::MAX);
    let (_, many) = all.as_rchunks::<CHUNK_KEYS>();
    let none = many.iter().rev().take_while(|many| !many.iter().fold(false, |any, n| any | (*n < limit))).count();
    all[..all.len() - none * CHUNK_KEYS].iter().rposition(|n| *n < limit)
}

#[cfg(test)]
mod tests {
    use super::super::keys::{decode_keys, encode_keys};
    use super::*;
    use crate::codec::Input;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    type Sorted = BTreeSet<Vec<u8>>;

    /// Keys that share much, some of them the beginning of others.
    fn sorted() -> impl Strategy<Value = Sorted> {
        let key = (prop::collection::vec(0u8..3, 0..12), 0usize..3).prop_map(|(key, common)| [vec![7; common * 5], key].concat());
        prop::collection::btree_set(key, 1..150)
    }

    fn coded(keys: &Sorted) -> FrontCoded {
        let mut out = Vec::new();
        encode_keys(&keys.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut out);
        let out = out.into();
        decode_keys(&mut Input::new(&out, 0, out.len()), keys.len()).unwrap()
    }

    /// Some of `len` places.
    fn part(len: usize, (from, to): (usize, usize)) -> Range<usize> {
        let from = from % len;
        from..from + to % (len - from + 1)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(crate::tests::cases(64, 256)))]
        #[test]
        fn coded_keys_compare_as_full_ones(mine in sorted(), theirs in sorted(), cut in any::<(usize, usize)>()) {
            let (all, others) = (Vec::from_iter(&mine), Vec::from_iter(&theirs));
            let (keys, coded) = (part(all.len(), cut), coded(&mine));
            for (at, key) in all.iter().enumerate() {
                prop_assert_eq!(&coded.key(at), *key);
            }
            for key in &others {
                prop_assert_eq!(coded.search(&keys, key), all[keys.clone()].binary_search(key));
            }
        }
    }
}
