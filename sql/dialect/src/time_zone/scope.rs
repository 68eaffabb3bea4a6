//! Tells instants (`timestamptz`) from local times (`timestamp`, `date` and text), and casts between them.

use crate::client::is_wall_clock;
use crate::temporal::{INSTANT, marked};
use crate::trace::is_text;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Projection};
use std::mem::take;
use std::sync::Arc;

pub(super) fn is_timestamp(ty: &DataType) -> bool {
    matches!(ty, DataType::Timestamp(..))
}

/// The value of a string literal, also of one that is cast to text.
pub(super) fn text_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Cast(cast) if is_text(cast.field.data_type()) => text_of(&cast.expr),
        _ => expr.as_literal()?.try_as_str()?,
    }
}

/// The plan whose columns an expression refers to.
pub(super) struct Scope(pub Arc<LogicalPlan>);

impl Scope {
    /// The scope of a node's own expressions.
    pub(super) fn of(node: &LogicalPlan) -> Result<Self> {
        Ok(Self(Arc::new(match node.inputs()[..] {
            [] => LogicalPlanBuilder::empty(true).build()?,
            [input] => input.clone(),
            _ => node.clone(),
        })))
    }

    /// `Null` for an expression that the analyzer will reject.
    pub(super) fn type_of(&self, expr: &Expr) -> DataType {
        expr.get_type(self.0.schema().as_ref()).unwrap_or(DataType::Null)
    }

    pub(super) fn is_instant(&self, expr: &Expr) -> bool {
        is_timestamp(&self.type_of(expr))
            && Projection::try_new(vec![expr.clone()], self.0.clone()).is_ok_and(|only| !is_wall_clock(&LogicalPlan::Projection(only), 0))
    }

    /// Casts a local time. Like the other methods that take mutable expressions, it returns whether it has changed any.
    pub(super) fn make_instant(&self, expr: &mut Expr) -> bool {
        let ty = self.type_of(expr);
        let is_local = is_text(&ty) || ty == DataType::Date32 || (is_timestamp(&ty) && !self.is_instant(expr));
        if is_local {
            *expr = marked(take(expr), INSTANT);
        }
        is_local
    }

    pub(super) fn make_instants<'e>(&self, operands: impl IntoIterator<Item = &'e mut Expr>) -> bool {
        operands.into_iter().fold(false, |changed, operand| changed | self.make_instant(operand))
    }

    /// Makes all operands instants if one is.
    pub(super) fn unify<'e>(&self, operands: impl IntoIterator<Item = &'e mut Expr>) -> bool {
        let operands: Vec<_> = operands.into_iter().collect();
        operands.iter().any(|operand| self.is_instant(operand)) && self.make_instants(operands)
    }
}
