//! Infers whether a timestamp is PostgreSQL's `timestamp` or `timestamptz`, which share one Arrow type here.
//!
//! The answer decides the direction of `AT TIME ZONE`, and whether text ends in `+00`.

use super::casts::{INSTANT, KNOWN_WALL_CLOCK, WALL_CLOCK, instant_to_text, marked};
use super::function::{Function, Label};
use super::value::{Out, Type};
use super::walk::{input_schema, rewrite_expressions, text_of, type_of};
use super::zone::Zone;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::trace::declared_type;
use common::schema::SqlType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, plan_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Cast, Distinct, Expr, LogicalPlan, Projection, RecursiveQuery, TryCast};
use std::sync::Arc;

/// The maximum number of expressions and columns that one timestamp is traced through.
const MAX_STEPS: usize = 100_000;
/// Functions that give a `timestamptz` unless an argument is a timestamp.
const INSTANT_FUNCTIONS: [&str; 4] = ["now", "to_timestamp", "make_timestamptz", "date_trunc"];

/// The kind of a timestamp. Where several meet, as in `coalesce`, the greatest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// A `timestamp`: a literal, a cast, a date plus an interval, or a local time from `AT TIME ZONE`.
    WallClock,
    /// A `timestamptz`.
    Zoned,
    /// A value from a column without a SQL type. It is an instant, and prints without an offset.
    Stored,
}

/// Resolves the conversions in one node. The nodes below must not have been resolved yet.
pub(super) fn resolve(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = input_schema(&plan)?;
    let is_relevant = |expr: &Expr| expr.exists(|part| Ok(operand(part, &schema).is_some()));
    let found = plan.apply_exprs(|expr| Ok(if is_relevant(expr)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }))?;
    if found != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(plan));
    }
    let node = plan.clone();
    rewrite_expressions(plan, |expr, schema| {
        expr.transform_down(|part| {
            let Some(time) = operand(&part, schema) else { return Ok(Transformed::no(part)) };
            let kind = Tracer { steps: 0 }.expr(time, &node, schema)?;
            Ok(match (kind, part) {
                (Some(Kind::WallClock), Expr::ScalarFunction(call)) => Transformed::yes(to_instant().call(call.args)),
                (Some(Kind::Zoned), Expr::Cast(Cast { expr, field })) => {
                    Transformed::yes(Expr::Cast(Cast { expr: Box::new(instant_to_text(*expr)), field }))
                }
                (_, part) => Transformed::no(part),
            })
        })
    })
}

/// Whether a column of a plan that has not been analyzed is a `timestamp` without time zone.
#[must_use]
pub fn is_wall_clock(plan: &LogicalPlan, column: usize) -> bool {
    matches!(Tracer { steps: 0 }.column(plan, column), Ok(Some(Kind::WallClock)))
}

/// Whether an expression of `node` is a `timestamp`. `schema` has the columns of the node's inputs.
#[must_use]
pub fn is_local_time(expr: &Expr, node: &LogicalPlan, schema: &DFSchema) -> bool {
    matches!(Tracer { steps: 0 }.expr(expr, node, schema), Ok(Some(Kind::WallClock)))
}

/// Whether an expression of `node` is a `timestamptz` or a stored timestamp.
pub(super) fn is_instant(expr: &Expr, node: &LogicalPlan, schema: &DFSchema) -> bool {
    matches!(Tracer { steps: 0 }.expr(expr, node, schema), Ok(Some(Kind::Zoned | Kind::Stored)))
}

/// Whether a call is a series between two `timestamp` values. One between dates has instants.
pub(super) fn is_local_series(call: &ScalarFunction, node: &LogicalPlan, schema: &DFSchema) -> bool {
    matches!(call.name(), "generate_series" | "timestamp_series")
        && call.args.iter().any(|bound| is_local_time(bound, node, schema))
        && !call.args.iter().any(|bound| is_instant(bound, node, schema))
}

fn has_local_series(plan: &LogicalPlan, column: usize) -> bool {
    let LogicalPlan::Projection(projection) = plan else { return false };
    let series = projection.expr.get(column).map(|expr| expr.clone().unalias());
    matches!(series, Some(Expr::ScalarFunction(call)) if is_local_series(&call, plan, projection.input.schema()))
}

/// Marks local times that a subquery reads from its outer query, or a recursive term from itself. No trace crosses those references.
pub(crate) fn mark_local_references(plan: LogicalPlan) -> Result<LogicalPlan> {
    let marked = plan.transform_plans_up(|mut node| {
        match &mut node {
            LogicalPlan::Join(join) => join.right = mark_outer(join.right.as_ref().clone(), &[&join.left])?.data.into(),
            LogicalPlan::RecursiveQuery(query) => query.recursive_term = mark_work_table(query)?.into(),
            _ => {}
        }
        let outer = node.clone();
        Ok(Transformed::yes(node.map_subplans(|query| mark_outer(query, &outer.inputs()))?.data))
    });
    Ok(marked?.data)
}

fn mark_outer(query: LogicalPlan, outer: &[&LogicalPlan]) -> Result<Transformed<LogicalPlan>> {
    let is_local =
        |column: &Column| outer.iter().any(|plan| plan.schema().maybe_index_of_column(column).is_some_and(|at| is_wall_clock(plan, at)));
    let mark = |part: Expr| match &part {
        Expr::OuterReferenceColumn(_, column) if is_local(column) => Ok(Transformed::yes(marked(part, KNOWN_WALL_CLOCK))),
        _ => Ok(Transformed::no(part)),
    };
    query.transform_plans_up(|node| rewrite_expressions(node, |expr, _| expr.transform_up(mark)))
}

fn mark_work_table(query: &RecursiveQuery) -> Result<LogicalPlan> {
    let mark = |(at, column): (usize, Column)| match is_wall_clock(&query.static_term, at) {
        true => marked(Expr::Column(column.clone()), KNOWN_WALL_CLOCK).alias_qualified(column.relation, column.name),
        false => Expr::Column(column),
    };
    let term = query.recursive_term.as_ref().clone().transform_plans_up(|node| match &node {
        LogicalPlan::TableScan(scan) if scan.table_name.schema().is_none() && scan.table_name.table() == query.name => {
            let columns = node.schema().columns().into_iter().enumerate().map(mark).collect();
            Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(node))?)))
        }
        _ => Ok(Transformed::no(node)),
    });
    Ok(term?.data)
}

/// The timestamp whose kind decides the value of an expression.
fn operand<'a>(expr: &'a Expr, schema: &DFSchema) -> Option<&'a Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == "timezone" => call.args.get(1),
        Expr::Cast(Cast { expr, field }) if Type::of(field.data_type()) == Type::Text && field.metadata().is_empty() => {
            (type_of(expr, schema) == Type::Timestamp).then_some(expr.as_ref())
        }
        _ => None,
    }
}

/// `timezone(zone, t)` for a wall-clock time.
pub(super) fn to_instant() -> Function {
    Function::new("local_to_instant")
        .label(Label::Call("timezone"))
        .with(&[Type::Zone, Type::Timestamp], Type::Timestamp, |a| Ok(Out::Int(a.zone(0).instant(a.int(1)))))
        .with(&[Type::Interval, Type::Timestamp], Type::Timestamp, |a| Ok(Out::Int(Zone::of_interval(a.interval(0))?.instant(a.int(1)))))
}

/// Follows a timestamp to its sources. A kind of `None` means another type, or null.
struct Tracer {
    steps: usize,
}

impl Tracer {
    fn step(&mut self) -> Result<()> {
        self.steps += 1;
        if self.steps > MAX_STEPS {
            return plan_err!(
                "a timestamp depends on more than {MAX_STEPS} expressions: cast it to timestamp or timestamptz before converting it"
            );
        }
        Ok(())
    }

    /// The kind of an expression of `node`, whose inputs have `schema`.
    fn expr(&mut self, expr: &Expr, node: &LogicalPlan, schema: &DFSchema) -> Result<Option<Kind>> {
        self.step()?;
        if type_of(expr, schema) != Type::Timestamp {
            return Ok(None);
        }
        let (operands, otherwise): (Vec<&Expr>, Option<Kind>) = match expr {
            Expr::Column(column) => {
                let source = node.inputs().into_iter().find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?)));
                return source.map_or(Ok(Some(Kind::Stored)), |(input, at)| self.column(input, at));
            }
            Expr::ScalarSubquery(subquery) => return self.column(&subquery.subquery, 0),
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => match field.name().as_str() {
                WALL_CLOCK | KNOWN_WALL_CLOCK => return Ok(Some(Kind::WallClock)),
                INSTANT => return Ok(Some(Kind::Zoned)),
                _ => (vec![expr.as_ref()], (type_of(expr, schema) == Type::Date).then_some(Kind::WallClock)),
            },
            Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
                ("timezone", [zone, time]) => {
                    let is_utc = text_of(zone).is_some_and(|name| Zone::parse(name) == Ok(Zone::UTC));
                    return Ok(Some(match self.expr(time, node, schema)? {
                        Some(Kind::WallClock) => Kind::Zoned,
                        // So `t AT TIME ZONE 'UTC' AT TIME ZONE zone` is the local time, as for a `timestamp` column in PostgreSQL.
                        Some(Kind::Stored) if is_utc => Kind::Stored,
                        _ => Kind::WallClock,
                    }));
                }
                ("date_trunc", [_, _, _]) => return Ok(Some(Kind::Zoned)),
                ("make_timestamp" | "add_time" | "subtract_time", args) => (args.iter().collect(), Some(Kind::WallClock)),
                (name, args) => (args.iter().collect(), Some(if INSTANT_FUNCTIONS.contains(&name) { Kind::Zoned } else { Kind::Stored })),
            },
            Expr::Alias(alias) => (vec![alias.expr.as_ref()], None),
            Expr::BinaryExpr(binary) => (vec![binary.left.as_ref(), binary.right.as_ref()], None),
            Expr::Case(case) => {
                (case.when_then_expr.iter().map(|(_, then)| then.as_ref()).chain(case.else_expr.as_deref()).collect(), None)
            }
            Expr::AggregateFunction(call) => (call.params.args.iter().take(1).collect(), None),
            Expr::WindowFunction(call) => (call.params.args.iter().take(1).collect(), None),
            _ => return Ok(Some(Kind::Stored)),
        };
        let mut kind: Option<Kind> = None;
        for operand in operands {
            kind = kind.max(self.expr(operand, node, schema)?);
        }
        Ok(kind.or(otherwise))
    }

    /// The kind of a column of a node.
    fn column(&mut self, plan: &LogicalPlan, at: usize) -> Result<Option<Kind>> {
        self.step()?;
        let exprs: Vec<&Expr> = match plan {
            LogicalPlan::Projection(projection) => projection.expr.get(at).into_iter().collect(),
            LogicalPlan::Aggregate(aggregate) => {
                let groups = grouping_set_to_exprlist(&aggregate.group_expr)?;
                let first_aggregate = plan.schema().fields().len() - aggregate.aggr_expr.len();
                let expr = if at < first_aggregate { groups.get(at).copied() } else { aggregate.aggr_expr.get(at - first_aggregate) };
                expr.into_iter().collect()
            }
            LogicalPlan::Window(window) => match at.checked_sub(window.input.schema().fields().len()) {
                Some(function) => window.window_expr.get(function).into_iter().collect(),
                None => return self.column(&window.input, at),
            },
            LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.select_expr.get(at).into_iter().collect(),
            LogicalPlan::Values(values) => values.values.iter().filter_map(|row| row.get(at)).collect(),
            LogicalPlan::TableScan(_) => {
                return Ok(Some(match declared_type(plan, at) {
                    Some(SqlType::Timestamp(_)) => Kind::WallClock,
                    Some(_) => Kind::Zoned,
                    None => Kind::Stored,
                }));
            }
            LogicalPlan::RecursiveQuery(query) => return self.column(&query.static_term, at),
            LogicalPlan::Unnest(unnest) => {
                if unnest.dependency_indices.get(at).is_some_and(|from| has_local_series(&unnest.input, *from)) {
                    return Ok(Some(Kind::WallClock));
                }
                let passed = unnest.dependency_indices.get(at).map(|from| self.column(&unnest.input, *from)).transpose()?;
                return Ok(passed.flatten().or(Some(Kind::Stored)));
            }
            LogicalPlan::Join(_) => {
                let column = Expr::Column(plan.schema().qualified_field(at).into());
                return self.expr(&column, plan, plan.schema());
            }
            LogicalPlan::Union(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Subquery(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Distinct(_) => {
                let mut kind: Option<Kind> = None;
                for input in plan.inputs() {
                    kind = kind.max(self.column(input, at)?);
                }
                return Ok(kind);
            }
            _ => Vec::new(),
        };
        let (schema, mut kind) = (input_schema(plan)?, exprs.is_empty().then_some(Kind::Stored));
        for expr in exprs {
            kind = kind.max(self.expr(expr, plan, &schema)?);
        }
        Ok(kind)
    }
}
