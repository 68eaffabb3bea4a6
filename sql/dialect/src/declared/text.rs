//! The text of declared types. A `numeric` drops the zeros that storage has added, and a `char(n)` ignores or shows its padding.
//! A `timestamp` ignores the offset of a literal.

use super::results::{copied, least_scale};
use crate::client::{SessionZone, parse_timestamp, timestamp_text};
use crate::numeric::rewrite_expressions;
use crate::plan_traversal::PlanNode;
use crate::trace::{Scope, is_text, json_operands, text_operands, traces_column};
use common::schema::SqlType;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::execution::FunctionRegistry;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Case, Cast, Expr, LogicalPlan, Operator, Projection, TryCast, cast, lit};
use std::sync::Arc;

pub(super) fn rewrite(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_down(|node| {
        let rewriter = Rewriter { scope: Scope::new(&node), session };
        rewrite_expressions(node.clone(), |mut expr| rewriter.convert(&mut expr).map(|changed| Transformed::new_transformed(expr, changed)))
    });
    Ok(rewritten?.data)
}

/// Each method that takes a mutable expression returns whether it has changed it.
struct Rewriter<'a> {
    scope: Scope<'a>,
    session: &'a SessionState,
}

impl Rewriter<'_> {
    fn convert(&self, expr: &mut Expr) -> Result<bool> {
        use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
        use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
        let (prints, is_json) = (!text_operands(expr).is_empty(), !json_operands(expr).is_empty());
        match expr {
            Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) if prints => self.trim_zeros(expr, false),
            Expr::ScalarFunction(call) if prints || is_json => {
                call.args.iter_mut().try_fold(false, |changed, arg| Ok(changed | self.trim_zeros(arg, is_json)? | self.pad(arg)?))
            }
            Expr::ScalarFunction(call) if call.name() == "nullif" => self.align(call.args.iter_mut().collect()),
            Expr::Case(Case { expr: Some(operand), when_then_expr, .. }) => {
                self.align(when_then_expr.iter_mut().map(|(when, _)| &mut **when).chain([&mut **operand]).collect())
            }
            Expr::ScalarFunction(call) if call.name() == "octet_length" => call.args.first_mut().map_or(Ok(false), |arg| self.pad(arg)),
            Expr::BinaryExpr(binary) if matches!(binary.op, RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch) => {
                self.pad(&mut binary.left)
            }
            Expr::Like(like) => self.pad(&mut like.expr),
            Expr::BinaryExpr(binary) if matches!(binary.op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom) => {
                self.align(vec![&mut binary.left, &mut binary.right])
            }
            Expr::Between(range) => self.align(vec![&mut range.expr, &mut range.low, &mut range.high]),
            Expr::InSubquery(search) => self.align_search(&mut search.expr, &mut search.subquery.subquery),
            Expr::SetComparison(search) => self.align_search(&mut search.expr, &mut search.subquery.subquery),
            Expr::InList(search) => self.align(search.list.iter_mut().chain([&mut *search.expr]).collect()),
            _ => Ok(false),
        }
    }

    fn wrap(&self, function: &str, expr: &mut Expr, number: Option<u32>) -> Result<bool> {
        let args = std::iter::once(std::mem::take(expr)).chain(number.map(|number| lit(i64::from(number))));
        *expr = self.session.udf(function)?.call(args.collect());
        Ok(true)
    }

    fn text_type(&self, expr: &Expr) -> Option<SqlType> {
        is_text(&self.scope.type_of(expr)).then(|| copied(&|visit| self.scope.traces(expr, visit)))?
    }

    fn trim_zeros(&self, expr: &mut Expr, is_json: bool) -> Result<bool> {
        let Some(scale) = least_scale(&|visit| self.scope.traces(expr, visit)) else { return Ok(false) };
        *expr = cast(std::mem::take(expr), DataType::Utf8);
        self.wrap("numeric_out", expr, Some(scale.into()))?;
        if is_json { self.wrap("as_json", expr, None) } else { Ok(true) }
    }

    fn pad(&self, expr: &mut Expr) -> Result<bool> {
        if let Some(SqlType::Char(length)) = self.text_type(expr) { self.wrap("rpad", expr, Some(length)) } else { Ok(false) }
    }

    /// Converts the operands of a comparison.
    fn align(&self, mut operands: Vec<&mut Expr>) -> Result<bool> {
        let is_local = |operand: &Expr| matches!(copied(&|visit| self.scope.traces(operand, visit)), Some(SqlType::Timestamp(_)));
        if !operands.iter().any(|operand| without_offset(operand).is_some()) || !operands.iter().any(|operand| is_local(operand)) {
            return self.trim_spaces(operands);
        }
        for operand in &mut operands {
            **operand = without_offset(operand).unwrap_or_else(|| Expr::clone(operand));
        }
        Ok(true)
    }

    /// Constants and `varchar` become `char` beside one. `text` keeps its spaces.
    fn trim_spaces(&self, mut operands: Vec<&mut Expr>) -> Result<bool> {
        if !operands.iter().any(|operand| matches!(self.text_type(operand), Some(SqlType::Char(_)))) {
            return Ok(false);
        }
        operands.retain(|operand| self.becomes_char(operand));
        operands.into_iter().try_fold(false, |_, operand| self.wrap("rtrim", operand, None))
    }

    fn becomes_char(&self, operand: &Expr) -> bool {
        let is_constant = !operand.any_column_refs() && !operand.contains_outer() && is_text(&self.scope.type_of(operand));
        (is_constant && !matches!(operand, Expr::ScalarSubquery(_))) || self.text_type(operand) == Some(SqlType::Varchar)
    }

    /// [`Self::align`] for a value and the column of a subquery.
    fn align_search(&self, value: &mut Expr, query: &mut Arc<LogicalPlan>) -> Result<bool> {
        let Some(mut column) = query.schema().columns().pop().map(Expr::Column) else { return Ok(false) };
        match (self.text_type(value), copied(&|visit| traces_column(query, 0, visit))) {
            (_, Some(SqlType::Char(_))) if self.becomes_char(value) => self.wrap("rtrim", value, None),
            (_, Some(SqlType::Timestamp(_))) => Ok(without_offset(value).map(|local| *value = local).is_some()),
            (Some(SqlType::Char(_)), Some(SqlType::Varchar)) => {
                self.wrap("rtrim", &mut column, None)?;
                *query = Arc::new(LogicalPlan::Projection(Projection::try_new(vec![column.alias("__unpadded")], query.clone())?));
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

/// The local time of a literal that has an offset.
fn without_offset(literal: &Expr) -> Option<Expr> {
    let text = literal.as_literal()?.try_as_str()??;
    let local = parse_timestamp(text).ok()?;
    (SessionZone::UTC.parse_instant(text).ok()? != local).then(|| lit(timestamp_text(local)))
}
