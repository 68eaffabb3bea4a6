//! A backlog in bounded steps: each takes the changes of one key range, or a part of the clock's move, and their results add up.
//!
//! Between two steps, an input is at its new version below some key, and at its old version above. Only the sum is published.

use super::changes::ChangeReader;
use super::inputs::RunInputs;
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::state::Overlay;
use common::time::Micros;
use datafusion::execution::session_state::SessionState;
use delta::{Abandoned, Budget, DeltaPlan, OpenStep, StateReader, Weighted};
use futures::TryStreamExt;

type Result<T> = std::result::Result<T, Abandoned>;

/// The sum may take this many times the memory of one step, whose peak is several times what it holds.
const SUM_MEMORY_FACTOR: usize = 2;
/// A move of the clock is cut into at most this many parts.
const MAX_CLOCK_STEPS: i64 = 1024;

/// The steps of one delta so far.
pub(super) struct Backlog<'a> {
    plan: &'a DeltaPlan,
    session: &'a SessionState,
    /// What is left for the next step.
    budget: Budget,
    pub state: Overlay<'a>,
    rows: Vec<Weighted>,
}

impl<'a> Backlog<'a> {
    pub fn new(plan: &'a DeltaPlan, session: &'a SessionState, stored: &'a dyn StateReader, budget: Budget) -> Self {
        Self { plan, session, budget, state: Overlay::new(stored), rows: Vec::new() }
    }

    /// Moves the clock of the operators above the last aggregate, a page of groups at a time. It comes before all steps.
    pub async fn move_output(&mut self, stored: &dyn StateReader, inputs: &mut RunInputs, to: Micros) -> Result<()> {
        let Some(mut pages) = self.plan.move_output(stored, [inputs.clock.from, to]) else { return Ok(()) };
        while let Some(rows) = pages.try_next().await? {
            self.add(rows)?;
        }
        inputs.clock.output = Some(to);
        Ok(())
    }

    /// Takes all changes of one input, in pieces of `piece_bytes`.
    pub async fn work_off(
        &mut self,
        (work, input): (&RunSpec, &PinnedInput),
        mut changes: ChangeReader,
        inputs: &mut RunInputs,
        piece_bytes: usize,
    ) -> Result<()> {
        inputs.images.remove(&input.table.name);
        loop {
            let piece = changes.next(piece_bytes, u64::MAX).await;
            let piece = inputs.note_outage(piece)?;
            let is_last = piece.is_last();
            inputs.advance(work, input, changes.end_of(&piece)?);
            *inputs.images.entry(input.table.name.clone()).or_default() += piece.rows.len() as u64;
            inputs.add_changes(input.table.name.clone(), piece.rows)?;
            self.step(inputs).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Takes the current changes at the old time, and then moves the clock in parts that fit in memory.
    pub async fn move_clock(&mut self, inputs: &mut RunInputs) -> Result<()> {
        let end = std::mem::replace(&mut inputs.clock.to, inputs.clock.from);
        self.step(inputs).await?;
        let (span, mut parts) = (end.0 - inputs.clock.from.0, 2);
        while inputs.clock.from < end {
            inputs.clock.to = Micros(inputs.clock.from.0 + span / parts + 1).min(end);
            match self.step(inputs).await {
                Err(Abandoned::TooLarge(_)) if parts < MAX_CLOCK_STEPS => parts *= 4,
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Evaluates a step without adding it.
    pub async fn open<'s>(&'s self, inputs: &'s RunInputs) -> Result<OpenStep<'s>> {
        Box::pin(self.plan.open_step(self.session, inputs, &self.state, self.budget)).await
    }

    /// The changes of the result, with those of a `last` step.
    pub fn sum(&self, last: Weighted) -> Result<Weighted> {
        if self.rows.is_empty() {
            return Ok(last);
        }
        Weighted::concat(&self.plan.schema(), self.rows.iter().cloned().chain([last]))?.consolidate()
    }

    async fn step(&mut self, inputs: &mut RunInputs) -> Result<()> {
        let step = self.open(inputs).await?.finish()?;
        inputs.changes.clear();
        inputs.clock.from = inputs.clock.to;
        self.budget.rows = self.budget.rows.saturating_sub(step.rows_read);
        self.state.apply(step.state);
        self.add(step.rows)
    }

    fn add(&mut self, rows: Weighted) -> Result<()> {
        let limit = self.budget.bytes.saturating_mul(SUM_MEMORY_FACTOR);
        let room = limit.saturating_sub(self.state.bytes());
        if self.rows.iter().chain([&rows]).map(Weighted::bytes).sum::<usize>() < room {
            self.rows.push(rows);
            return Ok(());
        }
        self.rows = vec![self.sum(rows)?];
        if self.rows[0].bytes() < room {
            Ok(())
        } else {
            Err(Abandoned::OverBudget(format!("its edits would take more than {limit} bytes")))
        }
    }
}
