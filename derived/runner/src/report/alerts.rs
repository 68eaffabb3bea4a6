//! Alert rules: turn the state of derived tables into commands that raise and resolve alerts.
//!
//! - A table has failed once some windows have used their retries, or if it cannot be run at all. It recovers when no window fails.
//! - A table is stale while its [lag](super::lags) is at least its `freshness`.
//!
//! Open alerts are stored in the catalog, so several gateways report an alert only once.

use super::failures::FailedTables;
use super::lags::Lag;
use super::table_states::TableStates;
use crate::detect::input_tracker::{InputTracker, Tick};
use common::version::RangeSet;
use derived::due::Decider;
use protocol::catalog::{Alert, AlertKind, Definition, RunRecord};
use protocol::environment::{self, NEXT};
use protocol::rpc::master::Command;
use std::collections::HashMap;
use std::time::Duration;

/// A table that cannot be run for less than this raises no alert, because servers restart and tablets move.
const BROKEN_GRACE_PERIOD: Duration = Duration::from_secs(60);

/// The state that alert rules are evaluated against.
pub struct AlertInputs<'a> {
    /// The wall clock and the catalog.
    pub tick: &'a Tick,
    /// See [`super::lags::LagInputs::is_observed`].
    pub is_observed: bool,
    /// Compiled and broken definitions.
    pub tracker: &'a InputTracker,
    /// What is due.
    pub decisions: &'a Decider,
    /// The states of all tables.
    pub states: &'a TableStates,
    /// Their current failures.
    pub failures: &'a FailedTables,
    /// By table name.
    pub lags: &'a HashMap<String, Lag>,
    /// The last run that was published from here of each table, by its name.
    pub last: &'a HashMap<String, RunRecord>,
}

impl AlertInputs<'_> {
    /// Returns the commands that raise new alerts and resolve finished ones.
    #[must_use]
    pub fn check(&self) -> Vec<Command> {
        let (catalog, mut commands) = (&self.tick.catalog, Vec::new());
        for definition in catalog.definitions.values().filter(|d| ["", NEXT].contains(&environment::of(&d.name))) {
            for (trouble, found) in [(AlertKind::Failed, self.failed(definition)), (AlertKind::Stale, self.stale(definition))] {
                match (catalog.alerts.get(&(definition.table, trouble)), found) {
                    (None, Some((windows, error))) => {
                        let owner = self.tracker.compiled(&definition.name).and_then(|compiled| compiled.artifact.owner.clone());
                        let (table, since) = (definition.table, self.tick.now);
                        commands.push(Command::Raise { alert: Alert { table, trouble, since, windows, error, owner, is_source: false } });
                    }
                    (Some(alert), None) if self.is_over(definition, alert) => {
                        commands.push(Command::Settle { table: alert.table, trouble, since: alert.since });
                    }
                    _ => {}
                }
            }
        }
        commands.extend(super::connector_alerts::check(catalog, self.tick.now));
        commands
    }

    /// The windows and the [error](Alert::error) of a failed table.
    fn failed(&self, definition: &Definition) -> Option<(RangeSet, String)> {
        if let Some(why) = self.tracker.broken(&definition.name) {
            let since = self.states.get(definition.table).broken_since?;
            return (since.after(BROKEN_GRACE_PERIOD) <= self.tick.now).then(|| (RangeSet::all(), why.clone()));
        }
        let given_up = || self.failures.get(&definition.table).into_iter().flatten().filter(|f| f.is_given_up).map(|f| &f.failure);
        let error = given_up().next().map(|first| if first.lacks_runner() { first.error.clone() } else { String::new() })?;
        Some((given_up().fold(RangeSet::empty(), |all, failure| all.union(&failure.windows)), error))
    }

    fn stale(&self, definition: &Definition) -> Option<(RangeSet, String)> {
        let lag = self.lags.get(&definition.name).filter(|lag| lag.is_stale)?;
        let freshness = self.tracker.artifacts().get(&definition.name)?.timing.freshness?.as_secs_f64();
        let due = self.decisions.of(&definition.name).map(|decision| decision.due.union(&decision.blocked)).filter(|due| !due.is_empty());
        let holders = if lag.held_by.is_empty() { String::new() } else { format!(": rows are held up in {}", lag.held_by.join(", ")) };
        Some((due.unwrap_or_else(RangeSet::all), format!("due since {}, and it may be {freshness} s behind{holders}", lag.since)))
    }

    /// Whether an alert whose rule no longer applies has ended. Nothing is known of a table that cannot be decided on.
    fn is_over(&self, definition: &Definition, alert: &Alert) -> bool {
        let is_known = self.is_observed && self.tracker.broken(&definition.name).is_none();
        let Some(decision) = self.decisions.of(&definition.name).filter(|_| is_known) else { return false };
        if alert.trouble != AlertKind::Failed {
            return true;
        }
        // An empty state alone proves nothing: a pod's failure is not in it.
        let published = self.tick.catalog.published(alert.table).map(|published| published.published_at);
        let has_run = published.max(self.last.get(&definition.name).map(|run| run.ended_at)) > Some(alert.since);
        self.states.get(definition.table).failures.is_empty() && (has_run || decision.due.intersect(&alert.windows).is_empty())
    }
}

/// Starts and stops the clocks of the tables that cannot be run.
pub fn note_broken(states: &mut TableStates, tick: &Tick, tracker: &InputTracker, is_observed: bool) {
    for definition in tick.catalog.definitions.values() {
        let (is_broken, since) = (tracker.broken(&definition.name).is_some(), states.get(definition.table).broken_since);
        if is_broken != since.is_some() && (is_broken || is_observed) {
            states.update(definition.table, |state| state.broken_since = is_broken.then_some(tick.now));
        }
    }
}
