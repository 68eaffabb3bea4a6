//! Aggregate pushdown: a scan that returns partial aggregates instead of rows.
//!
//! Rows are grouped in their block representation, and strings by their dictionary codes. Event times are not decoded if the whole
//! SSTable falls into one time bucket. Without keys, `count`, `min` and `max` of a whole block come from its statistics.
//!
//! - `values`: a row range of one input column.
//! - `ids`: assigns dense ids to integers and to pairs of ids.
//! - `keys`: maps each row to its group.
//! - `table`, `accumulator`: the groups, and the state of their measures.
//! - `samples`, `rollups`: group the samples of a metrics table.
//! - `bypass`: returns single rows as groups, where grouping would merge few of them.

mod accumulator;
mod bypass;
mod ids;
mod keys;
mod rollups;
mod samples;
mod table;
mod values;

use super::block::{BlockState, ReadWide};
use super::builder::BatchBuilder;
use super::page::{Form, Rows};
use super::plan::Plan;
use super::runs::{CurrentBlock, Run};
use super::scan::RowScan;
use crate::metrics::Metrics;
use crate::raw::RawRow;
use crate::read::Sources;
use crate::sstable::Reader;
use arrow_array::RecordBatch;
use arrow_buffer::{BooleanBuffer, BooleanBufferBuilder};
use arrow_schema::SchemaRef;
use bypass::{is_futile, rows_to_bypass, single_row_groups};
use common::partial_aggregate::{Function, Grouping};
use common::{Error, Result};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt, try_unfold};
use std::fmt::Debug;
use std::ops::{Deref, Range};
use std::sync::Arc;
use table::Groups;
use values::Values;

/// Bytes of groups at which they go out, and the scan begins with none again.
const GROUP_BYTES: usize = 32 << 20;
/// Values of the first key part at which they do: rows come in its order, so these groups are done, and few stay in the processor's cache.
const LEADING_VALUES: usize = 2048;
/// A run, or a row that is judged by itself, is as much work as so many rows of a block.
const RUN_WORK: usize = 64;
/// Units of work after which the scan yields to other tasks: about a millisecond.
const YIELD_WORK: usize = 1 << 16;
/// Yields after which the groups are emitted, however few. A client that receives nothing assumes that the server is stuck.
const MAX_YIELDS_PER_BATCH: usize = 256;
/// Maximum blocks whose rows wait to be grouped.
const MAX_PENDING_BLOCKS: usize = 16;
/// If at most one in so many rows between the first and the last selected one is left out, all are grouped and those are discarded.
/// That costs less than a copy of the selected rows.
const DENSE_GAP_DIVISOR: usize = 4;
/// Maximum rows and bytes that wait to be grouped after row-by-row MVCC resolution.
const MAX_RESOLVED: (usize, usize) = (4096, 4 << 20);

type Batches = BoxStream<'static, Result<RecordBatch>>;

struct State<R, G> {
    scan: RowScan<R, G>,
    grouping: Grouping,
    /// Of the output.
    schema: SchemaRef,
    groups: Groups,
    /// Blocks with the rows that were taken of them: where sources interleave, those come a few at a time.
    taken: Vec<(CurrentBlock<R>, BooleanBufferBuilder)>,
    built: BatchBuilder,
    /// How many of the next rows are returned as groups of one.
    bypassed_rows: usize,
    /// See [`summarized()`].
    summarized: Vec<usize>,
}

/// The groups of a scan in any order whose columns are [those of the grouping](Grouping::columns).
///
/// # Errors
/// As [`Grouping::schema`].
pub(crate) fn scan_groups<R, G>(
    sources: &Sources<R>,
    mut plan: Plan,
    grouping: Grouping,
    metrics: Arc<Metrics>,
    guard: G,
) -> Result<Batches>
where
    R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static,
    G: Send + 'static,
{
    if rollups::has_rollup(&grouping) {
        return Err(Error::invalid(format!("'{}' is not a metrics table, so its tablets compute no roll-ups", plan.table.name)));
    }
    let schema = grouping.schema(plan.shape.projection.schema())?;
    let summarized = summarized(&grouping);
    if let Some(shape) = Arc::get_mut(&mut plan.shape) {
        shape.rarely_read.clone_from(&summarized);
    }
    let (groups, built) = (no_groups(&plan, &grouping), BatchBuilder::new(plan.shape.projection.clone()));
    let scan = RowScan::new(sources, plan, metrics, guard);
    let state = State { scan, grouping, schema, groups, taken: Vec::new(), built, bypassed_rows: 0, summarized };
    let groups = try_unfold(Some(state), |state| async move {
        let Some(mut state) = state else { return Ok::<_, Error>(None) };
        let (batches, goes_on) = state.next().await?;
        Ok(Some((batches, goes_on.then_some(state))))
    });
    Ok(groups.try_flatten().boxed())
}

/// The positions of the columns whose measures can come from block statistics.
fn summarized(grouping: &Grouping) -> Vec<usize> {
    let is_summed = |column: &String| grouping.measures.iter().any(|m| m.column == *column && m.function == Function::Sum);
    let columns = if grouping.keys.is_empty() { grouping.columns() } else { Vec::new() };
    (0..columns.len()).filter(|at| !is_summed(&columns[*at])).collect()
}

/// These rows of the grouping's columns. The `known` ones, by their positions, are not read.
async fn values_of(block: &BlockState, rows: &Rows, known: Vec<(usize, Values)>, wide: &impl ReadWide) -> Result<Vec<Values>> {
    let except: Vec<usize> = known.iter().map(|(at, _)| *at).collect();
    let mut columns = block.forms(rows, &except, wide).await?.into_iter().map(Values::of).collect::<Result<Vec<_>>>()?;
    known.into_iter().for_each(|(at, values)| columns[at] = values);
    Ok(columns)
}

/// The rows from the first to the last selected one, if most of them are among the `count` selected ones, but not all.
fn dense_span(selected: &BooleanBuffer, count: usize) -> Option<Range<usize>> {
    let start = selected.set_indices().next()?;
    let end = (start..selected.len()).rfind(|row| selected.value(*row))? + 1;
    (1..=(end - start) / DENSE_GAP_DIVISOR).contains(&(end - start - count)).then_some(start..end)
}

/// What a scan begins with. Mostly its first key is the event time, of which it wants a single grain: the window of a run.
fn no_groups(plan: &Plan, grouping: &Grouping) -> Groups {
    let is_time =
        |name: &String| plan.table.time_column.as_ref() == Some(name) && plan.table.key_part(name).is_some_and(|(_, p)| !p.codec.nullable);
    let key = grouping.keys.first().filter(|key| key.grain > 1 && is_time(&key.column));
    let one = key.zip(plan.event_times()).and_then(|(key, times)| {
        let (first, last) = (times.wanted.start.0, times.wanted.end.0.saturating_sub(1));
        (first.div_euclid(key.grain) == last.div_euclid(key.grain)).then_some(first)
    });
    Groups::new(grouping, plan.shape.projection.schema(), one)
}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static, G> State<R, G> {
    /// The next batches, and whether more may follow.
    async fn next(&mut self) -> Result<(Batches, bool)> {
        if self.bypassed_rows > 0 || self.scan.holds_rows() {
            let Some(rows) = self.scan.batch().await? else { return Ok((stream::empty().boxed(), false)) };
            self.bypassed_rows = self.bypassed_rows.saturating_sub(rows.num_rows());
            return Ok((stream::iter([single_row_groups(&self.grouping, &self.schema, &rows)]).boxed(), true));
        }
        let goes_on = self.read().await?;
        let groups = self.finish().await?;
        let (count, rows) = groups.counts();
        self.bypassed_rows = rows_to_bypass(count, rows);
        Ok((stream::iter(groups.into_batches(self.schema.clone(), self.scan.plan.batch_rows)).boxed(), goes_on))
    }

    /// Reads until it is time for the groups to go out; whether there may be more.
    async fn read(&mut self) -> Result<bool> {
        for _ in 0..MAX_YIELDS_PER_BATCH {
            let mut work = 0;
            while work < YIELD_WORK {
                work += RUN_WORK;
                match self.scan.merge.next().await? {
                    None => return Ok(false),
                    Some(Run::Skipped) => {}
                    Some(Run::Row(row)) => self.take_row(row)?,
                    Some(Run::Rows(rows)) => {
                        work += rows.len();
                        self.take_run(rows).await?;
                    }
                }
                if self.is_full() {
                    return Ok(true);
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(true)
    }

    fn is_full(&self) -> bool {
        let first_part = self.scan.plan.table.key.first();
        let leading = first_part.and_then(|part| self.grouping.keys.iter().position(|key| key.column == part.name));
        self.groups.bytes() >= GROUP_BYTES
            || is_futile(self.groups.keys.len(), self.groups.added)
            || leading.is_some_and(|key| self.groups.keys.values(key) >= LEADING_VALUES)
    }

    /// Gives up the groups of all that was read.
    async fn finish(&mut self) -> Result<Groups> {
        while !self.taken.is_empty() {
            self.group_block(0).await?;
        }
        self.group_built()?;
        Ok(std::mem::replace(&mut self.groups, no_groups(&self.scan.plan, &self.grouping)))
    }

    fn take_row(&mut self, row: RawRow) -> Result<()> {
        let Some(row) = self.scan.plan.resolve_row(row)? else { return Ok(()) };
        self.built.push(&row)?;
        if self.built.rows() >= MAX_RESOLVED.0 || self.built.bytes() >= MAX_RESOLVED.1 { self.group_built() } else { Ok(()) }
    }

    async fn take_run(&mut self, rows: Range<usize>) -> Result<()> {
        let at = self.scan.merge.at().ok_or_else(|| Error::internal("a run of rows without their block"))?;
        let is_last = rows.end == at.state.block.rows();
        let place = self.taken.iter().rposition(|(other, _)| Arc::ptr_eq(&other.state, &at.state)).unwrap_or_else(|| {
            self.taken.push((at.clone(), BooleanBufferBuilder::new(at.state.block.rows())));
            self.taken.len() - 1
        });
        let (_, taken) = &mut self.taken[place];
        taken.resize(rows.start);
        taken.append_n(rows.len(), true);
        self.scan.merge.take_rows(&rows, &(rows.end..rows.end));
        if is_last {
            self.group_block(place).await?;
        }
        if self.taken.len() > MAX_PENDING_BLOCKS { self.group_block(0).await } else { Ok(()) }
    }

    fn group_built(&mut self) -> Result<()> {
        let batch = self.built.finish()?;
        let columns = batch.columns().iter().map(|array| Values::of(Form::Plain(array.clone()))).collect::<Result<Vec<_>>>()?;
        self.scan.metrics.rows_read.add(batch.num_rows() as u64);
        self.groups.add(&columns, batch.num_rows(), None);
        Ok(())
    }

    /// Groups those rows that pass of the block at this place among the taken ones.
    async fn group_block(&mut self, place: usize) -> Result<()> {
        let (CurrentBlock { state, wide }, mut taken) = self.taken.remove(place);
        let taken = taken.finish();
        let passing = state.passing.as_ref().map(|passing| &passing.slice(0, taken.len()) & &taken);
        self.group_rows(&state, &passing.unwrap_or(taken), &wide).await
    }

    async fn group_rows(&mut self, block: &BlockState, selected: &BooleanBuffer, wide: &impl ReadWide) -> Result<()> {
        let count = selected.count_set_bits();
        self.scan.metrics.rows_read.add(count as u64);
        self.scan.metrics.rows_scanned_by_column.add(count as u64);
        if let Some(span) = dense_span(selected, count) {
            let (rows, known) = (Rows::Range(span.clone()), self.known_values(block, count));
            // A value of the wrong type is an error only in a selected row, which the general path finds out.
            if let Ok(columns) = values_of(block, &rows, known, wide).await {
                self.groups.add(&columns, span.len(), Some(&selected.slice(span.start, span.len())));
                return Ok(());
            }
        }
        let (Some(rows), known) = (Rows::marked(selected), self.known_values(block, count)) else { return Ok(()) };
        let columns = values_of(block, &rows, known, wide).await?;
        self.groups.add(&columns, count, None);
        Ok(())
    }

    /// The columns that metadata gives for so many rows of a block, with their positions.
    fn known_values(&self, block: &BlockState, rows: usize) -> Vec<(usize, Values)> {
        let summarized = self.summarized.iter().filter(|_| rows == block.block.rows());
        let summaries = summarized.filter_map(|at| Some((*at, Values::Summary(block.summary(*at)?))));
        summaries.chain(self.one_time(block).map(|(key, time)| (key, Values::Same(Some(time))))).collect()
    }

    /// The key that is the event time, with an instant that stands for all rows of a block; `None` if their own ones are needed.
    fn one_time(&self, block: &BlockState) -> Option<(usize, i64)> {
        let (time, (first, last)) = (self.scan.plan.table.time_column.as_ref()?, block.event_times()?);
        let (at, key) = self.grouping.keys.iter().enumerate().find(|(_, key)| key.column == *time && key.grain > 1)?;
        let is_measured = self.grouping.measures.iter().any(|measure| measure.column == *time);
        (!is_measured && first.0.div_euclid(key.grain) == last.0.div_euclid(key.grain)).then_some((at, first.0))
    }
}
