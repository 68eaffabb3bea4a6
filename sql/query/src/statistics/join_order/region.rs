//! Join regions: a tree of inner joins goes in, and its relations, equivalence classes and other conditions come out.
//!
//! A region extends through filters, aliases and projections that only select columns. All its expressions refer to the columns of
//! its relations, so they stay valid in any join order.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, NullEquality};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};
use sql_dialect::plan_traversal::TreeNode;

/// A set of relations, as one bit for each.
pub(super) type Relations = u64;

/// The most relations that are ordered together. The upper joins of a larger tree keep their order.
const MAX_RELATIONS: usize = 32;

/// An expression and the relations whose columns it uses.
#[derive(Clone, Debug)]
pub(super) struct Term {
    pub(super) expr: Expr,
    pub(super) relations: Relations,
}

/// Adjacent inner joins, without their order.
#[derive(Debug, Default)]
pub(super) struct Region {
    pub(super) relations: Vec<LogicalPlan>,
    /// Join keys that are all equal. Each key belongs to one relation, and each class spans at least two.
    pub(super) classes: Vec<Vec<Term>>,
    /// All other conditions.
    pub(super) filters: Vec<Term>,
    /// The source of each output column.
    pub(super) output: Vec<Column>,
}

/// The conditions of a region while it is being flattened.
#[derive(Default)]
struct Conditions {
    equalities: Vec<(Expr, Expr)>,
    filters: Vec<Expr>,
}

impl Region {
    /// The region whose root is `plan`. `None` if that is no inner join, or the region is too large or has ambiguous column names.
    pub(super) fn of(plan: &LogicalPlan) -> Option<Self> {
        if !is_in_region(plan) {
            return None;
        }
        let (mut region, mut conditions) = (Self::default(), Conditions::default());
        region.output = region.flatten(plan, &mut conditions)?;
        if region.relations.len() > MAX_RELATIONS || !has_unique_columns(&region.relations) {
            return None;
        }
        region.filters = conditions.filters.into_iter().map(|filter| region.term(filter)).collect();
        for (left, right) in conditions.equalities {
            let (left, right) = (region.term(left), region.term(right));
            if left.relations.is_power_of_two() && right.relations.is_power_of_two() {
                region.equate(left, right);
            } else if left.relations.count_ones() > 1 || right.relations.count_ones() > 1 {
                // As a filter, this key would turn a hash join into a nested loop.
                return None;
            } else {
                region.filters.push(Term { relations: left.relations | right.relations, expr: left.expr.eq(right.expr) });
            }
        }
        Some(region)
    }

    /// Adds the relations and conditions of `plan`, and returns the source of each of its columns.
    fn flatten(&mut self, plan: &LogicalPlan, conditions: &mut Conditions) -> Option<Vec<Column>> {
        let (sources, filter) = match plan {
            LogicalPlan::Join(join) if is_in_region(plan) => {
                let (left, right) = (self.flatten(&join.left, conditions)?, self.flatten(&join.right, conditions)?);
                for (l, r) in &join.on {
                    conditions.equalities.push((resolve(l, join.left.schema(), &left)?, resolve(r, join.right.schema(), &right)?));
                }
                ([left, right].concat(), join.filter.as_ref())
            }
            LogicalPlan::Filter(filter) if is_in_region(plan) => (self.flatten(&filter.input, conditions)?, Some(&filter.predicate)),
            LogicalPlan::SubqueryAlias(alias) if is_in_region(plan) => (self.flatten(&alias.input, conditions)?, None),
            LogicalPlan::Projection(projection) if is_in_region(plan) => {
                let below = self.flatten(&projection.input, conditions)?;
                let source = |expr: &Expr| below.get(projection.input.schema().maybe_index_of_column(selected(expr)?)?).cloned();
                (projection.expr.iter().map(source).collect::<Option<Vec<_>>>()?, None)
            }
            _ => {
                self.relations.push(plan.clone());
                (plan.schema().columns(), None)
            }
        };
        if sources.len() != plan.schema().fields().len() {
            return None;
        }
        for conjunct in filter.into_iter().flat_map(split_conjunction) {
            conditions.filters.push(resolve(conjunct, plan.schema(), &sources)?);
        }
        Some(sources)
    }

    fn term(&self, expr: Expr) -> Term {
        let owner = |column: &Column| self.relations.iter().position(|plan| plan.schema().has_column(column));
        let relations = expr.column_refs().into_iter().filter_map(owner).fold(0, |set: Relations, at| set | (1_u64 << at));
        Term { expr, relations }
    }

    /// Merges the classes of two keys.
    fn equate(&mut self, left: Term, right: Term) {
        let has_key = |class: &Vec<Term>| class.iter().any(|key| key.expr == left.expr || key.expr == right.expr);
        let (touched, mut classes): (Vec<_>, Vec<_>) = std::mem::take(&mut self.classes).into_iter().partition(has_key);
        let mut merged: Vec<Term> = touched.into_iter().flatten().collect();
        for key in [left, right] {
            if !merged.iter().any(|known| known.expr == key.expr) {
                merged.push(key);
            }
        }
        classes.push(merged);
        self.classes = classes;
    }
}

fn is_in_region(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Join(join) => {
            let is_volatile = join.on.iter().flat_map(|(left, right)| [left, right]).chain(&join.filter).any(Expr::is_volatile);
            join.join_type == JoinType::Inner && join.null_equality == NullEquality::NullEqualsNothing && !is_volatile
        }
        LogicalPlan::Filter(filter) => !filter.predicate.is_volatile() && is_in_region(&filter.input),
        LogicalPlan::SubqueryAlias(alias) => is_in_region(&alias.input),
        LogicalPlan::Projection(projection) => projection.expr.iter().all(|e| selected(e).is_some()) && is_in_region(&projection.input),
        _ => false,
    }
}

/// The column that an expression selects or renames.
pub(super) fn selected(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Alias(alias) if alias.metadata.is_none() => alias.expr.try_as_col(),
        other => other.try_as_col(),
    }
}

/// An expression over `schema`, in terms of the sources of that schema's columns.
fn resolve(expr: &Expr, schema: &DFSchema, sources: &[Column]) -> Option<Expr> {
    let resolved = expr.clone().transform_up(|expr| match &expr {
        Expr::Column(column) => Ok(Transformed::yes(Expr::Column(sources[schema.index_of_column(column)?].clone()))),
        _ => Ok(Transformed::no(expr)),
    });
    resolved.ok().map(|resolved| resolved.data)
}

/// Whether every column of these plans can be found by its name when they are joined in any order.
pub(super) fn has_unique_columns<'a>(plans: impl IntoIterator<Item = &'a LogicalPlan>) -> bool {
    let Ok(all) = plans.into_iter().try_fold(DFSchema::empty(), |all, plan| all.join(plan.schema())) else { return false };
    all.check_names().is_ok() && all.columns().iter().enumerate().all(|(at, column)| all.maybe_index_of_column(column) == Some(at))
}
