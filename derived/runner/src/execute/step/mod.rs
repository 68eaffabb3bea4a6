//! Refresh by delta: evaluates one step of the definition's delta plan, and turns it into edits of the result and of the state.
//!
//! The stored rows and the state equal the SQL at the input cursors. A step moves both to the pins. It stages nothing, so a run can
//! give it up at any point and rebuild the table instead.
//!
//! - `plans` plans definitions, and caches the plans.
//! - `changes` reads the changed rows of the inputs. `backlog` cuts too many into several steps.
//! - `inputs` serves these changes, and lookups, to the plan.
//! - `caches` keeps hot state and rows for the next run.
//! - `windows` restricts a plan and its result to the run's windows.
//! - `merge` applies the result to the parts of a merge.

mod backlog;
mod caches;
mod changes;
mod inputs;
mod merge;
mod plans;
mod windows;

pub use caches::{TableCache, TableCaches};
pub use inputs::RunInputs;
pub use plans::{DeltaPlans, stamp_of};

use crate::execute::handover::Handover;
use crate::plan::policy::{Costs, MAX_DELTA_ROWS};
use crate::plan::reason::Reason;
use crate::run_spec::RunSpec;
use crate::table::snapshot::TargetSnapshot;
use crate::table::state::StoredState;
use crate::table::weighted_delta::{Applied, SoleRows, StoredRows};
use backlog::Backlog;
use bytes::Bytes;
use changes::{ChangeReader, Piece, changed, rows_written};
use common::time::Micros;
use common::version::RangeSet;
use common::{ErrorKind, Result};
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::execution::session_state::SessionState;
use delta::{Abandoned, Budget, ClockMove, DeltaPlan, StateEdits, Weighted};
use inputs::ExpectedPaths;
use merge::MergeStep;
use protocol::catalog::RunRecord;
use query::enable_fast_path;
use std::collections::BTreeMap;
use windows::RunWindows;

/// The changes of one step take at most these fractions of its memory. The later ones are for plans that multiply their rows.
const PIECE_DIVISORS: [usize; 3] = [4, 32, 256];
/// Changes that were handed over may take this many pieces, because only a change scan can be cut.
const HANDOVER_FACTOR: usize = 2;
/// The memory that the edits of one changed result row need, as a share of that of a step.
const BYTES_PER_EDIT: usize = 64;
/// A step that changes nothing looks for the next tick this many times as far ahead as the clock has moved, within [`LOOK_AHEAD`].
const LOOK_AHEAD_FACTOR: i64 = 8;
/// In microseconds.
const LOOK_AHEAD: [i64; 2] = [8_000_000, 3_600_000_000];

/// Changed rows by table.
type Changes = BTreeMap<String, Weighted>;

/// The edits of a delta.
pub struct Stepped {
    /// The changed row images of the inputs.
    pub images: u64,
    /// The changes of the SQL's result.
    pub changes: Weighted,
    /// The rows that it has gained.
    pub added: RecordBatch,
    /// The edits of the visible rows.
    pub rows: Applied,
    /// The edits of the state.
    pub state: crate::table::state::Edits,
    /// The next time at which the clock may change the result.
    pub next_tick: Micros,
}

/// One attempt at a delta.
pub struct Attempt<'a> {
    /// The table at the run's base version.
    pub base: &'a TargetSnapshot<'a>,
    /// The run. Each input has a cursor, at which the table's state is valid for `plan`.
    pub work: &'a RunSpec,
    /// Its [lookback](crate::plan::lookback) range.
    pub lookback: &'a RangeSet,
    /// The definition's plan.
    pub plan: &'a DeltaPlan,
    /// Limits the rows that it reads.
    pub costs: Costs,
    /// Limits the bytes that it holds.
    pub max_bytes: usize,
    /// The changes of some inputs.
    pub handover: &'a Handover,
}

impl Attempt<'_> {
    /// Computes the edits, or the reason why the run must rebuild the table. Either way, `record` gets the rows that were read.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn run(
        &self,
        session: &SessionState,
        inputs: &mut RunInputs,
        cache: &mut TableCache,
        record: &mut RunRecord,
    ) -> Result<Result<Stepped, Reason>> {
        inputs.limit(self.costs.max_examined(), self.max_bytes);
        let (mut session, state) = (session.clone(), StoredState::new(self.base).with_cache(&cache.state));
        (inputs.caches, inputs.cache_bytes) = (std::mem::take(&mut cache.inputs).into(), cache.lookup_bytes);
        enable_fast_path(&mut session);
        let mut outcome = Err(Reason::NoState);
        for piece_bytes in PIECE_DIVISORS.map(|divisor| self.max_bytes / divisor) {
            let mut small = BTreeMap::new();
            if let Some(why) = self.obstacle(inputs, &mut small, piece_bytes, record).await? {
                outcome = Err(Reason::Changes(why));
                break;
            }
            let stepped = Box::pin(self.steps(&session, (&state, &mut cache.rows), inputs, (small, piece_bytes), record)).await;
            let is_too_large = matches!(stepped, Err(Abandoned::TooLarge(_)));
            outcome = stepped.map_err(|abandoned| self.explain(abandoned));
            if !is_too_large {
                break;
            }
            inputs.caches.get_mut().clear();
        }
        record.rows_in += inputs.rows_read() + state.rows_read();
        cache.inputs = std::mem::take(inputs.caches.get_mut());
        inputs.check_available()?;
        Ok(outcome.map(|(stepped, edits)| {
            cache.state.apply(edits);
            stepped
        }))
    }

    /// Reads the changes that fit one step into `small`, and returns the reason if a rebuild is the better way to follow them all.
    async fn obstacle(
        &self,
        inputs: &mut RunInputs,
        small: &mut Changes,
        piece_bytes: usize,
        record: &mut RunRecord,
    ) -> Result<Option<String>> {
        let (cluster, work, tables, mut counts) = (self.base.cluster, self.work, self.plan.tables(), BTreeMap::new());
        let max_images = self.costs.max_changes(rows_written(work));
        for (input, since) in changed(work).collect::<Vec<_>>() {
            let Some((name, columns)) = tables.get_key_value(&input.table.name) else { continue };
            let piece = match Piece::handed_over(self.handover, input, columns, HANDOVER_FACTOR * piece_bytes) {
                Some(all) => Ok(all),
                None => ChangeReader::open(cluster, work, input, columns, false)?.next(piece_bytes, max_images).await,
            };
            let piece = match piece {
                Err(e) if e.kind == ErrorKind::ChangesLost => return Ok(Some(format!("changes of {name} are lost"))),
                piece => piece?,
            };
            let images = piece.rows.len() as u64;
            inputs.images.insert(name.clone(), images);
            let stored = if piece.is_last() { 0 } else { cluster.stored_changes(&input.table, since, &input.version).await? };
            counts.insert(name.clone(), images.max(stored));
            if counts.values().sum::<u64>() > max_images {
                return Ok(Some(format!("so many rows of {name} changed that a rebuild is cheaper")));
            }
            small.extend(piece.is_last().then(|| (name.clone(), piece.rows)));
        }
        work.inputs.iter().for_each(|input| inputs.advance(work, input, None));
        let mut estimate = self.plan.estimate(&counts, &ExpectedPaths(inputs));
        // Samples cost more than a small delta, so only a rebuild has to be justified by them.
        if !self.costs.admits(estimate) {
            inputs.sample().await;
            estimate = self.plan.estimate(&counts, &ExpectedPaths(inputs));
        }
        record.estimated_rows = Some(estimate);
        Ok((!self.costs.admits(estimate)).then(|| format!("a delta would read about {estimate} rows, so a rebuild is cheaper")))
    }

    /// Works off each input with a backlog. The last step takes the `small` changes of the others, and the clock.
    async fn steps(
        &self,
        session: &SessionState,
        (state, sole): (&StoredState<'_>, &mut SoleRows),
        inputs: &mut RunInputs,
        (small, piece_bytes): (Changes, usize),
        record: &mut RunRecord,
    ) -> Result<(Stepped, StateEdits), Abandoned> {
        let (work, tables) = (self.work, self.plan.tables());
        let (from, to) = work.last_times().clock.zip(work.run_time).unwrap_or_default();
        let mut backlog = Backlog::new(self.plan, session, state, Budget { rows: self.costs.max_rows(), bytes: self.max_bytes });
        (inputs.clock, inputs.changes) = (ClockMove { from, to: from, output: None }, Changes::new());
        backlog.move_output(state, inputs, to).await?;
        let moved: Vec<_> = changed(work).filter_map(|(input, _)| Some((input, tables.get(&input.table.name)?))).collect();
        moved.iter().for_each(|(input, _)| inputs.advance(work, input, Some(Bytes::new())));
        for (input, columns) in &moved {
            if !small.contains_key(&input.table.name) {
                backlog
                    .work_off((work, input), ChangeReader::open(self.base.cluster, work, input, columns, true)?, inputs, piece_bytes)
                    .await?;
            }
        }
        moved.iter().for_each(|(input, _)| inputs.advance(work, input, None));
        small.into_iter().try_for_each(|(table, rows)| inputs.add_changes(table, rows))?;
        inputs.clock.to = to;
        let mut last = self.last_step(&backlog, inputs, sole, record).await;
        if from < to && matches!(last, Err(Abandoned::TooLarge(_))) {
            backlog.move_clock(inputs).await?;
            last = self.last_step(&backlog, inputs, sole, record).await;
        }
        let (stepped, edits) = last?;
        let edits = backlog.state.finish(edits);
        Ok((Stepped { state: state.edits(&edits, record.started_at), ..stepped }, edits))
    }

    /// The edits of the rows for all steps, and those of the state for the last one.
    async fn last_step(
        &self,
        backlog: &Backlog<'_>,
        inputs: &RunInputs,
        sole: &mut SoleRows,
        record: &mut RunRecord,
    ) -> Result<(Stepped, StateEdits), Abandoned> {
        let step = backlog.open(inputs).await?;
        let changes = backlog.sum(step.rows.clone())?;
        let changes = RunWindows::of(self.work, self.lookback).map_or_else(|| Ok(changes.clone()), |windows| windows.select(&changes))?;
        let (weights, max_rows) = (changes.weights(), MAX_DELTA_ROWS.min((self.max_bytes / BYTES_PER_EDIT) as u64));
        if weights.iter().fold(0_u64, |sum, weight| sum.saturating_add(weight.unsigned_abs())) > max_rows {
            return Err(Abandoned::OverBudget(format!("it would change more than {max_rows} rows")));
        }
        let (mut stored, mut merge) = (StoredRows::of(self.base), MergeStep::of(self.base, self.work));
        let rows = match &mut merge {
            Some(merge) => merge.apply(&step, &changes, record.started_at).await,
            None => stored.apply(self.work, &changes, sole, record.started_at).await,
        };
        record.rows_in += stored.rows_read() + merge.as_ref().map_or(0, MergeStep::rows_read);
        let ClockMove { from, to, .. } = inputs.clock;
        let horizon = Micros(to.0 + (to.0 - from.0).saturating_mul(LOOK_AHEAD_FACTOR).clamp(LOOK_AHEAD[0], LOOK_AHEAD[1]));
        let next_tick = if self.work.ticks() { step.next_tick(to, horizon).await.unwrap_or(to) } else { Micros::MAX };
        let is_added: BooleanArray = weights.iter().map(|weight| Some(*weight > 0)).collect();
        let (images, added) = (inputs.images.values().sum(), filter_record_batch(changes.batch(), &is_added)?);
        Ok((Stepped { images, changes, added, rows: rows?, state: Default::default(), next_tick }, step.finish()?.state))
    }

    fn explain(&self, abandoned: Abandoned) -> Reason {
        let table = &self.work.table.name;
        match abandoned {
            Abandoned::OverBudget(why) | Abandoned::TooLarge(why) => Reason::Abandoned(why),
            Abandoned::Inconsistent(why) => {
                tracing::error!(table, why, "a derived table contradicts its inputs, and is rebuilt");
                Reason::Repair(why)
            }
            Abandoned::Failed(why) => {
                tracing::debug!(table, why, "a delta failed, and the table is rebuilt");
                Reason::Abandoned("a read or an expression failed".into())
            }
        }
    }
}
