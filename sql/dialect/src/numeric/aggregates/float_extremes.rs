//! `min` and `max` of floats, in PostgreSQL's order: NaN is above infinity. Of the two zeros, the negative one is smaller.
//!
//! DataFusion's grouped functions let the row order decide about NaN, and give a finite maximum for a group of only -infinity.

use super::accumulators::passes;
use crate::numeric::float::canonical;
use crate::numeric::function::{strict_cast, type_of};
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, Float64Array};
use datafusion::arrow::compute::nullif;
use datafusion::arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::min_max::{Max, Min};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
};
use std::sync::Arc;

/// Replaces DataFusion's `min` or `max` of floats.
pub(in crate::numeric) fn lower(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    if let Expr::AggregateFunction(call) = &mut expr
        && (call.func.inner().is::<Min>() || call.func.inner().is::<Max>())
        && let [arg] = call.params.args.as_slice()
        && matches!(type_of(arg, schema), Some(DataType::Float32 | DataType::Float64))
    {
        call.func = function(call.func.inner().is::<Max>());
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

pub(super) fn function(is_max: bool) -> Arc<AggregateUDF> {
    let signature = Signature::uniform(1, vec![DataType::Float32, DataType::Float64], Volatility::Immutable);
    Arc::new(AggregateUDF::from(FloatExtreme { is_max, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct FloatExtreme {
    is_max: bool,
    signature: Signature,
}

impl FloatExtreme {
    fn start(&self, args: &AccumulatorArgs, groups: usize) -> Box<Extremes> {
        Box::new(Extremes { is_max: self.is_max, output: args.return_type().clone(), values: vec![None; groups] })
    }
}

impl AggregateUDFImpl for FloatExtreme {
    fn name(&self) -> &str {
        if self.is_max { "max" } else { "min" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types.first().cloned().unwrap_or(DataType::Float64))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(args.return_field.as_ref().clone().with_name(format_state_name(args.name, "value")).with_nullable(true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.start(&args, 1))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(self.start(&args, 0))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

/// The extreme of each group. An aggregate without groups has one.
#[derive(Debug)]
struct Extremes {
    is_max: bool,
    output: DataType,
    values: Vec<Option<f64>>,
}

impl Extremes {
    /// `group_of` gives the group of a row, or `None` to skip the row.
    fn add(&mut self, values: &ArrayRef, group_of: impl Fn(usize) -> Option<usize>) -> Result<()> {
        let values = strict_cast(values, &DataType::Float64)?;
        for (row, value) in values.as_primitive::<Float64Type>().iter().enumerate() {
            let (Some(value), Some(group)) = (value.map(canonical), group_of(row)) else { continue };
            if self.values[group].is_none_or(|best| value.total_cmp(&best).is_gt() == self.is_max) {
                self.values[group] = Some(value);
            }
        }
        Ok(())
    }

    fn array(&self, values: Vec<Option<f64>>) -> Result<ArrayRef> {
        strict_cast(&(Arc::new(Float64Array::from(values)) as ArrayRef), &self.output)
    }
}

impl Accumulator for Extremes {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.add(&values[0], |_| Some(0))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.add(&states[0], |_| Some(0))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![Accumulator::evaluate(self)?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&self.array(self.values.clone())?, 0)
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}

impl GroupsAccumulator for Extremes {
    fn update_batch(&mut self, values: &[ArrayRef], groups: &[usize], filter: Option<&BooleanArray>, total: usize) -> Result<()> {
        self.values.resize(total, None);
        self.add(&values[0], |row| passes(filter, row).then(|| groups[row]))
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        GroupsAccumulator::update_batch(self, states, groups, None, total)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![GroupsAccumulator::evaluate(self, emit_to)?])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let skipped: BooleanArray = (0..values[0].len()).map(|row| Some(!passes(filter, row))).collect();
        Ok(vec![nullif(&values[0], &skipped)?])
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let values = emit_to.take_needed(&mut self.values);
        self.array(values)
    }

    fn size(&self) -> usize {
        self.values.capacity() * size_of::<Option<f64>>()
    }
}
