//! Exact `sum` and `avg` of floats, whose results do not depend on the order of rows or of partial results.
//!
//! Float addition is not associative. With plain sums, two runs over the same rows could differ, and a derived table would see changes
//! where there are none. Distributed plans and incrementally maintained tables therefore use these functions.

use super::accumulators::passes;
use super::float_sum::{ExactFloatSum, InlineSum};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::array::LargeBinaryBuilder;
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Float64Array, LargeBinaryArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, ExprSchemable, GroupsAccumulator, LogicalPlan, ReversedUDAF, Signature,
    Volatility,
};
use std::sync::Arc;

/// The heap bytes that memory accounting assumes for a group: four parts.
const PARTS_BYTES: usize = 32;

/// Replaces the float sums and averages of a plan's aggregates. Their names and types stay.
///
/// # Errors
/// The plan cannot be rewritten.
pub fn make_sums_exact(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_up(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let input = aggregate.input.schema().clone();
        let is_float = |arg: &Expr| arg.get_type(input.as_ref()).is_ok_and(|ty| ty == DataType::Float64);
        node.map_exprs(|expr| {
            expr.transform_up(|mut part| {
                if let Expr::AggregateFunction(call) = &mut part
                    && matches!(call.func.name(), "sum" | "avg")
                    && !call.params.distinct
                    && call.params.order_by.is_empty()
                    && matches!(call.params.args.as_slice(), [arg] if is_float(arg))
                {
                    call.func = exact_float_sum(call.func.name() == "avg");
                    return Ok(Transformed::yes(part));
                }
                Ok(Transformed::no(part))
            })
        })
    });
    Ok(rewritten?.data)
}

/// The exact `sum` or `avg` of `float64` values. It also runs over sliding window frames.
#[must_use]
pub fn exact_float_sum(is_mean: bool) -> Arc<AggregateUDF> {
    function(Kind::Rounded { is_mean })
}

/// Whether this is one of the exact functions: those of [`make_sums_exact`], or [`exact_sum_state`].
#[must_use]
pub fn is_exact_sum(function: &AggregateUDF) -> bool {
    function.inner().is::<ExactSum>()
}

/// The aggregate function that gives the sum of its `float64` values unrounded, as [`ExactFloatSum::to_bytes`].
#[must_use]
pub fn exact_sum_state() -> Arc<AggregateUDF> {
    function(Kind::State)
}

/// All variants.
pub(super) fn functions() -> Vec<Arc<AggregateUDF>> {
    [Kind::Rounded { is_mean: false }, Kind::Rounded { is_mean: true }, Kind::State].map(function).into()
}

fn function(kind: Kind) -> Arc<AggregateUDF> {
    Arc::new(AggregateUDF::from(ExactSum { kind, signature: Signature::exact(vec![DataType::Float64], Volatility::Immutable) }))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    /// See [`ExactFloatSum::finish`].
    Rounded {
        is_mean: bool,
    },
    State,
}

impl Kind {
    fn results(self, sums: &[ExactFloatSum]) -> Result<ArrayRef> {
        let Self::Rounded { is_mean } = self else {
            return Ok(Arc::new(LargeBinaryArray::from_iter_values(sums.iter().map(ExactFloatSum::to_bytes))));
        };
        let results = sums.iter().map(|sum| sum.finish(is_mean)).collect::<Result<Vec<_>>>()?;
        Ok(Arc::new(Float64Array::from(results)))
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct ExactSum {
    kind: Kind,
    signature: Signature,
}

impl AggregateUDFImpl for ExactSum {
    fn name(&self) -> &str {
        match self.kind {
            Kind::Rounded { is_mean: true } => "avg",
            Kind::Rounded { .. } => "sum",
            Kind::State => "sum_state",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.kind == Kind::State { DataType::LargeBinary } else { DataType::Float64 })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format_state_name(args.name, "parts"), DataType::LargeBinary, true))])
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Ungrouped { kind: self.kind, sum: ExactFloatSum::default() }))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Grouped { kind: self.kind, sums: Vec::new() }))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

#[derive(Debug)]
struct Ungrouped {
    kind: Kind,
    sum: ExactFloatSum,
}

impl Accumulator for Ungrouped {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.sum.add_all(values[0].as_primitive::<Float64Type>().iter().flatten());
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values[0].as_primitive::<Float64Type>().iter().flatten() {
            self.sum.add_times(value, -1);
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        states[0].as_binary::<i64>().iter().flatten().try_for_each(|state| self.sum.merge(state))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::LargeBinary(Some(self.sum.to_bytes()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.kind.results(std::slice::from_ref(&self.sum))?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>() + PARTS_BYTES
    }
}

#[derive(Debug)]
struct Grouped {
    kind: Kind,
    sums: Vec<InlineSum>,
}

/// Each value, or `None` where it is null or fails the filter.
fn selected<'a>(values: &'a ArrayRef, filter: Option<&'a BooleanArray>) -> impl Iterator<Item = Option<f64>> + 'a {
    values.as_primitive::<Float64Type>().iter().enumerate().map(move |(row, value)| value.filter(|_| passes(filter, row)))
}

fn partial_sums(sums: impl Iterator<Item = InlineSum>) -> Vec<ArrayRef> {
    let (mut states, mut bytes) = (LargeBinaryBuilder::new(), Vec::new());
    for sum in sums {
        bytes.clear();
        sum.write(&mut bytes);
        states.append_value(&bytes);
    }
    vec![Arc::new(states.finish())]
}

impl GroupsAccumulator for Grouped {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, total: usize) -> Result<()> {
        self.sums.resize_with(total, InlineSum::default);
        if filter.is_none() && values[0].null_count() == 0 {
            let sums = self.sums.as_mut_slice();
            values[0].as_primitive::<Float64Type>().values().iter().zip(groups).for_each(|(value, group)| sums[*group].add(*value));
            return Ok(());
        }
        for (value, group) in selected(&values[0], filter).zip(groups) {
            if let Some(value) = value {
                self.sums[*group].add(value);
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.sums.resize_with(total, InlineSum::default);
        for (state, group) in states[0].as_binary::<i64>().iter().zip(groups) {
            if let Some(state) = state {
                self.sums[*group].merge(state)?;
            }
        }
        Ok(())
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(partial_sums(emit_to.take_needed(&mut self.sums).into_iter()))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Ok(partial_sums(selected(&values[0], filter).map(|value| {
            let mut sum = InlineSum::default();
            if let Some(value) = value {
                sum.add(value);
            }
            sum
        })))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = emit_to.take_needed(&mut self.sums).into_iter();
        Ok(match self.kind {
            Kind::Rounded { is_mean } => Arc::new(Float64Array::from(sums.map(|sum| sum.finish(is_mean)).collect::<Result<Vec<_>>>()?)),
            Kind::State => Arc::new(LargeBinaryArray::from_iter_values(sums.map(|sum| sum.into_exact().to_bytes()))),
        })
    }

    fn size(&self) -> usize {
        self.sums.capacity() * size_of::<InlineSum>() + self.sums.len() * PARTS_BYTES
    }
}
