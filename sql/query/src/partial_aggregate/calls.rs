//! Aggregate call rewriting: a call over rows goes in, and the equivalent call over partial aggregates comes out.

use super::pushdown_path::PushdownPath;
use common::partial_aggregate::{Function, Grouping, Measure};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable, ScalarUDF, cast, ident, when};

/// Aggregate functions whose result depends on neither duplicates nor order.
const DUPLICATE_INSENSITIVE: [&str; 7] = ["min", "max", "bool_and", "bool_or", "bit_and", "bit_or", "approx_distinct"];

/// A call that merges what tablets give.
pub(super) struct Merged {
    pub(super) call: Expr,
    /// What tablets work out for it.
    pub(super) measures: Vec<Measure>,
    /// What must be the same in all rows of a group for it, [lowered](PushdownPath::lower).
    pub(super) uses: Vec<Expr>,
    pub(super) finish: Finish,
}

/// How the result of a merging call becomes that of the original call.
pub(super) enum Finish {
    Unchanged,
    /// It adds up counts, and gives null where 0 is meant.
    NullAsZero,
    /// It is divided by the result of another merging call.
    Quotient {
        divisor: Box<Expr>,
        /// `None` for floats.
        divide: Option<ScalarUDF>,
    },
}

/// What takes the place of a call over rows of this schema; `None` if it needs each of them.
pub(super) fn merged(call: &Expr, schema: &DFSchema, path: &PushdownPath<'_>) -> Result<Option<Merged>> {
    let Expr::AggregateFunction(AggregateFunction { func, mut params }) = call.clone().unalias_nested().data else { return Ok(None) };
    let ([arg], []) = (params.args.as_slice(), params.order_by.as_slice()) else { return Ok(None) };
    let (ty, lowered, rows) = (arg.get_type(schema)?, path.lower(arg)?, ident(Grouping::ROWS));
    let function = function(func.name()).filter(|function| !params.distinct && function.takes(&ty) && is_groupable(&ty));
    let function = function.filter(|function| *function == Function::Count || !ty.is_floating());
    let measure = function.zip(lowered.try_as_col()).map(|(function, column)| Measure { function, column: column.name.clone() });
    let is_of_set = DUPLICATE_INSENSITIVE.contains(&func.name())
        || (params.distinct && (func.name() == "count" || (func.name() == "sum" && ty == DataType::Int64)));
    params.args = vec![match (&measure, function) {
        (Some(measure), _) => ident(measure.to_string()),
        (None, Some(Function::Count)) if arg.as_literal().is_some_and(|value| !value.is_null()) => rows,
        (None, Some(Function::Count)) => when(arg.clone().is_not_null(), rows).end()?,
        (None, Some(Function::Sum)) => product(arg.clone(), rows),
        _ if is_of_set => arg.clone(),
        _ => return Ok(None),
    }];
    let filter = params.filter.as_deref().map(|filter| path.lower(filter)).transpose()?;
    let uses = filter.into_iter().chain(measure.is_none().then_some(lowered)).collect();
    let counts = function == Some(Function::Count);
    let call = Expr::AggregateFunction(AggregateFunction { func: if counts { sum_udaf() } else { func }, params });
    let finish = if counts { Finish::NullAsZero } else { Finish::Unchanged };
    Ok(Some(Merged { call, measures: measure.into_iter().collect(), uses, finish }))
}

/// Whether tablets are asked to group by, or to measure, a column of this type.
pub(super) fn is_groupable(ty: &DataType) -> bool {
    !ty.is_decimal() && !matches!(ty, DataType::Interval(_))
}

/// The sum of `rows` equal integers. The plan is analyzed already, so a plain `*` would wrap around.
fn product(value: Expr, rows: Expr) -> Expr {
    let exact = |integer: Expr| cast(integer, DataType::Decimal128(19, 0));
    cast(exact(value) * exact(rows), DataType::Int64)
}

fn function(name: &str) -> Option<Function> {
    match name {
        "count" => Some(Function::Count),
        "sum" => Some(Function::Sum),
        "min" => Some(Function::Min),
        "max" => Some(Function::Max),
        _ => None,
    }
}
