//! MVCC visibility of samples: all versions of a series go in, and the samples at one seq come out.

use super::key_bounds;
use crate::read::FragmentedTombstones;
use common::ids::Seq;
use series_model::KeyBounds;
use series_model::key::first_time_from;
use series_store::Versions;

/// A seq and the range deletes up to it.
pub(super) struct Visibility {
    at: Seq,
    /// Disjoint and in key order, each with its highest seq.
    deletes: Vec<(KeyBounds, Seq)>,
}

impl Visibility {
    pub(super) fn new(tombstones: &FragmentedTombstones, at: Seq) -> Self {
        let fragments = tombstones.fragments().iter();
        let deletes = fragments.filter_map(|(range, seqs)| Some((key_bounds(range), *seqs.iter().rfind(|seq| **seq <= at)?)));
        Self { at, deletes: deletes.collect() }
    }

    /// Keeps the visible version of each time.
    pub(super) fn resolve(&self, name: &str, labels: &str, versions: &mut Versions) {
        let ends_before = |keys: &KeyBounds| keys.end.as_ref().is_some_and(|end| first_time_from(name, labels, end) == Some(i64::MIN));
        let rest = &self.deletes[self.deletes.partition_point(|(keys, _)| ends_before(keys))..];
        for (keys, seq) in rest.iter().take_while(|(keys, _)| first_time_from(name, labels, &keys.start).is_some()) {
            versions.delete_range(keys.times(name, labels), seq.0);
        }
        versions.keep_visible(self.at.0);
    }
}
