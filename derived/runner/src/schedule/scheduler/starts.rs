//! The steps of a tick that start runs: the tables with something to run go in, and as many start as the load admits.

use super::Scheduler;
use crate::detect::input_tracker::Tick;
use crate::execute::admission::{BASE_SLICE, Load, Obstacle};
use crate::execute::concurrency::{MAX_BATCHED_RUNS, is_batched};
use crate::plan::lookback;
use crate::report::metrics;
use crate::report::status::Running;
use crate::run_spec::RunSpec;
use crate::schedule::pin_inputs::RunSpecBuilder;
use common::time::Micros;
use common::version::RangeSet;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::time::Duration;

/// A large run waits for other large runs until they have taken as long as its table's last run, but at most this long.
const MAX_WAIT_FOR_LARGE_RUNS: Duration = Duration::from_secs(30);

impl Scheduler {
    /// Starts runs of the tables that have waited longest, or beside long runs of the shortest ones. Returns those tables.
    pub(super) fn start(&mut self, tick: &Tick) -> Vec<String> {
        if !self.executor.cluster.can_run() {
            return Vec::new();
        }
        let (now, mut load) = (self.executor.cluster.clock().monotonic(), self.executor.slots.load());
        let (is_contended, mut started, mut without_worker) = (load.is_contended(), Vec::new(), None);
        let executor = self.executor.clone();
        let mut arrivals = executor.slots.arrivals.lock();
        self.ready.iter().filter(|name| self.may_start(tick, name)).for_each(|name| arrivals.add(name, now));
        // Only first builds may still start, in a batch.
        let is_full = !is_contended && load.obstacle(BASE_SLICE).is_some();
        let waiting = self.ready.iter().filter(|name| !(is_full && self.last.contains_key(*name)) && self.may_start(tick, name));
        let rank = |name: &String| arrivals.rank(name, self.slice(name), &load);
        let place = |name: &String| (rank(name), self.last_turn(tick, name), name.clone());
        // Mostly one begins where hundreds wait, so they are not sorted.
        let mut waiting: BinaryHeap<_> = waiting.map(|name| Reverse(place(name))).collect();
        while let Some(Reverse((_, ran, name))) = waiting.pop() {
            let slice = self.slice(&name);
            let obstacle = load.obstacle(slice);
            let may_join_batch = ran.is_none() && slice == BASE_SLICE && !is_contended && self.tasks.len() < MAX_BATCHED_RUNS;
            if obstacle.is_some() && !may_join_batch && !is_contended {
                break;
            }
            let Some(work) = self.work(tick, &name, &load) else { continue };
            if self.proposed.reached.contains(&work.table.id) || self.resting.get(&work.table.id).is_some_and(|until| now < *until) {
                continue;
            }
            if obstacle.is_some() && !(may_join_batch && is_batched(&work)) {
                without_worker = (obstacle == Some(Obstacle::Workers)).then(|| arrivals.expected(&name, slice));
                break;
            }
            self.spawn(tick, work, slice);
            self.queued.remove(&name);
            started.push(name);
            load = self.executor.slots.load();
        }
        arrivals.served(&started, &load);
        executor.slots.make_room(without_worker);
        started
    }

    /// Notes why tables have not started their runs. Returns the tables for which that has changed.
    pub(super) fn note_queued(&mut self, tick: &Tick) -> Vec<String> {
        let load = self.executor.slots.load();
        let why = |name: &String| match load.obstacle(self.slice(name)) {
            _ if self.rests(tick, name) => Some("it rests until its `target_lag`, or that of a reader, is nearly used up"),
            Some(Obstacle::Workers) => Some("it waits for a worker: other runs occupy the gateway's `workers`"),
            Some(Obstacle::Cores) => Some("it waits for its turn: other runs keep the gateway's cores busy"),
            None => (!self.may_be_large(name, &load)).then_some("it waits for its turn: other large runs are in progress"),
        };
        let waiting = self.ready.iter().filter(|name| self.may_start(tick, name) || self.rests(tick, name));
        let queued: HashMap<_, _> = waiting.filter_map(|name| Some((name.clone(), why(name)?))).collect();
        let before = std::mem::replace(&mut self.queued, queued);
        self.executor.slots.arrivals.lock().retain(|name| self.ready.contains(name), |name| tick.catalog.definition(name).is_some());
        self.slices.retain(|name, _| tick.catalog.definitions.contains_key(name));
        let changed = before.keys().chain(self.queued.keys()).filter(|name| before.get(*name) != self.queued.get(*name));
        changed.filter(|name| tick.catalog.definitions.contains_key(*name)).cloned().collect()
    }

    /// When a table's last run ended. A failed run counts too, or failing tables would always go first.
    fn last_turn(&self, tick: &Tick, name: &str) -> Option<Micros> {
        let attempt = tick.catalog.definition(name).and_then(|definition| self.last_run.get(&definition.table));
        self.last.get(name).map(|run| run.ended_at).max(attempt.map(|last| last.repair.max(last.other)))
    }

    fn may_start(&self, tick: &Tick, name: &String) -> bool {
        !self.running.contains_key(name)
            && !self.peers.tables().contains(name)
            && !self.rests(tick, name)
            && self.is_assigned_here(name) != Some(false)
    }

    fn rests(&self, tick: &Tick, name: &str) -> bool {
        !self.proposed.resting.is_empty() && tick.catalog.table(name).is_some_and(|table| self.proposed.resting.contains(&table.id))
    }

    /// `None` if any gateway may run the table.
    pub(super) fn is_assigned_here(&self, name: &str) -> Option<bool> {
        self.peers.owner(name).map(|owner| *owner == self.executor.name)
    }

    /// The time slice of a table. Other SQL starts afresh.
    fn slice(&self, name: &str) -> Duration {
        let is_current = |fingerprint: &String| self.tracker.compiled(name).is_some_and(|compiled| compiled.fingerprint == *fingerprint);
        self.slices.get(name).filter(|(fingerprint, _)| is_current(fingerprint)).map_or(BASE_SLICE, |(_, slice)| *slice)
    }

    fn may_be_large(&self, name: &str, load: &Load) -> bool {
        let took = self.last.get(name).map_or(0, |run| run.ended_at.0.abs_diff(run.started_at.0));
        load.admits_large(Duration::from_micros(took).min(MAX_WAIT_FOR_LARGE_RUNS))
    }

    fn spawn(&mut self, tick: &Tick, work: RunSpec, slice: Duration) {
        self.note_due_of(tick, &work.artifact);
        let running = Running { windows: work.windows(), reason: work.reason.clone(), since: tick.now };
        self.retries.begun(&work, tick, &self.tracker);
        self.begun.insert(work.table.name.clone(), running.windows.clone());
        self.running.insert(work.table.name.clone(), (work.table.id, running));
        let turn = self.executor.slots.admit(slice, !work.small, work.is_streaming && work.has_cursors());
        let executor = self.executor.clone();
        let decision = self.decider.of(&work.table.name);
        let lookback = decision.map_or_else(RangeSet::empty, |decision| lookback::range(&work, decision, tick.now));
        self.tasks.spawn(async move {
            let started = tokio::time::Instant::now();
            let outcome = executor.run(&work, &lookback, &turn, metrics::count_retry).await;
            metrics::count_run(&outcome, started.elapsed());
            (Box::new(work), outcome, started.elapsed(), turn.next_slice())
        });
    }

    /// A table's next run with everything fixed; `None` if an input was not looked at yet, or no more large runs may begin.
    fn work(&self, tick: &Tick, name: &str, load: &Load) -> Option<RunSpec> {
        let Tick { now, catalog, .. } = tick;
        let Self { tracker, retries, last, full_runs, waited, .. } = self;
        let run_memory = self.executor.backend.run_memory();
        let builder = RunSpecBuilder { now: *now, catalog, tracker, suspects: retries.suspects(), last, full_runs, waited, run_memory };
        builder.work(self.decider.of(name)?, self.begun.get(name), self.may_be_large(name, load))
    }
}
