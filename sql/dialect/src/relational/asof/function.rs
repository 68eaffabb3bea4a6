//! The window function `asof_row(operator, is_left, time, value…)`, which gives each left row the values of its match as a struct.
//!
//! The rows of a key arrive in any order. Only the right rows are sorted, and each left row is a binary search among them.
//! Of right rows with equal times, the one with the greatest values matches, so the result never depends on the order of arrival.

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, DynComparator, Int64Array, RecordBatch, StructArray, UInt64Array, make_comparator,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{SortOptions, cast, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Int64Type};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::utils::normalize_float_zero;
use datafusion::common::{Result, internal_datafusion_err, internal_err};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_plan::WindowExpr;
use std::cmp::{Ordering, Reverse};
use std::sync::Arc;

/// The name of the window function that computes an `ASOF JOIN` in an optimized plan. It ignores the order of its rows.
pub const ASOF_ROW: &str = "asof_row";
/// Stands for one field of [`ASOF_ROW`] during an optimizer pass.
pub(super) const ASOF_VALUE: &str = "asof_value";

pub(crate) fn row_function() -> Arc<WindowUDF> {
    function(ASOF_ROW)
}

pub(super) fn value_function() -> Arc<WindowUDF> {
    function(ASOF_VALUE)
}

fn function(name: &'static str) -> Arc<WindowUDF> {
    Arc::new(WindowUDF::new_from_impl(Asof { name, signature: Signature::variadic_any(Volatility::Immutable) }))
}

pub(super) fn field_name(at: usize) -> String {
    format!("c{at}")
}

/// Separates the operator, the side and the time from the values.
fn split<T>(arguments: &[T]) -> Result<(&[T; 3], &[T])> {
    arguments
        .split_first_chunk()
        .filter(|(_, values)| !values.is_empty())
        .ok_or_else(|| internal_datafusion_err!("{ASOF_ROW} lacks arguments"))
}

fn result_fields(arguments: &[FieldRef]) -> Result<Fields> {
    Ok(split(arguments)?
        .1
        .iter()
        .enumerate()
        .map(|(at, field)| Field::clone(field).with_name(field_name(at)).with_nullable(true))
        .collect())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Asof {
    name: &'static str,
    signature: Signature,
}

impl WindowUDFImpl for Asof {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let fields = result_fields(args.input_fields())?;
        let field = if self.name == ASOF_VALUE { Field::clone(&fields[0]) } else { Field::new_struct("", fields, true) };
        Ok(Arc::new(field.with_name(args.name())))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        if self.name != ASOF_ROW {
            return internal_err!("an ASOF JOIN was not lowered completely");
        }
        Ok(Box::new(Evaluator::new(args.input_exprs(), result_fields(args.input_fields())?)?))
    }
}

#[derive(Clone, Debug)]
struct Evaluator {
    looks_back: bool,
    allows_equal: bool,
    fields: Fields,
}

impl PartitionEvaluator for Evaluator {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        let ([_, is_left, times], values) = split(arguments)?;
        if AsofIndex::supports(times.data_type()) {
            return self.clone().index(arguments)?.probe(is_left.as_boolean(), times);
        }
        let rows = Partition::of(arguments)?;
        let times = RowConverter::new(vec![SortField::new(times.data_type().clone())])?.convert_columns(&[normalize_float_zero(times)])?;
        let matches = match self.looks_back {
            true => rows.latest(|row| times.row(row), self.allows_equal),
            false => rows.latest(|row| Reverse(times.row(row)), self.allows_equal),
        };
        self.results(values, &matches)
    }
}

impl Evaluator {
    fn new(arguments: &[Arc<dyn PhysicalExpr>], fields: Fields) -> Result<Self> {
        let ([operator, ..], _) = split(arguments)?;
        let operator = operator.downcast_ref::<Literal>().and_then(|literal| literal.value().try_as_str().flatten());
        let Some(operator) = operator else { return internal_err!("an ASOF JOIN has lost its operator") };
        Ok(Self { looks_back: operator.starts_with('>'), allows_equal: operator.ends_with('='), fields })
    }

    /// The times as numbers that rise towards a left row.
    fn numbers(&self, times: &ArrayRef) -> Result<Int64Array> {
        let times = cast(times, &DataType::Int64)?.as_primitive::<Int64Type>().clone();
        Ok(if self.looks_back { times } else { times.unary(|time| !time) })
    }

    fn index(self, arguments: &[ArrayRef]) -> Result<AsofIndex> {
        let ([_, _, times], values) = split(arguments)?;
        let times = self.numbers(times)?;
        Ok(AsofIndex { right: Partition::of(arguments)?.sorted_right(|row| times.value(row)), values: values.to_vec(), evaluator: self })
    }

    fn results(&self, values: &[ArrayRef], matches: &UInt64Array) -> Result<ArrayRef> {
        Ok(Arc::new(StructArray::try_new(self.fields.clone(), take_arrays(values, matches, None)?, None)?))
    }
}

/// The right rows of one key, in which any number of left rows can be looked up.
#[derive(Debug)]
pub struct AsofIndex {
    evaluator: Evaluator,
    /// Each time, with its position in `values`.
    right: Vec<(i64, usize)>,
    values: Vec<ArrayRef>,
}

impl AsofIndex {
    /// Whether times of this type can be indexed.
    #[must_use]
    pub fn supports(time: &DataType) -> bool {
        matches!(time, DataType::Timestamp(..) | DataType::Date32 | DataType::Int32 | DataType::Int64)
    }

    /// Indexes the right ones among `rows` for a call of [`ASOF_ROW`].
    ///
    /// # Errors
    /// It is another call.
    pub fn new(call: &dyn WindowExpr, rows: &RecordBatch) -> Result<Self> {
        let DataType::Struct(fields) = call.field()?.data_type().clone() else { return internal_err!("{ASOF_ROW} returns a struct") };
        Evaluator::new(&call.expressions(), fields)?.index(&call.evaluate_args(rows)?)
    }

    /// The results of the call for rows of these sides and times.
    ///
    /// # Errors
    /// The times have another type.
    pub fn probe(&self, is_left: &BooleanArray, times: &ArrayRef) -> Result<ArrayRef> {
        let (times, mut earlier) = (self.evaluator.numbers(times)?, 0_usize);
        let (mut positions, mut found) = (vec![0_u64; times.len()], vec![false; times.len()]);
        for row in is_left.values().set_indices().filter(|row| times.is_valid(*row)) {
            let Some(limit) = times.value(row).checked_sub(i64::from(!self.evaluator.allows_equal)) else { continue };
            // Left rows often arrive in the order of their times, and then share their match.
            let is_same = self.right[..earlier].last().is_none_or(|last| last.0 <= limit)
                && self.right.get(earlier).is_none_or(|next| next.0 > limit);
            if !is_same {
                earlier = self.right.partition_point(|(time, _)| *time <= limit);
            }
            if let Some((_, position)) = self.right[..earlier].last() {
                (positions[row], found[row]) = (*position as u64, true);
            }
        }
        self.evaluator.results(&self.values, &UInt64Array::new(positions.into(), Some(NullBuffer::from(found))))
    }
}

/// The left and right rows of one key.
struct Partition<'a> {
    is_left: &'a BooleanArray,
    valid_times: Option<NullBuffer>,
    ties: Vec<DynComparator>,
}

impl<'a> Partition<'a> {
    fn of(arguments: &'a [ArrayRef]) -> Result<Self> {
        let ([_, is_left, times], values) = split(arguments)?;
        let ties = values.iter().filter(|column| !column.data_type().is_null());
        let ties = ties.map(|column| make_comparator(column, column, SortOptions::default())).collect::<Result<_, _>>()?;
        Ok(Self { is_left: is_left.as_boolean(), valid_times: times.logical_nulls(), ties })
    }

    fn has_time(&self, row: usize) -> bool {
        self.valid_times.as_ref().is_none_or(|valid| valid.is_valid(row))
    }

    fn sorted_right<T: Ord>(&self, time: impl Fn(usize) -> T) -> Vec<(T, usize)> {
        let rows = (0..self.is_left.len()).filter(|row| !self.is_left.value(*row) && self.has_time(*row));
        let mut right: Vec<_> = rows.map(|row| (time(row), row)).collect();
        right.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| self.compare_values(a.1, b.1)));
        right
    }

    /// For each left row, the position of the latest right row before it. All other rows get a null.
    fn latest<T: Ord>(&self, time: impl Fn(usize) -> T, allows_equal: bool) -> UInt64Array {
        let right = self.sorted_right(&time);
        let find = |row: usize| {
            let limit = (self.is_left.value(row) && self.has_time(row)).then(|| time(row))?;
            let earlier = right.partition_point(|(time, _)| if allows_equal { *time <= limit } else { *time < limit });
            Some(right[earlier.checked_sub(1)?].1 as u64)
        };
        (0..self.is_left.len()).map(find).collect()
    }

    fn compare_values(&self, a: usize, b: usize) -> Ordering {
        self.ties.iter().map(|compare| compare(a, b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}
