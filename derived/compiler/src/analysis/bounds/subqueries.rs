//! Subquery analysis: derives time bounds for the outer query's rows from scalar, `EXISTS`, `IN` and set comparison subqueries.

use super::conditions::{belongs, relations};
use super::facts::{Distance, Facts, column_at};
use super::plan::BoundsVisitor;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};

impl BoundsVisitor<'_> {
    /// What is known, through a node's subqueries, of the rows that they are asked for: the node's input. A subquery that says
    /// nothing of the row it is asked for counts as a whole.
    pub(super) fn subqueries(&mut self, plan: &LogicalPlan) -> Facts {
        let mut found = Vec::new();
        let walked = plan.apply_exprs(|expr| {
            expr.apply(|e| {
                match e {
                    Expr::ScalarSubquery(s) => found.push((s.subquery.clone(), None)),
                    Expr::Exists(e) => found.push((e.subquery.subquery.clone(), None)),
                    Expr::InSubquery(i) => found.push((i.subquery.subquery.clone(), Some(i.expr.as_ref().clone()))),
                    Expr::SetComparison(s) => found.push((s.subquery.subquery.clone(), None)),
                    _ => {}
                }
                Ok(TreeNodeRecursion::Continue)
            })
        });
        debug_assert!(walked.is_ok(), "a walk that only looks cannot fail");
        let (inputs, mut out) = (plan.inputs(), Facts::default());
        for (subquery, one_of) in found {
            let around = std::mem::take(&mut self.outer);
            let facts = self.facts(&subquery);
            let outer = std::mem::replace(&mut self.outer, around);
            let [input] = inputs.as_slice() else { continue };
            out.extend(outer.into_iter().filter(|fact| belongs(&fact.expr, input.schema())));
            if let Some(expr) = one_of.filter(|_| !subquery.schema().fields().is_empty()) {
                out.extend(facts.restate(&column_at(subquery.schema(), 0), subquery.schema(), Distance::EQUAL, &expr, input.schema()));
            }
        }
        out
    }

    /// Takes note of what a condition says of columns of the query around: they are the same for all rows here.
    pub(super) fn limit_by_outer(&mut self, facts: &Facts, schema: &DFSchema, condition: &Expr) {
        for relation in relations(condition, &[schema]) {
            for (own, other, within) in [(relation.a, relation.b, relation.within), (relation.b, relation.a, relation.within.reversed())] {
                if let Some(outer) = around(other).filter(|_| belongs(own, schema)) {
                    self.outer.extend(facts.restate(own, schema, within, &outer, schema));
                }
            }
        }
    }
}

/// An expression over columns of the query around alone, as that query has it.
fn around(expr: &Expr) -> Option<Expr> {
    if !expr.column_refs().is_empty() || !expr.contains_outer() {
        return None;
    }
    let named = expr.clone().transform_up(|e| {
        Ok(match e {
            Expr::OuterReferenceColumn(_, column) => Transformed::yes(Expr::Column(column)),
            other => Transformed::no(other),
        })
    });
    named.ok().map(|t| t.data)
}
