//! `sum`, `avg`, and the variances and standard deviations. Sums of integers and decimals are exact in any row order.
//!
//! - `words` converts between arrays and one 128-bit representation of all values.
//! - `states` has the arithmetic of each aggregate.
//! - `accumulators` adapts a state to plain, grouped, distinct and sliding aggregation.
//! - `exact_floats` has the `sum` and `avg` of floats that are exact too, on top of `float_sum`.
//! - `exact_variance` has the variances of derived tables with deltas.
//! - `float_extremes` has `min` and `max` of floats.

mod accumulators;
mod exact_floats;
mod exact_variance;
pub(super) mod float_extremes;
mod float_sum;
mod states;
mod words;

use super::function::no_such_function;
use super::types::{Kind, MAX_DIGITS, MIN_INEXACT_SCALE, decimal_type, kind, scale, whole_digits};
use accumulators::{Distinct, Grouped, Plain, Sliding};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, IntervalUnit};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature, Volatility};
pub use exact_floats::{exact_float_sum, exact_sum_state, is_exact_sum, make_sums_exact};
pub use exact_variance::{ExactMoments, exact_moments_state, exact_variance, is_exact_variance};
pub use float_sum::ExactFloatSum;
use states::{Call, ExactSum, FloatSum, IntervalSum, Moments, Statistic};
use std::sync::Arc;

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

pub(super) fn functions() -> Vec<AggregateUDF> {
    let function = |name: &'static str, statistic: Statistic, aliases: &[&str]| {
        let aliases = aliases.iter().map(|alias| (*alias).to_owned()).collect();
        AggregateUDF::new_from_impl(NumericAggregate {
            name,
            statistic,
            aliases,
            signature: Signature::user_defined(Volatility::Immutable),
        })
    };
    vec![
        function("sum", Statistic::Sum, &[]),
        function("avg", Statistic::Mean, &["mean"]),
        function("var", Statistic::Spread { is_sample: true, is_root: false }, &["var_samp", "var_sample", "variance"]),
        function("var_pop", Statistic::Spread { is_sample: false, is_root: false }, &["var_population"]),
        function("stddev", Statistic::Spread { is_sample: true, is_root: true }, &["stddev_samp"]),
        function("stddev_pop", Statistic::Spread { is_sample: false, is_root: true }, &[]),
    ]
}

/// The functions that rewrites put into plans.
pub(crate) fn internal_aggregates() -> Vec<Arc<AggregateUDF>> {
    [exact_floats::functions(), exact_variance::functions(), vec![float_extremes::function(false), float_extremes::function(true)]].concat()
}

/// Builds the accumulator `$adapter` over the state that suits `$call`.
macro_rules! accumulator {
    ($adapter:ident, $call:expr) => {{
        let call: Call = $call;
        match (matches!(call.statistic, Statistic::Spread { .. }), call.input == DataType::Float64) {
            (true, true) => Ok(Box::new($adapter::<Moments<false>>::new(call))),
            (true, false) => Ok(Box::new($adapter::<Moments<true>>::new(call))),
            (false, true) => Ok(Box::new($adapter::<FloatSum>::new(call))),
            (false, false) if call.input == INTERVAL => Ok(Box::new($adapter::<IntervalSum>::new(call))),
            (false, false) => Ok(Box::new($adapter::<ExactSum>::new(call))),
        }
    }};
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct NumericAggregate {
    name: &'static str,
    statistic: Statistic,
    aliases: Vec<String>,
    signature: Signature,
}

impl NumericAggregate {
    fn input_type(&self, types: &[DataType]) -> Result<DataType> {
        let [ty] = types else { return Err(no_such_function(self.name, types)) };
        let takes_intervals = !matches!(self.statistic, Statistic::Spread { .. });
        match kind(ty) {
            Some(Kind::Null | Kind::Integer) => Ok(DataType::Int64),
            Some(Kind::Decimal) => Ok(ty.clone()),
            Some(Kind::Float) => Ok(DataType::Float64),
            None if takes_intervals && matches!(ty, DataType::Interval(_) | DataType::Duration(_)) => Ok(INTERVAL),
            None => Err(no_such_function(self.name, types)),
        }
    }

    fn call(&self, args: &AccumulatorArgs) -> Result<Call> {
        let types: Vec<DataType> = args.expr_fields.iter().map(|field| field.data_type().clone()).collect();
        let (input, output) = (self.input_type(&types)?, args.return_type().clone());
        Ok(Call { name: self.name, statistic: self.statistic, input, output, is_distinct: args.is_distinct })
    }
}

impl AggregateUDFImpl for NumericAggregate {
    fn name(&self) -> &str {
        self.name
    }

    fn aliases(&self) -> &[String] {
        &self.aliases
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(vec![self.input_type(types)?])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let input = self.input_type(types)?;
        Ok(match (self.statistic, kind(&input)) {
            (Statistic::Spread { .. }, _) => DataType::Float64,
            // The optimizer may split a sum into a sum of sums, which must have the same type.
            (Statistic::Sum, Some(Kind::Decimal)) => decimal_type(MAX_DIGITS, scale(&input)),
            (Statistic::Mean, Some(Kind::Integer | Kind::Decimal)) => {
                decimal_type(whole_digits(&input), scale(&input).max(MIN_INEXACT_SCALE))
            }
            _ => input,
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "state"), DataType::LargeBinary, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct { accumulator!(Distinct, self.call(&args)?) } else { accumulator!(Plain, self.call(&args)?) }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        accumulator!(Sliding, self.call(&args)?)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        accumulator!(Grouped, self.call(&args)?)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}
