//! Subsets of a batch, and routing by row key.

use super::SampleBatch;
use crate::key::{KeyBounds, compare_name, first_time_from};
use crate::labels;
use crate::strings::{Interner, Strings};
use std::ops::Range;

impl SampleBatch {
    /// The samples at `indexes`, with only the dictionary entries that they use.
    pub fn take(&self, indexes: &[u32]) -> Self {
        let (names, name_indexes) = take_column(&self.names, &self.name_indexes, indexes);
        let (label_sets, label_indexes) = take_column(&self.label_sets, &self.label_indexes, indexes);
        let times = indexes.iter().map(|index| self.times[*index as usize]).collect();
        let values = indexes.iter().map(|index| self.values[*index as usize]).collect();
        let mut taken = Self { names, label_sets, name_indexes, label_indexes, times, values, ..Self::default() };
        if !self.composites.is_empty() {
            for (new, composite) in (0..).zip(indexes).filter_map(|(new, old)| Some((new, self.composite(*old)?))) {
                taken.attach(new, composite.clone());
            }
        }
        taken
    }

    /// Removes a label from the label sets whose index satisfies `applies`.
    pub fn remove_label(&mut self, label: &str, applies: impl Fn(u32) -> bool) {
        let (mut sets, mut text) = (Interner::default(), String::new());
        let renumber = |(index, set): (u32, &str)| {
            if !applies(index) {
                return sets.intern(set);
            }
            text.clear();
            text.push('{');
            for (name, value) in labels::iter_escaped(set).filter(|(name, _)| labels::unescape(name) != label) {
                text.extend([if text.len() > 1 { ",\"" } else { "\"" }, name, "\":\"", value, "\""]);
            }
            text.push('}');
            sets.intern(&text)
        };
        let renumbered: Vec<u32> = (0..).zip(self.label_sets.iter()).map(renumber).collect();
        self.label_indexes.iter_mut().for_each(|index| *index = renumbered[*index as usize]);
        self.label_sets = sets.into_strings();
    }

    /// The samples whose index satisfies `keep`.
    pub fn filter(&self, mut keep: impl FnMut(usize) -> bool) -> Self {
        self.take(&(0..self.len() as u32).filter(|index| keep(*index as usize)).collect::<Vec<_>>())
    }

    /// Whether the row key of every sample is within `bounds`.
    pub fn is_within(&self, bounds: &KeyBounds) -> bool {
        let covered: Vec<bool> = self.names.iter().map(|name| bounds.covers_name(name)).collect();
        let uncertain = (0..self.len()).filter(|index| !covered[self.name_indexes[*index] as usize]);
        uncertain.map(|index| self.get(index)).all(|sample| bounds.times(sample.name, sample.labels).contains(sample.time))
    }

    /// Splits the batch at sorted row keys and returns the sample indexes of each part that has any.
    ///
    /// Part `n` holds the keys from `boundaries[n - 1]` up to `boundaries[n]`.
    pub fn partition(&self, boundaries: &[&[u8]]) -> Vec<(usize, Vec<u32>)> {
        let within_name = |name| {
            let start = boundaries.partition_point(|bound| compare_name(name, bound).is_gt());
            start..boundaries.partition_point(|bound| compare_name(name, bound).is_ge())
        };
        let candidates: Vec<Range<usize>> = self.names.iter().map(within_name).collect();
        let mut parts = vec![Vec::new(); boundaries.len() + 1];
        for (index, name) in self.name_indexes.iter().enumerate() {
            let candidates = &candidates[*name as usize];
            let passed = boundaries[candidates.clone()].partition_point(|bound| {
                let sample = self.get(index);
                first_time_from(sample.name, sample.labels, bound).is_some_and(|first| first <= sample.time)
            });
            parts[candidates.start + passed].push(index as u32);
        }
        parts.into_iter().enumerate().filter(|(_, indexes)| !indexes.is_empty()).collect()
    }
}

fn take_column(dictionary: &Strings, column: &[u32], indexes: &[u32]) -> (Strings, Vec<u32>) {
    let mut renumbered = vec![None; dictionary.len()];
    let mut used = Vec::new();
    let renumber = |old: u32| {
        *renumbered[old as usize].get_or_insert_with(|| {
            used.push(old);
            used.len() as u32 - 1
        })
    };
    let column = indexes.iter().map(|index| column[*index as usize]).map(renumber).collect();
    (dictionary.take(&used), column)
}
