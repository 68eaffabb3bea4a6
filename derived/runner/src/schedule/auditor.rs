//! Automatic audits: runs the data tests of a table on its stored rows whenever their last result may be out of date.
//!
//! A run tests only the rows that it writes. The other rows need a test when the tests change, when a referenced table loses a value,
//! and, while they fail, after every change that could repair them. An audit executes in a run worker and writes an [`AuditRecord`].

use crate::detect::input_tracker::{InputTracker, Tick};
use crate::execute::admission::BASE_SLICE;
use crate::execute::concurrency::Turn;
use crate::publish::executor::Executor;
use crate::run_spec::RunSpec;
use common::ids::{Seq, TableId};
use common::time::Micros;
use common::{ErrorKind, Result};
use derived::Artifact;
use derived::artifact::data_tests::{AuditRecord, RECORD_PREFIX, Verdict, digest, is_unbuilt};
use derived::definition::row_test::RowTest;
use derived::due::Failure;
use futures::FutureExt;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use xxhash_rust::xxh3::xxh3_64;

/// The number of short audits that one runner runs at once.
const MAX_AUDITS: usize = 2;
/// How long an audit waits for the runs of its table, which may remove the failing rows.
const MAX_WAIT_FOR_RUNS: Duration = Duration::from_secs(30);
/// After an audit, the next one of its table waits twice as long as it took, but at most this long.
const MAX_REST: Duration = Duration::from_secs(60);
/// The delay after an audit or a write of records that the cluster could not serve.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Rows expire without a change. A result that depends on such rows, or is an error, is renewed this often.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);
/// The maximum number of records in one command.
const MAX_WRITES: usize = 256;

/// An audit in progress.
struct Audit {
    task: AbortOnDropHandle<Result<Ending>>,
    /// Monotonic.
    started: Duration,
}

/// How an audit has ended.
#[derive(Debug)]
enum Ending {
    Done(AuditRecord),
    /// It has made room for a shorter run. The next one has this time slice.
    Stopped(Duration),
}

/// The state of one tested table.
#[derive(Default)]
struct Tested {
    failures: Vec<Failure>,
    /// Monotonic: since when its record is out of date.
    outdated_since: Option<Duration>,
    /// Monotonic.
    rests_until: Duration,
    slice: Option<Duration>,
    /// The last result, until the catalog has a record.
    unsaved: Option<AuditRecord>,
    audit: Option<Audit>,
}

/// The audits of one runner.
pub struct Auditor {
    executor: Arc<Executor>,
    /// The one table that an updater audits. It only shows the results of the others.
    only: Option<String>,
    tables: HashMap<String, Tested>,
    /// Monotonic: no records of empty tables are written before.
    writes_after: Duration,
}

impl Auditor {
    /// An auditor that knows no table yet.
    #[must_use]
    pub fn new(executor: Arc<Executor>, only: Option<String>) -> Self {
        Self { executor, only, tables: HashMap::new(), writes_after: Duration::ZERO }
    }

    /// The tests that the stored rows of a table fail. They hold no run back, because a run may repair the rows.
    #[must_use]
    pub fn failures(&self, name: &str) -> &[Failure] {
        self.tables.get(name).map(|tested| tested.failures.as_slice()).unwrap_or_default()
    }

    /// Whether the stored rows of a table await an audit.
    #[must_use]
    pub fn is_pending(&self, name: &str) -> bool {
        self.tables.get(name).is_some_and(|tested| tested.outdated_since.is_some())
    }

    /// Starts the audits that are due, and returns the tables whose status has changed. With `all`, it looks at untouched tables too.
    pub async fn tick(&mut self, tick: &Tick, tracker: &InputTracker, all: bool, has_runs: impl Fn(&str) -> bool) -> Vec<String> {
        let executor = self.executor.clone();
        let clock = executor.cluster.clock().monotonic();
        let mut names: BTreeSet<String> = match tick.touched.as_ref().filter(|_| !all) {
            Some(touched) => touched.clone(),
            None => tracker
                .artifacts()
                .iter()
                .filter(|(_, a)| !a.tests.is_empty())
                .map(|(name, _)| name)
                .chain(self.tables.keys())
                .cloned()
                .collect(),
        };
        let mut short_audits = 0;
        for (name, tested) in self.tables.iter_mut().filter(|(_, tested)| tested.audit.is_some() || tested.outdated_since.is_some()) {
            tested.collect(name, clock);
            short_audits += usize::from(tested.audit.as_ref().is_some_and(|audit| clock < audit.started + BASE_SLICE));
            names.insert(name.clone());
        }
        // It has the records of the audits that have just ended, and the runs that began before the last poll.
        let (catalog, mut changed, mut writes) = (executor.cluster.catalog(), Vec::new(), Vec::new());
        for name in names {
            let artifact = tracker.artifacts().get(&name).filter(|artifact| !artifact.tests.is_empty());
            let (Some(artifact), Some(table)) = (artifact, tick.catalog.table(&name)) else {
                changed.extend(self.tables.remove(&name).map(|_| name));
                continue;
            };
            let (tested, saved) = (self.tables.entry(name.clone()).or_default(), AuditRecord::of(&catalog, table.id));
            tested.unsaved.take_if(|_| saved.is_some());
            let old = saved.or_else(|| tested.unsaved.clone());
            let mut new = planned(&catalog, tracker, artifact, table.id, executor.cluster.clock().now());
            let is_outdated = self.only.as_ref().is_none_or(|only| *only == name)
                && !old.as_ref().is_some_and(|old| is_current(old, &new, &catalog, tracker, artifact));
            let is_empty = new.version == Seq::ZERO;
            if tested.observe(failures(old.as_ref(), artifact), is_outdated && !is_empty, clock) {
                changed.push(name.clone());
            }
            let expected = catalog.record(&AuditRecord::key(table.id)).map_or(0, |record| record.version);
            if let Some(record) = if is_outdated { is_empty.then_some(&new) } else { tested.unsaved.as_ref() } {
                writes.extend(RecordWrite::put(AuditRecord::key(table.id), record).ok().map(|write| write.if_version(expected)));
            } else if short_audits < MAX_AUDITS && tested.may_start(new.overlaps_run || has_runs(&name), clock) {
                new.overlaps_run |= has_runs(&name);
                let turn = executor.slots.admit(tested.slice.unwrap_or(BASE_SLICE), false, false);
                let work = RunSpec::of_audit(artifact.clone(), table.clone(), new.version);
                let task = AbortOnDropHandle::new(tokio::spawn(audit(executor.clone(), work, turn, new, expected)));
                (tested.audit, short_audits) = (Some(Audit { task, started: clock }), short_audits + 1);
            }
        }
        if all && self.only.is_none() {
            writes.extend(obsolete(&tick.catalog, tracker));
        }
        self.write(writes, clock).await;
        changed
    }

    async fn write(&mut self, writes: Vec<RecordWrite>, clock: Duration) {
        for writes in writes.chunks(MAX_WRITES) {
            if clock >= self.writes_after
                && let Err(e) = self.executor.cluster.submit(Command::write_records(writes.to_vec())).await
            {
                tracing::debug!(error = %e, "cannot write the results of data tests");
                self.writes_after = clock + RETRY_DELAY;
            }
        }
    }
}

impl Tested {
    /// Takes the result of its audit, if that has ended.
    fn collect(&mut self, name: &str, clock: Duration) {
        let Some(audit) = self.audit.take_if(|audit| audit.task.is_finished()) else { return };
        self.rests_until = clock + (2 * clock.saturating_sub(audit.started)).min(MAX_REST);
        match audit.task.now_or_never() {
            Some(Ok(Ok(Ending::Done(record)))) => (self.slice, self.unsaved) = (None, Some(record)),
            Some(Ok(Ok(Ending::Stopped(slice)))) => self.slice = Some(slice),
            other => {
                tracing::warn!(table = name, outcome = ?other, "an audit was not recorded, and is repeated");
                self.rests_until += RETRY_DELAY;
            }
        }
    }

    /// Returns whether its status changes.
    fn observe(&mut self, failures: Vec<Failure>, is_outdated: bool, clock: Duration) -> bool {
        let is_same = self.failures == failures && self.outdated_since.is_some() == is_outdated;
        (self.failures, self.outdated_since) = (failures, self.outdated_since.or(Some(clock)).filter(|_| is_outdated));
        !is_same
    }

    fn may_start(&self, has_runs: bool, clock: Duration) -> bool {
        let is_due = self.outdated_since.is_some_and(|since| !has_runs || clock >= since + MAX_WAIT_FOR_RUNS);
        is_due && self.audit.is_none() && clock >= self.rests_until
    }
}

/// The record of an audit that starts now and finds no failing row.
fn planned(catalog: &Catalog, tracker: &InputTracker, artifact: &Artifact, table: TableId, now: Micros) -> AuditRecord {
    let verdict = |test: &RowTest| {
        let referenced = test.target().filter(|_| !artifact.is_self_reference(test)).and_then(|(name, _)| artifact.resolve(catalog, name));
        if referenced.is_some_and(|table| is_unbuilt(catalog, table)) { Verdict::Deferred } else { Verdict::Holds }
    };
    let published = catalog.published(table);
    AuditRecord {
        verdicts: artifact.tests.iter().map(|test| (digest(test), verdict(test))).collect::<BTreeMap<_, _>>(),
        version: published.map(|published| published.version).unwrap_or_default(),
        overlaps_run: published.is_some_and(|published| !published.under_way.is_empty()),
        referenced: xxh3_64(&serde_json::to_vec(&tracker.referenced.versions(&artifact.name)).unwrap_or_default()),
        at: now,
    }
}

/// Whether the audit that is `planned` would have the results of the `old` one.
fn is_current(old: &AuditRecord, planned: &AuditRecord, catalog: &Catalog, tracker: &InputTracker, artifact: &Artifact) -> bool {
    let has = |wanted: fn(&Verdict) -> bool| old.verdicts.values().any(wanted);
    let (holds, fails) = (!has(|v| *v != Verdict::Holds), has(|v| matches!(v, Verdict::Fails(_) | Verdict::Error)));
    let expires = |(name, _): (&str, &str)| artifact.resolve(catalog, name).is_some_and(|table| table.max_age().is_some());
    let is_old = old.at.after(RENEWAL_INTERVAL) < planned.at && (fails || artifact.referenced().any(expires));
    let has_same_rows = old.version == planned.version || !(fails || old.overlaps_run);
    let has_same_values = old.referenced == planned.referenced || (holds && old.at > tracker.referenced.lost_at(&artifact.name));
    old.verdicts.keys().eq(planned.verdicts.keys()) && has_same_rows && has_same_values && !is_old
}

fn failures(record: Option<&AuditRecord>, artifact: &Artifact) -> Vec<Failure> {
    let failure = |test: &RowTest| {
        let (at, error) = (record?.at, record?.error(&artifact.name, test)?);
        // As with a pod that is down, no run has failed.
        Some(Failure { test: Some(test.to_string()), ..Failure::without_runner(at, error) })
    };
    artifact.tests.iter().filter_map(failure).collect()
}

/// The deletes of the records of tables that are gone, or have no tests any more.
fn obsolete(catalog: &Catalog, tracker: &InputTracker) -> Vec<RecordWrite> {
    let is_obsolete = |key: &str| {
        let table = key[RECORD_PREFIX.len()..].parse().ok().and_then(|id| catalog.table_by_id(TableId(id)));
        table.is_none_or(|table| tracker.compiled(&table.name).is_some_and(|compiled| compiled.artifact.tests.is_empty()))
    };
    let records = catalog.records_under(RECORD_PREFIX).filter(|record| is_obsolete(&record.key));
    records.map(|record| RecordWrite::delete(record.key.clone()).if_version(record.version)).collect()
}

/// Completes `record` and writes it, unless another gateway has replaced the version `expected`.
async fn audit(executor: Arc<Executor>, work: RunSpec, turn: Arc<Turn>, mut record: AuditRecord, expected: u64) -> Result<Ending> {
    use ErrorKind::{DeadlineExceeded, Fenced, NotMine, SnapshotTooOld, Unavailable};
    match executor.slots.take(&turn, false, executor.backend.audit(&work, work.seen, &turn)).await {
        Ok(failing) => {
            record.verdicts.extend(failing.into_iter().filter(|(_, rows)| *rows > 0).map(|(test, rows)| (test, Verdict::Fails(rows))))
        }
        Err(_) if turn.next_slice().is_some() => return Ok(Ending::Stopped(turn.next_slice().unwrap_or(BASE_SLICE))),
        Err(e) if matches!(e.kind, Unavailable | DeadlineExceeded | SnapshotTooOld | NotMine | Fenced) => return Err(e),
        Err(e) => {
            tracing::warn!(table = %work.table.name, error = %e, "cannot run the data tests on the stored rows");
            record.verdicts.values_mut().for_each(|verdict| *verdict = Verdict::Error);
        }
    }
    drop(turn);
    let write = RecordWrite::put(AuditRecord::key(work.table.id), &record)?.if_version(expected);
    match executor.cluster.submit(Command::write_records(vec![write])).await {
        Err(e) if e.kind != ErrorKind::FailedPrecondition => Err(e),
        _ => Ok(Ending::Done(record)),
    }
}
