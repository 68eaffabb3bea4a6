//! Copies: loads the tables that have no checkpoint in parallel chunks, beside the stream. The list of remaining chunks is durable.
//!
//! Tasks do the reads, which `chunk` has. The attempt hands their results to [`Copier::record`], so only one task changes the ledger.

mod chunk;

use super::session::{CALL_TIMEOUT, Session};
use super::table::{CapturedTable, PendingCopy};
use crate::worker::within;
use chunk::{Counts, Plan, Reader};
use common::backoff::exponential_delay;
use connector_api::{Failure, FailureKind, Position, Result, Snapshot};
use protocol::connectors::ConnectorState;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The snapshots that are open at once. Each can hold a replication slot.
const MAX_SNAPSHOTS: usize = 4;
/// The reads of a table that has sent no row for this long, as behind a lock, leave their turn to other tables.
const STALL_TIME: Duration = Duration::from_secs(3);
/// The stalled reads that may be open beyond twice the `snapshot_parallelism`.
const SPARE_READS: usize = 4;
/// Complete tables wait for the rest of their snapshot for this long, or for as long as it has run. The stream therefore goes back
/// only a logarithmic number of times.
const MIN_GROUP_WAIT: Duration = Duration::from_secs(5);
const BASE_RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// After this many failures in a row, a copy starts over, so that the database can discard its log.
const MAX_RESUMES: u32 = 20;
/// The tables that the status names.
const MAX_NAMED_TABLES: usize = 3;

/// Cancels its tasks when it is dropped.
#[derive(Default)]
struct Scope(CancellationToken);

impl Drop for Scope {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// The tables that share a snapshot.
struct Group {
    snapshot: Option<Arc<dyn Snapshot>>,
    began: Instant,
    /// When its complete tables stop waiting for the others.
    due: Option<Instant>,
    scope: Scope,
}

#[derive(PartialEq)]
enum Stage {
    Unplanned,
    Planning,
    /// With the chunks that no task has taken.
    Reading(VecDeque<String>),
    Ending,
}

/// The copy of one table.
struct Job {
    group: u64,
    generation: u64,
    stage: Stage,
    /// Whether this job has emptied the table.
    is_new: bool,
    running: usize,
    has_moved: Arc<AtomicBool>,
    moved: Instant,
    scope: Scope,
}

impl Job {
    fn waiting(&self) -> usize {
        if let Stage::Reading(chunks) = &self.stage { chunks.len() } else { 0 }
    }

    fn is_stalled(&self) -> bool {
        self.running > 0 && self.moved.elapsed() >= STALL_TIME
    }

    fn is_complete(&self) -> bool {
        self.running == 0 && matches!(&self.stage, Stage::Reading(chunks) if chunks.is_empty())
    }
}

/// The result of a task of a group.
pub(super) struct Step(u64, Outcome);

enum Outcome {
    Begun(Result<Arc<dyn Snapshot>>),
    Planned(usize, Result<Plan>),
    Read(usize, String, Result<Counts>),
    Ended(Vec<usize>, Result<Position>),
}

#[derive(Default)]
pub(super) struct Copier {
    tasks: JoinSet<Option<Step>>,
    groups: BTreeMap<u64, Group>,
    last_group: u64,
    jobs: BTreeMap<usize, Job>,
    /// The failures in a row of a table, and the time of its next try.
    retries: BTreeMap<usize, (u32, Instant)>,
    /// The tables whose cancelled jobs may have writes in flight.
    unsettled: BTreeSet<usize>,
}

impl Copier {
    /// Waits for the next result. It is cancel safe.
    pub async fn next(&mut self) -> Result<Step> {
        while let Some(joined) = self.tasks.join_next().await {
            if let Some(step) = joined.map_err(|_| Failure::transient("a snapshot task panicked: see the log"))? {
                return Ok(step);
            }
        }
        std::future::pending().await
    }

    /// Cancels the jobs that are obsolete, and starts all that can start.
    pub async fn advance(&mut self, session: &mut Session<'_>) -> Result<()> {
        self.jobs.retain(|table, job| session.ledger.tables[*table].generation == job.generation);
        self.groups.retain(|id, _| self.jobs.values().any(|job| job.group == *id));
        for job in self.jobs.values_mut().filter(|job| job.has_moved.swap(false, Ordering::Relaxed)) {
            job.moved = Instant::now();
        }
        self.begin(session).await?;
        while self.start_read(session).is_some() {}
        self.end_groups();
        Ok(())
    }

    /// What the status says of the running copies.
    pub fn detail(&self, session: &Session<'_>, waits_for: Option<&str>) -> Option<String> {
        let names: Vec<_> = self.jobs.keys().take(MAX_NAMED_TABLES).map(|table| session.ledger.tables[*table].name()).collect();
        let more = if self.jobs.len() > names.len() { format!(" and {} more", self.jobs.len() - names.len()) } else { String::new() };
        let chunks: usize =
            self.jobs.values().map(|job| (job.waiting() + job.running).max(usize::from(job.stage == Stage::Unplanned))).sum();
        let wait = waits_for.map(|cause| format!("; waiting for {cause}")).unwrap_or_default();
        (!names.is_empty()).then(|| format!("copying {}{more}; chunks left: {chunks}{wait}", names.join(", ")))
    }

    /// Opens one snapshot for all tables that need a copy.
    async fn begin(&mut self, session: &mut Session<'_>) -> Result<()> {
        let (Session { context, ledger, source, is_outdated, .. }, now) = (session, Instant::now());
        let is_due = |index: &usize| {
            let (table, is_waiting) = (&ledger.tables[*index], self.retries.get(index).is_some_and(|(_, time)| now < *time));
            table.versions.checkpoint.is_none() && !table.is_stopped && !table.is_copied() && !is_waiting && !self.jobs.contains_key(index)
        };
        let tables: Vec<usize> = (0..ledger.tables.len()).filter(is_due).collect();
        // The first snapshot sets up the log.
        let max_groups = if ledger.position.is_some() { MAX_SNAPSHOTS } else { 1 };
        if tables.is_empty() || *is_outdated || self.groups.len() >= max_groups {
            return Ok(());
        }
        if ledger.tables.iter().all(CapturedTable::is_discarded) {
            ledger.position = None;
        }
        context.claim.report(|report| {
            report.snapshots += u64::from(tables.iter().any(|index| ledger.tables[*index].is_discarded()));
            if report.error.is_none() && !ledger.tables.iter().any(CapturedTable::is_followed) {
                report.state = ConnectorState::Snapshotting;
            }
        });
        self.last_group += 1;
        for &index in &tables {
            if !self.unsettled.insert(index) {
                ledger.fence(index).await?;
            }
            let table = &mut ledger.tables[index];
            let chunks = table.state.pending.as_ref().and_then(|copy| copy.chunks.clone());
            if chunks.is_none() {
                (table.state.pending, table.state.is_intact) = (ledger.position.as_ref().map(PendingCopy::at), false);
            }
            let (is_new, stage) = (chunks.is_none(), chunks.map_or(Stage::Unplanned, |chunks| Stage::Reading(chunks.into())));
            let (group, generation, has_moved, scope) = (self.last_group, table.generation, Arc::default(), Scope::default());
            self.jobs.insert(index, Job { group, generation, stage, is_new, running: 0, has_moved, moved: now, scope });
        }
        ledger.save().await?;
        tracing::info!(connector = %context.connector.id, tables = tables.len(), "taking a snapshot");
        let (source, resume, scope) = (source.clone(), ledger.position.clone(), Scope::default());
        spawn(&mut self.tasks, self.last_group, &scope, async move { Outcome::Begun(source.snapshot(&tables, resume.as_ref()).await) });
        self.groups.insert(self.last_group, Group { snapshot: None, began: Instant::now(), due: None, scope });
        Ok(())
    }

    /// Gives a free turn to the table with the fewest reads, and then the fewest chunks.
    fn start_read(&mut self, session: &Session<'_>) -> Option<()> {
        let (limit, open) = (session.settings.snapshot_parallelism, self.jobs.values().map(|job| job.running).sum::<usize>());
        let active: usize = self.jobs.values().filter(|job| !job.is_stalled()).map(|job| job.running).sum();
        if active >= limit || open >= 2 * limit + SPARE_READS {
            return None;
        }
        let has_work = |job: &Job| !job.is_stalled() && (job.stage == Stage::Unplanned || job.waiting() > 0);
        let ready = self.jobs.iter_mut().filter(|(_, job)| has_work(job) && self.groups[&job.group].snapshot.is_some());
        let (&table, job) = ready.min_by_key(|(_, job)| (job.running, job.waiting()))?;
        let (group, captured) = (&self.groups[&job.group], &session.ledger.tables[table]);
        let reader = Reader {
            table,
            snapshot: group.snapshot.clone()?,
            mapper: session.mappers[table].clone(),
            target: captured.target.clone(),
            dead_letters: session.dead_letters.clone(),
            has_moved: job.has_moved.clone(),
        };
        if let Stage::Reading(chunks) = &mut job.stage {
            let (range, is_new) = (chunks.pop_front()?, job.is_new);
            spawn(&mut self.tasks, job.group, &job.scope, async move {
                let counts = reader.copy(&range, is_new).await;
                Outcome::Read(table, range, counts)
            });
        } else {
            let left_stream = captured.versions.published.as_ref().map(|_| group.began);
            spawn(&mut self.tasks, job.group, &job.scope, async move { Outcome::Planned(table, reader.plan(left_stream).await) });
            job.stage = Stage::Planning;
        }
        (job.running, job.moved) = (job.running + 1, Instant::now());
        Some(())
    }

    /// Asks for the end position of complete tables.
    fn end_groups(&mut self) {
        for (&id, group) in &mut self.groups {
            let members = || self.jobs.iter().filter(|(_, job)| job.group == id && job.stage != Stage::Ending);
            let complete: Vec<usize> = members().filter(|(_, job)| job.is_complete()).map(|(table, _)| *table).collect();
            let Some(snapshot) = group.snapshot.clone().filter(|_| !complete.is_empty()) else { continue };
            let due = *group.due.get_or_insert(Instant::now() + group.began.elapsed().max(MIN_GROUP_WAIT));
            if complete.len() < members().count() && Instant::now() < due {
                continue;
            }
            group.due = None;
            self.jobs.iter_mut().filter(|(table, _)| complete.contains(table)).for_each(|(_, job)| job.stage = Stage::Ending);
            spawn(&mut self.tasks, id, &group.scope, async move { Outcome::Ended(complete, within(CALL_TIMEOUT, snapshot.end()).await) });
        }
    }

    /// Stores the result of a task.
    pub async fn record(&mut self, session: &mut Session<'_>, Step(group, outcome): Step) -> Result<()> {
        let mut tables = match &outcome {
            Outcome::Begun(_) => self.jobs.keys().copied().collect(),
            Outcome::Planned(table, _) | Outcome::Read(table, ..) => vec![*table],
            Outcome::Ended(tables, _) => tables.clone(),
        };
        tables.retain(|table| self.jobs.get(table).is_some_and(|job| job.group == group));
        match outcome {
            _ if tables.is_empty() => return Ok(()),
            Outcome::Begun(Err(failure)) if session.ledger.position.is_none() => return Err(failure),
            Outcome::Begun(Ok(snapshot)) => self.begun(session, group, snapshot, &tables),
            Outcome::Planned(table, Ok(plan)) => self.planned(session, table, plan),
            Outcome::Read(table, range, Ok(counts)) => self.read(session, table, &range, &counts),
            Outcome::Ended(_, Ok(end)) => tables.into_iter().for_each(|table| self.ended(session, table, &end)),
            Outcome::Begun(Err(failure))
            | Outcome::Planned(_, Err(failure))
            | Outcome::Read(_, _, Err(failure))
            | Outcome::Ended(_, Err(failure)) => {
                self.failed(session, &tables, failure)?;
            }
        }
        session.ledger.save().await
    }

    fn begun(&mut self, session: &mut Session<'_>, group: u64, snapshot: Arc<dyn Snapshot>, tables: &[usize]) {
        let (ledger, start) = (&mut session.ledger, snapshot.start());
        ledger.position.get_or_insert_with(|| start.clone());
        for table in tables.iter().filter(|table| self.jobs[*table].is_new) {
            ledger.tables[*table].state.pending.get_or_insert_with(|| PendingCopy::at(&start)).start.clone_from(&start);
        }
        self.groups.entry(group).and_modify(|group| group.snapshot = Some(snapshot));
    }

    fn planned(&mut self, session: &mut Session<'_>, table: usize, Plan { origin, chunks }: Plan) {
        let state = &mut session.ledger.tables[table].state;
        state.origin = origin;
        if let Some(copy) = state.pending.as_mut().filter(|_| !session.mappers[table].has_private_key()) {
            copy.chunks = Some(chunks.clone());
        }
        self.jobs.entry(table).and_modify(|job| (job.stage, job.running) = (Stage::Reading(chunks.into()), 0));
    }

    fn read(&mut self, session: &mut Session<'_>, table: usize, range: &str, counts: &Counts) {
        if let Some(chunks) = session.ledger.tables[table].state.pending.as_mut().and_then(|copy| copy.chunks.as_mut()) {
            chunks.retain(|chunk| chunk != range);
        }
        self.jobs.entry(table).and_modify(|job| (job.running, job.moved) = (job.running - 1, Instant::now()));
        session.count_rows(table, counts.rows, counts.null_values);
        // A copy that starts over reads its first chunks again, which is no progress.
        if session.ledger.tables[table].state.pending.as_ref().is_some_and(PendingCopy::is_resumable) {
            self.retries.remove(&table);
            session.ledger.clear_error(table);
        }
        if !session.ledger.tables.iter().any(CapturedTable::is_followed) {
            session.report_progress(ConnectorState::Snapshotting);
        }
    }

    fn ended(&mut self, session: &mut Session<'_>, table: usize, end: &Position) {
        if let Some(copy) = &mut session.ledger.tables[table].state.pending {
            copy.end = Some(end.clone());
        }
        self.jobs.remove(&table);
        self.retries.remove(&table);
        self.unsettled.remove(&table);
        session.ledger.clear_error(table);
    }

    fn failed(&mut self, session: &mut Session<'_>, tables: &[usize], failure: Failure) -> Result<()> {
        let is_lasting = failure.kind == FailureKind::Incompatible;
        if failure.kind == FailureKind::HistoryLost || (is_lasting && session.dead_letters.stops()) {
            return Err(failure);
        }
        session.context.claim.report(|report| report.failures += 1);
        for &table in tables {
            self.jobs.remove(&table);
            if is_lasting {
                session.halt(table, &failure.message);
                continue;
            }
            let failures = self.retries.get(&table).map_or(0, |(failures, _)| failures.saturating_add(1));
            self.retries.insert(table, (failures, Instant::now() + exponential_delay(BASE_RETRY_DELAY, MAX_RETRY_DELAY, failures)));
            let captured = &mut session.ledger.tables[table];
            if failures >= MAX_RESUMES || !captured.state.pending.as_ref().is_some_and(PendingCopy::is_resumable) {
                captured.discard();
            }
            session.ledger.report_error(table, &failure);
        }
        Ok(())
    }
}

fn spawn(tasks: &mut JoinSet<Option<Step>>, group: u64, scope: &Scope, task: impl Future<Output = Outcome> + Send + 'static) {
    let token = scope.0.clone();
    tasks.spawn(async move { token.run_until_cancelled(task).await.map(|outcome| Step(group, outcome)) });
}
