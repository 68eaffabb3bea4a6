//! Top-N pushdown: a running threshold drops the rows that cannot be among the first N, before their other columns are read.
//!
//! Values are compared by their *rank*, an integer that is larger for a value that sorts earlier. Different values may have one rank:
//! a string counts with its first 8 bytes. Only rows of a lower rank than the threshold are dropped, so that loses no result.

use super::BlockState;
use crate::arrow::check::{total_order, wide};
use crate::arrow::gather::{Piece, gather};
use crate::arrow::page::{Column, Rows};
use crate::arrow::projection::Projection;
use crate::arrow::required_columns::{Binding, Output, RequiredColumns};
use crate::arrow::spec::ScanSpec;
use crate::sstable::{IndexEntry, ValueBounds};
use arrow_array::cast::AsArray;
use arrow_array::types::{Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef};
use arrow_schema::DataType;
use common::predicate::{TopN, test_each};
use common::value::{Value, ValueType};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

/// The threshold is raised once the candidates exceed the limit by one in this many, which bounds the work for each candidate.
const SLACK_DIVISOR: usize = 4;

/// The running threshold of one scan.
#[derive(Debug)]
pub(in crate::arrow) struct Threshold {
    hint: TopN,
    /// The position of the sort key in the output.
    output: usize,
    /// The position of the sort key among the required columns, and its type. `None` for a key part.
    column: Option<(usize, ValueType)>,
    /// Whether the sort key is the key part that holds the event time.
    is_event_time: bool,
    /// The scan returns at least `hint.limit` rows of this rank or a higher one, unless it is `i64::MIN`. It never falls.
    rank: AtomicI64,
    /// The highest ranks among the returned rows. Held while one run is ranked.
    best: Mutex<Vec<i64>>,
}

impl Threshold {
    /// `None` without a hint that applies. A row limit, and a filter that runs after the scan, may remove rows that were counted.
    pub(in crate::arrow) fn of(spec: &ScanSpec, projection: &Projection, needs: &RequiredColumns) -> Option<Self> {
        let hint = spec.top_n.clone().filter(|hint| (1..=TopN::MAX_LIMIT).contains(&hint.limit))?;
        if spec.row_limit > 0 || spec.reverse || !spec.runtime_filters.is_empty() {
            return None;
        }
        let (output, _) = projection.schema().column_with_name(&hint.column)?;
        let table = projection.table();
        let (column, is_event_time) = match needs.outputs[output] {
            Output::Column(at) => (Some((at, needs.columns[at].ty)), false),
            Output::Part(at) => {
                let codec = table.key[at].codec;
                (None, table.time_column.as_ref() == Some(&hint.column) && codec.ty == ValueType::Timestamp && !codec.nullable)
            }
            Output::RowKey | Output::Map(_) => return None,
        };
        Some(Self { hint, output, column, is_event_time, rank: AtomicI64::new(i64::MIN), best: Mutex::default() })
    }

    /// The position of the sort key among the required columns, unless it is a key part.
    pub(super) fn column(&self) -> Option<usize> {
        self.column.map(|(at, _)| at)
    }

    /// Whether no row of a block can reach the threshold, by its index entry. Once true, it stays true.
    pub(in crate::arrow) fn excludes(&self, binding: &Binding, entry: &IndexEntry) -> bool {
        let extremes = match self.column {
            None => binding.event_times.filter(|_| self.is_event_time).map(|(first, last)| (first.0, last.0)),
            // A tombstone or a GC rule can make any value null.
            Some(_) if self.hint.nulls_first => None,
            Some((at, ty)) => {
                let bounds = binding.columns[at].and_then(|place| entry.values.iter().find(|bounds| bounds.place == place));
                bounds.and_then(|bounds| extreme_keys(&bounds.values, ty))
            }
        };
        extremes.is_some_and(|extremes| self.exceeds(extremes))
    }

    fn exceeds(&self, (lowest, highest): (i64, i64)) -> bool {
        self.rank_of(lowest).max(self.rank_of(highest)) < self.rank.load(Ordering::Relaxed)
    }

    fn rank_of(&self, key: i64) -> i64 {
        if self.hint.descending { key } else { !key }
    }

    fn ranks(&self, values: &ArrayRef) -> Option<Vec<i64>> {
        let mut ranks = sort_keys(values)?;
        ranks.iter_mut().for_each(|key| *key = self.rank_of(*key));
        if let Some(nulls) = values.nulls() {
            let rank = if self.hint.nulls_first { i64::MAX } else { i64::MIN };
            (!nulls.inner()).set_indices().for_each(|row| ranks[row] = rank);
        }
        Some(ranks)
    }

    /// Counts the ranks of rows that the scan returns, unless they are below the result. Returns the threshold after them.
    fn raise(&self, ranks: &[i64]) -> i64 {
        let (before, limit) = (self.rank.load(Ordering::Relaxed), self.hint.limit as usize);
        let mut best = self.best.lock();
        best.extend(test_each(ranks, |rank| rank > before).set_indices().map(|at| ranks[at]));
        if best.len() < limit + limit / SLACK_DIVISOR {
            return before;
        }
        let after = *best.select_nth_unstable_by(limit - 1, |a, b| b.cmp(a)).1;
        best.truncate(limit);
        self.rank.store(after, Ordering::Relaxed);
        after
    }
}

impl BlockState {
    /// Those of `rows` that may be among the first N. The scan must return them, and must not offer a row twice.
    pub(in crate::arrow) fn top_rows(&self, rows: Rows) -> Option<Rows> {
        let Some(threshold) = &self.shape.threshold else { return Some(rows) };
        if self.extreme_keys(threshold).is_some_and(|extremes| threshold.exceeds(extremes)) {
            return None;
        }
        let Some(ranks) = self.sort_values(threshold.output, &rows).and_then(|values| threshold.ranks(&values)) else { return Some(rows) };
        let lowest = threshold.raise(&ranks);
        let kept: Vec<u32> = test_each(&ranks, |rank| rank >= lowest).set_indices().map(|at| rows.at(at) as u32).collect();
        match kept.len() {
            0 => None,
            count if count == rows.len() => Some(rows),
            _ => Some(Rows::List(kept.into())),
        }
    }

    /// The bounds of the sort keys of merge-free rows, unless a null can sort before them. Those rows show the cells that they have.
    fn extreme_keys(&self, threshold: &Threshold) -> Option<(i64, i64)> {
        let (at, ty) = threshold.column?;
        let bounds = self.value_bounds(at).filter(|bounds| bounds.nulls == 0 || !threshold.hint.nulls_first)?;
        extreme_keys(&bounds.values, ty)
    }

    fn sort_values(&self, output: usize, rows: &Rows) -> Option<ArrayRef> {
        let (column, ty) = (Column::sound(self.loaded_form(output, rows)?), self.shape.projection.schema().field(output).data_type());
        gather(ty, &[Piece { column: &column, rows: 0..rows.len() }], rows.len()).ok()
    }
}

/// An integer for each value, which never falls as the values rise. `None` for other types.
fn sort_keys(values: &ArrayRef) -> Option<Vec<i64>> {
    Some(match values.data_type() {
        DataType::Int64 => values.as_primitive::<Int64Type>().values().to_vec(),
        DataType::Timestamp(..) => values.as_primitive_opt::<TimestampMicrosecondType>()?.values().to_vec(),
        DataType::Date32 => values.as_primitive::<Date32Type>().values().iter().map(|days| i64::from(*days)).collect(),
        DataType::Float64 => values.as_primitive::<Float64Type>().values().iter().map(|float| total_order(*float)).collect(),
        DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().values().iter().map(|units| saturated(*units)).collect(),
        DataType::Utf8 => values.as_string::<i32>().iter().map(|text| prefix_key(text.unwrap_or_default().as_bytes())).collect(),
        DataType::Binary => values.as_binary::<i32>().iter().map(|bytes| prefix_key(bytes.unwrap_or_default())).collect(),
        _ => return None,
    })
}

/// The [`sort_keys`] of the lowest and the highest value of a block.
fn extreme_keys(bounds: &ValueBounds, ty: ValueType) -> Option<(i64, i64)> {
    let units = |cell: &[u8]| wide(cell).map(|cell| saturated(Value::decimal_units(cell.to_be_bytes())));
    match (bounds, ty) {
        (ValueBounds::Int(lowest, highest), ValueType::Int64 | ValueType::Timestamp | ValueType::Date) => Some((*lowest, *highest)),
        (ValueBounds::Float(lowest, highest), ValueType::Float64) => Some((total_order(*lowest), total_order(*highest))),
        (ValueBounds::Prefix(lowest, highest), ValueType::String | ValueType::Bytes) => Some((prefix_key(lowest), prefix_key(highest))),
        (ValueBounds::Prefix(lowest, highest), ValueType::Decimal { .. }) => units(lowest).zip(units(highest)),
        _ => None,
    }
}

fn saturated(units: i128) -> i64 {
    units.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64
}

fn prefix_key(bytes: &[u8]) -> i64 {
    let prefix = bytes.first_chunk::<8>().copied().unwrap_or_else(|| std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)));
    i64::from_be_bytes(prefix) ^ i64::MIN
}
