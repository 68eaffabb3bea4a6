//! Name resolution: rewrites expressions from the column names of a logical plan to the positions of a node.

use crate::error::Unsupported;
use crate::tree::column;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, Subquery};
use sql_dialect::plan_traversal::TreeNode;

/// The columns of a node: those of a logical schema, followed by the values of some scalar subqueries.
pub(super) struct Scope<'a> {
    schema: &'a DFSchema,
    subqueries: Vec<Subquery>,
}

impl<'a> Scope<'a> {
    pub fn new(schema: &'a DFSchema) -> Self {
        Self { schema, subqueries: Vec::new() }
    }

    pub fn add_subquery(&mut self, subquery: Subquery) {
        self.subqueries.push(subquery);
    }

    /// The number of columns of the logical schema.
    pub fn width(&self) -> usize {
        self.schema.fields().len()
    }

    /// The position of a column or of a scalar subquery.
    pub fn position(&self, expr: &Expr) -> Option<usize> {
        match expr {
            Expr::Column(name) => self.schema.maybe_index_of_column(name),
            Expr::ScalarSubquery(subquery) => Some(self.width() + self.subqueries.iter().position(|known| known == subquery)?),
            _ => None,
        }
    }

    pub fn bind(&self, expr: &Expr) -> Result<Expr> {
        bind(expr, |part| self.position(part))
    }

    pub fn bind_all<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.bind(expr)).collect()
    }
}

/// Replaces columns and scalar subqueries by their positions. Aliases are dropped, because the optimizer numbers them anew for each plan.
pub(super) fn bind(expr: &Expr, position: impl Fn(&Expr) -> Option<usize>) -> Result<Expr> {
    let bound = expr.clone().transform_up(|part| match part {
        Expr::Column(_) | Expr::ScalarSubquery(_) => match position(&part) {
            Some(at) => Ok(Transformed::yes(column(at))),
            None => Err(Unsupported::new(format!("{part} is not a column of its operator's input")).into()),
        },
        Expr::Alias(alias) => Ok(Transformed::yes(match *alias.expr {
            // The physical planner gives a literal the metadata of its alias, such as the mark of JSON.
            Expr::Literal(value, own) => Expr::Literal(value, alias.metadata.or(own)),
            other => other,
        })),
        // The dialect's identity function, which only renames its argument.
        Expr::ScalarFunction(mut call) if call.name() == "exact_name" && call.args.len() == 1 => Ok(Transformed::yes(call.args.remove(0))),
        other => Ok(Transformed::no(other)),
    });
    Ok(bound?.data)
}

/// The distinct scalar subqueries of some expressions.
pub(super) fn subqueries_of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Subquery>> {
    let mut found = Vec::new();
    for expr in exprs {
        expr.apply(|part| {
            match part {
                Expr::ScalarSubquery(subquery) if !found.contains(subquery) => found.push(subquery.clone()),
                Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::OuterReferenceColumn(..) => {
                    return Err(Unsupported::new("it has a subquery that is not a join").into());
                }
                _ => {}
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(found)
}

/// The parts of `value = (subquery)`.
pub(super) fn compared_to_subquery(condition: &Expr) -> Option<(&Expr, &Subquery)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    match (left.as_ref(), right.as_ref()) {
        (value, Expr::ScalarSubquery(subquery)) | (Expr::ScalarSubquery(subquery), value) => Some((value, subquery)),
        _ => None,
    }
}
