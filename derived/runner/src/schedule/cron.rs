//! Progress of tables with a schedule: the time up to which each has caught up. It then waits for its next scheduled time.
//!
//! With continuous input, some window is always due. The windows that were due at the scheduled time are therefore recorded as a backlog.
//! Once the backlog is computed, the table has caught up, regardless of later changes.

use common::ids::TableId;
use common::time::Micros;
use common::version::RangeSet;
use derived::time::schedule::Schedule;
use protocol::catalog::RefreshState;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// Progress of an idle table is not persisted for schedules with a shorter period, so that an idle cluster writes nothing.
const MIN_PERSISTED_PERIOD: Duration = Duration::from_secs(600);

/// The catch-up progress of every table that has a schedule.
#[derive(Debug, Default)]
pub struct Schedules {
    caught_up: BTreeMap<TableId, Micros>,
    behind: HashMap<TableId, Backlog>,
}

/// The windows that were due at one time and are not computed yet.
#[derive(Debug)]
struct Backlog {
    since: Micros,
    left: RangeSet,
}

impl Schedules {
    /// See [`derived::due::Facts::idle`].
    #[must_use]
    pub fn caught_up(&self) -> &BTreeMap<TableId, Micros> {
        &self.caught_up
    }

    /// Loads the progress that an earlier or concurrent runner persisted for a table.
    pub fn load(&mut self, published: &RefreshState) {
        self.advance(published.table, published.caught_up);
    }

    fn advance(&mut self, table: TableId, caught_up: Option<Micros>) {
        if let Some(at) = caught_up.filter(|at| self.caught_up.get(&table) < Some(at)) {
            self.caught_up.insert(table, at);
        }
    }

    /// The time up to which a table has caught up, if the catalog has no record of that since the last scheduled time. `is_active` says that
    /// the table has due work or has just run.
    #[must_use]
    pub fn unpersisted(&self, published: &RefreshState, schedule: &Schedule, is_active: bool) -> Option<Micros> {
        let at = *self.caught_up.get(&published.table)?;
        // A pattern with a year can lack an earlier or a later time.
        let (last, next) = (schedule.last(at).unwrap_or(Micros::MIN), schedule.next(at).unwrap_or(Micros::MAX));
        (published.caught_up < Some(last) && (is_active || last.after(MIN_PERSISTED_PERIOD) <= next)).then_some(at)
    }

    /// Takes in what is due, or [about to be](derived::due::Decision::coming), of a table of which nothing runs. Failed
    /// windows must be left out, or they would keep the table from ever catching up.
    pub fn note(&mut self, table: TableId, schedule: &Schedule, due: &RangeSet, now: Micros) {
        if due.is_empty() {
            self.behind.remove(&table);
            self.caught_up.insert(table, now);
            return;
        }
        match self.behind.get(&table).filter(|behind| schedule.last(now).is_none_or(|at| at <= behind.since)) {
            // What was about to be due may never be, and another runner may have computed some.
            Some(behind) => self.done(table, &behind.left.subtract(due), now),
            None => drop(self.behind.insert(table, Backlog { since: now, left: due.clone() })),
        }
    }

    /// A run that began at `begun` has computed these windows of a table.
    pub fn done(&mut self, table: TableId, windows: &RangeSet, begun: Micros) {
        // An earlier one has not seen all that was due.
        let Some(behind) = self.behind.get_mut(&table).filter(|behind| behind.since <= begun) else { return };
        behind.left = behind.left.subtract(windows);
        if behind.left.is_empty() {
            let since = behind.since;
            self.advance(table, Some(since));
            self.behind.remove(&table);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: TableId = TableId(1);

    fn at(minute: i64) -> Micros {
        Micros(minute * 60_000_000)
    }

    fn windows(from: i64, to: i64) -> RangeSet {
        RangeSet::of(Micros(from), Micros(to))
    }

    #[test]
    fn a_table_that_always_has_something_due_has_caught_up_once_it_has_computed_what_was() {
        let hourly = Schedule::parse("every 1h", "UTC").unwrap().unwrap();
        let mut schedules = Schedules::default();
        let caught_up = |schedules: &Schedules| schedules.caught_up().get(&TABLE).copied();
        schedules.note(TABLE, &hourly, &RangeSet::empty(), at(10));
        schedules.note(TABLE, &hourly, &windows(0, 1), at(20));
        // The schedule lets it begin at 60, with more due by then.
        schedules.note(TABLE, &hourly, &windows(0, 3), at(61));
        schedules.done(TABLE, &windows(0, 3), at(59));
        schedules.done(TABLE, &windows(2, 3), at(61));
        schedules.note(TABLE, &hourly, &windows(0, 3), at(62));
        assert_eq!(caught_up(&schedules), Some(at(10)), "not all of it was computed");
        schedules.done(TABLE, &windows(0, 2), at(62));
        assert_eq!(caught_up(&schedules), Some(at(61)));
        // What came meanwhile waits for the next time.
        schedules.note(TABLE, &hourly, &windows(2, 3), at(63));
        assert_eq!(caught_up(&schedules), Some(at(61)));
        schedules.note(TABLE, &hourly, &windows(2, 3), at(121));
        schedules.done(TABLE, &windows(2, 3), at(121));
        assert_eq!(caught_up(&schedules), Some(at(121)));
    }

    #[test]
    fn what_was_about_to_be_due_and_never_is_keeps_no_table_behind() {
        let (hourly, mut schedules) = (Schedule::parse("every 1h", "UTC").unwrap().unwrap(), Schedules::default());
        schedules.note(TABLE, &hourly, &windows(0, 2), at(61));
        schedules.done(TABLE, &windows(0, 1), at(62));
        assert_eq!(schedules.caught_up().get(&TABLE), None);
        schedules.note(TABLE, &hourly, &windows(5, 6), at(63));
        assert_eq!(schedules.caught_up().get(&TABLE), Some(&at(61)));
    }

    #[test]
    fn progress_is_persisted_once_before_the_first_scheduled_time_and_after_the_last() {
        for (pattern, minute) in [("0 0 0 1 1 * 2099", 10), ("0 5 0 1 1 * 1970", 10)] {
            let (schedule, mut schedules) = (Schedule::parse(pattern, "UTC").unwrap().unwrap(), Schedules::default());
            let mut published = RefreshState { table: TABLE, ..RefreshState::default() };
            schedules.note(TABLE, &schedule, &RangeSet::empty(), at(minute));
            published.caught_up = schedules.unpersisted(&published, &schedule, false);
            assert_eq!((published.caught_up, schedules.unpersisted(&published, &schedule, true)), (Some(at(minute)), None), "{pattern}");
        }
    }

    #[test]
    fn the_next_runner_hears_once_a_period_how_far_a_table_has_come() {
        let (hourly, mut schedules) = (Schedule::parse("every 1h", "UTC").unwrap().unwrap(), Schedules::default());
        let mut published = RefreshState { table: TABLE, ..RefreshState::default() };
        for (minute, unpersisted) in [(10, Some(at(10))), (20, None), (61, Some(at(61)))] {
            schedules.note(TABLE, &hourly, &RangeSet::empty(), at(minute));
            assert_eq!(schedules.unpersisted(&published, &hourly, false), unpersisted);
            published.caught_up = unpersisted.or(published.caught_up);
        }
        let mut next = Schedules::default();
        next.load(&published);
        assert_eq!(next.caught_up(), schedules.caught_up());
    }
}
