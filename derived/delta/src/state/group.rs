//! The arithmetic of one group: weighted input rows go in, and the values of its measures come out.
//!
//! Counts and sums can take a row back. An extreme cannot: when its last known row goes, the group's rows must be read again.

use super::format::{Reader, Writer, damaged};
use super::measures::{Measure, Measures, Statistic, float_sum};
use super::values::{EncodedRows, strict_cast};
use crate::error::{Abandoned, Result};
use crate::tree::Call;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Int64Array, IntervalMonthDayNanoArray, LargeBinaryArray, RecordBatch, StructArray,
    new_null_array,
};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType};
use datafusion::physical_expr::PhysicalExpr;
use sql_dialect::{ExactFloatSum, ExactMoments};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The argument of one measure for a batch of input rows, or the measure's values for a batch of groups.
pub(super) struct Column {
    pub values: ArrayRef,
    /// The rows that count: those that pass the filter, and whose value is not null.
    pub selected: BooleanBuffer,
    /// The values of an extreme.
    ordered: Option<EncodedRows>,
}

impl Column {
    /// Evaluates the arguments of all measures on input rows.
    pub fn of_arguments(measures: &Measures, calls: &[Call], rows: &RecordBatch) -> Result<Vec<Self>> {
        let evaluate = |expr: &Arc<dyn PhysicalExpr>| -> Result<ArrayRef> { Ok(expr.evaluate(rows)?.into_array(rows.num_rows())?) };
        let column = |measure: &Measure| {
            let Some(call) = measure.call.map(|call| &calls[call]) else {
                return Self::new(measure, &(Arc::new(Int64Array::from_value(1, rows.num_rows())) as ArrayRef));
            };
            let values = evaluate(&call.function.expressions()[0])?;
            let mut column = match (&measure.statistic, &measure.argument.ty) {
                (Statistic::First { skips_nulls, .. }, DataType::Struct(fields)) => {
                    let keys = call.function.order_bys().iter().map(|key| evaluate(&key.expr)).collect::<Result<_>>()?;
                    let keys = StructArray::try_new(fields.clone(), keys, values.logical_nulls().filter(|_| *skips_nulls))?;
                    Self::new(measure, &(Arc::new(keys) as ArrayRef))?
                }
                _ => Self::new(measure, &values)?,
            };
            let filter = call.filter.as_ref().map(evaluate).transpose()?;
            for condition in filter.iter().chain((measure.statistic == Statistic::Trues).then_some(&values)) {
                let condition = strict_cast(condition, &DataType::Boolean)?;
                column.selected = &column.selected & &(condition.as_boolean().values() & &validity(&condition));
            }
            Ok(column)
        };
        measures.all.iter().map(column).collect()
    }

    pub fn new(measure: &Measure, values: &ArrayRef) -> Result<Self> {
        let (values, ordered) = match measure.statistic {
            Statistic::Sum => (strict_cast(values, &measure.column_type())?, None),
            Statistic::Extreme(_) => (values.clone(), Some(measure.codec()?.encode(&[with_one_nan(values)?])?)),
            Statistic::First { .. } => (values.clone(), Some(measure.codec()?.encode(values.as_struct().columns())?)),
            _ => (values.clone(), None),
        };
        Ok(Self { selected: validity(&values), values, ordered })
    }

    fn ordered(&self, row: usize) -> &[u8] {
        self.ordered.as_ref().map_or(&[], |ordered| ordered.get(row))
    }
}

fn validity(values: &ArrayRef) -> BooleanBuffer {
    values.logical_nulls().map_or_else(|| BooleanBuffer::new_set(values.len()), |nulls| nulls.into_inner())
}

/// `min` and `max` treat every NaN as the positive one.
fn with_one_nan(values: &ArrayRef) -> Result<ArrayRef> {
    if !values.data_type().is_floating() {
        return Ok(values.clone());
    }
    let floats = strict_cast(values, &DataType::Float64)?;
    Ok(Arc::new(floats.as_primitive::<Float64Type>().unary::<_, Float64Type>(|value| if value.is_nan() { f64::NAN } else { value })))
}

/// The value of one measure.
#[derive(Clone, Debug)]
enum Partial {
    Count(i64),
    Sum(i128),
    Float(ExactFloatSum),
    Interval(IntervalMonthDayNano),
    Moments(Box<ExactMoments>),
    /// The best value, and a lower bound on the number of rows that have it. A rebuild knows of only one row.
    Extreme(Option<(Vec<u8>, i64)>),
}

/// The measures of one group.
#[derive(Clone, Debug)]
pub(super) struct Group {
    partials: Vec<Partial>,
    /// Whether an extreme has lost its last known row.
    pub lacks_extreme: bool,
}

impl Group {
    pub fn empty(measures: &Measures) -> Self {
        let partial = |measure: &Measure| match measure.statistic {
            Statistic::Count | Statistic::Trues => Partial::Count(0),
            Statistic::Sum => Partial::Sum(0),
            Statistic::FloatSum => Partial::Float(ExactFloatSum::default()),
            Statistic::IntervalSum(_) => Partial::Interval(IntervalMonthDayNano::ZERO),
            Statistic::Moments => Partial::Moments(Box::default()),
            Statistic::Extreme(_) | Statistic::First { .. } => Partial::Extreme(None),
        };
        Self { partials: measures.all.iter().map(partial).collect(), lacks_extreme: false }
    }

    /// One row of the measures that a rebuild has computed.
    pub fn of_measures(measures: &Measures, columns: &[Column], row: usize) -> Result<Self> {
        let mut group = Self::empty(measures);
        for (partial, column) in group.partials.iter_mut().zip(columns).filter(|(_, column)| column.selected.value(row)) {
            match partial {
                Partial::Count(count) => *count = column.values.as_primitive::<Int64Type>().value(row),
                Partial::Sum(sum) => *sum = column.values.as_primitive::<Decimal128Type>().value(row),
                Partial::Float(sum) => sum.merge(column.values.as_binary::<i64>().value(row))?,
                Partial::Interval(sum) => *sum = column.values.as_primitive::<IntervalMonthDayNanoType>().value(row),
                Partial::Moments(moments) => **moments = ExactMoments::from_bytes(column.values.as_binary::<i64>().value(row))?,
                Partial::Extreme(best) => *best = Some((column.ordered(row).to_vec(), 1)),
            }
        }
        group.settle(measures)?;
        Ok(group)
    }

    /// The number of input rows.
    pub fn rows(&self) -> i64 {
        if let Some(Partial::Count(rows)) = self.partials.first() { *rows } else { 0 }
    }

    /// Adds input rows with their weights to the measures of `value_set`, or to those without `DISTINCT`.
    pub fn add(&mut self, measures: &Measures, columns: &[Column], value_set: Option<u8>, rows: &[(usize, i64)]) -> Result<()> {
        for ((partial, column), _) in self.partials.iter_mut().zip(columns).zip(&measures.all).filter(|(_, m)| m.value_set == value_set) {
            let mut rows = rows.iter().copied().filter(|(row, _)| column.selected.value(*row));
            match partial {
                Partial::Count(count) => *count = rows.try_fold(*count, |sum, (_, weight)| sum.checked_add(weight)).ok_or_else(overflow)?,
                Partial::Sum(sum) => {
                    let values = column.values.as_primitive::<Decimal128Type>();
                    let add = |sum: i128, (row, weight): (usize, i64)| sum.checked_add(values.value(row).checked_mul(weight.into())?);
                    *sum = rows.try_fold(*sum, add).ok_or_else(overflow)?;
                }
                Partial::Float(sum) => {
                    let values = column.values.as_primitive::<Float64Type>();
                    rows.for_each(|(row, weight)| sum.add_times(values.value(row), weight));
                }
                Partial::Interval(sum) => {
                    let values = column.values.as_primitive::<IntervalMonthDayNanoType>();
                    let add = |sum: IntervalMonthDayNano, (row, weight): (usize, i64)| {
                        let times = i32::try_from(weight).ok()?;
                        sum.checked_add(values.value(row).checked_mul(IntervalMonthDayNano::new(times, times, weight))?)
                    };
                    *sum = rows.try_fold(*sum, add).ok_or_else(overflow)?;
                }
                Partial::Moments(moments) => rows.try_for_each(|(row, weight)| moments.add(&column.values, row, weight))?,
                Partial::Extreme(best) => self.lacks_extreme |= !update_extreme(best, rows.map(|(row, w)| (column.ordered(row), w)))?,
            }
        }
        Ok(())
    }

    /// Takes the extremes of the same group, computed from all its rows.
    pub fn take_extremes(&mut self, recomputed: Self) -> Result<()> {
        if recomputed.rows() != self.rows() {
            return Err(inconsistent());
        }
        for (own, other) in self.partials.iter_mut().zip(recomputed.partials).filter(|(own, _)| matches!(own, Partial::Extreme(_))) {
            *own = other;
        }
        self.lacks_extreme = false;
        Ok(())
    }

    /// Checks the group after all changes, and gives equal groups equal bytes.
    pub fn settle(&mut self, measures: &Measures) -> Result<()> {
        let rows = self.rows();
        for partial in &mut self.partials {
            let is_possible = match partial {
                Partial::Count(count) => (0..=rows).contains(count),
                Partial::Sum(sum) => rows > 0 || *sum == 0,
                Partial::Float(sum) if sum.has_overflowed() => return Err(overflow()),
                Partial::Float(sum) => {
                    sum.normalize();
                    !sum.is_inconsistent()
                }
                Partial::Interval(_) => true,
                Partial::Moments(moments) => moments.is_possible(),
                Partial::Extreme(best) => best.as_ref().is_none_or(|(_, count)| *count <= rows),
            };
            if !is_possible {
                return Err(inconsistent());
            }
        }
        if rows == 0 {
            *self = Self::empty(measures);
        }
        Ok(())
    }

    pub fn write(&self, out: &mut Writer) {
        for partial in &self.partials {
            match partial {
                Partial::Count(count) => out.number(*count),
                Partial::Sum(sum) => out.number(*sum),
                Partial::Float(sum) => out.bytes(&sum.to_bytes()),
                Partial::Interval(sum) => {
                    [sum.months.into(), sum.days.into(), sum.nanoseconds].into_iter().for_each(|part| out.number(part))
                }
                Partial::Moments(moments) => out.bytes(&moments.to_bytes()),
                Partial::Extreme(None) => out.number(0),
                Partial::Extreme(Some((value, count))) => {
                    out.number(*count);
                    out.bytes(value);
                }
            }
        }
    }

    pub fn read(measures: &Measures, mut payload: Reader<'_>) -> Result<Self> {
        let mut group = Self::empty(measures);
        for partial in &mut group.partials {
            match partial {
                Partial::Count(count) => *count = payload.number()?,
                Partial::Sum(sum) => *sum = payload.number()?,
                Partial::Float(sum) => *sum = float_sum(Some(payload.bytes()?))?,
                Partial::Interval(sum) => *sum = IntervalMonthDayNano::new(payload.number()?, payload.number()?, payload.number()?),
                Partial::Moments(moments) => **moments = ExactMoments::from_bytes(payload.bytes()?)?,
                Partial::Extreme(best) => {
                    let count: i64 = payload.number()?;
                    *best = if count == 0 { None } else { Some((payload.bytes()?.to_vec(), count)) };
                }
            }
        }
        if payload.is_empty() { Ok(group) } else { Err(damaged()) }
    }

    /// The measures of some groups, as [`Measures::results`] takes them.
    pub fn columns(measures: &Measures, groups: &[&Self]) -> Result<Vec<ArrayRef>> {
        let column = |(at, measure): (usize, &Measure)| -> Result<ArrayRef> {
            let partials = groups.iter().map(|group| &group.partials[at]);
            Ok(match measure.statistic {
                Statistic::Count | Statistic::Trues => {
                    Arc::new(partials.map(|p| if let Partial::Count(count) = p { Some(*count) } else { None }).collect::<Int64Array>())
                }
                Statistic::Sum => {
                    let sums: Decimal128Array = partials.map(|p| if let Partial::Sum(sum) = p { Some(*sum) } else { None }).collect();
                    Arc::new(sums.with_data_type(measure.column_type()))
                }
                Statistic::FloatSum => {
                    let sums = partials.map(|p| if let Partial::Float(sum) = p { Some(sum.to_bytes()) } else { None });
                    Arc::new(sums.collect::<LargeBinaryArray>())
                }
                Statistic::IntervalSum(_) => Arc::new(
                    partials.map(|p| if let Partial::Interval(sum) = p { Some(*sum) } else { None }).collect::<IntervalMonthDayNanoArray>(),
                ),
                Statistic::Moments => {
                    let moments = partials.map(|p| if let Partial::Moments(moments) = p { Some(moments.to_bytes()) } else { None });
                    Arc::new(moments.collect::<LargeBinaryArray>())
                }
                Statistic::Extreme(_) | Statistic::First { .. } => {
                    let null = Column::new(measure, &new_null_array(&measure.argument.ty, 1))?;
                    let values = partials.map(|p| if let Partial::Extreme(Some((value, _))) = p { value } else { null.ordered(0) });
                    let mut values = measure.codec()?.decode(values)?;
                    match &measure.argument.ty {
                        DataType::Struct(fields) => Arc::new(StructArray::try_new(fields.clone(), values, None)?),
                        _ => values.remove(0),
                    }
                }
            })
        };
        measures.all.iter().enumerate().map(column).collect()
    }
}

/// Applies weighted values, of which the smallest is the best. Returns whether the best value is still known.
fn update_extreme<'v>(best: &mut Option<(Vec<u8>, i64)>, values: impl Iterator<Item = (&'v [u8], i64)>) -> Result<bool> {
    let mut net = BTreeMap::<&[u8], i64>::new();
    for (value, weight) in values.filter(|(value, _)| best.as_ref().is_none_or(|(best, _)| *value <= best.as_slice())) {
        let sum = net.entry(value).or_default();
        *sum = sum.checked_add(weight).ok_or_else(overflow)?;
    }
    let Some((value, weight)) = net.into_iter().find(|(_, weight)| *weight != 0) else { return Ok(true) };
    match best {
        Some((old, count)) if old == value => {
            *count = count.saturating_add(weight);
            Ok(*count > 0)
        }
        _ if weight < 0 => Err(inconsistent()),
        _ => {
            *best = Some((value.to_vec(), weight));
            Ok(true)
        }
    }
}

fn overflow() -> Abandoned {
    Abandoned::Failed("a stored sum is out of range".into())
}

pub(super) fn inconsistent() -> Abandoned {
    Abandoned::Inconsistent("a stored group does not match the rows of its input".into())
}
