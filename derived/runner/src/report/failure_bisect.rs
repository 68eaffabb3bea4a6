//! Failure bisection: separates failing windows from the good windows around them.
//!
//! A failed run of several windows does not show which window is at fault. Its range becomes *suspect* and is retried in halves.
//! This continues until the windows succeed, or single windows fail and are held back by [`derived::due`].

use common::ids::TableId;
use common::time::Micros;
use common::version::RangeSet;
use derived::time::window::Windows;
use std::collections::BTreeMap;

/// The ranges in which one runner still searches for failing windows, by table.
#[derive(Debug, Default)]
pub struct Suspects(BTreeMap<TableId, Vec<RangeSet>>);

impl Suspects {
    /// Makes the halves of a failed run suspect. Returns false for a run of a single window.
    pub fn split(&mut self, table: TableId, windows: &Windows, computed: &RangeSet) -> bool {
        let Some(halves) = halves(windows, computed) else { return false };
        self.0.entry(table).or_default().extend(halves);
        true
    }

    /// Removes the windows of a run that has ended.
    pub fn clear(&mut self, table: TableId, done: &RangeSet) {
        let Some(suspects) = self.0.get_mut(&table) else { return };
        suspects.iter_mut().for_each(|suspect| *suspect = suspect.subtract(done));
        suspects.retain(|suspect| !suspect.is_empty());
        if suspects.is_empty() {
            self.0.remove(&table);
        }
    }

    /// The part of planned windows to run first: what is not suspect, else one suspect piece.
    #[must_use]
    pub fn narrow(&self, table: TableId, planned: &RangeSet) -> RangeSet {
        let of_table = || self.0.get(&table).into_iter().flatten().map(|suspect| suspect.intersect(planned));
        let good = of_table().fold(planned.clone(), |left, suspect| left.subtract(&suspect));
        if good.is_empty() { of_table().find(|suspect| !suspect.is_empty()).unwrap_or(good) } else { good }
    }

    /// Forgets the other tables.
    pub fn retain(&mut self, is_kept: impl Fn(&TableId) -> bool) {
        self.0.retain(|table, _| is_kept(table));
    }
}

/// Several windows in two parts; `None` for a single one.
fn halves(windows: &Windows, computed: &RangeSet) -> Option<[RangeSet; 2]> {
    let ranges = computed.ranges();
    let [(start, end)] = *ranges else {
        let (first, last) = ranges.split_at(ranges.len() / 2);
        return (!first.is_empty()).then(|| [first.iter().copied().collect(), last.iter().copied().collect()]);
    };
    let middle = windows.floor(Micros(start.0 + (end.0 - start.0) / 2));
    let middle = if middle <= start { windows.next(start) } else { middle };
    (middle < end).then(|| [RangeSet::of(start, middle), RangeSet::of(middle, end)])
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000_000;

    fn days(from: i64, to: i64) -> RangeSet {
        RangeSet::of(Micros(from * DAY), Micros(to * DAY))
    }

    #[test]
    fn halving_finds_the_one_bad_window_and_runs_all_others() {
        let (table, bad, mut suspects) = (TableId(1), days(7, 8), Suspects::default());
        let (mut due, mut failed) = (days(0, 4).union(&days(5, 12)), Vec::new());
        while !due.is_empty() {
            let computed = suspects.narrow(table, &due);
            suspects.clear(table, &computed);
            if !computed.intersect(&bad).is_empty() {
                if suspects.split(table, &Windows::daily_utc(), &computed) {
                    continue;
                }
                failed.push(computed.clone());
            }
            due = due.subtract(&computed);
        }
        assert_eq!(failed, [bad]);
        assert!(suspects.0.is_empty());
    }
}
