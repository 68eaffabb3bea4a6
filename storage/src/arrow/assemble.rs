//! Batches out of pieces: runs of blocks' rows, and rows that were judged cell by cell.

use super::block::{BlockState, ReadWide, Shape};
use super::builder::BatchBuilder;
use super::gather::{Piece, gather, gather_compact};
use super::page::{Column, Rows, internal};
use arrow_array::{Array, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow_buffer::BooleanBuffer;
use arrow_schema::{FieldRef, Schema, SchemaRef};
use arrow_select::take::take;
use common::row::Row;
use common::{Error, Result};
use foldhash::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// Bytes at which a batch is closed before it has all its rows, so that wide rows do not pile up.
const BATCH_BYTES: usize = 4 << 20;

/// Maximum blocks per batch. All stay in memory until the batch is finished, even if a selective filter takes one row from each.
const MAX_BATCH_BLOCKS: usize = 128;

/// A run with at least 1/n of a batch's rows may be returned as its own batch, without copying.
const ZERO_COPY_RUN_DIVISOR: usize = 8;

/// A block's rows are *scattered* if they form at least this many runs, of at most [`SHORT_RUN_ROWS`] rows on average.
/// They are picked by index, with one call for each column. A copy for each run and column would cost more.
const MIN_SCATTERED_RUNS: usize = 4;
const SHORT_RUN_ROWS: usize = 16;

/// A shorter run of a block, which other sources interleave with, is taken without a look at the top-N threshold. That would cost more.
const MIN_RANKED_RUN_ROWS: usize = 8;

/// The rows of a batch in order, by where they come from.
pub(super) struct Assembly<W> {
    shape: Arc<Shape>,
    batch_rows: usize,
    ordered: bool,
    reverse: bool,
    parts: Vec<Part<W>>,
    /// The position of each part, by the address of its block's state.
    places: HashMap<usize, usize>,
    /// The rows that were judged cell by cell; `None`: there were none yet.
    built: Option<BatchBuilder>,
    /// Where the next rows come from, in the output's order: rows of a part's block, or rows built.
    /// For a scattered part, only the lengths of the ranges have a meaning.
    order: Vec<(Origin, Range<usize>)>,
    rows: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Built,
    Part(usize),
}

/// Some rows of one block.
struct Part<W> {
    state: Arc<BlockState>,
    wide: W,
    /// In the order of the output. Empty if there are `picked` rows.
    runs: Vec<Range<usize>>,
    /// Its rows, rising, if some of them came scattered.
    picked: Vec<u32>,
}

impl<W: ReadWide> Part<W> {
    fn is_scattered(&self) -> bool {
        !self.picked.is_empty() || are_scattered(self.runs.iter().map(Range::len).sum(), self.runs.len())
    }

    /// The output columns that hold only its rows, with their positions. Those are all columns if it is `scattered`.
    async fn pack(&self, scattered: bool) -> Result<Vec<(usize, Column)>> {
        let rows = if self.picked.is_empty() { chosen(&self.runs) } else { Rows::List(self.picked.clone().into()) };
        if scattered {
            return Ok(self.state.forms(&rows, &[], &self.wide).await?.into_iter().map(Column::sound).enumerate().collect());
        }
        self.state.prepare(&self.runs, &self.wide).await?;
        self.state.packed(&rows, &[], &self.wide).await
    }
}

fn are_scattered(rows: usize, runs: usize) -> bool {
    runs >= MIN_SCATTERED_RUNS && rows <= runs * SHORT_RUN_ROWS
}

/// About how many runs of set bits there are. A run that crosses the end of a word counts twice.
fn count_runs(bits: &BooleanBuffer) -> usize {
    bits.bit_chunks().iter_padded().map(|word| (word & !(word << 1)).count_ones() as usize).sum()
}

impl<W: ReadWide + Clone> Assembly<W> {
    pub(super) fn new(shape: Arc<Shape>, batch_rows: usize, ordered: bool, reverse: bool) -> Self {
        Self { shape, batch_rows, ordered, reverse, parts: Vec::new(), places: HashMap::default(), built: None, order: Vec::new(), rows: 0 }
    }

    pub(super) fn rows(&self) -> usize {
        self.rows
    }

    /// Rows that it still takes.
    pub(super) fn room(&self) -> usize {
        let is_full = self.parts.len() >= MAX_BATCH_BLOCKS || self.built.as_ref().is_some_and(|built| built.bytes() >= BATCH_BYTES);
        // A run is cut to the room before the threshold drops most of it, so little room would make for tiny runs.
        let is_half_full = self.shape.threshold.is_some() && self.rows * 2 > self.batch_rows;
        if is_full || is_half_full { 0 } else { self.batch_rows - self.rows }
    }

    /// Whether what it holds should go out as it is, before more is added: one block's rows that need not be copied.
    pub(super) fn is_large_piece(&self) -> bool {
        let uncopied = self.order.len() == 1 && self.parts.first().is_some_and(|p| p.runs.len() == 1) && !self.reverse;
        uncopied && self.is_worth_a_batch(self.rows)
    }

    /// Whether a run of so many rows is returned on its own. A compact batch is sent to another process, where a message costs more
    /// than a copy of its rows. Of a run under a threshold, no row may be left.
    fn is_worth_a_batch(&self, rows: usize) -> bool {
        !self.shape.compact && self.shape.threshold.is_none() && rows >= self.batch_rows.div_ceil(ZERO_COPY_RUN_DIVISOR)
    }

    /// Where a run of a block's rows goes if it is to go out uncopied before what is here, which can wait where the order does not matter.
    pub(super) fn beside(&self, state: &BlockState, run: &Range<usize>) -> Option<Self> {
        let waits = self.rows > 0 && !self.ordered && !self.reverse;
        let alone = waits && state.passing.is_none() && self.is_worth_a_batch(run.len());
        alone.then(|| Self::new(self.shape.clone(), self.batch_rows, self.ordered, self.reverse))
    }

    /// Adds a row.
    ///
    /// # Errors
    /// As [`BatchBuilder::push`].
    pub(super) fn push_row(&mut self, row: &Row) -> Result<()> {
        let built = self.built.get_or_insert_with(|| BatchBuilder::new(self.shape.projection.clone()));
        let at = built.rows();
        built.push(row)?;
        self.note(Origin::Built, at..at + 1);
        Ok(())
    }

    /// Adds those rows of a run of clean rows that pass, as far as there is room and `limit` allows; gives the rows of
    /// the run that it has not come to.
    pub(super) fn push_run(&mut self, state: &Arc<BlockState>, wide: &W, run: Range<usize>, limit: usize) -> Range<usize> {
        let room = self.room().min(limit);
        let is_ranked = self.shape.threshold.is_some() && run.len() >= MIN_RANKED_RUN_ROWS.min(state.block.rows());
        let best = |rows: Rows| if is_ranked { state.top_rows(rows) } else { Some(rows) };
        let Some(passing) = &state.passing else {
            let taken = run.len().min(room);
            let (now, later) = self.split(run, taken);
            self.take_rows(state, wide, best(Rows::Range(now)));
            return later;
        };
        if self.reverse {
            return self.push_backward(state, wide, run, room);
        }
        let mut selected = passing.slice(run.start, run.len());
        let count = selected.count_set_bits();
        if count >= room {
            selected = selected.slice(0, selected.find_nth_set_bit_position(0, room));
        }
        if !is_ranked && !are_scattered(count.min(room), count_runs(&selected)) {
            selected.set_slices().for_each(|(from, to)| self.take(state, wide, run.start + from..run.start + to));
        } else if let Some(rows) = Rows::marked(&selected) {
            self.take_rows(state, wide, best(rows.shifted(run.start)));
        }
        run.start + selected.len()..run.end
    }

    fn take_rows(&mut self, state: &Arc<BlockState>, wide: &W, rows: Option<Rows>) {
        match rows {
            Some(Rows::Range(range)) => self.take(state, wide, range),
            Some(Rows::List(list)) => {
                let at = self.part(state, wide);
                let Part { runs, picked, .. } = &mut self.parts[at];
                picked.extend(runs.drain(..).flatten().map(|row| row as u32));
                picked.extend_from_slice(list.values());
                self.note(Origin::Part(at), 0..list.len());
            }
            None => {}
        }
    }

    fn push_backward(&mut self, state: &Arc<BlockState>, wide: &W, run: Range<usize>, mut room: usize) -> Range<usize> {
        let Some(passing) = &state.passing else { return run };
        for row in run.clone().rev() {
            if room == 0 {
                return run.start..row + 1;
            }
            if passing.value(row) {
                self.take(state, wide, row..row + 1);
                room -= 1;
            }
        }
        run.start..run.start
    }

    /// The first rows of a run in the scan's direction, and the rest.
    fn split(&self, run: Range<usize>, taken: usize) -> (Range<usize>, Range<usize>) {
        if self.reverse {
            (run.end - taken..run.end, run.start..run.end - taken)
        } else {
            (run.start..run.start + taken, run.start + taken..run.end)
        }
    }

    fn take(&mut self, state: &Arc<BlockState>, wide: &W, rows: Range<usize>) {
        if rows.is_empty() {
            return;
        }
        let part = self.part(state, wide);
        match &mut self.parts[part] {
            Part { runs, picked, .. } if picked.is_empty() => extend(runs, rows.clone(), self.reverse),
            Part { picked, .. } => picked.extend(rows.start as u32..rows.end as u32),
        }
        self.note(Origin::Part(part), rows);
    }

    /// The block's place among the parts.
    fn part(&mut self, state: &Arc<BlockState>, wide: &W) -> usize {
        *self.places.entry(Arc::as_ptr(state).addr()).or_insert_with(|| {
            self.parts.push(Part { state: state.clone(), wide: wide.clone(), runs: Vec::new(), picked: Vec::new() });
            self.parts.len() - 1
        })
    }

    fn note(&mut self, origin: Origin, rows: Range<usize>) {
        self.rows += rows.len();
        let backward = self.reverse && origin != Origin::Built;
        let last = self.order.last_mut().filter(|(last, _)| *last == origin);
        if !last.is_some_and(|(_, before)| join(before, &rows, backward)) {
            self.order.push((origin, rows));
        }
    }

    /// The rows added so far as one batch; `None` if there are none.
    ///
    /// # Errors
    /// `Corrupt`, naming table, column and key, for a value that is not one of its column's type; those of reading pages.
    pub(super) async fn finish(&mut self) -> Result<Option<RecordBatch>> {
        if self.rows == 0 {
            return Ok(None);
        }
        self.places.clear();
        let (mut parts, mut order, rows) =
            (std::mem::take(&mut self.parts), std::mem::take(&mut self.order), std::mem::take(&mut self.rows));
        let built = self.built.as_mut().filter(|built| built.rows() > 0).map(BatchBuilder::finish).transpose()?;
        if parts.is_empty() {
            return Ok(built);
        }
        if self.reverse {
            parts.iter_mut().for_each(|part| part.runs.reverse());
            order = forward(order);
        } else if !self.ordered {
            order = by_part(&parts, built.as_ref().map_or(0, RecordBatch::num_rows));
        }
        let mut pieces = Pieces { packed: Vec::with_capacity(parts.len()), built: Vec::new() };
        let scattered: Vec<bool> = parts.iter().map(Part::is_scattered).collect();
        for (part, scattered) in parts.iter().zip(&scattered) {
            pieces.packed.push(part.pack(*scattered).await?);
        }
        join_scattered(&mut order, &scattered);
        if let Some(built) = built {
            pieces.built = built.columns().iter().cloned().map(Column::plain).collect();
        }
        let mut columns = pieces.columns(&self.shape, &parts, &order, rows)?;
        if self.reverse {
            let backward: UInt32Array = (0..rows as u32).rev().collect::<Vec<_>>().into();
            columns = columns.iter().map(|column| take(column, &backward, None)).collect::<Result<_, _>>().map_err(|e| internal(&e))?;
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(schema_of(self.shape.projection.schema(), &columns), columns, &options)
            .map(Some)
            .map_err(|e| Error::internal(format!("batch of table '{}': {e}", self.shape.projection.table().name)))
    }
}

/// The schema with the types of these columns, which differ in a compact batch.
fn schema_of(schema: &SchemaRef, columns: &[ArrayRef]) -> SchemaRef {
    let fields = || schema.fields().iter().zip(columns);
    if fields().all(|(field, column)| field.data_type() == column.data_type()) {
        return schema.clone();
    }
    let retyped = |(field, column): (&FieldRef, &ArrayRef)| field.as_ref().clone().with_data_type(column.data_type().clone());
    Arc::new(Schema::new(fields().map(retyped).collect::<Vec<_>>()))
}

/// Makes `rows` a part of the run before, if they lie next to it.
fn join(before: &mut Range<usize>, rows: &Range<usize>, reverse: bool) -> bool {
    if !reverse && before.end == rows.start {
        before.end = rows.end;
    } else if reverse && before.start == rows.end {
        before.start = rows.start;
    } else {
        return false;
    }
    true
}

fn extend(runs: &mut Vec<Range<usize>>, rows: Range<usize>, reverse: bool) {
    if !runs.last_mut().is_some_and(|last| join(last, &rows, reverse)) {
        runs.push(rows);
    }
}

/// Merges the consecutive runs of each scattered part. All its columns are packed, so only the lengths of its runs are used.
fn join_scattered(order: &mut Vec<(Origin, Range<usize>)>, scattered: &[bool]) {
    order.dedup_by(|next, before| {
        let joins = next.0 == before.0 && matches!(next.0, Origin::Part(part) if scattered[part]);
        if joins {
            before.1.end += next.1.len();
        }
        joins
    });
}

/// The order of a backward scan from its end.
fn forward(order: Vec<(Origin, Range<usize>)>) -> Vec<(Origin, Range<usize>)> {
    let mut out = Vec::with_capacity(order.len());
    for (origin, rows) in order.into_iter().rev() {
        match origin {
            // They were built backward.
            Origin::Built => out.extend(rows.rev().map(|row| (origin, row..row + 1))),
            Origin::Part(_) => out.push((origin, rows)),
        }
    }
    out
}

/// The rows as they lie in their blocks.
fn by_part<W>(parts: &[Part<W>], built: usize) -> Vec<(Origin, Range<usize>)> {
    let mut out = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let picked = (!part.picked.is_empty()).then_some(0..part.picked.len());
        out.extend(part.runs.iter().cloned().chain(picked).map(|rows| (Origin::Part(at), rows)));
    }
    if built > 0 {
        out.push((Origin::Built, 0..built));
    }
    out
}

/// A part's rows in rising order.
fn chosen(runs: &[Range<usize>]) -> Rows {
    match runs {
        [one] => Rows::Range(one.clone()),
        _ => {
            let mut list = Vec::with_capacity(runs.iter().map(Range::len).sum());
            runs.iter().for_each(|run| list.extend(run.start as u32..run.end as u32));
            Rows::List(list.into())
        }
    }
}

/// What a batch is put together from, beside the columns of its parts' blocks.
struct Pieces {
    /// By part, with rising places in the output: what holds its chosen rows only.
    packed: Vec<Vec<(usize, Column)>>,
    /// By place in the output: the rows built.
    built: Vec<Column>,
}

impl Pieces {
    fn columns<W>(&self, shape: &Shape, parts: &[Part<W>], order: &[(Origin, Range<usize>)], rows: usize) -> Result<Vec<ArrayRef>> {
        let fields = shape.projection.schema().fields();
        let (mut out, mut pieces) = (Vec::with_capacity(fields.len()), Vec::new());
        for (at, field) in fields.iter().enumerate() {
            pieces.clear();
            // Of each part's packed rows, how many came before.
            let mut taken = vec![0; parts.len()];
            for (origin, rows) in order {
                match origin {
                    Origin::Built => pieces.push(Piece { column: &self.built[at], rows: rows.clone() }),
                    Origin::Part(part) => match self.packed[*part].binary_search_by_key(&at, |(place, _)| *place) {
                        Ok(found) => {
                            let from = taken[*part];
                            taken[*part] += rows.len();
                            pieces.push(Piece { column: &self.packed[*part][found].1, rows: from..from + rows.len() });
                        }
                        Err(_) => parts[*part].state.pieces(at, rows.clone(), &mut pieces)?,
                    },
                }
            }
            let ty = field.data_type();
            out.push(if shape.compact { gather_compact(ty, &pieces, rows) } else { gather(ty, &pieces, rows) }?);
        }
        Ok(out)
    }
}
