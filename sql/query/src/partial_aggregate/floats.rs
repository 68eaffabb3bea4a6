//! Aggregates of a float column: `min`, `max`, and the exact `sum` and `avg`. A call goes in, and the call that merges its
//! partial results comes out.

use super::calls::{Finish, Merged};
use super::pushdown_path::PushdownPath;
use common::partial_aggregate::{Function, Measure};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::{Expr, ExprSchemable, ident};
use sql_dialect::{exact_float_sum, is_exact_sum};

/// The replacement of a call over rows of this schema. `None` if the call is not one of these.
pub(super) fn merged_floats(call: &Expr, schema: &DFSchema, path: &PushdownPath<'_>) -> Result<Option<Merged>> {
    let Expr::AggregateFunction(AggregateFunction { func, params }) = call.clone().unalias_nested().data else { return Ok(None) };
    let ([arg], [], false) = (params.args.as_slice(), params.order_by.as_slice(), params.distinct) else { return Ok(None) };
    let (DataType::Float64, Expr::Column(column)) = (arg.get_type(schema)?, path.lower(arg)?) else { return Ok(None) };
    let mut measures = Vec::new();
    let mut over = |func, function| {
        let measure = Measure { function, column: column.name.clone() };
        let args = vec![ident(measure.to_string())];
        measures.push(measure);
        Expr::AggregateFunction(AggregateFunction { func, params: AggregateFunctionParams { args, ..params.clone() } })
    };
    let (call, finish) = match func.name() {
        "min" => (over(func.clone(), Function::Min), Finish::Unchanged),
        "max" => (over(func.clone(), Function::Max), Finish::Unchanged),
        "sum" if is_exact_sum(&func) => (over(func.clone(), Function::Sum), Finish::Unchanged),
        "avg" if is_exact_sum(&func) => {
            let divisor = Box::new(over(sum_udaf(), Function::Count));
            (over(exact_float_sum(false), Function::Sum), Finish::Quotient { divisor, divide: None })
        }
        _ => return Ok(None),
    };
    let uses = params.filter.iter().map(|filter| path.lower(filter)).collect::<Result<_>>()?;
    Ok(Some(Merged { call, measures, uses, finish }))
}
