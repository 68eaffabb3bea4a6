//! The scheduler loop: each tick polls the inputs, decides what is due, and starts runs.
//!
//! [`crate::execute::admission`] limits the number of concurrent runs. Each table has at most one.

mod cuts;
mod health;
mod starts;

use super::auditor::Auditor;
use super::cron::Schedules;
use super::cutover;
use super::next_run::MAX_PLANNED_WINDOWS;
use super::peers::{Peers, Scope};
use super::promotion;
use super::retries::Retries;
use super::shares::RecentRuns;
use super::size_estimate::FullRuns;
use crate::detect::cursors::Cursors;
use crate::detect::input_tracker::{InputTracker, Tick};
use crate::publish::executor::{Executor, Outcome};
use crate::report::backfill_progress;
use crate::report::lags::Lags;
use crate::report::metrics;
use crate::report::shared_state::SharedState;
use crate::report::status::{Running, StatusInputs, StatusSnapshot};
use crate::report::table_states::TableStates;
use crate::report::wait_reasons::WaitReasons;
use crate::run_spec::RunSpec;
use common::ids::TableId;
use common::metrics::Collector;
use common::version::RangeSet;
use derived::Artifact;
use derived::due::{Decider, Facts, LastRun};
use protocol::catalog::{Catalog, RunRecord};
use query::Sql;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

/// With this many runs in progress the catalog changes constantly, so the loop sleeps briefly and handles several events per tick.
const COALESCE_MIN_RUNS: usize = 4;
/// The length of that sleep per [`COALESCE_MIN_RUNS`] runs in progress.
const COALESCE_DELAY: Duration = Duration::from_millis(8);
/// How often raw inputs are polled.
const INPUT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often the decisions that depend only on the clock are reevaluated.
const FULL_DECISION_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after an outdated run, so that two gateways do not race in lockstep.
const OUTDATED_RETRY_DELAY: Duration = Duration::from_millis(500);

/// A run, its outcome, its duration, and the next time slice of its table if it was stopped for a shorter run.
type Ended = (Box<RunSpec>, Outcome, Duration, Option<Duration>);

/// The state of the loop.
pub struct Scheduler {
    executor: Arc<Executor>,
    shared: Arc<SharedState>,
    /// The tables whose runs it does not start.
    peers: Peers,
    tracker: InputTracker,
    decider: Decider,
    /// Monotonic: when it was last looked for what becomes of time alone.
    decided_all: Duration,
    /// Tables whose runs have ended since the last tick.
    touched: BTreeSet<String>,
    /// Tables with something to run.
    ready: BTreeSet<String>,
    waited: WaitReasons,
    proposed: cuts::Proposed,
    seen: StatusSnapshot,
    tasks: JoinSet<Ended>,
    running: HashMap<String, (TableId, Running)>,
    /// The time slices of the tables whose last run was stopped, each with the fingerprint that it had.
    slices: HashMap<String, (String, Duration)>,
    /// Why tables with something to run have not started it.
    queued: HashMap<String, &'static str>,
    auditor: Auditor,
    last: HashMap<String, RunRecord>,
    full_runs: FullRuns,
    recent_runs: RecentRuns,
    /// The windows of the run that each table began last.
    begun: HashMap<String, RangeSet>,
    last_run: BTreeMap<TableId, LastRun>,
    schedules: Schedules,
    /// Monotonic: tables that start nothing before.
    resting: HashMap<TableId, Duration>,
    cursors: Cursors,
    states: TableStates,
    retries: Retries,
    lags: Lags,
    /// The tables of which another runner had a run in progress at the last tick.
    run_elsewhere: BTreeSet<TableId>,
    _metrics: Option<Collector>,
    /// Lets changed definitions take their place; it may have tables to compare first.
    promoting: Option<AbortOnDropHandle<()>>,
}

impl Scheduler {
    /// A loop that has not begun.
    #[must_use]
    pub fn new(executor: Arc<Executor>, sql: Arc<Sql>, shared: Arc<SharedState>, scope: Scope) -> Self {
        // Planning the change filter takes longer than it saves in a process that exits after its runs.
        let tracker = InputTracker::new(executor.cluster.clone(), sql, !matches!(scope, Scope::Once(_)));
        let metrics = metrics::start(&executor.cluster, &shared, scope.table().is_none());
        let retries = Retries::new(scope.clone(), executor.cluster.clock().now());
        let auditor = Auditor::new(executor.clone(), scope.table().map(ToOwned::to_owned));
        Self {
            executor,
            shared,
            peers: Peers::new(scope),
            tracker,
            decider: Decider::default(),
            decided_all: Duration::ZERO,
            touched: BTreeSet::new(),
            ready: BTreeSet::new(),
            waited: WaitReasons::default(),
            proposed: cuts::Proposed::default(),
            seen: StatusSnapshot::default(),
            tasks: JoinSet::new(),
            running: HashMap::new(),
            slices: HashMap::new(),
            queued: HashMap::new(),
            auditor,
            last: HashMap::new(),
            full_runs: FullRuns::default(),
            recent_runs: RecentRuns::default(),
            begun: HashMap::new(),
            last_run: BTreeMap::new(),
            schedules: Schedules::default(),
            resting: HashMap::new(),
            cursors: Cursors::default(),
            states: TableStates::default(),
            retries,
            lags: Lags::default(),
            run_elsewhere: BTreeSet::new(),
            _metrics: metrics,
            promoting: None,
        }
    }

    /// Runs until it is dropped; runs under way are then abandoned.
    pub async fn run(mut self) {
        let mut look = tokio::time::interval(INPUT_POLL_INTERVAL);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut inputs = true;
        loop {
            let version = self.tick(inputs).await;
            let cluster = self.executor.cluster.clone();
            inputs = tokio::select! {
                Some(done) = self.tasks.join_next() => { self.finished(done); false }
                _ = cluster.catalog_after(version) => false,
                _ = look.tick() => true,
                () = self.shared.wake.notified() => true,
            };
            if self.tasks.len() >= COALESCE_MIN_RUNS {
                tokio::time::sleep(COALESCE_DELAY * (self.tasks.len() / COALESCE_MIN_RUNS) as u32).await;
            }
            while let Some(done) = self.tasks.try_join_next() {
                self.finished(done);
            }
        }
    }

    /// Looks, decides and starts; the version of the catalog that it looked at. `inputs`: look at tables that others write, too.
    async fn tick(&mut self, inputs: bool) -> u64 {
        let busy: BTreeSet<_> = self.running.values().map(|(id, _)| *id).collect();
        self.follow_scope();
        let tick = self.tracker.collect(&busy, inputs, &self.decider).await;
        let clock = self.executor.cluster.clock().monotonic();
        let all = self.shared.take_all() || clock >= self.decided_all + FULL_DECISION_INTERVAL;
        let ended = self.touched.clone();
        self.observe_peers(&tick);
        self.load_states(&tick, all);
        let changed = std::mem::take(&mut self.touched);
        let touched = tick.touched.as_ref().map(|t| t.union(&changed).cloned().collect::<BTreeSet<_>>());
        let has_polled = inputs || touched.is_none();
        let mut decided = self.decide(&tick, touched, all);
        let pruned = self.prune_failures(&tick, &decided, all);
        decided.extend(self.decide(&tick, Some(pruned), false));
        // A table can catch up between two polls. With its old holders, it would seem to have settled as `waiting`.
        let was_held = |name: &String| self.lags.tables().get(name).is_some_and(|lag| !lag.held_by.is_empty());
        let may_have_moved = has_polled || decided.iter().any(was_held);
        let proposal = self.proposal(&tick, &decided, all);
        self.note_progress(&tick);
        if all {
            self.note_due(&tick);
        }
        self.seen.promoting = self.peers.scope().table().is_none() && self.tracker.definitions().promoting && self.promote(&tick.catalog);
        decided.extend(self.audit(&tick, all).await);
        let started = self.start(&tick);
        self.note_stream(&tick);
        self.propose(proposal).await;
        if all {
            decided.extend(self.note_queued(&tick));
        }
        let is_urgent = self.states.has_urgent_changes();
        if may_have_moved || all || is_urgent {
            decided.extend(self.update_lags(&tick, all));
        }
        if all || is_urgent {
            self.states.store(&self.executor.cluster).await;
        }
        self.persist_schedules(&tick, &ended, all).await;
        if all {
            self.decided_all = clock;
            // `loads` also forgets old runs, so it is called in any case.
            let loads = self.executor.cluster.can_run().then_some(self.recent_runs.loads(clock));
            self.shared.exchange.send(self.peers.outgoing(&tick.catalog, &self.last, loads));
            self.persist_progress(&tick).await;
            self.watch_for(&tick);
        }
        self.show(&tick, decided.iter().chain(&started));
        tick.catalog.version
    }

    /// Takes in the reports of the tables that other processes run.
    fn observe_peers(&mut self, tick: &Tick) {
        self.touched.extend(self.peers.update(tick, &self.tracker, &self.decider, self.shared.exchange.received(), &mut self.last));
    }

    /// Decides on what was touched (`None`: on everything, of other definitions), and with `all` on what time may have changed, and
    /// notes what may run. The names of what may be shown otherwise.
    fn decide(&mut self, tick: &Tick, touched: Option<BTreeSet<String>>, all: bool) -> Vec<String> {
        let facts = Facts {
            now: tick.now,
            catalog: &tick.catalog,
            artifacts: self.tracker.artifacts(),
            earliest: self.tracker.earliest(),
            loads: self.tracker.loads(),
            pending: self.tracker.pending(),
            failures: self.retries.held(),
            last_run: &self.last_run,
            idle: self.schedules.caught_up(),
            cuts: self.tracker.targets.all(),
            max_windows: MAX_PLANNED_WINDOWS,
        };
        let mut decided: Vec<String> = match touched {
            Some(touched) => {
                let mut others = self.decider.decide(&facts, &touched);
                if all {
                    others.extend(self.decider.decide_again(&facts));
                }
                touched.into_iter().chain(others).collect()
            }
            None => {
                self.decider.decide_all(&facts);
                self.ready.clear();
                self.waited.retain(|name| tick.catalog.definitions.contains_key(name));
                tick.catalog.definitions.keys().cloned().collect()
            }
        };
        for name in &decided {
            let Some(decision) = self.decider.of(name) else { continue };
            self.waited.note(decision, tick.now);
            if decision.runs.is_empty() {
                self.ready.remove(name)
            } else {
                self.ready.insert(name.clone())
            };
        }
        decided.retain(|name| tick.catalog.definitions.contains_key(name));
        decided
    }

    /// Notes what is due of the tables that have a schedule and no run under way. All that time may have changed is decided on: a
    /// scheduled time has come for their ancestors too.
    fn note_due(&mut self, tick: &Tick) {
        let scheduled: Vec<_> = self.tracker.artifacts().values().filter(|a| a.timing.schedule.is_some()).cloned().collect();
        scheduled.iter().for_each(|artifact| self.note_due_of(tick, artifact));
    }

    fn note_due_of(&mut self, tick: &Tick, artifact: &Artifact) {
        let name = &artifact.name;
        let Some(schedule) = artifact.timing.schedule.as_ref().filter(|_| !self.running.contains_key(name)) else { return };
        let decision = self.decider.of(name).filter(|decision| !decision.awaits_cut);
        let (Some(decision), Some(definition)) = (decision, tick.catalog.definition(name)) else { return };
        self.schedules.note(definition.table, schedule, &decision.due.union(&decision.coming).subtract(&decision.failed), tick.now);
    }

    /// Lets changed definitions take their place if they have caught up; whether they have.
    fn promote(&mut self, catalog: &Arc<Catalog>) -> bool {
        if self.promoting.as_ref().is_some_and(|task| !task.is_finished()) {
            return true;
        }
        let Some(ready) = promotion::ready(catalog, &self.decider) else { return false };
        let readers = self.tracker.artifacts().keys().filter_map(|name| self.tracker.compiled(name)).cloned().collect();
        let (cluster, runner) = (self.executor.cluster.clone(), self.executor.name.clone());
        self.promoting = Some(AbortOnDropHandle::new(tokio::spawn(cutover::promote(cluster, catalog.clone(), ready, readers, runner))));
        true
    }

    /// Brings what people see up to date for these tables.
    fn show<'a>(&mut self, tick: &Tick, names: impl Iterator<Item = &'a String>) {
        let broken = |name: &str| self.tracker.broken(name).cloned();
        let sources = StatusInputs {
            now: tick.now,
            catalog: &tick.catalog,
            decisions: &self.decider,
            failures: self.retries.shown(),
            lags: self.lags.tables(),
            artifacts: self.tracker.artifacts(),
            running: &self.running,
            last: &self.last,
            broken: &broken,
            repairs: &self.tracker.definitions().repairs,
            late_rows: &|table, input| self.tracker.late_rows(table, input),
            queued: &self.queued,
            awaits_audit: &|name| self.auditor.is_pending(name),
            pod: &|name| self.peers.pod(name, &self.tracker),
        };
        self.seen.retain(&tick.catalog);
        names.for_each(|name| self.seen.update(name, &sources));
        (self.seen.as_of, self.seen.now, self.seen.lags) = (self.tracker.as_of(), tick.now, self.lags.tables().clone());
        self.seen.polled_at = self.tracker.loads().time;
        self.shared.seen.send_replace(self.seen.clone());
    }

    fn finished(&mut self, done: Result<Ended, tokio::task::JoinError>) {
        let (work, outcome, took, slice) = match done {
            Ok(done) => done,
            Err(e) => {
                tracing::error!(error = %e, "a run panicked");
                // Which one is not said: those that still run are found busy by their claims.
                self.touched.extend(self.running.drain().map(|(name, _)| name));
                return;
            }
        };
        let (id, computed, clock) = (work.table.id, work.windows(), self.executor.cluster.clock().clone());
        let running = self.running.remove(&work.table.name);
        self.touched.insert(work.table.name.clone());
        self.cursors.moved(id, clock.monotonic());
        if let Some(slice) = slice {
            self.slices.insert(work.table.name.clone(), (work.fingerprint.clone(), slice));
        } else if !matches!(outcome, Outcome::Outdated(_)) {
            self.slices.remove(&work.table.name);
            self.executor.slots.arrivals.lock().finished(&work.table.name, took);
        }
        match outcome {
            Outcome::Published(record) => {
                self.ran(&work, record.ended_at);
                // A handover could come before this runner has stored the time from which a wait counts.
                let timing = &work.artifact.timing;
                if timing.schedule.is_none() && timing.min_interval.or(timing.repair_interval).is_none() {
                    self.recent_runs.add(&work.table.name, clock.monotonic(), record.cost().cpu_us);
                }
                let computed = computed.union(&record.windows);
                self.retries.succeeded(&mut self.states, id, &computed);
                if let Some((_, running)) = running {
                    self.schedules.done(id, &computed, running.since);
                }
                self.waited.done(&work.table.name, &computed);
                self.full_runs.record(&mut self.last, *record);
            }
            Outcome::Outdated(error) => {
                tracing::info!(table = %work.table.name, %error, "a run was outdated and will be planned again");
                self.resting.insert(id, clock.monotonic() + OUTDATED_RETRY_DELAY);
            }
            Outcome::Failed(error) => {
                if self.retries.failed(&mut self.states, &work, &error, clock.now())
                    && let Some((_, running)) = running
                {
                    self.schedules.done(id, &computed, running.since);
                }
                self.tracker.targets.renew(id);
                self.ran(&work, clock.now());
            }
        }
    }

    /// Sends the master the progress that no run reports: input cursors, and backfills that cannot finish.
    async fn persist_progress(&mut self, tick: &Tick) {
        let cluster = &self.executor.cluster;
        let resting = self.decider.decisions().filter(|d| d.runs.is_empty() && !self.running.contains_key(&d.table));
        let resting = resting.filter(|d| !self.peers.tables().contains(&d.table));
        let mut commands = self.cursors.overdue(&tick.catalog, &self.tracker, resting, (cluster.clock().monotonic(), tick.now));
        commands.extend(backfill_progress::given_up(&tick.catalog, self.tracker.artifacts(), &self.decider, tick.now));
        for command in commands {
            if let Err(e) = cluster.submit(command).await {
                tracing::debug!(error = %e, "cannot persist the refresh progress of a table");
            }
        }
    }
}
