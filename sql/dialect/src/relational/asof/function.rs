//! The window function `asof_row(operator, is_left, time, value…)`, which gives each left row the values of its match as a struct.
//!
//! The rows of a key arrive in any order. Only the right rows are sorted, and each left row is a binary search among them.
//! Of right rows with equal times, the one with the greatest values matches, so the result never depends on the order of arrival.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, DynComparator, StructArray, UInt64Array, make_comparator};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::{SortOptions, cast, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Int64Type};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::utils::normalize_float_zero;
use datafusion::common::{Result, internal_datafusion_err, internal_err};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl};
use datafusion::physical_expr::expressions::Literal;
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
        let ([operator, ..], _) = split(args.input_exprs())?;
        let operator = operator.downcast_ref::<Literal>().and_then(|literal| literal.value().try_as_str().flatten());
        let (ASOF_ROW, Some(operator)) = (self.name, operator) else { return internal_err!("an ASOF JOIN was not lowered completely") };
        let fields = result_fields(args.input_fields())?;
        Ok(Box::new(Evaluator { looks_back: operator.starts_with('>'), allows_equal: operator.ends_with('='), fields }))
    }
}

#[derive(Debug)]
struct Evaluator {
    looks_back: bool,
    allows_equal: bool,
    fields: Fields,
}

impl PartitionEvaluator for Evaluator {
    fn evaluate_all(&mut self, arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
        let ([_, is_left, times], values) = split(arguments)?;
        let ties = values.iter().filter(|column| !column.data_type().is_null());
        let ties = ties.map(|column| make_comparator(column, column, SortOptions::default())).collect::<Result<_, _>>()?;
        let rows = Partition { is_left: is_left.as_boolean(), has_time: times.logical_nulls(), ties };
        let matches = if matches!(times.data_type(), DataType::Timestamp(..) | DataType::Date32 | DataType::Int32 | DataType::Int64) {
            let times = cast(times, &DataType::Int64)?;
            let times = times.as_primitive::<Int64Type>().values();
            self.search(&rows, |row| times[row])
        } else {
            let times =
                RowConverter::new(vec![SortField::new(times.data_type().clone())])?.convert_columns(&[normalize_float_zero(times)])?;
            self.search(&rows, |row| times.row(row))
        };
        Ok(Arc::new(StructArray::try_new(self.fields.clone(), take_arrays(values, &matches, None)?, None)?))
    }
}

impl Evaluator {
    fn search<T: Ord>(&self, rows: &Partition<'_>, time: impl Fn(usize) -> T) -> UInt64Array {
        if self.looks_back { rows.latest(time, self.allows_equal) } else { rows.latest(|row| Reverse(time(row)), self.allows_equal) }
    }
}

/// The left and right rows of one key.
struct Partition<'a> {
    is_left: &'a BooleanArray,
    has_time: Option<NullBuffer>,
    ties: Vec<DynComparator>,
}

impl Partition<'_> {
    /// For each left row, the position of the latest right row before it. All other rows get a null.
    fn latest<T: Ord>(&self, time: impl Fn(usize) -> T, allows_equal: bool) -> UInt64Array {
        let rows = 0..self.is_left.len();
        let has_time = |row: usize| self.has_time.as_ref().is_none_or(|valid| valid.is_valid(row));
        let mut right: Vec<_> =
            rows.clone().filter(|row| !self.is_left.value(*row) && has_time(*row)).map(|row| (time(row), row)).collect();
        right.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| self.compare_values(a.1, b.1)));
        let find = |row: usize| {
            let limit = (self.is_left.value(row) && has_time(row)).then(|| time(row))?;
            let earlier = right.partition_point(|(time, _)| if allows_equal { *time <= limit } else { *time < limit });
            Some(right[earlier.checked_sub(1)?].1 as u64)
        };
        rows.map(find).collect()
    }

    fn compare_values(&self, a: usize, b: usize) -> Ordering {
        self.ties.iter().map(|compare| compare(a, b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }
}
