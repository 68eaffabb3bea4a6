//! Fragmented range tombstones: cuts row-range deletes into disjoint fragments, to find the ones that cover a key.

use crate::range_delete::RangeDelete;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use std::collections::BTreeSet;

/// The range tombstones of some sources, cut at every start and end key. Each fragment lists its seqs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FragmentedTombstones {
    /// In key order, disjoint; those without a delete are left out.
    fragments: Vec<(KeyRange, Vec<Seq>)>,
}

impl FragmentedTombstones {
    pub(crate) fn new(deletes: impl IntoIterator<Item = RangeDelete>) -> Self {
        let mut deletes: Vec<_> = deletes.into_iter().filter(|d| !d.range.is_empty()).collect();
        if deletes.is_empty() {
            return Self::default();
        }
        deletes.sort_by(|a, b| a.range.start.cmp(&b.range.start));
        let ends = deletes.iter().filter_map(|d| d.range.end.clone());
        let cuts: BTreeSet<Bytes> = deletes.iter().map(|d| d.range.start.clone()).chain(ends).collect();
        let mut fragments = Vec::with_capacity(cuts.len());
        let (mut open, mut next): (Vec<RangeDelete>, _) = (Vec::new(), deletes.into_iter().peekable());
        let mut cuts = cuts.into_iter().peekable();
        while let Some(start) = cuts.next() {
            open.retain(|d| d.range.end.as_ref().is_none_or(|end| *end > start));
            while let Some(begins) = next.next_if(|d| d.range.start <= start) {
                open.push(begins);
            }
            if !open.is_empty() {
                let mut seqs: Vec<_> = open.iter().map(|d| d.seq).collect();
                seqs.sort_unstable();
                seqs.dedup();
                fragments.push((KeyRange { start, end: cuts.peek().cloned() }, seqs));
            }
        }
        Self { fragments }
    }

    /// The seqs of those that cover the key, rising.
    pub(crate) fn of(&self, key: &[u8]) -> &[Seq] {
        let after = self.fragments.partition_point(|(range, _)| range.start.as_ref() <= key);
        match after.checked_sub(1).and_then(|i| self.fragments.get(i)) {
            Some((range, seqs)) if range.contains(key) => seqs,
            _ => &[],
        }
    }

    /// The fragments with a key from `first` to `last`, inclusive.
    pub(crate) fn between(&self, first: &[u8], last: &[u8]) -> &[(KeyRange, Vec<Seq>)] {
        let from = self.fragments.partition_point(|(range, _)| range.end.as_ref().is_some_and(|end| end[..] <= *first));
        let rest = &self.fragments[from..];
        &rest[..rest.partition_point(|(range, _)| range.start[..] <= *last)]
    }

    /// Whether every key from `first` to `last`, inclusive, has a tombstone above `seq`.
    pub(crate) fn hides_all(&self, first: &[u8], last: &[u8], seq: Seq) -> bool {
        let fragments = self.between(first, last);
        fragments.first().is_some_and(|(range, _)| range.contains(first))
            && fragments.last().is_some_and(|(range, _)| range.contains(last))
            && fragments.windows(2).all(|pair| pair[0].0.end.as_ref() == Some(&pair[1].0.start))
            && fragments.iter().all(|(_, seqs)| seqs.last().is_some_and(|highest| *highest > seq))
    }

    /// Where one of a wanted seq lies, in key order, disjoint.
    pub(crate) fn ranges(&self, wanted: impl Fn(Seq) -> bool) -> Vec<KeyRange> {
        let inside = self.fragments.iter().filter(|(_, seqs)| seqs.iter().any(|seq| wanted(*seq)));
        inside.map(|(range, _)| range.clone()).collect()
    }

    /// The parts that [`Self::of`] tells apart, in key order.
    pub(crate) fn fragments(&self) -> &[(KeyRange, Vec<Seq>)] {
        &self.fragments
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn delete(a: u8, b: Option<u8>, seq: u64) -> RangeDelete {
        RangeDelete { range: KeyRange::new(vec![a], b.map(|b| Bytes::from(vec![b]))), seq: Seq(seq) }
    }

    proptest! {
        #[test]
        fn a_key_is_covered_by_the_ranges_that_contain_it(list in prop::collection::vec((0u8..20, prop::option::of(0u8..20), 1u64..9), 0..12)) {
            let deletes: Vec<_> = list.into_iter().map(|(a, b, seq)| delete(a, b, seq)).collect();
            let covers = FragmentedTombstones::new(deletes.clone());
            for key in (0..21u8).map(|k| [k, 7]) {
                let inside: BTreeSet<_> = deletes.iter().filter(|d| d.range.contains(&key)).map(|d| d.seq).collect();
                prop_assert_eq!(covers.of(&key), inside.into_iter().collect::<Vec<_>>());
            }
            for (first, last) in (0..21u8).flat_map(|first| (first..21).map(move |last| (first, last))) {
                let is_hidden = |key: u8| covers.of(&[key]).last().is_some_and(|seq| *seq > Seq(4));
                prop_assert_eq!(covers.hides_all(&[first], &[last], Seq(4)), (first..=last).all(is_hidden));
                let is_uncovered = (first..=last).all(|key| covers.of(&[key]).is_empty());
                prop_assert_eq!(covers.between(&[first], &[last]).is_empty(), is_uncovered);
            }
            prop_assert!(covers.fragments().windows(2).all(|w| w[0].0.end.as_ref().is_some_and(|end| *end <= w[1].0.start)));
        }
    }
}
