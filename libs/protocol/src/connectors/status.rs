//! Connector status: the claim that a worker renews with its report, and the view that clients get.

use super::definition::{Connector, ConnectorId, ConnectorKind, Control, Link};
use super::table_status::{RetainedLog, TableStatus, Tables};
use crate::catalog::Catalog;
use common::time::{Micros, Timing};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// Another process may take a claim that has not been renewed for this long.
pub const CLAIM_TTL: Duration = Timing::DEFAULT.connector_claim_ttl;

/// What a connector is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectorState {
    /// No process runs it.
    Waiting,
    /// It is connecting, or has yet to act on a change or a request.
    #[default]
    Starting,
    /// It copies whole tables. The other tables of a source advance meanwhile.
    Snapshotting,
    /// It applies the changes that were made during a snapshot.
    CatchingUp,
    /// It follows changes.
    Streaming,
    /// It retries after an error, or a table of a source is stopped.
    Failing,
    /// An operator or an incompatible change has stopped it.
    Paused,
    /// It cleans up the other database.
    Removing,
}

impl ConnectorState {
    /// Its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Starting => "starting",
            Self::Snapshotting => "snapshotting",
            Self::CatchingUp => "catching_up",
            Self::Streaming => "streaming",
            Self::Failing => "failing",
            Self::Paused => "paused",
            Self::Removing => "removing",
        }
    }
}

/// A worker's report. The next holder of the claim continues it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// What it is doing.
    pub state: ConnectorState,
    /// The [`ConnectorId::revision`] that it works on.
    pub revision: u64,
    /// The progress of a snapshot.
    pub detail: Option<String>,
    /// When it stopped making progress, and the latest error.
    pub error: Option<(Micros, String)>,
    /// The warnings of the setup checks.
    pub warnings: Vec<String>,
    /// Its place in the log or the change feed.
    pub position: Option<String>,
    /// All changes before this time have been delivered.
    pub complete_until: Option<Micros>,
    /// The rows and changes that it has delivered.
    pub rows: u64,
    /// The dead letters that it has written, including repeats after a failure.
    pub dead_letters: u64,
    /// The snapshots that it has begun, without resumed ones.
    pub snapshots: u64,
    /// The attempts that have failed.
    pub failures: u64,
    /// For each table of a source, the values that did not convert and became null.
    pub null_values: BTreeMap<String, u64>,
    /// The bytes of log that the database keeps for a source.
    pub retained_log: Option<u64>,
    /// When that was last measured.
    pub measured_at: Option<Micros>,
    /// How often a source has given up its position for `max_retained_log`.
    pub log_releases: u64,
}

impl Report {
    /// Records progress, which ends an error.
    pub fn enter(&mut self, state: ConnectorState) {
        (self.state, self.detail, self.error) = (state, None, None);
    }

    /// A source is only as healthy and as complete as its worst table.
    fn add_tables(&mut self, tables: &Tables<'_>) {
        self.complete_until = tables.complete_until(self.complete_until);
        if !matches!(self.state, ConnectorState::Snapshotting | ConnectorState::CatchingUp | ConnectorState::Streaming) {
            return;
        }
        if let Some(error) = tables.error() {
            (self.state, self.error) = (ConnectorState::Failing, Some(error));
        } else if self.state == ConnectorState::Streaming && tables.has_behind() {
            self.state = ConnectorState::Snapshotting;
        }
    }
}

/// The exclusive right to run a connector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRecord {
    /// The holder's name. `None` if the claim was released.
    pub worker: Option<String>,
    /// Grows with each holder.
    pub epoch: u64,
    /// A random number that makes each write unique.
    pub nonce: u64,
    /// The holder's report.
    pub report: Report,
}

/// The status of a connector, as REST returns it. [`Report`] describes most fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectorStatus {
    /// Its kind and name.
    #[serde(flatten)]
    pub id: ConnectorId,
    /// What it is doing.
    pub state: ConnectorState,
    /// The other database, without the user.
    pub url: Option<String>,
    /// Its tables.
    pub tables: Vec<Link>,
    /// The process that runs it.
    pub worker: Option<String>,
    /// The age of `complete_until`.
    pub lag_ms: Option<u64>,
    /// All changes before this time have been delivered.
    pub complete_until: Option<String>,
    /// Its place in the log or the change feed.
    pub position: Option<String>,
    /// The progress of a snapshot.
    pub detail: Option<String>,
    /// Why it makes no progress.
    pub error: Option<String>,
    /// For how long it has had an error.
    pub failing_ms: Option<u64>,
    /// The warnings of the setup checks.
    pub warnings: Vec<String>,
    /// Delivered rows and changes.
    pub rows: u64,
    /// Written dead letters.
    pub dead_letters: u64,
    /// Begun snapshots.
    pub snapshots: u64,
    /// Failed attempts.
    pub failures: u64,
    /// The state of each table of a source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub table_states: Vec<TableStatus>,
    /// The log that a source's database keeps for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained_log: Option<RetainedLog>,
}

impl ConnectorStatus {
    /// The status of all connectors.
    pub fn all(catalog: &Catalog, now: Micros) -> impl Iterator<Item = Self> {
        Connector::all(catalog).map(move |connector| Self::of(catalog, connector, now))
    }

    /// The status of one connector.
    #[must_use]
    pub fn of(catalog: &Catalog, connector: Connector, now: Micros) -> Self {
        let record = catalog.record(&connector.id.claim_key());
        let ClaimRecord { worker, mut report, .. } = record.and_then(|record| record.parse().ok()).unwrap_or_default();
        let renewed = record.or_else(|| catalog.record(&connector.id.definition_key())).map_or(now, |record| record.written_at);
        let is_expired = renewed.after(2 * Timing::current().connector_claim_ttl) < now;
        let worker = worker.filter(|_| !is_expired);
        if worker.is_none() && Control::of(catalog, &connector.id).paused {
            report.enter(ConnectorState::Paused);
        } else if worker.is_none() {
            let process = if connector.own_pod { "`stele connector`" } else { "a gateway with `--connectors true`" };
            report.state = ConnectorState::Waiting;
            report.error = is_expired.then(|| (renewed, format!("no process runs it: start {process}"))).or(report.error);
        } else if report.revision != connector.id.revision(catalog) {
            report.enter(ConnectorState::Starting);
        }
        let age_ms = |time: Micros| u64::try_from(now.0.saturating_sub(time.0) / 1000).unwrap_or(0);
        let captured = connector.tables.iter().filter(|_| connector.id.kind == ConnectorKind::Source && !connector.removed);
        let tables = Tables::of(catalog, captured.map(|link| link.table.as_str()));
        let table_states = tables.states(report.complete_until, age_ms, |table| report.null_values.get(table).copied().unwrap_or(0));
        report.add_tables(&tables);
        let retained_log = report.retained_log.map(|bytes| RetainedLog::new(&connector, bytes, report.log_releases));
        report.warnings.extend(retained_log.and_then(|log| log.warning()));
        Self {
            state: if connector.removed { ConnectorState::Removing } else { report.state },
            url: connector.connection.address().ok().map(|address| address.to_string()),
            id: connector.id,
            tables: connector.tables,
            worker,
            lag_ms: report.complete_until.map(age_ms),
            complete_until: report.complete_until.map(Micros::to_rfc3339),
            position: report.position,
            detail: report.detail,
            failing_ms: report.error.as_ref().map(|(since, _)| age_ms(*since)),
            error: report.error.map(|(_, message)| message),
            warnings: report.warnings,
            rows: report.rows,
            dead_letters: report.dead_letters,
            snapshots: report.snapshots,
            failures: report.failures,
            table_states,
            retained_log,
        }
    }

    /// What a principal other than an admin sees: the state and the lag of its own tables. `None` if it sees none of them.
    #[must_use]
    pub fn restricted(mut self, sees: impl Fn(&str) -> bool) -> Option<Self> {
        self.tables.retain(|link| sees(&link.table));
        self.table_states.retain(|status| sees(&status.table));
        let hidden = |error: Option<String>| error.map(|_| "only admins see the error".to_owned());
        self.table_states.iter_mut().for_each(|status| (status.error, status.null_values) = (hidden(status.error.take()), 0));
        (self.error, self.retained_log) = (hidden(self.error.take()), None);
        (self.url, self.worker, self.position, self.detail) = (None, None, None, None);
        (self.warnings, self.rows, self.dead_letters) = (Vec::new(), 0, 0);
        (!self.tables.is_empty()).then_some(self)
    }
}
