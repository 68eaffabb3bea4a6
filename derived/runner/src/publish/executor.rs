//! The protocol of one run: claim, stage, publish.
//!
//! Correctness depends on this order:
//!
//! 1. The input versions are pinned, and their changes are scanned up to the pins, before the claim.
//! 2. The claim's base must be the version that the scheduling decision saw. Otherwise another run has published, and the decision is void.
//! 3. All rows are staged before the publish.
//! 4. A rejected publish leaves nothing behind.

use super::claims::{Claim, Claims};
use super::gates::{self, Step};
use crate::execute::attempts::{self, AttemptHistory};
use crate::execute::backend::Backend;
use crate::execute::concurrency::{RunSlots, Turn, is_batched, publish_delay};
use crate::execute::handover::{Handover, RecentChanges};
use crate::plan::lookback;
use crate::run_spec::{Attempt, PinnedInput, RunSpec};
use cluster_client::Cluster;
use common::ids::Seq;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, ErrorKind, Reason, Result};
use protocol::catalog::RunRecord;
use protocol::rpc::master::{Command, InputProgress, Publish, Reply};
use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// How the run log calls a run that somebody has ended.
const CANCELLED: &str = "cancelled";
/// The pause after an attempt that has lost a stage worker, in which the catalog drops that worker or lists its successor.
const LOST_WORKER_DELAY: Duration = Duration::from_secs(1);

/// What all runs of one gateway share.
pub struct Executor {
    /// The way to the cluster.
    pub cluster: Arc<Cluster>,
    /// Where runs execute.
    pub backend: Backend,
    /// Limits how many runs execute at once.
    pub slots: RunSlots,
    /// The claims of this gateway.
    pub claims: Arc<Claims>,
    /// The runner's name in run records.
    pub name: String,
    /// The tables whose runs have needed several attempts.
    pub attempts: AttemptHistory,
    /// The changes of its latest deltas, for the runs of their readers.
    pub changes: RecentChanges,
}

/// How a run ended.
#[derive(Debug)]
pub enum Outcome {
    /// It was published, at this version.
    Published(Box<RunRecord>),
    /// Another run, or another definition, came before it: decide anew.
    Outdated(Error),
    /// It failed.
    Failed(Error),
}

impl Executor {
    /// Does a run, with this [`lookback`] range. Dropped before its end, it leaves nothing visible.
    ///
    /// `on_retry` gets the error of each attempt that another one follows.
    pub async fn run(&self, work: &RunSpec, lookback: &RangeSet, turn: &Turn, on_retry: fn(&Error)) -> Outcome {
        let clock = self.cluster.clock();
        let (started_at, mut attempt) = (clock.now(), self.attempts.first(work, clock.monotonic()));
        loop {
            let work = if attempt == work.attempt { Cow::Borrowed(work) } else { Cow::Owned(RunSpec { attempt, ..work.clone() }) };
            let (next, error) = match self.attempt(&work, lookback, turn, started_at).await {
                ControlFlow::Break(outcome) => return outcome,
                ControlFlow::Continue(retry) => retry,
            };
            tracing::warn!(table = %work.table.name, %error, ?next, "a run starts again with a smaller memory footprint");
            on_retry(&error);
            self.attempts.note_retry(&work, next, clock.monotonic());
            attempt = next;
            if error.has_reason(Reason::WorkerLost) {
                tokio::time::sleep(LOST_WORKER_DELAY).await;
            }
        }
    }

    /// Each attempt has its own claim and run number, because a tablet keeps the first staged part of each number.
    async fn attempt(
        &self,
        work: &RunSpec,
        lookback: &RangeSet,
        turn: &Turn,
        started_at: Micros,
    ) -> ControlFlow<Outcome, (Attempt, Error)> {
        let claim = match self.claim(work, lookback).await {
            Ok(claim) => claim,
            Err(e) if matches!(e.kind, ErrorKind::FailedPrecondition | ErrorKind::NotFound) || !self.cluster.can_run() => {
                return ControlFlow::Break(Outcome::Outdated(e));
            }
            Err(e) => return ControlFlow::Break(Outcome::Failed(e)),
        };
        tracing::debug!(table = %work.table.name, run = %claim.run, "windows are claimed");
        gates::pass(&self.name, Step::Claimed).await;
        let mut record = RunRecord { run: claim.run, started_at, ..self.record(work) };
        record.windows = record.windows.union(lookback);
        let done = tokio::select! {
            done = self.execute_and_publish(work, &claim, &mut record, turn) => done,
            problem = self.cluster.until_unfit() => Err(Error::refused(format!("its gateway {problem}"))),
            () = claim.cancelled() => match self.is_current(work) {
                true => {
                    claim.note_lost();
                    record.status = CANCELLED.into();
                    Err(Error::refused("it was cancelled"))
                }
                false => Err(Error::refused("its definition, or a table that it reads, was replaced")),
            }
        };
        let Err(error) = done else {
            claim.settle();
            self.attempts.note_success(work);
            return ControlFlow::Break(Outcome::Published(Box::new(record)));
        };
        if let Some(next) = attempts::next(work.attempt, &error, record.is_distributed()) {
            self.claims.end(vec![claim.id]).await;
            claim.settle();
            return ControlFlow::Continue((next, error));
        }
        let record = RunRecord { windows: record.windows.subtract(lookback), ..record };
        ControlFlow::Break(self.abandon(claim, record, attempts::explained(error)).await)
    }

    /// Whether the definition and its inputs are still those of `work`. A change of either ends runs in the same way as a cancel command.
    fn is_current(&self, work: &RunSpec) -> bool {
        let (catalog, id) = (self.cluster.catalog(), work.table.id);
        let follows = |input: &PinnedInput| catalog.published(id).is_some_and(|p| p.inputs.iter().any(|f| f.input == input.table.id));
        catalog.definitions.values().any(|d| d.table == id && d.fingerprint == work.fingerprint) && work.inputs.iter().all(follows)
    }

    async fn execute_and_publish(&self, work: &RunSpec, claim: &Claim, record: &mut RunRecord, turn: &Turn) -> Result<()> {
        // A worker's reads are not this gateway's, and its error does not say of which table they were.
        let suspect = |e: &Error| work.tables().for_each(|table| self.cluster.suspect(table, e));
        let mut handover = Handover { received: self.changes.for_run(work), is_wanted: self.has_readers(&work.table), given: None };
        // In a debug build, each caller would have several copies of this future on its stack.
        let run = Box::pin(self.backend.execute(work, claim.base, record, &mut handover, turn));
        let changed = self.slots.take(turn, is_batched(work), run).await.inspect_err(suspect)?;
        if let Some(wait) = publish_delay(self.cluster.clock().monotonic(), self.claims.live().len()).filter(|_| is_batched(work)) {
            tokio::time::sleep(wait).await;
        }
        self.publish(work, claim, changed, record).await?;
        if changed {
            self.changes.add(&work.table, record.version, handover.given.filter(|_| record.version == claim.base.next()));
            self.apply(&work.table, record.version).await;
        }
        Ok(())
    }

    fn has_readers(&self, table: &Table) -> bool {
        self.cluster.catalog().cuts.nodes.values().any(|node| node.dependencies.inputs.contains(&table.id))
    }

    async fn claim(&self, work: &RunSpec, lookback: &RangeSet) -> Result<Claim> {
        let command = Command::Claim {
            table: work.table.id,
            fingerprint: work.fingerprint.clone(),
            windows: work.for_delta().windows().union(lookback),
            whole: work.whole,
            runner: self.name.clone(),
            short_ttl: self.claims.wants_short_ttl(work.table.id),
            cut: work.cut.map(|cut| cut.id),
        };
        let claim = self.claims.claim(work.table.id, command).await?;
        // Dropping the claim ends it.
        if claim.base == work.seen { Ok(claim) } else { Err(Error::refused(format!("version {} was published meanwhile", claim.base))) }
    }

    fn record(&self, work: &RunSpec) -> RunRecord {
        let input = |i: &PinnedInput| match i.version.single() {
            Some(version) => format!("{}@{version}", i.table.name),
            None => {
                let seqs: Vec<_> = i.version.entries().iter().map(|(_, seq)| seq.to_string()).collect();
                format!("{}@{}", i.table.name, seqs.join("+"))
            }
        };
        RunRecord {
            table: work.table.name.clone(),
            reason: work.reason.clone(),
            windows: work.ranges.clone().unwrap_or_default(),
            inputs: work.inputs.iter().map(input).collect(),
            cut: work.cut,
            mixed_with: work.mixed_with.clone(),
            waited_for: work.waited_for.clone(),
            fingerprint: work.fingerprint.clone(),
            runner: self.name.clone(),
            ..RunRecord::default()
        }
    }

    async fn publish(&self, work: &RunSpec, claim: &Claim, changed: bool, record: &mut RunRecord) -> Result<()> {
        record.ended_at = self.cluster.clock().now();
        let windows = work.windows().union(&record.windows);
        let progress = |i: &PinnedInput| InputProgress {
            input: i.table.id,
            cursor: i.version.clone(),
            newly_dirty: i.still_dirty(&work.artifact, &windows),
            late_rows: i.late_rows,
            missed: derived::due::missed(&work.artifact, &self.cluster.catalog(), (&i.version, &i.pending), record.started_at),
        };
        let publish = Publish {
            claim: claim.id,
            fingerprint: work.fingerprint.clone(),
            changed,
            complete: match work.run_time {
                // Up to there it is not due by its schedule.
                Some(at) => RangeSet::of(Micros::MIN, at),
                None => lookback::complete(work, &windows),
            },
            inputs: work.inputs.iter().map(progress).collect(),
            windows: windows.clone(),
            resumed: Some(work.resumed),
            record: Box::new(record.clone()),
        };
        gates::pass(&self.name, Step::Staged).await;
        claim.publishing();
        let Reply::Published { version, .. } = self.cluster.submit(Command::Publish(Box::new(publish))).await? else {
            return Err(Error::internal("unexpected reply to a publish"));
        };
        gates::pass(&self.name, Step::Published).await;
        record.status = if changed && !record.is_state_only { "published" } else { "unchanged" }.into();
        record.version = version;
        Ok(())
    }

    /// Readers bring the new version with them, so this only saves the first of them the wait.
    async fn apply(&self, table: &Table, version: Seq) {
        let catalog = self.cluster.catalog();
        let runs: Vec<_> = catalog.published(table.id).map(|p| p.runs.clone()).unwrap_or_default();
        let runs: Vec<_> = runs.into_iter().filter(|(_, v)| *v <= version).collect();
        if let Err(e) = self.cluster.apply(table, &runs).await {
            tracing::debug!(table = %table.name, error = %e, "a published version is not applied everywhere yet");
        }
    }

    async fn abandon(&self, claim: Claim, record: RunRecord, error: Error) -> Outcome {
        // A broken link of this process is no failure of the table.
        let outdated = error.kind == ErrorKind::FailedPrecondition || (error.kind == ErrorKind::Unavailable && !self.cluster.can_run());
        let status = match record.status.as_str() {
            CANCELLED => CANCELLED,
            _ if outdated => "abandoned",
            _ => "failed",
        };
        let ended_at = self.cluster.clock().now();
        let failed_test = Some(error.subject_of(Reason::DataTestFailed).unwrap_or_default().to_owned());
        let record = RunRecord { status: status.into(), ended_at, error: Some(error.message.clone()), failed_test, ..record };
        tracing::warn!(table = %record.table, run = %record.run, status, error = %error, "a run was not published");
        let command = Command::Abandon { claim: claim.id, record: Some(Box::new(record)) };
        match self.cluster.submit(command).await {
            Ok(_) => claim.settle(),
            // Dropping the claim tries once more; at worst it ends by itself.
            Err(e) => tracing::warn!(error = %e, "a failed run could not be logged"),
        }
        if outdated { Outcome::Outdated(error) } else { Outcome::Failed(error) }
    }
}
