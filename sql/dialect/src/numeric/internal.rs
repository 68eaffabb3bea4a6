//! The numeric functions that rewrites put into plans, and that SQL cannot name.

use super::function::Function;
use super::{arithmetic, casts, zeros};
use crate::scalar::definition_of;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Operator, ScalarUDF};

/// The functions that take their result type from their arguments.
pub(crate) fn internal_functions() -> Vec<ScalarUDF> {
    [arithmetic::fractional_division(), arithmetic::rounded_product()].into_iter().map(ScalarUDF::from).collect()
}

/// The result type that is part of a function, such as the target of a checked cast. `None` for all other functions.
#[must_use]
pub fn fixed_type(function: &ScalarUDF) -> Option<&DataType> {
    definition_of::<Function>(function).and_then(Function::fixed_type)
}

/// Every function whose [`fixed_type`] is `result`, always in the same order.
#[must_use]
pub fn functions_of_type(result: &DataType) -> Vec<ScalarUDF> {
    let operators = [Operator::Plus, Operator::Minus, Operator::Multiply, Operator::Divide, Operator::Modulo];
    let operators = operators.into_iter().map(|op| arithmetic::checked(op, result.clone()));
    let unary = [arithmetic::negation(result.clone()), zeros::unsigned_zero(result.clone())];
    operators.chain(unary).chain(casts::all_to(result)).map(ScalarUDF::from).collect()
}
