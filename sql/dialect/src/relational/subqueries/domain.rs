//! Dependent join elimination, after Neumann and Kemper, "Unnesting Arbitrary Queries".
//!
//! The domain is the set of distinct values of a subquery's outer columns. It is joined to the leaves of the subquery, and each
//! operator above them then works per domain row. The result has the subquery's rows for all outer values at once.

use super::limits;
use super::scope::{Binding, free_columns, input_schemas, lateral_columns, rebind, rebind_nested};
use crate::error::sql_err;
use crate::plan_traversal::TreeNode;
use crate::relational::grouping_sets;
use crate::relational::plans::{column, columns, filter, group, join, named, number_rows, numbered, project, rejoin, rename, union_all};
use crate::relational::row_order::with_explicit_order;
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, Result, TableReference};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::builder::unnest_with_options;
use datafusion::logical_expr::logical_plan::{Aggregate, Distinct, DistinctOn, Join, Limit, Projection, RecursiveQuery, Values, Window};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Operator, SortExpr, binary_expr, lit, when};
use datafusion::optimizer::OptimizerConfig;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most domains in one statement. Each copies its outer plan, so stacked subqueries multiply.
const MAX_DOMAINS: usize = 1000;

/// Generates column names, and counts the domains of a statement.
pub(super) struct Names<'a> {
    /// `None` in the analyzer.
    pub optimizer: Option<&'a dyn OptimizerConfig>,
    own: AliasGenerator,
    domains: Cell<usize>,
}

impl<'a> Names<'a> {
    pub(super) fn new(optimizer: Option<&'a dyn OptimizerConfig>) -> Self {
        Self { optimizer, own: AliasGenerator::new(), domains: Cell::new(0) }
    }

    pub(super) fn fresh(&self) -> String {
        self.optimizer.map_or_else(|| self.own.next("__subquery"), |config| config.alias_generator().next("__dependent"))
    }
}

/// The distinct values of some outer columns.
#[derive(Clone)]
pub(super) struct Domain<'a> {
    rows: LogicalPlan,
    bindings: Vec<Binding>,
    names: &'a Names<'a>,
    /// Inside a recursive term: the name of its work table, and a scan of it with the domain's columns at the end.
    work_table: Option<(TableReference, LogicalPlan)>,
}

fn same(left: Expr, right: Expr) -> Expr {
    binary_expr(left, Operator::IsNotDistinctFrom, right)
}

impl<'a> Domain<'a> {
    pub(super) fn new(outer: &LogicalPlan, used: BTreeSet<Column>, names: &'a Names<'a>) -> Result<Self> {
        names.domains.set(names.domains.get() + 1);
        if names.domains.get() > MAX_DOMAINS {
            return sql_err!(
                FeatureNotSupported,
                "the statement expands to more than {MAX_DOMAINS} correlated subqueries: write some of them as joins"
            );
        }
        let bindings: Vec<Binding> = used.into_iter().map(|outer| (outer, Column::new_unqualified(names.fresh()))).collect();
        let keys = bindings.iter().map(|(outer, _)| Expr::Column(outer.clone())).collect();
        let renamed = bindings.iter().map(|(outer, inner)| named(Expr::Column(outer.clone()), inner.clone())).collect();
        Ok(Self { rows: project(group(outer.clone(), keys, Vec::new())?, renamed)?, bindings, names, work_table: None })
    }

    pub(super) fn columns(&self) -> Vec<Expr> {
        columns(&self.rows)
    }

    /// The conditions that join outer rows to the result of [`Self::push`].
    pub(super) fn matches_outer(&self) -> Vec<Expr> {
        self.bindings.iter().map(|(outer, inner)| same(Expr::Column(outer.clone()), Expr::Column(inner.clone()))).collect()
    }

    fn is_used_by(&self, plan: &LogicalPlan) -> bool {
        let free = free_columns(plan);
        self.bindings.iter().any(|(outer, _)| free.contains(outer))
            || (self.work_table.is_some() && plan.exists(|node| Ok(self.wider_scan(node).is_some())).unwrap_or(true))
    }

    fn wider_scan(&self, node: &LogicalPlan) -> Option<&LogicalPlan> {
        let (name, wider) = self.work_table.as_ref()?;
        matches!(node, LogicalPlan::TableScan(scan) if scan.table_name == *name).then_some(wider)
    }

    fn bind(&self, node: &LogicalPlan, expr: &Expr) -> Result<Expr> {
        rebind(expr.clone(), &self.bindings, &input_schemas(node), false)
    }

    fn bind_named(&self, node: &LogicalPlan, exprs: &[Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|e| Ok(NamePreserver::new_for_projection().save(e).restore(self.bind(node, e)?))).collect()
    }

    /// Evaluates `plan` for each domain row. The result has the columns of both under their names, in any order, and may have more.
    pub(super) fn push(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        if matches!(plan, LogicalPlan::EmptyRelation(empty) if empty.produce_one_row && empty.schema.fields().is_empty()) {
            return Ok(self.rows.clone());
        }
        if let Some(scan) = self.wider_scan(plan) {
            return self.named_like(scan.clone(), plan);
        }
        if !self.is_used_by(plan) {
            return join(self.rows.clone(), plan.clone(), JoinType::Inner, Vec::new());
        }
        match plan {
            LogicalPlan::Filter(node) => filter(self.push(&node.input)?, vec![self.bind(plan, &node.predicate)?]),
            LogicalPlan::Projection(node) => self.projection(plan, node, self.push(&node.input)?),
            LogicalPlan::SubqueryAlias(node) => self.output(self.push(&node.input)?, columns(&node.input), plan),
            LogicalPlan::Subquery(node) => self.push(&node.subquery),
            LogicalPlan::Sort(node) if node.fetch.is_none() => self.push(&node.input),
            LogicalPlan::Limit(node) => self.limit(node, &node.input),
            LogicalPlan::Distinct(Distinct::All(input)) => group(self.push(input)?, [columns(input), self.columns()].concat(), Vec::new()),
            LogicalPlan::Aggregate(node) => self.aggregate(plan, node),
            LogicalPlan::Window(node) => self.window(plan, node),
            LogicalPlan::Join(node) => self.join(plan, node),
            LogicalPlan::Unnest(node) => unnest_with_options(self.push(&node.input)?, node.exec_columns.clone(), node.options.clone()),
            LogicalPlan::Union(node) => {
                union_all(node.inputs.iter().map(|input| self.output(self.push(input)?, columns(input), plan)).collect::<Result<_>>()?)
            }
            LogicalPlan::Distinct(Distinct::On(node)) => self.distinct_on(plan, node),
            LogicalPlan::Values(node) => self.values(plan, node),
            LogicalPlan::RecursiveQuery(node) => self.recursion(plan, node),
            _ => sql_err!(FeatureNotSupported, "a table function cannot refer to the outer query here: move it into a CTE, and join it"),
        }
    }

    /// Gives `input` the column names of `like`, followed by those of the domain.
    fn named_like(&self, input: LogicalPlan, like: &LogicalPlan) -> Result<LogicalPlan> {
        rename(input, [like.schema().columns(), self.rows.schema().columns()].concat())
    }

    fn values(&self, plan: &LogicalPlan, node: &Values) -> Result<LogicalPlan> {
        let row = |row: &Vec<Expr>| self.output(self.rows.clone(), row.iter().map(|e| self.bind(plan, e)).collect::<Result<_>>()?, plan);
        union_all(node.values.iter().map(row).collect::<Result<_>>()?)
    }

    fn distinct_on(&self, plan: &LogicalPlan, node: &DistinctOn) -> Result<LogicalPlan> {
        let bound = |exprs: &[Expr]| exprs.iter().map(|e| Ok(self.bind(plan, e)?.unalias())).collect::<Result<Vec<_>>>();
        let (name, order) = (self.names.fresh(), self.bind_order(plan, node.sort_expr.as_deref().unwrap_or_default())?);
        let rows = number_rows(self.push(&node.input)?, [self.columns(), bound(&node.on_expr)?].concat(), order, &name)?;
        self.output(filter(rows, vec![column(&name).eq(lit(1_i64))])?, bound(&node.select_expr)?, plan)
    }

    /// Runs all recursions at once. Each row carries its domain values from one iteration to the next.
    fn recursion(&self, plan: &LogicalPlan, node: &RecursiveQuery) -> Result<LogicalPlan> {
        let term = |domain: &Self, term: &LogicalPlan| numbered(domain.output(domain.push(term)?, columns(term), plan)?).map(Arc::new);
        let (first, name) = (term(self, &node.static_term)?, self.names.fresh());
        let fields: Vec<_> = first.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let source = provider_as_source(Arc::new(CteWorkTable::new(&name, Arc::new(Schema::new(fields)))));
        let scan = LogicalPlanBuilder::scan(&name, source, None)?.build()?;
        let step = term(&Self { work_table: Some((TableReference::from(&node.name), scan)), ..self.clone() }, &node.recursive_term)?;
        self.named_like(LogicalPlan::RecursiveQuery(RecursiveQuery::try_new(name, first, step, node.is_distinct)?), plan)
    }

    fn bind_order(&self, node: &LogicalPlan, keys: &[SortExpr]) -> Result<Vec<SortExpr>> {
        keys.iter().map(|key| Ok(key.with_expr(self.bind(node, &key.expr)?.unalias()))).collect()
    }

    /// Projects `exprs` under the column names of `like`, followed by the domain.
    fn output(&self, input: LogicalPlan, exprs: Vec<Expr>, like: &LogicalPlan) -> Result<LogicalPlan> {
        let own = exprs.into_iter().zip(like.schema().columns()).map(|(expr, name)| named(expr, name));
        project(input, own.chain(self.columns()).collect())
    }

    fn projection(&self, plan: &LogicalPlan, node: &Projection, input: LogicalPlan) -> Result<LogicalPlan> {
        self.output(input, node.expr.iter().map(|e| self.bind(plan, e)).collect::<Result<_>>()?, plan)
    }

    /// Applies a limit to each domain row. Its sort may lie below projections.
    fn limit(&self, limit: &Limit, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let (input, order) = match plan {
            LogicalPlan::Projection(node) => return self.projection(plan, node, self.limit(limit, &node.input)?),
            LogicalPlan::SubqueryAlias(node) => return self.output(self.limit(limit, &node.input)?, columns(&node.input), plan),
            LogicalPlan::Sort(node) if node.fetch.is_none() => (node.input.as_ref(), self.bind_order(plan, &node.expr)?),
            // The rows that remain keep the order of the inner limit or `DISTINCT ON`.
            LogicalPlan::Limit(_) | LogicalPlan::Distinct(Distinct::On(_)) => match with_explicit_order(plan)? {
                Some(sorted) => return self.limit(limit, &sorted),
                None => (plan, Vec::new()),
            },
            other => (other, Vec::new()),
        };
        let name = self.names.fresh();
        let conditions = limits::conditions(limit, column(&name), |count| rebind(count.clone(), &self.bindings, &[], false))?;
        filter(number_rows(self.push(input)?, self.columns(), order, &name)?, conditions)
    }

    fn aggregate(&self, plan: &LogicalPlan, node: &Aggregate) -> Result<LogicalPlan> {
        if node.group_expr.iter().any(|e| matches!(e, Expr::GroupingSet(_))) {
            return self.push(&grouping_sets::expand(node)?);
        }
        if node.aggr_expr.iter().any(|e| e.contains_outer() && !e.any_column_refs()) {
            return sql_err!(
                FeatureNotSupported,
                "an aggregate in a subquery uses only columns of the outer query: compute it in the outer query"
            );
        }
        let keys = [self.bind_named(plan, &node.group_expr)?, self.columns()].concat();
        let grouped = group(self.push(&node.input)?, keys, self.bind_named(plan, &node.aggr_expr)?)?;
        if !node.group_expr.is_empty() {
            return Ok(grouped);
        }
        // Without GROUP BY, an empty input still gives one row, in which a count is 0.
        let (grouped, copies) = self.renamed(grouped, plan)?;
        let mut values = Vec::new();
        for ((expr, value), field) in node.aggr_expr.iter().zip(columns(plan)).zip(node.schema.fields()) {
            let empty = match expr.clone().unalias_nested().data {
                Expr::AggregateFunction(call) => call.func.default_value(field.data_type()).ok().filter(|empty| !empty.is_null()),
                _ => None,
            };
            values.push(match empty {
                Some(empty) => when(value.clone().is_null(), lit(empty)).otherwise(value)?,
                None => value,
            });
        }
        self.output(join(self.rows.clone(), grouped, JoinType::Left, self.matches(&copies))?, values, plan)
    }

    /// Renames the domain columns of `pushed`, which is `original` per domain row. Also returns the renamed columns.
    fn renamed(&self, pushed: LogicalPlan, original: &LogicalPlan) -> Result<(LogicalPlan, Vec<Expr>)> {
        let (mut exprs, mut copies) = (columns(original), Vec::new());
        for key in self.columns() {
            let name = self.names.fresh();
            copies.push(column(&name));
            exprs.push(key.alias(name));
        }
        Ok((project(pushed, exprs)?, copies))
    }

    /// The conditions that join the domain to its renamed columns.
    fn matches(&self, copies: &[Expr]) -> Vec<Expr> {
        self.columns().into_iter().zip(copies).map(|(key, copy)| same(key, copy.clone())).collect()
    }

    fn window(&self, plan: &LogicalPlan, node: &Window) -> Result<LogicalPlan> {
        let partition = |mut e: Expr| {
            let Expr::WindowFunction(call) = &mut e else { return Ok(Transformed::no(e)) };
            call.params.partition_by.extend(self.columns());
            Ok(Transformed::yes(e))
        };
        let per_row = |e: &Expr| Ok(NamePreserver::new_for_projection().save(e).restore(self.bind(plan, e)?.transform_up(partition)?.data));
        let exprs = node.window_expr.iter().map(per_row).collect::<Result<Vec<_>>>()?;
        Window::try_new(exprs, Arc::new(self.push(&node.input)?)).map(LogicalPlan::Window)
    }

    fn join(&self, plan: &LogicalPlan, node: &Join) -> Result<LogicalPlan> {
        let (left, right) = (node.left.as_ref(), node.right.as_ref());
        let conditions = node.filter.iter().map(|e| self.bind(plan, e)).collect::<Result<Vec<_>>>()?;
        let keeps_left = matches!(node.join_type, JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti);
        if keeps_left && !self.is_used_by(right) {
            return rejoin(node, self.push(left)?, right.clone(), conditions);
        }
        if !lateral_columns(node).is_empty() {
            // The join stays lateral, and its left input now has the outer values.
            let visible: Vec<_> = self.bindings.iter().filter(|(outer, _)| !left.schema().has_column(outer)).cloned().collect();
            return rejoin(node, self.push(left)?, rebind_nested(right.clone(), &visible)?, conditions);
        }
        if matches!(node.join_type, JoinType::Inner | JoinType::Right) && !self.is_used_by(left) {
            return rejoin(node, left.clone(), self.push(right)?, conditions);
        }
        if !keeps_left && node.join_type != JoinType::Full {
            let (left, copies) = self.renamed(self.push(left)?, left)?;
            return rejoin(node, left, self.push(right)?, [conditions, self.matches(&copies)].concat());
        }
        let (right, copies) = self.renamed(self.push(right)?, right)?;
        let joined = rejoin(node, self.push(left)?, right, [conditions, self.matches(&copies)].concat())?;
        if keeps_left {
            return Ok(joined);
        }
        let mut exprs = columns(plan);
        for ((_, name), copy) in self.bindings.iter().zip(copies) {
            let key = Expr::Column(name.clone());
            exprs.push(named(when(key.clone().is_null(), copy).otherwise(key)?, name.clone()));
        }
        project(joined, exprs)
    }
}
