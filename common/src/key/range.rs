//! Ranges of row keys.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A half-open range of row keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    /// First key inside.
    pub start: Bytes,
    /// First key after; `None` is unbounded.
    pub end: Option<Bytes>,
}

impl KeyRange {
    /// Every key.
    pub const ALL: Self = Self { start: Bytes::new(), end: None };

    /// `[start, end)`.
    pub fn new(start: impl Into<Bytes>, end: Option<Bytes>) -> Self {
        Self { start: start.into(), end }
    }

    /// Exactly one key.
    #[must_use]
    pub fn single(key: &[u8]) -> Self {
        let end = Bytes::from([key, &[0]].concat());
        Self { start: end.slice(..key.len()), end: Some(end) }
    }

    /// Whether it has exactly one key.
    #[must_use]
    pub fn is_single(&self) -> bool {
        self.end.as_ref().and_then(|end| end.strip_suffix(b"\0")) == Some(&self.start[..])
    }

    /// All keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        Self { start: Bytes::copy_from_slice(prefix), end: prefix_end(prefix) }
    }

    /// Whether `key` lies inside.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        // An unbounded start is not compared: `memcmp` of no bytes at the address that an empty `Bytes` has costs as much as a cache
        // miss.
        (self.start.is_empty() || self.start.as_ref() <= key) && self.end.as_ref().is_none_or(|end| key < end.as_ref())
    }

    /// Whether nothing can lie inside.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end <= &self.start)
    }

    /// The common part, `None` if there is none.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let start = self.start.clone().max(other.start.clone());
        let end = match (&self.end, &other.end) {
            (Some(a), Some(b)) => Some(a.clone().min(b.clone())),
            (a, b) => a.clone().or_else(|| b.clone()),
        };
        let both = Self { start, end };
        (!both.is_empty()).then_some(both)
    }

    /// Whether this range holds all of `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.start <= other.start
            && match (&self.end, &other.end) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(mine), Some(theirs)) => theirs <= mine,
            }
    }
}

/// The first key after every key that begins with `prefix`; `None` if there is none (all `FF`).
#[must_use]
pub fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let keep = prefix.iter().rposition(|&b| b != 0xFF)?;
    let mut end = prefix[..=keep].to_vec();
    end[keep] += 1;
    Some(end.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn prefix_range_holds_exactly_the_prefixed(prefix in proptest::collection::vec(prop_oneof![Just(0u8), Just(254), Just(255)], 0..4), key in proptest::collection::vec(prop_oneof![Just(0u8), Just(254), Just(255)], 0..6)) {
            prop_assert_eq!(KeyRange::prefix(&prefix).contains(&key), key.starts_with(&prefix));
        }
    }
}
