//! Variants of DataFusion's `now` and `coalesce` that give microsecond timestamps.

use super::value::Type;
use crate::plan_traversal::TreeNode;
use crate::scalar::result_of;
use datafusion::arrow::compute::is_not_null;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, exec_err};
use datafusion::functions::core::{coalesce, nvl};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility};
use std::sync::Arc;

/// The functions.
pub(super) fn all() -> Vec<ScalarUDF> {
    vec![now(), Coalesce(coalesce()).into(), Coalesce(nvl()).into()]
}

pub(super) fn now() -> ScalarUDF {
    Now(Signature::nullary(Volatility::Stable)).into()
}

/// The start of the query.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Now(Signature);

impl ScalarUDFImpl for Now {
    fn name(&self) -> &str {
        "now"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(Type::Timestamp.data_type())
    }

    fn return_field_from_args(&self, _: ReturnFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(Field::new(self.name(), Type::Timestamp.data_type(), false)))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        exec_err!("now() has no value before the query starts")
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let Some(start) = context.query_execution_start_time() else { return Ok(ExprSimplifyResult::Original(args)) };
        Ok(ExprSimplifyResult::Simplified(Expr::Literal(ScalarValue::TimestampMicrosecond(Some(start.timestamp_micros()), None), None)))
    }
}

/// `coalesce` that also accepts text beside a temporal value, as in `coalesce(valid_to, '9999-12-31')`.
///
/// DataFusion rewrites a call to a `CASE` that has each argument but the last twice, so nested calls grow exponentially.
/// A call around deeply nested ones therefore stays a call, and evaluates all of its arguments.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Coalesce(Arc<ScalarUDF>);

/// The most `IS NOT NULL` tests in an argument that is repeated. Four nested calls have 15.
const MAX_REPEATED_TESTS: usize = 14;

fn null_tests(expr: &Expr) -> Result<usize> {
    let mut count = 0;
    expr.apply(|part| {
        count += usize::from(matches!(part, Expr::IsNotNull(_)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(count)
}

impl ScalarUDFImpl for Coalesce {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        match Type::common(&given.iter().map(Type::of).collect::<Vec<_>>()) {
            Some(common) => Ok(vec![common.data_type(); given.len()]),
            None => self.0.inner().coerce_types(given),
        }
    }

    fn return_type(&self, given: &[DataType]) -> Result<DataType> {
        self.0.inner().return_type(given)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.0.inner().return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let Some(mut result) = arrays.pop() else { return exec_err!("coalesce needs at least one argument") };
        for array in arrays.iter().rev() {
            result = zip(&is_not_null(array)?, array, &result)?;
        }
        result_of(&args.args, result)
    }

    fn simplify(&self, args: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        for repeated in args.iter().rev().skip(1) {
            if null_tests(repeated)? > MAX_REPEATED_TESTS {
                return Ok(ExprSimplifyResult::Original(args));
            }
        }
        self.0.inner().simplify(args, context)
    }

    fn short_circuits(&self) -> bool {
        true
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.0.inner().conditional_arguments(args)
    }
}
