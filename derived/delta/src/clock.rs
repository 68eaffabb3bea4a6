//! The clock in logical plans: a function that the optimizer moves like a constant, but cannot fold.
//!
//! A plan therefore has the same operators and stamp at all times. A *term* is a largest expression of the clock without columns.

use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, TimestampMicrosecondArray};
use datafusion::arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue, exec_err};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{ColumnarValue, Expr, Filter, LogicalPlan, TableProviderFilterPushDown, Volatility, create_udf, lit};
use datafusion::physical_expr::create_physical_expr;
use sql_dialect::parse::{RUN_TIME, replace};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::HashSet;
use std::sync::Arc;

pub(crate) const TYPE: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
const FUNCTION: &str = "run_clock";
/// It would turn a repeated term into a column, which changes in every row at every tick.
const COMMON_SUBEXPRESSIONS: &str = "common_sub_expression_eliminate";

/// The SQL of a definition with the clock as an input, and the session that plans and optimizes it.
#[must_use]
pub fn with_clock(sql: &str, session: &SessionState) -> (String, SessionState) {
    let sql = replace(sql, |name| (name == RUN_TIME).then(|| format!("arrow_cast({FUNCTION}(), 'Timestamp(Microsecond, None)')")));
    let rules = session.optimizers().iter().filter(|rule| rule.name() != COMMON_SUBEXPRESSIONS).cloned().collect();
    let unknown = Arc::new(|_: &[ColumnarValue]| exec_err!("now() is needed to plan the query"));
    let mut session = SessionStateBuilder::new_from_existing(session.clone()).with_optimizer_rules(rules);
    session.scalar_functions().get_or_insert_default().push(Arc::new(create_udf(FUNCTION, Vec::new(), TYPE, Volatility::Stable, unknown)));
    (sql, session.build())
}

fn is_clock(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == FUNCTION)
}

pub(crate) fn has_clock(expr: &Expr) -> bool {
    expr.exists(|part| Ok(is_clock(part))).unwrap_or(true)
}

/// Whether the expressions of this one node use the clock.
pub(crate) fn is_clocked(node: &LogicalPlan) -> bool {
    let found = node.apply_exprs(|expr| Ok(if has_clock(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
    !matches!(found, Ok(TreeNodeRecursion::Continue))
}

pub(crate) fn replaced(expr: &Expr, clock: &Expr) -> Result<Expr> {
    Ok(expr.clone().transform_up(|part| Ok(if is_clock(&part) { Transformed::yes(clock.clone()) } else { Transformed::no(part) }))?.data)
}

pub(crate) fn array(times: impl IntoIterator<Item = Micros>) -> ArrayRef {
    Arc::new(TimestampMicrosecondArray::from_iter_values(times.into_iter().map(|time| time.0)))
}

/// Whether a plan only copies the time of its run to result columns, as in `current_timestamp AS loaded_at`.
#[must_use]
pub fn only_copies_clock(plan: &LogicalPlan) -> bool {
    // The names of the columns that hold a copy. Another column of such a name can only make the answer `false`.
    let (mut copies, mut is_used) = (HashSet::new(), false);
    let walked = plan.clone().transform_plans_up(|node| {
        let mut added = Vec::new();
        let is_copy = |name: &String| copies.contains(name);
        let reads_copy = |part: &Expr| match part {
            Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => is_copy(&column.name),
            Expr::ScalarSubquery(subquery) => subquery.subquery.schema().fields().iter().any(|field| is_copy(field.name())),
            other => is_clock(other),
        };
        for (at, expr) in node.expressions().iter().enumerate() {
            match expr.exists(|part| Ok(reads_copy(part)))? {
                true if matches!(node, LogicalPlan::Projection(_)) && keeps_instant(expr) => added.push(at),
                reads => is_used |= reads,
            }
        }
        if let LogicalPlan::Union(union) = &node {
            let fields = union.inputs.iter().flat_map(|input| input.schema().fields().iter().enumerate());
            added.extend(fields.filter(|(_, field)| is_copy(field.name())).map(|(at, _)| at));
        }
        copies.extend(added.into_iter().map(|at| node.schema().field(at).name().clone()));
        Ok(Transformed::no(node))
    });
    walked.is_ok() && !is_used && !copies.is_empty()
}

fn keeps_instant(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => keeps_instant(&alias.expr),
        Expr::Cast(cast) => matches!(cast.field.data_type(), DataType::Timestamp(..)) && keeps_instant(&cast.expr),
        Expr::ScalarFunction(call) if matches!(call.name(), "timezone" | "exact_name") => call.args.iter().all(keeps_instant),
        other => is_clock(other) || matches!(other, Expr::Column(_) | Expr::Literal(..)),
    }
}

/// The time at which a rebuild evaluates a plan.
#[derive(Clone, Debug)]
pub(crate) struct Binding {
    pub time: Micros,
    pub properties: ExecutionProps,
}

impl Binding {
    /// Replaces the terms of an optimized plan by their values, and lets scans apply the conditions that have become constant.
    pub fn apply(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let bound = plan.transform_plans_up(|node| {
            if !is_clocked(&node) {
                return Ok(Transformed::no(node));
            }
            let names = NamePreserver::new(&node);
            let bound = node.map_exprs(|expr| Ok(Transformed::yes(names.save(&expr).restore(self.fold(expr)?))))?;
            Ok(Transformed::yes(match bound.data {
                LogicalPlan::Filter(filter) => pushed_down(filter)?,
                other => other,
            }))
        });
        Ok(bound?.data)
    }

    /// A term that fails stays an expression, because a guard may keep all rows from it.
    fn fold(&self, expr: Expr) -> Result<Expr> {
        let folded = expr.transform_down(|part| {
            let value = (has_clock(&part) && !part.any_column_refs()).then(|| self.value(&part).ok()).flatten();
            // Text can have a mark, such as that of JSON, which a literal would lose.
            Ok(value.filter(|value| value.data_type().is_primitive()).map_or(Transformed::no(part), |value| Transformed::yes(lit(value))))
        });
        Ok(folded?.data)
    }

    fn value(&self, term: &Expr) -> Result<ScalarValue> {
        let term = replaced(term, &lit(ScalarValue::TimestampMicrosecond(Some(self.time.0), None)))?;
        let physical = create_physical_expr(&term, &DFSchema::empty(), &self.properties, &PhysicalPlanningContext::default())?;
        let row =
            RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &RecordBatchOptions::new().with_row_count(Some(1)))?;
        ScalarValue::try_from_array(&physical.evaluate(&row)?.into_array(1)?, 0)
    }
}

fn pushed_down(mut filter: Filter) -> Result<LogicalPlan> {
    if let LogicalPlan::TableScan(scan) = Arc::make_mut(&mut filter.input) {
        let is_plain = |condition: &&Expr| !condition.exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_)))).unwrap_or(true);
        let conditions: Vec<&Expr> = split_conjunction(&filter.predicate).into_iter().filter(is_plain).collect();
        for (condition, support) in conditions.iter().zip(scan.source.supports_filters_pushdown(&conditions)?) {
            if support != TableProviderFilterPushDown::Unsupported && !scan.filters.contains(condition) {
                scan.filters.push((*condition).clone());
            }
        }
    }
    Ok(LogicalPlan::Filter(filter))
}
