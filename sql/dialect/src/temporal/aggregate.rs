//! `sum`, `avg`, `min` and `max` of intervals.

use super::interval::{self, Interval};
use super::unit::{DAY, Outcome};
use super::value::Type;
use crate::error::into_datafusion;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Int64Type, IntervalMonthDayNanoType};
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Operation {
    Sum,
    Avg,
    Min,
    Max,
}

/// The variant for intervals of an aggregate function, if it has one.
pub(super) fn interval_aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    let (name, operation) = match name {
        "sum" => ("interval_sum", Operation::Sum),
        "avg" => ("interval_avg", Operation::Avg),
        "min" => ("interval_min", Operation::Min),
        "max" => ("interval_max", Operation::Max),
        _ => return None,
    };
    let signature = Signature::exact(vec![Type::Interval.data_type()], Volatility::Immutable);
    Some(Arc::new(AggregateUDF::from(IntervalAggregate { name, operation, signature })))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct IntervalAggregate {
    name: &'static str,
    operation: Operation,
    signature: Signature,
}

impl IntervalAggregate {
    fn start(&self, distinct: bool, sliding: bool) -> Result<Box<dyn Accumulator>> {
        let adds = matches!(self.operation, Operation::Sum | Operation::Avg);
        if distinct && adds {
            return plan_err!("sum and avg of intervals do not support DISTINCT here: select the distinct values in a subquery");
        }
        let candidates = (sliding && !adds).then(VecDeque::new);
        Ok(Box::new(State { operation: self.operation, value: Interval::default(), count: 0, candidates }))
    }
}

impl AggregateUDFImpl for IntervalAggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(Type::Interval.data_type())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.start(args.is_distinct, false)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.start(args.is_distinct, true)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let field = |part: &str| Arc::new(Field::new(format!("{}[{part}]", args.name), DataType::Int64, true));
        Ok(["months", "days", "micros", "count"].into_iter().map(field).collect())
    }
}

#[derive(Debug)]
struct State {
    operation: Operation,
    /// The sum or the extreme of `count` intervals.
    value: Interval,
    count: i64,
    /// For `min` and `max` over a sliding frame: the values that can still become the extreme, the current one first.
    candidates: Option<VecDeque<Interval>>,
}

fn intervals(values: &[ArrayRef]) -> impl Iterator<Item = Interval> + '_ {
    values[0].as_primitive::<IntervalMonthDayNanoType>().iter().flatten().map(Interval::from_arrow)
}

impl State {
    fn add(&mut self, value: Interval, count: i64) -> Result<()> {
        let is_min = self.operation == Operation::Min;
        // Among intervals of one length, such as one month and 30 days, the row order must not decide.
        let rank = |interval: &Interval| (interval.length(), interval.months, interval.days);
        let beats = |other: &Interval| if is_min { rank(&value) < rank(other) } else { rank(&value) > rank(other) };
        if matches!(self.operation, Operation::Sum | Operation::Avg) {
            self.value.micros.checked_add(value.micros).ok_or_else(|| into_datafusion(interval::out_of_range()))?;
            self.value = self.value.plus(value);
        } else if let Some(candidates) = &mut self.candidates {
            while candidates.back().is_some_and(beats) {
                candidates.pop_back();
            }
            candidates.push_back(value);
        } else if self.count == 0 || beats(&self.value) {
            self.value = value;
        }
        self.count += count;
        Ok(())
    }

    fn result(&self) -> Outcome<Interval> {
        let value = match (self.operation, &self.candidates) {
            (Operation::Avg, _) => self.value.divided(self.count as f64)?,
            (_, Some(candidates)) => candidates.front().copied().unwrap_or_default(),
            (_, None) => self.value,
        };
        // A sum of many short durations can exceed Arrow's time part. Whole days then move to the days, which keeps the length.
        Ok(match value.micros.checked_mul(1000) {
            Some(_) => value,
            None => Interval { months: value.months, days: value.days + value.micros / DAY, micros: value.micros % DAY },
        })
    }
}

impl Accumulator for State {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        intervals(values).try_for_each(|value| self.add(value, 1))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in intervals(values) {
            self.count -= 1;
            match &mut self.candidates {
                None => self.value = self.value.plus(value.negated()),
                Some(candidates) => {
                    if candidates.front() == Some(&value) {
                        candidates.pop_front();
                    }
                }
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.candidates.is_some() || matches!(self.operation, Operation::Sum | Operation::Avg)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok([self.value.months, self.value.days, self.value.micros, self.count].into_iter().map(ScalarValue::from).collect())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [months, days, micros, counts] = [0_usize, 1, 2, 3].map(|at| states[at].as_primitive::<Int64Type>());
        for (row, count) in counts.iter().enumerate() {
            if let Some(count @ 1..) = count {
                self.add(Interval { months: months.value(row), days: days.value(row), micros: micros.value(row) }, count)?;
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = (self.count > 0).then(|| self.result().and_then(Interval::to_arrow)).transpose();
        value.map(ScalarValue::IntervalMonthDayNano).map_err(into_datafusion)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.candidates.as_ref().map_or(0, |candidates| candidates.capacity() * size_of::<Interval>())
    }
}
