//! Query evaluation for one run: plans the SQL, checks the row tests, and encodes the output as rows or merge parts.

use super::recompute::Refresh;
use crate::plan::lookback;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use crate::table::encode::{Encoder, Output, TypedColumn, instant, time_type};
use crate::table::merge_diff::Parts;
use crate::table::merge_parts::{Fold, PartsEncoder};
use crate::table::row_checks;
use crate::table::window_records::contains_time;
use bytes::Bytes;
use common::ids::RunId;
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use derived::artifact::{Artifact, Query, Strategy};
use sql_dialect::parse::at_run_time;
use std::collections::BTreeMap;

/// Queries of one run at most, unless its table means the union of its pieces.
const MAX_QUERIES: usize = 2;
/// The same if each reads little beside its own windows.
const MAX_SHORT_QUERIES: usize = 8;

/// The windows that one query covers. `None` in a table without windows.
pub type Queried = Option<(Micros, Micros)>;

/// What a run's SQL gave.
pub struct Computed {
    /// As its table stores it.
    pub rows: Rows,
    /// Rows that its scans gave.
    pub rows_read: u64,
    /// Rows that it gave.
    pub rows_given: u64,
    /// The earliest event time of its rows, if it had a [`lookback`].
    pub earliest: Option<Micros>,
}

/// The output of a run.
pub enum Rows {
    /// Rows, sorted by key.
    Plain(Output),
    /// A merge's parts by row key.
    Parts(BTreeMap<Bytes, Parts>),
}

/// Checks and encodes the `outputs` of the queries of a run. The first query also covers the [`lookback`] range.
///
/// # Errors
/// `InvalidArgument` for a test that does not hold and rows that do not fit the table.
pub fn compute(
    work: &RunSpec,
    run: RunId,
    refresh: &dyn Refresh,
    lookback: &RangeSet,
    outputs: Vec<(Queried, Vec<RecordBatch>)>,
) -> Result<Computed> {
    let mut sink = Sink::of(&work.table, &work.artifact, Encoder::for_run(work));
    if let Sink::Plain(encoder) = &mut sink {
        refresh.prepare(encoder, run);
    }
    let (mut rows_given, mut earliest) = (0, None);
    let windows = work.windows().union(lookback);
    for (queried, batches) in outputs {
        let batches = rows_in_windows(work, &windows, queried, batches)?;
        if let Some(window) = work.artifact.window.as_ref().filter(|_| !lookback.is_empty() && earliest.is_none()) {
            earliest = lookback::earliest_row(window, &batches)?;
        }
        rows_given += batches.iter().map(|b| b.num_rows() as u64).sum::<u64>();
        // What an earlier definition made was held against its tests.
        if !queried.is_some_and(|windows| work.artifact.is_earlier(windows)) {
            row_checks::of_given(&work.artifact, &batches)?;
        }
        let piece = queried.map_or(TimeRange::ALL, |(start, end)| TimeRange { start, end });
        sink.push(batches, piece)?;
    }
    let mut rows = match sink {
        // Without windows a key has one part, which is its row.
        Sink::Parts(parts, _) if work.artifact.window.is_some() => Rows::Parts(parts.finish()?),
        sink => Rows::Plain(sink.finish()?),
    };
    if let Rows::Plain(rows) = &mut rows {
        refresh.trim(rows);
    }
    Ok(Computed { rows, rows_read: 0, rows_given, earliest })
}

/// Plans one query of a run, restricted to the input times that it needs and to the rows of `refresh`.
pub(super) async fn plan(session: &SessionState, work: &RunSpec, query: &Query, refresh: &dyn Refresh) -> Result<LogicalPlan> {
    if let Some(plan) = refresh.plan() {
        return Ok(plan.clone());
    }
    let plan = window_plan::plan(session, &query.sql).await?;
    refresh.restrict(window_plan::restrict_inputs(plan, &window_plan::restrictions(work, query.windows))?)
}

/// The queries of a work.
pub(super) fn queries(work: &RunSpec, refresh: &dyn Refresh, lookback: &RangeSet) -> Vec<Query> {
    // A view publishes one empty version, so that status and promotion treat it like any table.
    if work.artifact.strategy == Strategy::View {
        return Vec::new();
    }
    if refresh.plan().is_some() {
        return work.single_query(lookback).into_iter().collect();
    }
    let Some(windows) = &work.ranges else {
        let bound = |q: Query| Query { sql: at_run_time(&q.sql, work.run_time.unwrap_or_default()), ..q };
        return work.artifact.queries(None).into_iter().map(bound).collect();
    };
    let per_window = work.artifact.window.as_ref().is_some_and(|w| w.per_window);
    let pieces = if per_window || windows.ranges().len() <= MAX_QUERIES { windows.clone() } else { pieces(work, windows) };
    pieces.union(lookback).ranges().iter().flat_map(|range| work.artifact.queries(Some(*range))).collect()
}

/// What to query for many scattered windows, which are cut out of it: all that lies between them, for each query may have to
/// read its inputs in full, unless some queries read less than half of that.
fn pieces(work: &RunSpec, windows: &RangeSet) -> RangeSet {
    let (some, one) = (windows.joined(MAX_SHORT_QUERIES), windows.joined(1));
    match (time_read(work, &some), time_read(work, &one)) {
        (Some(by_some), Some(by_one)) if by_some < by_one / 2 => some,
        _ => one,
    }
}

/// µs of event time that a query for each of these ranges reads, all inputs together; `None` if one of them is read without an end.
fn time_read(work: &RunSpec, ranges: &RangeSet) -> Option<u128> {
    let mut all = 0;
    for range in ranges.ranges() {
        for pinned in &work.inputs {
            let times = work.artifact.reads(work.artifact.input(&pinned.table.name)?, Some(*range))?;
            if times.start == Micros::MIN || times.end == Micros::MAX {
                return None;
            }
            all += u128::from(times.end.0.abs_diff(times.start.0));
        }
    }
    Some(all)
}

/// Keeps the output rows that are in `windows`. Rows without a time are kept too, and fail the run later.
pub(super) fn rows_in_windows(
    work: &RunSpec,
    windows: &RangeSet,
    queried: Option<(Micros, Micros)>,
    batches: Vec<RecordBatch>,
) -> Result<Vec<RecordBatch>> {
    let (Some(window), Some((start, end))) = (&work.artifact.window, queried) else { return Ok(batches) };
    if windows.covers(start, end) {
        return Ok(batches);
    }
    let keep = |batch: RecordBatch| {
        let times = TypedColumn::of(&batch, &window.time_column, time_type(window), 1)?;
        let at = |row| times.value(row).and_then(|v| instant(window, &v));
        let mask: BooleanArray = (0..batch.num_rows()).map(|row| Some(at(row).is_none_or(|at| contains_time(windows, at)))).collect();
        filter_record_batch(&batch, &mask).map_err(|e| Error::internal(format!("cannot filter the query output to its windows: {e}")))
    };
    batches.into_iter().map(keep).collect()
}

/// Encodes the output of queries as rows, or as the parts of a merge.
pub(super) enum Sink<'a> {
    Plain(Box<Encoder<'a>>),
    Parts(PartsEncoder<'a>, Fold<'a>),
}

impl<'a> Sink<'a> {
    /// `plain` is used unless the table is a merge.
    pub(super) fn of(table: &'a Table, artifact: &'a Artifact, plain: Encoder<'a>) -> Self {
        let Strategy::Merge(rules) = &artifact.strategy else { return Self::Plain(Box::new(plain)) };
        Self::Parts(PartsEncoder::new(table, artifact, rules), Fold { table, rules })
    }

    /// Each batch is given up as soon as it is taken.
    pub(super) fn push(&mut self, batches: Vec<RecordBatch>, piece: TimeRange) -> Result<()> {
        let mut left: usize = batches.iter().map(RecordBatch::num_rows).sum();
        batches.into_iter().try_for_each(|batch| match self {
            Self::Plain(rows) => {
                rows.expect(left);
                left -= batch.num_rows();
                rows.push(&batch, piece)
            }
            Self::Parts(parts, _) => parts.push(&batch, piece),
        })
    }

    /// The rows as readers see them.
    pub(super) fn finish(self) -> Result<Output> {
        match self {
            Self::Plain(rows) => rows.finish(),
            Self::Parts(parts, fold) => fold.rows(&parts.finish()?),
        }
    }
}
