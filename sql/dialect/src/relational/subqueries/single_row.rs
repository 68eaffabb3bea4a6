//! The run-time check of a decorrelated subquery: `single_row(value, rows)` is `value` if the subquery gave at most one row.

use crate::error::sql_err;
use crate::scalar::Scalar;
use datafusion::arrow::array::Array;
use datafusion::common::Result;
use datafusion::common::cast::as_int64_array;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF};

pub(super) const NAME: &str = "single_row";

/// `rows` is null for an outer row that is missing from the domain.
pub(super) fn single_row(value: Expr, rows: Expr) -> Expr {
    function().call(vec![value, rows])
}

pub(crate) fn function() -> ScalarUDF {
    Scalar::new(NAME, checked).arity(2).returns_field(|args| Ok(args.arg_fields[0].as_ref().clone().with_nullable(true))).into()
}

fn checked(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let rows = args.args[1].to_array(args.number_rows)?;
    let rows = as_int64_array(&rows)?;
    if rows.null_count() > 0 {
        return sql_err!(
            FeatureNotSupported,
            "a correlated subquery needs repeatable outer rows: add ORDER BY to their LIMIT, and remove random()"
        );
    }
    if rows.values().iter().any(|&count| count > 1) {
        return sql_err!(
            CardinalityViolation,
            "more than one row returned by a subquery used as an expression: aggregate it, or add ORDER BY and LIMIT 1"
        );
    }
    Ok(args.args[0].clone())
}
