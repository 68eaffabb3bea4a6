//! Wait reasons: remembers why windows were blocked until a run computes them. The run record then lists the reasons.

use common::time::Micros;
use common::version::RangeSet;
use derived::due::Decision;
use std::collections::HashMap;

/// The maximum number of waits kept per table. The oldest are dropped first.
const MAX_WAITS_PER_TABLE: usize = 50;

/// Windows that were blocked for one reason.
#[derive(Debug)]
struct WaitRecord {
    why: String,
    windows: RangeSet,
    since: Micros,
}

/// Waits by table, oldest first.
#[derive(Debug, Default)]
pub struct WaitReasons(HashMap<String, Vec<WaitRecord>>);

impl WaitReasons {
    /// Takes in what waits by a new decision. What is not due any more was computed by somebody else.
    pub fn note(&mut self, decision: &Decision, now: Micros) {
        if decision.waits.is_empty() && !self.0.contains_key(&decision.table) {
            return;
        }
        let left = decision.waits.iter().fold(decision.due.clone(), |all, wait| all.union(&wait.windows));
        let known = self.0.entry(decision.table.clone()).or_default();
        known.iter_mut().for_each(|past| past.windows = past.windows.intersect(&left));
        for wait in &decision.waits {
            let before = known.iter().filter(|past| past.why == wait.why);
            let windows = before.fold(wait.windows.clone(), |new, past| new.subtract(&past.windows));
            known.push(WaitRecord { why: wait.why.clone(), windows, since: now });
        }
        self.tidy(&decision.table);
    }

    /// A run has computed these windows.
    pub fn done(&mut self, table: &str, windows: &RangeSet) {
        let known = self.0.get_mut(table).into_iter().flatten();
        known.for_each(|past| past.windows = past.windows.subtract(windows));
        self.tidy(table);
    }

    fn tidy(&mut self, table: &str) {
        let Some(known) = self.0.get_mut(table) else { return };
        known.retain(|past| !past.windows.is_empty());
        known.drain(..known.len().saturating_sub(MAX_WAITS_PER_TABLE));
        if known.is_empty() {
            self.0.remove(table);
        }
    }

    /// What these windows of a table have waited for, for people.
    #[must_use]
    pub fn of(&self, table: &str, windows: &RangeSet) -> Vec<String> {
        let mut told: Vec<&WaitRecord> = Vec::new();
        for past in self.0.get(table).into_iter().flatten().filter(|past| !past.windows.intersect(windows).is_empty()) {
            if !told.iter().any(|earlier| earlier.why == past.why) {
                told.push(past);
            }
        }
        told.into_iter().map(|past| format!("{}, since {}", past.why, past.since)).collect()
    }

    /// Forgets tables that are no more.
    pub fn retain(&mut self, is_there: impl Fn(&str) -> bool) {
        self.0.retain(|table, _| is_there(table));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use derived::due::Wait;

    fn windows(from: i64, to: i64) -> RangeSet {
        RangeSet::of(Micros(from), Micros(to))
    }

    fn decision(due: RangeSet, waits: &[(&str, RangeSet)]) -> Decision {
        Decision {
            table: "a.b".into(),
            due,
            waits: waits.iter().map(|(why, windows)| Wait { windows: windows.clone(), why: (*why).into() }).collect(),
            ..Decision::default()
        }
    }

    #[test]
    fn a_run_says_what_its_own_windows_have_waited_for_and_since_when() {
        let mut waited = WaitReasons::default();
        waited.note(&decision(RangeSet::empty(), &[("x is not complete", windows(0, 10))]), Micros(1_000_000));
        // The first is due, and waits for something else; the next one waits as it did.
        let waits = [("y has due windows", windows(0, 10)), ("x is not complete", windows(10, 20))];
        waited.note(&decision(windows(0, 10), &waits), Micros(2_000_000));
        let first = ["x is not complete, since 1970-01-01T00:00:01Z", "y has due windows, since 1970-01-01T00:00:02Z"];
        assert_eq!(waited.of("a.b", &windows(0, 5)), first);
        assert_eq!(waited.of("a.b", &windows(10, 20)), ["x is not complete, since 1970-01-01T00:00:02Z"]);
        assert!(waited.of("a.c", &windows(0, 5)).is_empty());
        waited.done("a.b", &windows(0, 10));
        assert!(waited.of("a.b", &windows(0, 10)).is_empty());
        waited.note(&decision(RangeSet::empty(), &[]), Micros(3_000_000));
        assert!(waited.0.is_empty(), "another gateway has computed the rest");
    }

    #[test]
    fn waits_of_a_table_are_bounded() {
        let mut waited = WaitReasons::default();
        for n in 0..2 * MAX_WAITS_PER_TABLE {
            waited.note(&decision(windows(0, 10), &[(n.to_string().as_str(), windows(0, 10))]), Micros(0));
        }
        assert_eq!(waited.of("a.b", &windows(0, 10)).len(), MAX_WAITS_PER_TABLE);
    }
}
