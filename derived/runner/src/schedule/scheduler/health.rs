//! The steps of a tick that keep the health of tables: their shared states, schedule ticks, lags and alerts.

use super::Scheduler;
use crate::detect::input_tracker::Tick;
use crate::report::alerts::{self, AlertInputs};
use crate::report::lags::LagInputs;
use crate::run_spec::RunSpec;
use common::time::Micros;
use derived::due::LastRun;
use protocol::catalog::Definition;
use protocol::rpc::master::Command;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A table rests this long after a run of another runner, which stores the run's failure or schedule tick meanwhile.
const HANDOVER_DELAY: Duration = Duration::from_secs(2);

impl Scheduler {
    /// Takes in what other runners have stored, and finds the failures that are worth another attempt. With `all` it visits every
    /// table, and otherwise those that something has happened to.
    pub(super) fn load_states(&mut self, tick: &Tick, all: bool) {
        let catalog = &tick.catalog;
        let mut changed = self.states.load(catalog);
        for table in self.shared.take_resumed() {
            self.retries.resume(&mut self.states, table);
            changed.push(table);
        }
        self.touched.extend(changed.into_iter().filter_map(|table| catalog.table_by_id(table)).map(|table| table.name.clone()));
        self.retries.note_changes(tick);
        if tick.touched.is_none() {
            self.states.retain(catalog);
            self.retries.retain(catalog);
            self.run_elsewhere.retain(|table| catalog.published(*table).is_some());
        }
        let definitions: Vec<&Definition> = match tick.touched.as_ref().filter(|_| !all) {
            Some(touched) => touched.union(&self.touched).filter_map(|name| catalog.definition(name)).collect(),
            None => catalog.definitions.values().map(Arc::as_ref).collect(),
        };
        for definition in definitions {
            self.load_state(tick, definition);
        }
    }

    fn load_state(&mut self, tick: &Tick, definition: &Definition) {
        let Some(published) = tick.catalog.published(definition.table) else { return };
        let (table, runs_here) = (definition.table, self.running.contains_key(&definition.name));
        self.schedules.load(published);
        let last_ended = self.states.get(table).last_ended;
        if let Some((repair, other)) = last_ended.filter(|(repair, other)| self.retries.remembers(&definition.name, *repair.max(other))) {
            let known = self.last_run.entry(table).or_insert(LastRun { repair, other });
            *known = LastRun { repair: known.repair.max(repair), other: known.other.max(other) };
        }
        if !runs_here && !published.under_way.is_empty() {
            self.run_elsewhere.insert(table);
        } else if !runs_here && self.run_elsewhere.remove(&table) {
            if self.is_assigned_here(&definition.name).is_none() {
                self.resting.insert(table, self.executor.cluster.clock().monotonic() + HANDOVER_DELAY);
            }
            self.lags.run_ended(table);
        }
        if !runs_here && published.under_way.is_empty() {
            self.retries.find_changes(&mut self.states, definition, tick, &self.tracker);
        }
        if self.refresh_failures(tick, definition) {
            self.touched.insert(definition.name.clone());
        }
    }

    fn refresh_failures(&mut self, tick: &Tick, definition: &Definition) -> bool {
        let artifact = self.tracker.compiled(&definition.name).map(|compiled| compiled.artifact.as_ref());
        self.retries.refresh(
            &self.states,
            definition,
            tick,
            artifact,
            self.peers.outage(definition.table),
            self.auditor.failures(&definition.name),
        )
    }

    /// Starts the audits of stored rows that are due. Returns the tables whose status changes.
    pub(super) async fn audit(&mut self, tick: &Tick, all: bool) -> Vec<String> {
        let (running, decider) = (&self.running, &self.decider);
        let has_runs = |name: &str| {
            running.contains_key(name) || decider.of(name).is_some_and(|d| !d.runs.is_empty() || d.awaits_cut || !d.awaited.is_empty())
        };
        let mut changed = self.auditor.tick(tick, &self.tracker, all, has_runs).await;
        changed.retain(|name| tick.catalog.definitions.contains_key(name));
        for definition in changed.iter().filter_map(|name| tick.catalog.definition(name)) {
            self.refresh_failures(tick, definition);
        }
        changed
    }

    /// Ends the failures that no run will end, of the `decided` tables or of `all`. Returns the tables that had some.
    pub(super) fn prune_failures(&mut self, tick: &Tick, decided: &[String], all: bool) -> BTreeSet<String> {
        let mut pruned = BTreeSet::new();
        if !self.is_observed() {
            return pruned;
        }
        let clock = self.executor.cluster.clock();
        let observed = clock.now().before(clock.monotonic().saturating_sub(self.tracker.as_of()));
        let failing = self.states.tables(|state| all && !state.failures.is_empty());
        let failing = failing.into_iter().filter_map(|table| tick.catalog.table_by_id(table)).map(|table| &table.name);
        for name in decided.iter().chain(failing) {
            let (Some(decision), Some(definition)) = (self.decider.of(name), tick.catalog.definition(name)) else { continue };
            if !self.running.contains_key(name)
                && !decision.awaits_cut
                && self.retries.prune(&mut self.states, tick, &self.tracker, decision, observed)
            {
                self.refresh_failures(tick, definition);
                pruned.insert(name.clone());
            }
        }
        pruned
    }

    /// See [`LagInputs::is_observed`].
    fn is_observed(&self) -> bool {
        self.tracker.as_of() > Duration::ZERO
    }

    /// Notes the end of a run, from which `min_interval` and `repair_interval` count.
    pub(super) fn ran(&mut self, work: &RunSpec, ended: Micros) {
        let last = self.last_run.entry(work.table.id).or_insert(LastRun::at(ended));
        last.note(&work.reason, ended);
        let (timing, ends) = (&work.artifact.timing, (last.repair, last.other));
        if timing.min_interval.is_some() || timing.repair_interval.is_some() {
            self.states.update(work.table.id, |state| state.last_ended = Some(ends));
        }
    }

    /// Advances the clocks of all tables. Returns the tables whose status changes. Only gateways keep clocks.
    pub(super) fn update_lags(&mut self, tick: &Tick, all: bool) -> Vec<String> {
        if self.peers.scope().table().is_some() {
            return Vec::new();
        }
        let (is_observed, as_of) = (self.is_observed(), self.tracker.as_of());
        if all {
            alerts::note_broken(&mut self.states, tick, &self.tracker, is_observed);
        }
        let followed = |name: &str| self.seen.followed.get(name).map(|followed| tick.now.before(as_of.saturating_sub(*followed)));
        let inputs = LagInputs {
            now: tick.now,
            is_observed,
            catalog: &tick.catalog,
            artifacts: self.tracker.artifacts(),
            decisions: &self.decider,
            last: &self.last,
            followed: &followed,
        };
        let mut changed = self.lags.update(&inputs, &mut self.states);
        changed.retain(|name| tick.catalog.definitions.contains_key(name));
        changed
    }

    /// Stores the scheduled times that tables have caught up with: of those whose runs have `ended`, or of `all`.
    pub(super) async fn persist_schedules(&mut self, tick: &Tick, ended: &BTreeSet<String>, all: bool) {
        let artifacts = self.tracker.artifacts();
        let names = artifacts.keys().take(if all { usize::MAX } else { 0 }).chain(ended.iter().filter(|_| !all));
        let unpersisted = |name: &String| {
            let schedule = artifacts.get(name)?.timing.schedule.as_ref().filter(|_| !self.peers.tables().contains(name))?;
            let published = tick.catalog.published(tick.catalog.definition(name)?.table)?;
            let is_active = ended.contains(name) || self.decider.of(name).is_some_and(|decision| !decision.due.is_empty());
            Some((published.table, self.schedules.unpersisted(published, schedule, is_active)?))
        };
        let tables: Vec<_> = names.filter_map(unpersisted).collect();
        if !tables.is_empty()
            && let Err(e) = self.executor.cluster.submit(Command::CatchUp { tables }).await
        {
            tracing::debug!(error = %e, "cannot persist the progress of schedules");
        }
    }

    /// Hands on what people are to be told; what finds no room is found again a second later.
    pub(super) fn watch_for(&self, tick: &Tick) {
        let Some(to) = self.shared.alerts.get() else { return };
        let inputs = AlertInputs {
            tick,
            is_observed: self.is_observed(),
            tracker: &self.tracker,
            decisions: &self.decider,
            states: &self.states,
            failures: self.retries.shown(),
            lags: self.lags.tables(),
            last: &self.last,
        };
        let found = inputs.check();
        if !found.is_empty() {
            let _ = to.try_send(found);
        }
    }
}
