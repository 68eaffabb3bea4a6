//! Plans a bound statement so that its integers divide as in PostgreSQL.
//!
//! Every query is planned in this way. A definition is only if its compiled SQL asks for it, so that a deployed one keeps its plan.

use super::nodes::{self, name_of};
use super::provider::Provider;
use crate::numeric::{UNSIGNED_FUNCTIONS, correct_divisions, has_wrong_division, merges_signs};
use crate::time_zone::{EXACT_INTEGERS, with_setting};
use crate::traversal::visit_expressions_mut;
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::parser::Statement;
use datafusion::sql::planner::SqlToRel;
use datafusion::sql::sqlparser::ast::{CastKind, DataType, Expr, Query, Value};
use std::ops::ControlFlow;

/// Finds the query of a statement.
type QueryOf = fn(&mut Statement) -> Option<&mut Query>;

/// The SQL of a definition with the clause that corrects its plan, if it needs one. `planned` has not been analyzed.
///
/// Only a definition with SQL types gets it for the type of a column alone.
#[must_use]
pub fn with_exact_integers(sql: &str, planned: &LogicalPlan, has_sql_types: bool) -> Option<String> {
    let is_wrong = has_wrong_division(planned) || (has_sql_types && merges_signs(planned));
    (is_wrong && !sql.contains(EXACT_INTEGERS)).then(|| with_setting(sql, EXACT_INTEGERS, "on"))
}

/// Unsigned results become integers only where they would give a decimal, because clients depend on the types of other columns.
pub(super) fn plan(provider: &Provider<'_>, mut statement: Statement, query_of: QueryOf) -> Result<LogicalPlan> {
    let is_unsigned = |expr: &Expr| {
        let Expr::Function(call) = expr else { return false };
        provider.state.scalar_functions().get(&name_of(&call.name)).is_some_and(|function| UNSIGNED_FUNCTIONS.contains(&function.name()))
    };
    let has_unsigned = query_of(&mut statement).is_some_and(|query| nodes::contains(&*query, is_unsigned));
    let spare = has_unsigned.then(|| statement.clone());
    let mut plan = SqlToRel::new(provider).statement_to_plan(statement)?;
    if let Some(mut statement) = spare.filter(|_| merges_signs(&plan) || has_wrong_division(&plan)) {
        if let Some(query) = query_of(&mut statement) {
            let _ = visit_expressions_mut(query, |expr| {
                if is_unsigned(expr) {
                    let call = Box::new(std::mem::replace(expr, Expr::value(Value::Null)));
                    *expr = Expr::Cast { kind: CastKind::Cast, expr: call, data_type: DataType::Int(None), array: false, format: None };
                }
                ControlFlow::<()>::Continue(())
            });
        }
        plan = SqlToRel::new(provider).statement_to_plan(statement)?;
    }
    correct_divisions(plan)
}
