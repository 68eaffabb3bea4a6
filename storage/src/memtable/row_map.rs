//! The ordered map of a memtable: a sorted vector for keys that arrive in ascending order, and a B-tree for all others.
//!
//! A sorted load therefore costs one comparison and one append per row.

use super::key::{Key, Keyed, Probe};
use super::{Entry, Versions};
use std::collections::BTreeMap;
use std::collections::btree_map;
use std::ops::Bound;

/// Row keys with their mutations. A key is in only one of the two parts, and the last key of `run` is the highest of all.
#[derive(Debug, Default)]
pub(super) struct RowMap {
    run: Vec<(Key, Versions)>,
    tree: BTreeMap<Key, Versions>,
}

impl RowMap {
    pub(super) fn len(&self) -> usize {
        self.run.len() + self.tree.len()
    }

    /// Inserts mutations that are in seq order.
    pub(super) fn extend(&mut self, entries: Vec<Entry>) {
        let mut entries: Vec<_> = entries.into_iter().map(|entry| (entry.key(), entry)).collect();
        // Sorted keys follow similar paths through the tree, which stay in the CPU cache. The sort is stable.
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        entries.into_iter().for_each(|(key, entry)| self.insert(key, entry));
    }

    fn insert(&mut self, key: Key, entry: Entry) {
        if self.run.last().is_none_or(|(last, _)| *last < key) {
            return self.run.push((key, Versions::One(entry)));
        }
        if let Ok(at) = self.run.binary_search_by(|(other, _)| other.cmp(&key)) {
            return self.run[at].1.push(entry);
        }
        match self.tree.entry(key) {
            btree_map::Entry::Vacant(place) => {
                place.insert(Versions::One(entry));
            }
            btree_map::Entry::Occupied(place) => place.into_mut().push(entry),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Versions> {
        self.entry(key).map(|(_, versions)| versions)
    }

    pub(super) fn entry(&self, key: &[u8]) -> Option<(&Key, &Versions)> {
        let probe = Probe::new(key);
        if probe.order_of(&self.run.last()?.0).is_lt() {
            return None;
        }
        match self.run.binary_search_by(|(other, _)| probe.order_of(other)) {
            Ok(at) => Some((&self.run[at].0, &self.run[at].1)),
            Err(_) => self.tree.get_key_value(&probe as &dyn Keyed),
        }
    }

    /// The rows between two bounds, which must not be inverted, in ascending or descending order.
    pub(super) fn range<'m>(
        &'m self,
        (start, end): (Bound<&[u8]>, Bound<&[u8]>),
        reverse: bool,
    ) -> impl Iterator<Item = (&'m Key, &'m Versions)> + use<'m> {
        let (start, end) = (start.map(Probe::new), end.map(Probe::new));
        let below = |probe: &Probe<'_>| self.run.partition_point(|(key, _)| probe.order_of(key).is_lt());
        let up_to = |probe: &Probe<'_>| self.run.partition_point(|(key, _)| probe.order_of(key).is_le());
        let from = match &start {
            Bound::Included(probe) => below(probe),
            Bound::Excluded(probe) => up_to(probe),
            Bound::Unbounded => 0,
        };
        let to = match &end {
            Bound::Included(probe) => up_to(probe),
            Bound::Excluded(probe) => below(probe),
            Bound::Unbounded => self.run.len(),
        };
        let bounds = (start.as_ref().map(|probe| probe as &dyn Keyed), end.as_ref().map(|probe| probe as &dyn Keyed));
        let mut tree = self.tree.range::<dyn Keyed, _>(bounds);
        let mut run = self.run[from..to.max(from)].iter();
        let mut run = std::iter::from_fn(move || if reverse { run.next_back() } else { run.next() }).peekable();
        let mut tree = std::iter::from_fn(move || if reverse { tree.next_back() } else { tree.next() }).peekable();
        std::iter::from_fn(move || {
            let takes_run = match (run.peek(), tree.peek()) {
                (Some(ours), Some(theirs)) => (ours.0 < *theirs.0) != reverse,
                (ours, _) => ours.is_some(),
            };
            if takes_run { run.next().map(|(key, versions)| (key, versions)) } else { tree.next() }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Batch;
    use super::*;
    use crate::format::{Delete, StoredRow};
    use bytes::Bytes;
    use common::ids::Seq;
    use proptest::prelude::*;

    fn seqs(versions: &Versions) -> Vec<u64> {
        let mut deletes = Vec::new();
        versions.deletes(Seq::ZERO, Seq::MAX, &mut deletes);
        deletes.iter().map(|delete| delete.seq.0).collect()
    }

    proptest! {
        #[test]
        fn it_is_a_sorted_map(batches in prop::collection::vec(prop::collection::vec(0u8..30, 0..5), 0..6), low in 0u8..30, span in 1u8..30) {
            let (mut map, mut model) = (RowMap::default(), BTreeMap::<u8, Vec<u64>>::new());
            for (keys, seq) in batches.iter().zip(1..) {
                let row = |key: &u8| StoredRow { key: Bytes::from(vec![*key]), deletes: vec![Delete::Row], cells: Vec::new() };
                map.extend(Batch::at(Seq(seq), &keys.iter().map(row).collect::<Vec<_>>()).entries);
                keys.iter().for_each(|key| model.entry(*key).or_default().push(seq));
            }
            prop_assert_eq!(map.len(), model.len());
            for key in 0..31 {
                prop_assert_eq!(map.get(&[key]).map(seqs), model.get(&key).cloned());
            }
            let (low, high) = ([low], [low + span]);
            for start in [Bound::Included(&low[..]), Bound::Excluded(&low[..]), Bound::Unbounded] {
                for end in [Bound::Included(&high[..]), Bound::Excluded(&high[..]), Bound::Unbounded] {
                    let keys = |reverse| map.range((start, end), reverse).map(|(key, _)| key.bytes()[0]).collect::<Vec<_>>();
                    let mut expected: Vec<u8> = model.range((start.map(|key| key[0]), end.map(|key| key[0]))).map(|(key, _)| *key).collect();
                    prop_assert_eq!(&keys(false), &expected);
                    expected.reverse();
                    prop_assert_eq!(&keys(true), &expected);
                }
            }
        }
    }
}
