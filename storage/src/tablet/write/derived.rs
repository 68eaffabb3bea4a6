//! Writes to a derived table: runs stage their rows, which are later applied at the version that the publish command assigned.

use crate::format::{LogBody, StoredRow};
use crate::tablet::state::commit_queue::{CommitQueue, Effect, Version};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::staging::{MAX_APPLIED_RUNS, Part};
use crate::tablet::state::validate::check_row;
use crate::wal::{Durable, EncodedRecords};
use common::ids::{RunId, Seq};
use common::row::RowMutation;
use common::schema::TableKind;
use common::time::Micros;
use common::{Error, Result};
use std::sync::Arc;
use tracing::Instrument;

impl Inner {
    pub(crate) async fn stage(self: &Arc<Self>, run: RunId, part: u32, rows: Vec<RowMutation>) -> Result<()> {
        self.check_open()?;
        self.check_kind(true)?;
        let table = self.table();
        for row in &rows {
            check_row(row, &self.range, &table).map_err(|e| e.context(format!("run {run}, part {part}")))?;
        }
        self.stage_in_wal(run, part, rows).await
    }

    /// Stages valid rows as a WAL record.
    pub(super) async fn stage_in_wal(self: &Arc<Self>, run: RunId, part: u32, rows: Vec<RowMutation>) -> Result<()> {
        let estimate = rows.iter().map(RowMutation::weight).sum();
        self.shared.staged.admit(estimate, self.shared.config.write_stall_timeout).await?;
        let reduced = |timestamp| Part::Rows(rows.into_iter().map(|r| StoredRow::reduce(r, timestamp)).collect());
        let submitted = self.submit_stage(run, part, reduced);
        // The budget now counts what is really kept.
        self.shared.staged.release(estimate);
        self.await_staged(submitted?).await
    }

    /// Waits for the result of [`Self::submit_stage`].
    pub(super) async fn await_staged(self: &Arc<Self>, submitted: Option<(u64, Durable)>) -> Result<()> {
        match submitted {
            Some((ticket, durable)) => self.apply_in_task(ticket, durable).await,
            None => Ok(()),
        }
    }

    /// Hands a part to the log, as it is with the server's timestamp; `None` if it was staged before.
    pub(crate) fn submit_stage(&self, run: RunId, part: u32, content: impl FnOnce(Micros) -> Part) -> Result<Option<(u64, Durable)>> {
        let mut numbering = self.begin_numbering()?;
        if self.queue.lock().knows(run, part) {
            return Ok(None);
        }
        let timestamp = self.timestamp(&mut numbering);
        let content = content(timestamp);
        let mut encoded = EncodedRecords::one(&self.record(Seq::ZERO, Seq::ZERO, content.record(run, part, timestamp)))?;
        encoded.is_background = self.table().kind == TableKind::Derived;
        let weight = content.weight();
        self.shared.staged.take(weight);
        Ok(Some(self.submit(&mut numbering, encoded, Effect::Stage { run, part, content }, weight)))
    }

    pub(crate) async fn apply(self: &Arc<Self>, runs: &[(RunId, Seq)]) -> Result<()> {
        let highest = self.begin_apply(runs)?;
        self.wait_until(|| self.durable() >= highest).await
    }

    pub(crate) async fn show_published(self: &Arc<Self>, runs: &[(RunId, Seq)]) -> Result<()> {
        let highest = self.begin_apply(runs)?;
        self.wait_visible(highest).await
    }

    /// Hands the versions that are new to the log; the highest of all.
    fn begin_apply(self: &Arc<Self>, runs: &[(RunId, Seq)]) -> Result<Seq> {
        self.check_open()?;
        self.check_kind(true)?;
        if let Some((ticket, durable)) = self.submit_apply(runs)? {
            let this = self.clone();
            // Who waits learns of a failure from the numbering.
            tokio::spawn(async move { this.apply_when_durable(ticket, durable).await });
        }
        Ok(runs.iter().map(|(_, version)| *version).max().unwrap_or_default())
    }

    fn submit_apply(&self, runs: &[(RunId, Seq)]) -> Result<Option<(u64, Durable)>> {
        let mut numbering = self.begin_numbering()?;
        let numbered = Seq(numbering.next.0 - 1);
        let versions = due(&self.queue.lock(), numbered, runs)?;
        let Some((_, last)) = versions.last() else { return Ok(None) };
        numbering.next = last.next();
        let mut encoded = EncodedRecords::default();
        if let Some(time) = self.time_record(&mut numbering) {
            encoded.push(&time)?;
        }
        for (runs, version) in &versions {
            encoded.push(&self.record(*version, *version, LogBody::Apply { runs: runs.clone() }))?;
        }
        self.show_early(&versions, numbered);
        encoded.is_background = self.visible() > numbered;
        Ok(Some(self.submit(&mut numbering, encoded, Effect::Apply { versions }, 0)))
    }

    /// Readers need not wait for the log: the rows are durable since they were staged, and the master repeats their versions until these
    /// are [durable](Self::durable) too. Not while earlier versions, or repeated parts of these runs, have yet to take effect.
    fn show_early(&self, versions: &[Version], after: Seq) {
        let mut queue = self.queue.lock();
        let runs = || versions.iter().flat_map(|(runs, _)| runs);
        // Of runs that are flushed without their record, only the manifest's memory keeps a recovery from staging them again.
        let is_remembered = queue.applying() + runs().count() <= MAX_APPLIED_RUNS;
        if self.visible() == after && !runs().any(|run| queue.is_staging(*run)) && is_remembered && self.check_serving().is_ok() {
            self.show_versions(&mut queue, versions, self.shared.log.newest());
            self.record_history();
        }
    }

    /// The newest seq that the next owner has without being told.
    pub(crate) fn durable(&self) -> Seq {
        if self.table().kind == TableKind::Derived { self.queue.lock().logged } else { self.visible() }
    }

    pub(crate) async fn drop_staged(self: &Arc<Self>, run: RunId) -> Result<()> {
        self.check_open()?;
        self.check_kind(true)?;
        let submitted = {
            let mut numbering = self.begin_numbering()?;
            let queue = self.queue.lock();
            if queue.is_empty() && !queue.staged.has_run(run) {
                return Ok(());
            }
            drop(queue);
            let record = self.record(Seq::ZERO, Seq::ZERO, LogBody::DropStaged { run });
            self.submit(&mut numbering, EncodedRecords::one(&record)?, Effect::Drop { run }, 0)
        };
        self.apply_in_task(submitted.0, submitted.1).await
    }

    /// Runs [`Self::apply_when_durable`] in its own task, because the caller may be cancelled.
    pub(crate) async fn apply_in_task(self: &Arc<Self>, ticket: u64, durable: Durable) -> Result<()> {
        let this = self.clone();
        let task = tokio::spawn(async move { this.apply_when_durable(ticket, durable).await });
        let span = tracing::debug_span!(target: "stele_trace", "wal.wait");
        task.instrument(span).await.map_err(|e| Error::internal(format!("a write ended early: {e}")))?
    }

    pub(crate) async fn wait_visible(&self, version: Seq) -> Result<()> {
        self.wait_until(|| self.visible() >= version).await
    }

    /// Waits for what appends bring about when they take effect.
    pub(super) async fn wait_until(&self, holds: impl Fn() -> bool) -> Result<()> {
        let mut visible = self.visible.subscribe();
        loop {
            if holds() {
                return Ok(());
            }
            self.check_serving()?;
            self.numbering.lock().check()?;
            if visible.changed().await.is_err() {
                return Err(Error::not_mine(format!("tablet {} has ended here", self.id)));
            }
        }
    }
}

/// The versions among `runs` that are not numbered yet, `numbered` being the highest that is.
fn due(queue: &CommitQueue, mut numbered: Seq, runs: &[(RunId, Seq)]) -> Result<Vec<Version>> {
    let mut due: Vec<Version> = Vec::new();
    for (run, version) in runs {
        match due.last_mut() {
            Some((together, last)) if last == version => {
                // Named twice it is still one run.
                together.retain(|r| r != run);
                together.push(*run);
            }
            _ if *version > numbered => {
                numbered = *version;
                due.push((vec![*run], *version));
            }
            // Applied before, or never staged here: nothing to do. Staged and passed by: its rows would be lost.
            _ if queue.staged.has_run(*run) && !queue.is_applying(*run) => {
                return Err(Error::refused(format!(
                    "run {run} is published at version {version}, but version {numbered} is applied: versions are applied in order"
                )));
            }
            _ => {}
        }
    }
    Ok(due)
}
