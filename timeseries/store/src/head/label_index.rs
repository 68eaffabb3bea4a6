//! The inverted index of the head, from label pairs to label sets.

use crate::sorted;
use series_model::{Interner, Matcher, NAME_LABEL, labels};

/// Reading this many postings costs about as much as matching the text of one label set.
const POSTINGS_PER_MATCH: usize = 16;

/// Ascending label sets. Most values of a high-cardinality label have one, which needs no allocation.
enum Postings {
    One([u32; 1]),
    Many(Vec<u32>),
}

impl Postings {
    fn sets(&self) -> &[u32] {
        match self {
            Self::One(set) => set,
            Self::Many(sets) => sets,
        }
    }
}

#[derive(Default)]
struct Label {
    values: Interner,
    postings: Vec<Postings>,
}

#[derive(Default)]
pub(super) struct LabelIndex {
    names: Interner,
    labels: Vec<Label>,
    bytes: usize,
}

impl LabelIndex {
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.names.memory_bytes() + size_of_val(&self.labels[..])
    }

    /// Indexes a label set whose id is above all earlier ones.
    pub(super) fn add(&mut self, set: u32, text: &str) {
        // Includes the average spare capacity of a list.
        const POSTING_BYTES: usize = 6;
        for (name, value) in labels::iter(text) {
            let name = self.names.intern(&name) as usize;
            if name == self.labels.len() {
                self.labels.push(Label::default());
            }
            let label = &mut self.labels[name];
            let before = label.values.memory_bytes();
            let value = label.values.intern(&value) as usize;
            match label.postings.get_mut(value) {
                Some(Postings::Many(sets)) => sets.push(set),
                Some(one) => *one = Postings::Many(vec![one.sets()[0], set]),
                None => {
                    label.postings.push(Postings::One([set]));
                    self.bytes += label.values.memory_bytes() - before + size_of::<Postings>();
                }
            }
            self.bytes += POSTING_BYTES;
        }
    }

    /// Answers the label matchers for which the index is cheaper than matching the text of `series` series.
    ///
    /// Returns the sorted label sets that satisfy these matchers, if there are any such matchers, and the remaining matchers.
    pub(super) fn select(&self, matchers: &[Matcher], mut series: usize) -> (Option<Vec<u32>>, Vec<Matcher>) {
        let mut matchers: Vec<&Matcher> = matchers.iter().filter(|matcher| matcher.name() != NAME_LABEL).collect();
        matchers.sort_by_cached_key(|matcher| self.lists(matcher, 0).map_or(usize::MAX, |lists| total(&lists)));
        let (mut selected, mut remaining) = (None::<Vec<u32>>, Vec::new());
        for matcher in matchers {
            let Some(lists) = self.lists(matcher, series).filter(|lists| total(lists) <= series * POSTINGS_PER_MATCH) else {
                remaining.push(matcher.clone());
                continue;
            };
            let mut sets = lists.concat();
            sets.sort_unstable();
            if let Some(mut earlier) = selected {
                sorted::intersect(&mut earlier, &sets);
                sets = earlier;
            }
            series = series.min(sets.len());
            selected = Some(sets);
        }
        (selected, remaining)
    }

    /// The postings of all matching values, unless the matcher accepts a missing label or must test over `max_values` values.
    fn lists(&self, matcher: &Matcher, max_values: usize) -> Option<Vec<&[u32]>> {
        if matcher.matches_empty() {
            return None;
        }
        let Some(name) = self.names.find(matcher.name().as_bytes()) else { return Some(Vec::new()) };
        let Label { values, postings } = &self.labels[name as usize];
        if let Some(literals) = matcher.literals() {
            return Some(
                literals.iter().filter_map(|value| values.find(value.as_bytes())).map(|id| postings[id as usize].sets()).collect(),
            );
        }
        let matching = values.strings().iter().zip(postings).filter(|(value, _)| matcher.matches(value));
        (postings.len() <= max_values).then(|| matching.map(|(_, postings)| postings.sets()).collect())
    }
}

fn total(lists: &[&[u32]]) -> usize {
    lists.iter().map(|list| list.len()).sum()
}
