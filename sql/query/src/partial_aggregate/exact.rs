//! Exact aggregates: `avg`, and aggregates of decimals. A call goes in, and the call that merges its partial results
//! comes out. The call's columns must be those of the scan.
//!
//! `sum(price * (1 - discount))` becomes the sum of `partial sum(price) * (1 - discount)`, over groups of equal `discount`.
//! The distributive law holds, because these products are not rounded.

use super::calls::{Finish, Merged};
use common::partial_aggregate::{Function, Measure};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::common::{DFSchema, Result, internal_datafusion_err};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::{AggregateUDF, Expr, ExprSchemable, ScalarUDF, cast, ident, when};
use std::sync::Arc;

const MULTIPLY: &str = "checked_multiply";
const DIVIDE: &str = "checked_divide";
/// Holds every `int64`.
const INTEGER: DataType = DataType::Decimal128(19, 0);

/// The replacement of a call over rows of this schema. `None` if the call is not one of these, or needs each row.
pub(super) fn merged_exactly(call: &Expr, schema: &DFSchema) -> Result<Option<Merged>> {
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias_nested().data else { return Ok(None) };
    let ([arg], [], false) = (params.args.as_slice(), params.order_by.as_slice(), params.distinct) else { return Ok(None) };
    let ty = arg.get_type(schema)?;
    let over = |func: Arc<AggregateUDF>, arg: Expr| {
        Expr::AggregateFunction(AggregateFunction { func, params: AggregateFunctionParams { args: vec![arg], ..params.clone() } })
    };
    let mut uses: Vec<Expr> = params.filter.as_deref().cloned().into_iter().collect();
    let (merging, measures, finish) = match func.name() {
        "avg" => {
            let (Some(sum), Some(count)) = (measure(Function::Sum, arg, &ty), measure(Function::Count, arg, &ty)) else { return Ok(None) };
            // The sum of integers may exceed 64 bits, although their mean does not.
            let partial = if ty.is_decimal() { column_of(&sum) } else { cast(column_of(&sum), INTEGER) };
            let divide = Some(checked(DIVIDE, &call.get_type(schema)?)?);
            let finish = Finish::Quotient { divisor: Box::new(over(sum_udaf(), column_of(&count))), divide };
            (over(sum_udaf(), partial), vec![sum, count], finish)
        }
        _ if !ty.is_decimal() => return Ok(None),
        "sum" if let Some(sum) = widened_sum(arg, schema)? => {
            (over(func.clone(), cast(column_of(&sum), INTEGER)), vec![sum], Finish::Unchanged)
        }
        "sum" => {
            let Some((sum, partial, others)) = partial_product(arg, schema)? else { return Ok(None) };
            uses.extend(others);
            (over(func.clone(), partial), vec![sum], Finish::Unchanged)
        }
        "count" => {
            let Some((sum, _, others)) = partial_product(arg, schema)? else { return Ok(None) };
            let count = Measure { function: Function::Count, ..sum };
            // A product is null if one of its factors is.
            let partial = match others.iter().cloned().map(Expr::is_not_null).reduce(Expr::and) {
                Some(has_factors) => when(has_factors, column_of(&count)).end()?,
                None => column_of(&count),
            };
            uses.extend(others);
            (over(sum_udaf(), partial), vec![count], Finish::NullAsZero)
        }
        name @ ("min" | "max") => {
            let Some(extreme) = measure(if name == "min" { Function::Min } else { Function::Max }, arg, &ty) else { return Ok(None) };
            (over(func.clone(), column_of(&extreme)), vec![extreme], Finish::Unchanged)
        }
        _ => return Ok(None),
    };
    Ok(Some(Merged { call: merging, measures, uses, finish }))
}

fn measure(function: Function, arg: &Expr, ty: &DataType) -> Option<Measure> {
    arg.try_as_col().filter(|_| function.takes(ty) && !ty.is_floating()).map(|column| Measure { function, column: column.name.clone() })
}

/// The sum of an integer column that `arg` casts to [`INTEGER`], so that its total may exceed 64 bits.
fn widened_sum(arg: &Expr, schema: &DFSchema) -> Result<Option<Measure>> {
    let Expr::Cast(cast) = arg else { return Ok(None) };
    let is_widened = *cast.field.data_type() == INTEGER && cast.expr.get_type(schema)? == DataType::Int64;
    Ok(measure(Function::Sum, &cast.expr, &DataType::Int64).filter(|_| is_widened))
}

fn column_of(measure: &Measure) -> Expr {
    ident(measure.to_string())
}

/// For a decimal product: the sum of its first factor that tablets can sum, that sum times the other factors, and those factors.
fn partial_product(product: &Expr, schema: &DFSchema) -> Result<Option<(Measure, Expr, Vec<Expr>)>> {
    let mut factors = factors(product, schema)?;
    let summable = |(at, (factor, ty)): (usize, &(Expr, DataType))| Some((at, measure(Function::Sum, factor, ty)?));
    let Some((at, sum)) = factors.iter().enumerate().find_map(summable) else { return Ok(None) };
    let (mut partial, mut digits) = (column_of(&sum), scale(&factors.remove(at).1));
    for (factor, ty) in &factors {
        digits += scale(ty);
        // A partial sum can exceed the precision of its column, and so of the original product.
        partial = checked(MULTIPLY, &DataType::Decimal128(DECIMAL128_MAX_PRECISION, digits))?.call(vec![partial, factor.clone()]);
    }
    Ok(Some((sum, partial, factors.into_iter().map(|(factor, _)| factor).collect())))
}

/// The factors of nested, unrounded decimal products, with their types. Any other expression is its own single factor.
fn factors(expr: &Expr, schema: &DFSchema) -> Result<Vec<(Expr, DataType)>> {
    let (mut found, mut pending) = (Vec::new(), vec![(expr, expr.get_type(schema)?)]);
    while let Some((expr, ty)) = pending.pop() {
        if let Expr::ScalarFunction(call) = expr
            && call.name() == MULTIPLY
            && let [left, right] = call.args.as_slice()
        {
            let (left_type, right_type) = (left.get_type(schema)?, right.get_type(schema)?);
            if left_type.is_decimal() && right_type.is_decimal() && scale(&left_type) + scale(&right_type) == scale(&ty) {
                pending.extend([(right, right_type), (left, left_type)]);
                continue;
            }
        }
        found.push((expr.clone(), ty));
    }
    Ok(found)
}

fn scale(ty: &DataType) -> i8 {
    if let DataType::Decimal128(_, scale) = ty { *scale } else { 0 }
}

/// The checked operator of this name, with a result of this type.
fn checked(name: &str, result: &DataType) -> Result<ScalarUDF> {
    let found = sql_dialect::functions_of_type(result).into_iter().find(|function| function.name() == name);
    found.ok_or_else(|| internal_datafusion_err!("the dialect has no function {name}"))
}
