//! Admission of runs: the runs in progress go in, and whether another may start, or which one makes room for it, comes out.
//!
//! Nothing tells in advance how long a run takes, so this is a multilevel feedback queue. Each table has a *time slice*, at first
//! [`BASE_SLICE`]. When long runs occupy all workers, the oldest keep theirs and always finish. The last [`SHARED_WORKERS`] are shared:
//! a run there is stopped once it has taken longer than the slice of a waiting table. Its own slice becomes twice the time that it had.
//!
//! Tables whose long runs are always due must not keep the workers to themselves, so [`Arrivals`] lets long tables take turns.
//!
//! Under overload all runs that follow a stream are long. Stopping one would lose its work and its worker's cache, and add to the
//! overload, so it has [`STREAM_GRACE`].

use crate::run_spec::MAX_LARGE_RUNS;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

/// The time slice of a table whose last run was not stopped. A run that takes longer is *long*.
pub const BASE_SLICE: Duration = Duration::from_secs(2);
/// A run that follows a stream is not stopped before it has executed for this long.
const STREAM_GRACE: Duration = Duration::from_secs(30);
/// The number of workers whose runs can be stopped, of four or more. One of them takes no run that is known to be long.
const SHARED_WORKERS: usize = 2;

/// A run in progress.
#[derive(Clone, Copy, Debug)]
pub struct Occupant {
    /// The time since it began to execute, or else since it was admitted.
    pub age: Duration,
    /// Whether it executes. Otherwise it waits for its claim, a worker or memory.
    pub has_begun: bool,
    /// The time slice of its table.
    pub slice: Duration,
    /// Whether it may read many rows.
    pub is_large: bool,
    /// Whether it updates a built table under a stream of writes.
    pub follows_stream: bool,
}

impl Occupant {
    fn is_long(&self) -> bool {
        self.slice > BASE_SLICE || (self.has_begun && self.age > BASE_SLICE)
    }
}

/// Why a run does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No worker is free for it.
    Workers,
    /// Enough short runs keep the cores busy.
    Cores,
}

/// The runs of one runner at one moment.
#[derive(Clone, Debug)]
pub struct Load {
    /// The number of runs that may execute at once.
    pub workers: usize,
    /// How many of them may be younger than [`BASE_SLICE`].
    pub short_runs: usize,
    /// In any order.
    pub occupants: Vec<Occupant>,
}

impl Load {
    /// What keeps a table with this time slice from starting a run.
    #[must_use]
    pub fn obstacle(&self, slice: Duration) -> Option<Obstacle> {
        let takes_last_worker = slice > BASE_SLICE && self.shared() == SHARED_WORKERS && self.count(Occupant::is_long) + 1 >= self.workers;
        if self.occupants.len() >= self.workers || takes_last_worker {
            return Some(Obstacle::Workers);
        }
        (self.count(|run| !run.has_begun || run.age <= BASE_SLICE) >= self.short_runs).then_some(Obstacle::Cores)
    }

    /// Whether a large run may start. It waits for other large runs only until they have taken as long as it is `expected` to.
    #[must_use]
    pub fn admits_large(&self, expected: Duration) -> bool {
        self.count(|run| run.is_large && run.age <= expected.max(BASE_SLICE)) < MAX_LARGE_RUNS
    }

    /// Whether any run is long.
    #[must_use]
    pub fn has_long_runs(&self) -> bool {
        self.occupants.iter().any(Occupant::is_long)
    }

    /// Whether long runs leave only shared workers. The shortest tables then start first.
    #[must_use]
    pub fn is_contended(&self) -> bool {
        self.count(Occupant::is_long) >= self.workers - self.shared()
    }

    /// The position of the run to stop for a waiting table with this time slice, or for a run that waits although it was admitted.
    #[must_use]
    pub fn victim(&self, waiting: Option<Duration>) -> Option<usize> {
        let stuck = self.occupants.iter().filter(|run| !run.has_begun && run.age > BASE_SLICE).map(|run| run.slice);
        let slice = stuck.chain(waiting).min()?;
        let mut executing: Vec<_> = self.occupants.iter().enumerate().filter(|(_, run)| run.has_begun).collect();
        executing.sort_by_key(|(_, run)| Reverse(run.age));
        let (kept, shared) = executing.split_at_checked(self.workers - self.shared())?;
        // While the other workers keep becoming free, waiting wastes less.
        if kept.iter().any(|(_, run)| run.age <= 2 * slice) {
            return None;
        }
        shared.iter().rfind(|(_, run)| run.age > slice && (!run.follows_stream || run.age > STREAM_GRACE)).map(|(at, _)| *at)
    }

    fn shared(&self) -> usize {
        (self.workers / 2).min(SHARED_WORKERS)
    }

    fn count(&self, matches: impl Fn(&Occupant) -> bool) -> usize {
        self.occupants.iter().filter(|run| matches(run)).count()
    }
}

/// The order of the waiting tables beside long runs. The queue is served from both ends in turn, so that a table passes a burst of
/// others that turn out to be long too.
#[derive(Debug, Default)]
pub struct Arrivals {
    /// Monotonic: since when each table has waited.
    since: HashMap<String, Duration>,
    serves_oldest: bool,
    /// The tables whose last run was long, each with its length and that of the run before. The latter is zero unless it was long too.
    long_runs: HashMap<String, [Duration; 2]>,
    /// Whether a long run has finished since the last start. Its worker then goes to the next table in turn, however long that is.
    owes_turn: bool,
}

impl Arrivals {
    /// Notes that a table waits.
    pub fn add(&mut self, table: &str, now: Duration) {
        if !self.since.contains_key(table) {
            self.since.insert(table.to_owned(), now);
        }
    }

    /// Notes a run that was not stopped.
    pub fn finished(&mut self, table: &str, took: Duration) {
        let before = self.long_runs.remove(table).map_or(Duration::ZERO, |[last, _]| last);
        if took > BASE_SLICE {
            self.long_runs.insert(table.to_owned(), [took, before]);
            self.owes_turn = true;
        }
    }

    /// How long the next run of a table with this time slice will take at least. One long run says little: it may be a first build.
    #[must_use]
    pub fn expected(&self, table: &str, slice: Duration) -> Duration {
        self.long_runs.get(table).map_or(slice, |[last, before]| slice.max(*last.min(before)))
    }

    /// A key that sorts the waiting tables. Among equal keys, the table whose last run ended first should go first.
    #[must_use]
    pub fn rank(&self, table: &str, slice: Duration, load: &Load) -> (Option<Duration>, Option<Reverse<Duration>>) {
        if self.owes_turn && load.obstacle(slice).is_none() {
            return (None, None);
        }
        let arrived = self.since.get(table).copied().filter(|_| !self.serves_oldest && load.has_long_runs());
        (load.is_contended().then(|| self.expected(table, slice)), arrived.map(Reverse))
    }

    /// Removes the tables that have started, and turns to the other end.
    pub fn served(&mut self, started: &[String], load: &Load) {
        self.owes_turn &= started.is_empty();
        for table in started {
            self.since.remove(table);
        }
        self.serves_oldest = load.has_long_runs() && self.serves_oldest == started.is_empty();
    }

    /// Forgets the tables that wait no longer, and the runs of those that no longer exist.
    pub fn retain(&mut self, waits: impl Fn(&str) -> bool, exists: impl Fn(&str) -> bool) {
        self.since.retain(|table, _| waits(table));
        self.long_runs.retain(|table, _| exists(table));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    const STEP: Duration = Duration::from_millis(100);
    const NEW: Occupant = Occupant { age: Duration::ZERO, has_begun: true, slice: BASE_SLICE, is_large: false, follows_stream: false };

    /// Runs tables as the scheduler does, and returns when their runs were done. A table is its start time and the length of its runs,
    /// in s. With `repeats`, it is due again at once.
    fn simulate(workers: usize, tables: &[(u64, u64)], repeats: bool) -> Vec<Vec<Duration>> {
        let (mut load, mut arrivals) = (Load { workers, short_runs: 4, occupants: Vec::new() }, Arrivals::default());
        let (mut running, mut slices) = (Vec::<usize>::new(), vec![BASE_SLICE; tables.len()]);
        let mut done = vec![Vec::new(); tables.len()];
        let names: Vec<_> = (0..tables.len()).map(|table| table.to_string()).collect();
        for now in (0..20_000).map(|step| STEP * step) {
            load.occupants.iter_mut().for_each(|run| run.age += STEP);
            while let Some(at) = (0..running.len()).find(|at| load.occupants[*at].age >= Duration::from_secs(tables[running[*at]].1)) {
                let table = running.remove(at);
                arrivals.finished(&names[table], load.occupants.remove(at).age);
                slices[table] = BASE_SLICE;
                done[table].push(now);
            }
            let waits =
                |table: &usize| (repeats || done[*table].is_empty()) && !running.contains(table) && now.as_secs() >= tables[*table].0;
            let waiting: Vec<_> = (0..tables.len()).filter(waits).collect();
            waiting.iter().for_each(|table| arrivals.add(&names[*table], now));
            let place = |table: &usize| (arrivals.rank(&names[*table], slices[*table], &load), done[*table].last());
            let Some(next) = waiting.into_iter().min_by_key(place) else { continue };
            match load.obstacle(slices[next]) {
                None => {
                    load.occupants.push(Occupant { slice: slices[next], ..NEW });
                    running.push(next);
                    arrivals.served(&names[next..=next], &load);
                }
                Some(Obstacle::Workers) => {
                    if let Some(at) = load.victim(Some(arrivals.expected(&names[next], slices[next]))) {
                        let stopped = load.occupants.remove(at);
                        slices[running.remove(at)] = stopped.slice.max(2 * stopped.age);
                    }
                }
                Some(Obstacle::Cores) => {}
            }
            assert!(running.len() <= workers);
        }
        done
    }

    /// When the one run of each table is done.
    fn finished(workers: usize, tables: &[(u64, u64)]) -> Vec<Option<Duration>> {
        simulate(workers, tables, false).iter().map(|runs| runs.first().copied()).collect()
    }

    #[test]
    fn the_worker_of_a_finished_long_run_does_not_always_go_to_the_shortest_tables() {
        let runs = simulate(2, &[(2, 16), (3, 14), (10, 4)], true);
        assert!(runs.iter().all(|ends| ends.len() > 10), "{:?}", runs.iter().map(Vec::len).collect::<Vec<_>>());
    }

    #[test]
    fn no_table_starves_when_all_are_always_due() {
        let mut random = StdRng::seed_from_u64(1);
        let mut below = |limit: u64| random.random_range(0..limit);
        for workers in [2, 3, 4, 8].repeat(4) {
            let (count, longest) = (3 + below(10), 3 + below(20));
            let tables: Vec<_> = (0..count).map(|_| (below(20), 1 + below(longest))).collect();
            let runs = simulate(workers, &tables, true);
            let late_runs: Vec<_> = runs.iter().map(|ends| ends.iter().filter(|at| at.as_secs() > 1000).count()).collect();
            assert!(!late_runs.contains(&0), "{workers} workers ran {tables:?} this often: {late_runs:?}");
        }
    }

    #[test]
    fn short_and_medium_runs_finish_beside_endless_ones() {
        for workers in [2, 3, 4, 8, 16] {
            let tables = [vec![(0, u64::MAX); 20], vec![(100, 1), (200, 10)]].concat();
            let done = finished(workers, &tables);
            assert!(done[20].is_some_and(|at| at <= Duration::from_secs(104)) && done[21].is_some(), "{workers}: {done:?}");
        }
    }

    #[test]
    fn beside_long_runs_the_newest_and_the_oldest_arrival_take_turns() {
        let long = Occupant { age: 2 * BASE_SLICE, ..NEW };
        let (load, mut arrivals) = (Load { workers: 2, short_runs: 4, occupants: vec![long] }, Arrivals::default());
        let mut waiting = vec!["a", "b", "c", "d"];
        (0..).zip(&waiting).for_each(|(at, table)| arrivals.add(table, STEP * at));
        for expected in ["d", "a", "c", "b"] {
            assert_eq!(waiting.iter().min_by_key(|table| arrivals.rank(table, BASE_SLICE, &load)), Some(&expected));
            waiting.retain(|table| *table != expected);
            arrivals.served(&[expected.to_owned()], &load);
        }
    }

    #[test]
    fn long_runs_all_finish_although_they_stop_each_other() {
        for workers in [1, 2, 8] {
            assert!(finished(workers, &[(0, 60); 20]).iter().all(Option::is_some), "{workers}");
        }
    }

    #[test]
    fn slow_runs_of_a_stream_do_not_stop_each_other_unless_they_seem_endless() {
        let load = |age| Load { workers: 2, short_runs: 4, occupants: vec![Occupant { age, follows_stream: true, ..NEW }; 2] };
        assert_eq!([STREAM_GRACE, STREAM_GRACE + STEP].map(|age| load(age).victim(Some(BASE_SLICE))), [None, Some(1)]);
    }

    #[test]
    fn a_run_that_waits_after_its_admission_gets_a_worker_too() {
        let run = |age, has_begun| Occupant { age: Duration::from_secs(age), has_begun, is_large: true, ..NEW };
        let load = |queued| Load { workers: 2, short_runs: 4, occupants: vec![run(5, true), run(9, true), run(queued, false)] };
        assert_eq!((load(1).victim(None), load(3).victim(None)), (None, Some(0)));
        assert!(load(1).admits_large(Duration::ZERO) && !load(1).admits_large(Duration::from_secs(6)));
    }
}
