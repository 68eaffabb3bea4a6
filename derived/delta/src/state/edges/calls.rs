//! The calls of a window over segments: converts between rows and items, and evaluates many segments at once.

use super::segment::{Item, Items, Segment, consolidate, count};
use crate::budget::Meter;
use crate::error::{Abandoned, Result};
use crate::recompute::evaluate;
use crate::rows::{batch_of, pick};
use crate::spans::{is_ordinal, ordinals};
use crate::state::values::{Codec, EncodedRows};
use crate::tree::{NodeId, Shape, Tree, Window, position_of};
use crate::weighted::Weighted;
use datafusion::arrow::array::{Array, ArrayRef, Int64Array, RecordBatch, UInt32Array, new_empty_array};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Accumulator;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use std::ops::Range;

/// Rows of the window's input, with the bytes that their items borrow.
pub(super) struct EncodedItems {
    partitions: EncodedRows,
    orders: EncodedRows,
    rows: EncodedRows,
    values: Option<Int64Array>,
    source: Weighted,
}

impl EncodedItems {
    /// The partition, the item and the weight of each row.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], (Item<'_>, i64))> {
        (0..self.source.len()).map(|at| (self.partitions.get(at), self.item(at)))
    }

    /// The items of each partition, in the order of their keys.
    pub fn by_partition(&self) -> Result<Vec<(&[u8], Items<'_>)>> {
        let mut rows: Vec<(&[u8], usize)> = (0..self.source.len()).map(|at| (self.partitions.get(at), at)).collect();
        rows.sort();
        let partitions = rows.chunk_by(|a, b| a.0 == b.0).map(|rows| {
            let mut items = rows.iter().map(|(_, at)| self.item(*at)).collect();
            consolidate(&mut items).map(|()| (rows[0].0, items))
        });
        partitions.collect()
    }

    pub fn item(&self, at: usize) -> (Item<'_>, i64) {
        let value = self.values.as_ref().filter(|values| values.is_valid(at)).map(|values| values.value(at));
        (Item { order: self.orders.get(at).into(), row: self.rows.get(at).into(), value }, self.source.weights()[at])
    }
}

pub(super) struct Calls<'t> {
    pub window: &'t Window,
    pub shapes: &'t [Shape],
    /// The column of [`Item::value`].
    pub value_column: Option<usize>,
    pub partitions: Codec,
    input: &'t SchemaRef,
    output: &'t SchemaRef,
    orders: Codec,
    rows: Codec,
    /// The running aggregates, each with the positions of its state in a carry.
    running: Vec<(&'t AggregateFunctionExpr, Range<usize>)>,
    carries: Codec,
}

/// The rows of some segments, with each copy of a row by itself.
struct Expanded<'s> {
    batch: RecordBatch,
    items: Vec<&'s Item<'s>>,
    parts: Vec<(&'s Segment<'s>, Range<usize>)>,
}

impl Expanded<'_> {
    /// The runs of rows in `range` that get one value: peers, or single rows.
    fn runs(&self, range: &Range<usize>, by_peers: bool) -> impl Iterator<Item = Range<usize>> {
        self.items[range.clone()].chunk_by(move |a, b| by_peers && a.order == b.order).scan(range.start, |start, run| {
            *start += run.len();
            Some(*start - run.len()..*start)
        })
    }
}

impl<'t> Calls<'t> {
    pub fn new(tree: &'t Tree, id: NodeId, window: &'t Window) -> Result<Self> {
        let shapes = window.shapes.as_deref().ok_or_else(|| Abandoned::Failed(format!("node {id} has no state")))?;
        let (input, mut running, mut carried) = (&tree.nodes[window.input].schema, Vec::new(), Vec::new());
        for shape in shapes {
            if let Shape::Running { function, .. } = shape {
                let start = carried.len();
                carried.extend(function.create_accumulator()?.state()?.iter().map(ScalarValue::data_type));
                running.push((function.as_ref(), start..carried.len()));
            }
        }
        let order = window.calls[0].order_by().iter().map(|key| Ok((key.expr.data_type(input)?, key.options)));
        Ok(Self {
            window,
            shapes,
            value_column: position_of(&window.order[0].expr).filter(|column| is_ordinal(input.field(*column).data_type())),
            partitions: Codec::ascending(window.partition.iter().map(|column| input.field(*column).data_type().clone()))?,
            input,
            output: &tree.nodes[id].schema,
            orders: Codec::new(order.collect::<Result<Vec<_>>>()?)?,
            rows: Codec::ascending(input.fields().iter().map(|field| field.data_type().clone()))?,
            running,
            carries: Codec::ascending(carried)?,
        })
    }

    pub fn encode(&self, rows: &Weighted) -> Result<EncodedItems> {
        let source = rows.with_schema(self.input)?;
        let batch = source.batch();
        // A constant that fails must not do so without rows.
        let key = |key: &PhysicalSortExpr| match rows.is_empty() {
            true => Ok(new_empty_array(&key.expr.data_type(self.input)?)),
            false => evaluate(&key.expr, batch),
        };
        Ok(EncodedItems {
            partitions: self.partitions.encode(&pick(batch, &self.window.partition))?,
            orders: self.orders.encode(&self.window.calls[0].order_by().iter().map(key).collect::<Result<Vec<_>>>()?)?,
            rows: self.rows.encode(batch.columns())?,
            values: self.value_column.map(|column| ordinals(batch.column(column))).transpose()?,
            source,
        })
    }

    /// Encoded rows as rows of the input.
    pub fn decode(&self, rows: Vec<(&[u8], i64)>) -> Result<Weighted> {
        let (rows, weights): (Vec<&[u8]>, Vec<i64>) = rows.into_iter().unzip();
        Weighted::new(batch_of(self.input, self.rows.decode(rows)?, weights.len())?, weights)
    }

    fn expand<'s>(&self, segments: &'s [Segment<'s>]) -> Result<Expanded<'s>> {
        let (mut items, mut parts) = (Vec::new(), Vec::new());
        for segment in segments.iter().filter(|segment| !segment.items.is_empty()) {
            let start = items.len();
            items.extend(segment.items.iter().flat_map(|(item, copies)| std::iter::repeat_n(item, *copies as usize)));
            parts.push((segment, start..items.len()));
        }
        let batch = batch_of(self.input, self.rows.decode(items.iter().map(|item| &item.row[..]))?, items.len())?;
        Ok(Expanded { batch, items, parts })
    }

    /// The window's rows for segments whose other rows come first. A local call sees no row outside its segment.
    pub fn evaluate(&self, segments: &[Segment<'_>], meter: &Meter) -> Result<Weighted> {
        let sizes =
            segments.iter().flat_map(|segment| &segment.items).map(|(item, copies)| item.row.len().saturating_mul(*copies as usize));
        meter.fits(sizes.fold(0, usize::saturating_add))?;
        let rows = self.expand(segments)?;
        if rows.items.is_empty() {
            return Ok(Weighted::empty(self.output.clone()));
        }
        let (mut columns, mut running) = (rows.batch.columns().to_vec(), 0..);
        for (shape, call) in self.shapes.iter().zip(&self.window.calls) {
            columns.push(match *shape {
                Shape::Number { by_peers } => numbers(&rows, by_peers),
                Shape::Local { back, ahead, is_shift: true } => {
                    shifted(&rows, &evaluate(&call.expressions()[0], &rows.batch)?, ahead - back)?
                }
                Shape::Local { .. } => {
                    let parts = rows.parts.iter().map(|(_, range)| Ok(call.evaluate(&rows.batch.slice(range.start, range.len()))?));
                    concat(&parts.collect::<Result<Vec<_>>>()?.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>())?
                }
                Shape::Running { by_peers, .. } => self.totals(&rows, running.next().unwrap_or_default(), by_peers)?,
            });
        }
        Ok(Weighted::uniform(batch_of(self.output, columns, rows.items.len())?, 1))
    }

    fn arguments(&self, call: usize, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        self.running[call].0.expressions().iter().map(|argument| evaluate(argument, rows)).collect()
    }

    fn accumulator(&self, call: usize, carry: &[u8]) -> Result<Box<dyn Accumulator>> {
        let (function, state) = &self.running[call];
        let mut accumulator = function.create_accumulator()?;
        if !carry.is_empty() {
            accumulator.merge_batch(&self.carries.decode([carry])?[state.clone()])?;
        }
        Ok(accumulator)
    }

    fn totals(&self, rows: &Expanded<'_>, call: usize, by_peers: bool) -> Result<ArrayRef> {
        let (arguments, mut totals) = (self.arguments(call, &rows.batch)?, Vec::new());
        for (segment, range) in &rows.parts {
            let mut accumulator = self.accumulator(call, &segment.carry)?;
            for run in rows.runs(range, by_peers) {
                accumulator.update_batch(&arguments.iter().map(|values| values.slice(run.start, run.len())).collect::<Vec<_>>())?;
                totals.extend(std::iter::repeat_n(accumulator.evaluate()?, run.len()));
            }
        }
        Ok(ScalarValue::iter_to_array(totals)?)
    }

    /// Adds rows that come before those of a segment to its summary.
    pub fn fold(&self, segment: &mut Segment<'_>, earlier: Items<'_>) -> Result<()> {
        segment.outside = segment.outside.saturating_add(count(&earlier));
        if self.running.is_empty() || earlier.is_empty() {
            return Ok(());
        }
        let (rows, mut states) = (self.expand(&[Segment::of(earlier)])?.batch, Vec::new());
        for call in 0..self.running.len() {
            let mut accumulator = self.accumulator(call, &segment.carry)?;
            accumulator.update_batch(&self.arguments(call, &rows)?)?;
            for state in accumulator.state()? {
                states.push(state.to_array()?);
            }
        }
        segment.carry = self.carries.encode(&states)?.get(0).to_vec();
        Ok(())
    }
}

fn numbers(rows: &Expanded<'_>, by_peers: bool) -> ArrayRef {
    let mut numbers = Vec::new();
    for (segment, range) in &rows.parts {
        for run in rows.runs(range, by_peers) {
            numbers.extend(std::iter::repeat_n(segment.outside + (run.start - range.start) as i64 + 1, run.len()));
        }
    }
    std::sync::Arc::new(Int64Array::from(numbers))
}

fn shifted(rows: &Expanded<'_>, values: &ArrayRef, offset: i64) -> Result<ArrayRef> {
    let source =
        |range: &Range<usize>, row: usize| row.checked_add_signed(offset as isize).filter(|at| range.contains(at)).map(|at| at as u32);
    let sources: UInt32Array = rows.parts.iter().flat_map(|(_, range)| range.clone().map(move |row| source(range, row))).collect();
    Ok(take(values, &sources, None)?)
}
