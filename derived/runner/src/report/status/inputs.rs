//! Builds the status of one table from its decision, its state and its runs.

use super::{FailureStatus, RunStatus, Running, RunningStatus, TableStatus, WaitStatus};
use crate::report::backfill_progress::BackfillStatus;
use crate::report::failures::{Failed, FailedTables};
use crate::report::lags::Lag;
use crate::report::outbox::windows_json;
use crate::report::pod::PodStatus;
use crate::report::string_enums::TableState;
use common::ids::TableId;
use common::time::Micros;
use common::version::RangeSet;
use derived::Artifact;
use derived::due::{Decider, Decision, TableClock};
use protocol::catalog::{Catalog, RefreshState, RunRecord};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

const UNDECIDED_EXPIRY: &str =
    "rows of its inputs expire: set `expired: drop` to remove their results, or `expired: keep` for lifetime totals";

const MISSED_ROWS: &str =
    "rows may have expired before a run counted them: a backfill of these windows with `--unfreeze` ends this warning";

/// The state from which a table's status is built.
pub struct StatusInputs<'a> {
    /// Wall clock.
    pub now: Micros,
    /// Definitions and published versions.
    pub catalog: &'a Catalog,
    /// Of all tables.
    pub decisions: &'a Decider,
    /// All that are known.
    pub failures: &'a FailedTables,
    /// Of the tables that are behind, by name.
    pub lags: &'a HashMap<String, Lag>,
    /// Definitions by name.
    pub artifacts: &'a BTreeMap<String, Arc<Artifact>>,
    /// Runs under way, by table name.
    pub running: &'a HashMap<String, (TableId, Running)>,
    /// The last run of each table, by its name.
    pub last: &'a HashMap<String, RunRecord>,
    /// Why a definition cannot be run.
    pub broken: &'a dyn Fn(&str) -> Option<String>,
    /// See [`TableStatus::repair`], by table name.
    pub repairs: &'a BTreeMap<String, String>,
    /// The late rows of a table that its refresh state does not count yet, by input.
    pub late_rows: &'a dyn Fn(TableId, TableId) -> u64,
    /// Why a table has not started the run that it could, by name.
    pub queued: &'a HashMap<String, &'static str>,
    /// Whether the data tests of a table have yet to run on its stored rows.
    pub awaits_audit: &'a dyn Fn(&str) -> bool,
    /// The pod of a table with `runner: pod`.
    pub pod: &'a dyn Fn(&str) -> Option<PodStatus>,
}

impl StatusInputs<'_> {
    /// Whether nothing becomes of a table by itself: no run is under way, planned, claimed elsewhere or only a matter of time.
    pub(super) fn is_settled(&self, name: &str) -> bool {
        if self.running.contains_key(name) || (self.awaits_audit)(name) {
            return false;
        }
        // The compilation of a new plain view can be deferred, and its first run follows that.
        let Some(decision) = self.decisions.of(name) else { return self.artifacts.contains_key(name) || (self.broken)(name).is_some() };
        let claimed = self.published(name).is_some_and(|p| !p.claimed.is_empty());
        if decision.is_behind && !self.is_paused(name) {
            return false;
        }
        if decision.due.is_empty() || self.is_paused(name) {
            return !claimed;
        }
        let tried_again = self.failures_of(name).iter().any(|f| f.is_retried);
        decision.runs.is_empty() && !claimed && !tried_again && !decision.rests
    }

    fn published(&self, table: &str) -> Option<&RefreshState> {
        self.catalog.published(self.catalog.definition(table)?.table)
    }

    fn failures_of(&self, table: &str) -> &[Failed] {
        let definition = self.catalog.definition(table);
        definition.and_then(|d| self.failures.get(&d.table)).map(Vec::as_slice).unwrap_or_default()
    }

    fn is_paused(&self, table: &str) -> bool {
        self.catalog.definition(table).is_some_and(|d| d.paused)
    }

    pub(super) fn table(&self, name: &str) -> TableStatus {
        let decision = self.decisions.of(name);
        let (broken, lag) = ((self.broken)(name), self.lags.get(name));
        let held_by = lag.map(|lag| &lag.held_by).filter(|names| !names.is_empty()).or(decision.map(|d| &d.held_by));
        let held_by = held_by.cloned().unwrap_or_default();
        let held = held_by.iter().map(|holder| WaitStatus {
            windows: serde_json::Value::Array(Vec::new()),
            why: format!("rows are held up in {holder}; `stele derived status {holder}` says why"),
        });
        let queued = self.queued.get(name).copied().filter(|_| decision.is_some_and(|d| !d.runs.is_empty()));
        let audit = (self.awaits_audit)(name).then_some("its data tests are being run on the stored rows");
        let follows_ancestor = decision.is_some_and(|d| !d.soon.intersect(&d.awaited).is_empty()) && !self.is_paused(name);
        let undecided =
            self.artifacts.get(name).filter(|artifact| TableClock::of(artifact, self.catalog).is_undecided()).map(|_| UNDECIDED_EXPIRY);
        let own = queued
            .into_iter()
            .chain(audit)
            .chain(undecided)
            .map(|why| WaitStatus { windows: serde_json::Value::Array(Vec::new()), why: why.into() });
        let missed = self.published(name).map(RefreshState::missed).filter(|windows| !windows.is_empty());
        TableStatus {
            table: name.to_owned(),
            state: self.state(name, decision, broken.is_some(), !held_by.is_empty()),
            settled: self.is_settled(name) && !follows_ancestor,
            lag_ms: None,
            stands_for: None,
            waits_for: None,
            behind: decision.is_some_and(|d| d.is_behind),
            stale: lag.is_some_and(|lag| lag.is_stale),
            version: self.published(name).map_or(0, |p| p.version.0),
            watermark: decision.and_then(|d| d.watermark).map(Micros::to_rfc3339),
            start: decision.and_then(|d| d.start).map(Micros::to_rfc3339),
            due: windows_json(&decision.map_or_else(RangeSet::empty, |d| d.due.union(&d.blocked))),
            awaited: windows_json(decision.map_or(&RangeSet::empty(), |d| &d.awaited)),
            waits: decision
                .into_iter()
                .flat_map(|d| &d.waits)
                .map(|w| WaitStatus { windows: windows_json(&w.windows), why: w.why.clone() })
                .chain(held)
                .chain(own)
                .chain(missed.map(|windows| WaitStatus { windows: windows_json(&windows), why: MISSED_ROWS.into() }))
                .collect(),
            late_rows: self
                .published(name)
                .map_or(0, |p| p.late_rows + p.inputs.iter().map(|f| (self.late_rows)(p.table, f.input)).sum::<u64>()),
            running: running(self.running.get(name).map(|(_, r)| r), self.published(name)),
            backfill: self.published(name).and_then(|p| BackfillStatus::of(self.artifacts.get(name)?, p, self.catalog, self.now)),
            failures: self.failures_of(name).iter().map(failure).collect(),
            last_run: self.last.get(name).map(run),
            broken,
            repair: self.repairs.get(name).cloned(),
            pod: (self.pod)(name),
            held_by,
        }
    }

    fn state(&self, name: &str, decision: Option<&Decision>, broken: bool, is_held: bool) -> TableState {
        match decision {
            _ if broken => TableState::Broken,
            _ if self.running.contains_key(name) || self.published(name).is_some_and(|p| !p.under_way.is_empty()) => TableState::Running,
            // The tick that knows the definition has yet to come.
            None => TableState::Waiting,
            _ if self.is_paused(name) => TableState::Paused,
            Some(_) if self.failures_of(name).iter().any(|f| f.failure.attempts > 0) => TableState::Failed,
            Some(d) if d.due.is_empty() && d.blocked.is_empty() && !d.is_behind && !is_held && !(self.awaits_audit)(name) => {
                TableState::Fresh
            }
            Some(d) if d.runs.is_empty() => TableState::Waiting,
            Some(_) => TableState::Due,
        }
    }
}

/// A run of this gateway, or of any other.
fn running(here: Option<&Running>, published: Option<&RefreshState>) -> Option<RunningStatus> {
    let claimed = published.and_then(|p| Some((p.under_way.first()?, &p.claimed)));
    if here.is_none() && claimed.is_none() {
        return None;
    }
    let (windows, since) = here.map(|r| (&r.windows, r.since)).or(claimed.map(|(u, windows)| (windows, u.since)))?;
    Some(RunningStatus {
        run: claimed.map(|(u, _)| u.run.0),
        runner: claimed.map(|(u, _)| u.runner.clone()),
        windows: windows_json(windows),
        reason: here.map(|r| r.reason.clone()),
        since: since.to_rfc3339(),
    })
}

fn failure(Failed { failure, is_given_up, .. }: &Failed) -> FailureStatus {
    let (windows, at) = (windows_json(&failure.windows), failure.at.to_rfc3339());
    let attempts = if failure.lacks_runner() { 0 } else { failure.attempts };
    FailureStatus { windows, attempts, given_up: *is_given_up, at, error: failure.error.clone(), test: failure.test.clone() }
}

fn run(record: &RunRecord) -> RunStatus {
    RunStatus {
        run: record.run.0,
        status: record.status.clone(),
        reason: record.reason.clone(),
        path: record.path.clone(),
        windows: windows_json(&record.windows),
        ended_at: record.ended_at.to_rfc3339(),
        duration_ms: (record.ended_at.0 - record.started_at.0) / 1000,
        rows_out: record.rows_out,
        rows_changed: record.rows_changed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::status::StatusSnapshot;

    #[test]
    fn a_definition_that_is_not_compiled_yet_is_not_settled_unless_it_is_broken() {
        for (error, state) in [(None, TableState::Waiting), (Some("its input is missing"), TableState::Broken)] {
            let inputs = StatusInputs {
                now: Micros(0),
                catalog: &Catalog::default(),
                decisions: &Decider::default(),
                failures: &FailedTables::new(),
                lags: &HashMap::new(),
                artifacts: &BTreeMap::new(),
                running: &HashMap::new(),
                last: &HashMap::new(),
                broken: &|_| error.map(str::to_owned),
                repairs: &BTreeMap::new(),
                late_rows: &|_, _| 0,
                queued: &HashMap::new(),
                awaits_audit: &|_| false,
                pod: &|_| None,
            };
            let (mut seen, table) = (StatusSnapshot::default(), inputs.table("app.view"));
            seen.update("app.view", &inputs);
            assert_eq!((table.state, table.settled, seen.settled()), (state, error.is_some(), error.is_some()));
        }
    }
}
