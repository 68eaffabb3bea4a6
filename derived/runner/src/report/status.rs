//! Status report: the API types that describe each derived table, and the snapshot from which they are built.
//!
//! `inputs` builds the status of one table. `view` reads single tables and changes from a snapshot.

mod inputs;
mod view;

use super::backfill_progress::BackfillStatus;
use super::lags::Lag;
use super::pod::PodStatus;
use super::string_enums::TableState;
use common::time::Micros;
use common::version::RangeSet;
use imbl::{OrdMap, OrdSet};
pub use inputs::StatusInputs;
use protocol::catalog::{Catalog, Definition, table_state};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;
pub use view::StatusView;

/// The status of all derived tables, as of one scheduler tick.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Status {
    /// True if no table is due or running and all input changes are processed.
    pub fresh: bool,
    /// True if no run is in progress and none will start without intervention. Any due table is paused or out of retries.
    pub settled: bool,
    /// True while rebuilt tables or seeds are replacing the serving ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub promoting: bool,
    /// Monotonic clock: every change that was visible by then is taken into account.
    #[serde(skip)]
    pub as_of: Duration,
    /// By name.
    // Shared: there may be thousands, and whoever waits asks for all of them twice a second.
    #[schema(value_type = Vec<TableStatus>)]
    pub tables: Vec<Arc<TableStatus>>,
}

/// The status of one derived table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableStatus {
    /// `dataset.name`.
    pub table: String,
    /// `fresh`, `due`, `waiting`, `running`, `failed`, `paused` or `broken`.
    #[schema(value_type = String)]
    pub state: TableState,
    /// Nothing becomes of it by itself, unless something becomes of what it reads.
    #[serde(default)]
    #[schema(required = true)]
    pub settled: bool,
    /// The table reflects every input change older than this many milliseconds. Under continuous input a table is never `fresh`.
    /// It includes changes that are held up in upstream tables. Null if nothing is due or pending, and while a table that makes
    /// progress has not caught up once.
    pub lag_ms: Option<u64>,
    /// True if the table has lacked changes of its sources for longer than its `freshness`.
    #[serde(default)]
    pub stale: bool,
    /// Up to 8 upstream tables that hold up changes for this one. They have failed, are paused, broken or slow, or wait for their
    /// schedule.
    #[serde(default)]
    pub held_by: Vec<String>,
    /// The latest time at which the table equalled its SQL over the raw tables. Null before its first complete build.
    #[serde(default)]
    pub stands_for: Option<String>,
    /// The upstream table whose run it waits for, to read all its inputs at one cut.
    #[serde(default)]
    pub waits_for: Option<String>,
    /// True if `due` is not for the newest cut, at which more may be due.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub behind: bool,
    /// Its newest version; 0: nothing published.
    pub version: u64,
    /// All windows from the start up to this time are complete.
    pub watermark: Option<String>,
    /// Nothing before it is computed.
    pub start: Option<String>,
    /// Windows that are due, or would be if what they read were complete there, as pairs of times; an open end is null.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub due: serde_json::Value,
    /// Windows that pending upstream work will make due. While there are any, the table may be fresh only because changes have not arrived yet.
    #[serde(default)]
    #[schema(value_type = Vec<Vec<Option<String>>>, required = true)]
    pub awaited: serde_json::Value,
    /// Blocked windows and the reasons.
    #[serde(default)]
    #[schema(required = true)]
    pub waits: Vec<WaitStatus>,
    /// Rows that have come for frozen windows, or were left out by `late: ignore`.
    #[serde(default)]
    #[schema(required = true)]
    pub late_rows: u64,
    /// The run under way.
    pub running: Option<RunningStatus>,
    /// The backfill in progress, if any.
    pub backfill: Option<BackfillStatus>,
    /// Windows whose last run failed.
    #[serde(default)]
    #[schema(required = true)]
    pub failures: Vec<FailureStatus>,
    /// The last run of this gateway, or of the table's pod.
    pub last_run: Option<RunStatus>,
    /// Why the definition cannot be run at all.
    pub broken: Option<String>,
    /// Why the table keeps its rows without running, and the command that ends the wait. `broken` then has the same text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<String>,
    /// The table's pod. Present only if the definition has `runner: pod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<PodStatus>,
}

/// Windows that are blocked, temporarily or permanently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitStatus {
    /// The windows.
    #[serde(default)]
    #[schema(value_type = Vec<Vec<Option<String>>>, required = true)]
    pub windows: serde_json::Value,
    /// The reason, as readable text.
    pub why: String,
}

/// A run under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunningStatus {
    /// Its number; null until it has its windows claimed.
    pub run: Option<u64>,
    /// The name of the runner that executes it.
    pub runner: Option<String>,
    /// Its windows.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub windows: serde_json::Value,
    /// Why it runs; null if another gateway runs it.
    pub reason: Option<String>,
    /// When it started.
    pub since: String,
}

/// Windows whose last run failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailureStatus {
    /// The windows.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub windows: serde_json::Value,
    /// The number of consecutive failed attempts. 0 if the cause is outside the run, such as a pod that is down.
    pub attempts: u32,
    /// True if the windows have used all their retries. Only a change that could repair them starts another attempt.
    #[serde(default)]
    pub given_up: bool,
    /// When the last one ended.
    pub at: String,
    /// What went wrong.
    pub error: String,
    /// The data test that failed, if that was the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<String>,
}

/// A run that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunStatus {
    /// Its number.
    pub run: u64,
    /// `published`, `unchanged`, `failed` or `abandoned`.
    pub status: String,
    /// Why it ran.
    pub reason: String,
    /// Its refresh method, such as `delta: 3` or `whole: first build`. Empty for a run of whole windows.
    pub path: String,
    /// Its windows.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub windows: serde_json::Value,
    /// When it ended.
    pub ended_at: String,
    /// How long it took, ms.
    pub duration_ms: i64,
    /// The number of rows that its SQL returned.
    pub rows_out: u64,
    /// The number of rows in the published delta.
    pub rows_changed: u64,
}

/// A run under way, as the scheduler knows it.
#[derive(Clone, Debug)]
pub struct Running {
    /// Its windows.
    pub windows: RangeSet,
    /// Why it runs.
    pub reason: String,
    /// Since when.
    pub since: Micros,
}

impl Status {
    /// This status for somebody who asks about changes that it may not have seen: nothing counts as fresh.
    #[must_use]
    pub fn outdated(&self, catalog: &Catalog) -> Self {
        let mut status = self.clone().with_new(catalog);
        (status.fresh, status.settled) = (false, false);
        for table in &mut status.tables {
            let table = Arc::make_mut(table);
            (table.settled, table.lag_ms) = (false, None);
            table.held_by.clear();
            if table.state == TableState::Fresh {
                table.state = TableState::Waiting;
                table.waits.push(looking());
            }
        }
        status
    }

    /// This status with the definitions of a catalog that no tick has seen yet.
    #[must_use]
    pub fn with_new(mut self, catalog: &Catalog) -> Self {
        let known: BTreeSet<&str> = self.tables.iter().map(|t| t.table.as_str()).collect();
        let new = catalog.definitions.values().filter(|d| !known.contains(d.name.as_str()));
        let new: Vec<_> = new.map(|d| Arc::new(TableStatus::stored(d, catalog))).collect();
        if !new.is_empty() {
            (self.fresh, self.settled) = (false, false);
            self.tables.extend(new);
            self.tables.sort_by(|a, b| a.table.cmp(&b.table));
        }
        self
    }
}

impl TableStatus {
    /// With its place among the cuts, which include all writes up to `polled_at`.
    #[must_use]
    pub fn at_cut(self, catalog: &Catalog, polled_at: Micros) -> Self {
        let node = catalog.definition(&self.table).and_then(|definition| catalog.cuts.node(definition.table));
        Self {
            stands_for: node.and_then(|node| catalog.cuts.stands_for(node.table, polled_at)).map(Micros::to_rfc3339),
            waits_for: node.and_then(|node| catalog.table_by_id(catalog.cuts.awaited(node)?)).map(|ancestor| ancestor.name.clone()),
            ..self
        }
    }

    /// Whether it lacks only new changes, and is getting them.
    #[must_use]
    pub fn keeps_up(&self) -> bool {
        let goes_on = !self.settled || self.awaited.as_array().is_some_and(|windows| !windows.is_empty());
        self.has_followed_inputs() || (self.lag_ms.is_some() && goes_on && self.failures.is_empty() && self.backfill.is_none())
    }

    /// Whether it reflects its direct inputs as they are. Changes may still be held up further upstream.
    #[must_use]
    pub fn has_followed_inputs(&self) -> bool {
        let is_held = self.state == TableState::Waiting && !self.held_by.is_empty();
        self.state == TableState::Fresh || (is_held && !self.behind && self.due.as_array().is_some_and(Vec::is_empty))
    }

    /// The status after a change of the definition that no tick has seen yet.
    fn redefined(&self) -> Self {
        Self { version: self.version, last_run: self.last_run.clone(), ..Self::unseen(&self.table) }
    }

    /// The status of a table that no tick has seen yet, as far as the catalog has it.
    fn stored(definition: &Definition, catalog: &Catalog) -> Self {
        let mut records = table_state::TableState::of(catalog, definition.table).failures;
        records.retain(|record| record.is_current(definition, catalog));
        let state = match () {
            () if definition.paused => TableState::Paused,
            () if records.iter().any(|record| record.attempts > 0) => TableState::Failed,
            () => TableState::Waiting,
        };
        let failures = records.into_iter().map(|record| FailureStatus {
            windows: super::outbox::windows_json(&record.windows),
            attempts: record.attempts,
            given_up: false,
            at: record.at.to_rfc3339(),
            error: record.error,
            test: record.test,
        });
        let version = catalog.published(definition.table).map_or(0, |published| published.version.0);
        Self { state, version, failures: failures.collect(), ..Self::unseen(&definition.name) }
    }

    fn unseen(name: &str) -> Self {
        Self {
            table: name.to_owned(),
            state: TableState::Waiting,
            settled: false,
            lag_ms: None,
            stale: false,
            held_by: Vec::new(),
            stands_for: None,
            waits_for: None,
            behind: false,
            version: 0,
            watermark: None,
            start: None,
            due: serde_json::Value::Array(Vec::new()),
            awaited: serde_json::Value::Array(Vec::new()),
            waits: vec![looking()],
            late_rows: 0,
            running: None,
            backfill: None,
            failures: Vec::new(),
            last_run: None,
            broken: None,
            repair: None,
            pod: None,
        }
    }
}

fn looking() -> WaitStatus {
    WaitStatus { windows: serde_json::Value::Array(Vec::new()), why: "changes of its inputs are being looked at".into() }
}

/// The status as of the latest tick. It is cheap to update per table and cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct StatusSnapshot {
    /// See [`Status::as_of`].
    pub as_of: Duration,
    /// Definitions are about to take the place of others, whose readers are then due.
    pub promoting: bool,
    /// Of the tables that are behind, the monotonic time before which they have all changes, where there is one.
    pub followed: Arc<HashMap<String, Duration>>,
    /// `as_of` on the wall clock.
    pub polled_at: Micros,
    /// The wall clock of the tick.
    pub now: Micros,
    /// Of the tables that are behind, by name.
    pub lags: Arc<HashMap<String, Lag>>,
    tables: OrdMap<String, Arc<TableStatus>>,
    /// Of the catalog whose tables these are.
    definitions: OrdMap<String, Arc<Definition>>,
    /// Those that are not fresh.
    stale: OrdSet<String>,
    /// Those of which something will become by itself.
    moving: OrdSet<String>,
    /// Those whose stored rows await an audit.
    unaudited: OrdSet<String>,
}

impl StatusSnapshot {
    /// Nothing is due or running anywhere.
    #[must_use]
    pub fn fresh(&self) -> bool {
        !self.promoting && self.stale.is_empty()
    }

    /// Nothing runs and nothing will by itself.
    #[must_use]
    pub fn settled(&self) -> bool {
        self.fresh() || (!self.promoting && self.moving.is_empty())
    }

    /// Whether a table reflects its inputs, or has every change of them that was visible at this monotonic time.
    #[must_use]
    pub fn has_followed(&self, name: &str, until: Duration) -> bool {
        self.tables.get(name).is_some_and(|t| t.has_followed_inputs()) || self.followed.get(name).is_some_and(|at| *at >= until)
    }

    /// How a table stands of which nothing runs or can begin now; `None`: it is unknown, or something does.
    #[must_use]
    pub fn resting(&self, name: &str) -> Option<&Arc<TableStatus>> {
        self.tables.get(name).filter(|t| !matches!(t.state, TableState::Due | TableState::Running) && !self.unaudited.contains(name))
    }

    /// For people and programs. Of a table that `catalog` defines otherwise by now, no more is known than what it serves.
    #[must_use]
    pub fn status(&self, catalog: &Catalog) -> Status {
        let tables = self.tables.values().cloned().collect();
        let mut status = Status { fresh: self.fresh(), settled: self.settled(), promoting: self.promoting, as_of: self.as_of, tables };
        for table in &mut status.tables {
            *table = Arc::new(self.completed(table, catalog));
        }
        for table in status.tables.iter_mut().filter(|table| self.is_redefined(&table.table, catalog)) {
            *table = Arc::new(table.redefined());
            (status.fresh, status.settled) = (false, false);
        }
        status.with_new(catalog)
    }

    /// A table's status with the parts that change while its decision stays the same.
    fn completed(&self, table: &TableStatus, catalog: &Catalog) -> TableStatus {
        TableStatus {
            lag_ms: self.lag_ms(&table.table),
            settled: table.settled && !self.has_moving_holder(table),
            ..table.clone().at_cut(catalog, self.polled_at)
        }
    }

    fn lag_ms(&self, name: &str) -> Option<u64> {
        if self.promoting {
            return None;
        }
        // `followed` passes over the ancestors that are stuck, and does not outlast a restart.
        let needs_clock = |lag: &&Lag| lag.is_stuck || !lag.held_by.is_empty() || (lag.rests && !self.followed.contains_key(name));
        if let Some(lag) = self.lags.get(name).filter(needs_clock) {
            return Some(u64::try_from(self.now.0.saturating_sub(lag.followed.0)).unwrap_or(0).div_ceil(1000));
        }
        let followed = self.followed.get(name).filter(|_| self.tables.get(name).is_none_or(|table| table.held_by.is_empty()))?;
        u64::try_from(self.as_of.saturating_sub(*followed).as_micros().div_ceil(1000)).ok()
    }

    /// Whether an ancestor that holds a table up goes on by itself.
    fn has_moving_holder(&self, table: &TableStatus) -> bool {
        let awaits = |holder: &Arc<TableStatus>| holder.awaited.as_array().is_some_and(|windows| !windows.is_empty());
        table.held_by.iter().any(|holder| self.moving.contains(holder) || self.tables.get(holder).is_some_and(awaits))
    }

    fn is_redefined(&self, name: &str, catalog: &Catalog) -> bool {
        let differs = || Some(self.definitions.get(name)?.fingerprint != catalog.definition(name)?.fingerprint);
        !self.definitions.ptr_eq(&catalog.definitions) && differs() == Some(true)
    }

    /// Takes in how one table stands now.
    pub fn update(&mut self, name: &str, sources: &StatusInputs<'_>) {
        let table = sources.table(name);
        mark(&mut self.stale, name, table.state != TableState::Fresh);
        mark(&mut self.unaudited, name, (sources.awaits_audit)(name));
        mark(&mut self.moving, name, !sources.is_settled(name));
        self.tables.insert(name.to_owned(), Arc::new(table));
    }

    /// Forgets tables that have no definition any more.
    pub fn retain(&mut self, catalog: &Catalog) {
        if self.definitions.ptr_eq(&catalog.definitions) {
            return;
        }
        self.definitions = catalog.definitions.clone();
        let gone: Vec<String> = self.tables.keys().filter(|name| !catalog.definitions.contains_key(*name)).cloned().collect();
        for name in gone {
            self.tables.remove(&name);
            self.stale.remove(&name);
            self.moving.remove(&name);
            self.unaudited.remove(&name);
        }
    }
}

fn mark(names: &mut OrdSet<String>, name: &str, is: bool) {
    if is && !names.contains(name) {
        names.insert(name.to_owned());
    } else if !is {
        names.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;

    fn catalog(fingerprint: &str) -> Catalog {
        let (name, fingerprint) = ("app.x".to_owned(), fingerprint.to_owned());
        let definition = Definition { name, table: TableId(1), document: String::new(), fingerprint, paused: false, applied_at: Micros(0) };
        Catalog { definitions: OrdMap::unit(definition.name.clone(), Arc::new(definition)), ..Catalog::default() }
    }

    #[test]
    fn what_was_seen_of_one_definition_is_not_said_of_the_next() {
        let mut seen = StatusSnapshot::default();
        seen.retain(&catalog("old"));
        seen.tables.insert("app.x".into(), Arc::new(TableStatus { state: TableState::Failed, version: 3, ..TableStatus::unseen("app.x") }));
        let shown = ["old", "new"].map(|fingerprint| seen.status(&catalog(fingerprint)));
        let shown = shown.map(|s| (s.settled, s.tables[0].state.clone(), s.tables[0].version));
        assert_eq!(shown, [(true, TableState::Failed, 3), (false, TableState::Waiting, 3)]);
    }
}
