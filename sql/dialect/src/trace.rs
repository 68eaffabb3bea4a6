//! Value tracing: follows an expression through its operands and through the columns of a plan.

use crate::plan_traversal::TreeNode;
use common::schema::SqlType;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{Cast, Distinct, Expr, ExprSchemable, LogicalPlan, TryCast};
use std::collections::HashSet;

/// The functions that write their arguments into a JSON document.
const JSON_CONSTRUCTORS: [&str; 5] = ["to_json", "json_build_array", "json_build_object", "json_member", "json_row"];
const ROUNDING: [&str; 4] = ["round", "trunc", "ceil", "floor"];

/// A plan node, with the columns that its expressions can refer to.
pub(crate) struct Scope<'a> {
    pub node: &'a LogicalPlan,
    schema: DFSchema,
}

/// A place that a value passes through.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Computed(&'a Expr, &'a Scope<'a>),
    /// A column of a union, or of `VALUES` with several rows.
    Branches,
    /// An element of a list.
    Unnested,
    /// A column of a table, with its SQL type. A `numeric` that prints its whole scale is `is_exact`.
    Stored {
        ty: Option<SqlType>,
        is_exact: bool,
    },
}

/// A visitor's verdict on one source.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Step {
    Found,
    /// Continue with the inputs of this source.
    Follow,
    /// Ignore the inputs of this source.
    Stop,
}

/// The type that [`crate::declared::annotations`] has given a column of a scan.
pub(crate) fn declared_type(scan: &LogicalPlan, column: usize) -> Option<SqlType> {
    let LogicalPlan::TableScan(scan) = scan else { return None };
    annotated_type(scan.source.get_column_default(scan.projected_schema.fields().get(column)?.name())?)
}

pub(crate) fn annotated_type(annotation: &Expr) -> Option<SqlType> {
    literal_text(annotation)?.to_owned().try_into().ok()
}

/// Whether `visit` finds one of the sources of a plan's column.
pub(crate) fn traces_column(plan: &LogicalPlan, column: usize, visit: &mut dyn FnMut(Source<'_>) -> Step) -> bool {
    Tracer { visit, seen: HashSet::new() }.column(plan, column)
}

impl<'a> Scope<'a> {
    pub(crate) fn new(node: &'a LogicalPlan) -> Self {
        Self { node, schema: merge_schema(&node.inputs()) }
    }

    /// The type of an expression, or the null type if it does not resolve.
    pub(crate) fn type_of(&self, expr: &Expr) -> DataType {
        expr.get_type(&self.schema).unwrap_or(DataType::Null)
    }

    pub(crate) fn field_of(&self, expr: &Expr) -> Option<FieldRef> {
        expr.to_field(&self.schema).ok().map(|(_, field)| field)
    }

    /// Whether `visit` finds the expression or one of its sources.
    pub(crate) fn traces(&self, expr: &Expr, mut visit: impl FnMut(Source<'_>) -> Step) -> bool {
        Tracer { visit: &mut visit, seen: HashSet::new() }.expr(expr, self)
    }
}

struct Tracer<'v> {
    visit: &'v mut dyn FnMut(Source<'_>) -> Step,
    /// By plan node and column index. Without it, each `a + a` in a chain of subqueries would double the work.
    seen: HashSet<(*const LogicalPlan, usize)>,
}

impl Tracer<'_> {
    /// Visits a source, and calls `inputs` if the visitor follows it.
    fn step(&mut self, source: Source<'_>, inputs: impl FnOnce(&mut Self) -> bool) -> bool {
        match (self.visit)(source) {
            Step::Found => true,
            Step::Follow => inputs(self),
            Step::Stop => false,
        }
    }

    fn expr(&mut self, expr: &Expr, scope: &Scope<'_>) -> bool {
        self.step(Source::Computed(expr, scope), |tracer| tracer.operands(expr, scope))
    }

    fn operands(&mut self, expr: &Expr, scope: &Scope<'_>) -> bool {
        if let Some((_, args)) = call(expr) {
            return args.iter().any(|arg| self.expr(arg, scope));
        }
        match expr {
            Expr::Column(column) => self.named(column, scope.node),
            Expr::ScalarSubquery(subquery) => self.column(&subquery.subquery, 0),
            Expr::OuterReferenceColumn(..) => self.step(Source::Stored { ty: None, is_exact: true }, |_| false),
            Expr::Case(case) => {
                case.when_then_expr.iter().map(|(_, then)| &**then).chain(case.else_expr.as_deref()).any(|result| self.expr(result, scope))
            }
            _ => {
                let mut found = false;
                // The closure returns no errors.
                let _ = expr.apply_children(|child| {
                    found = found || self.expr(child, scope);
                    Ok(TreeNodeRecursion::Continue)
                });
                found
            }
        }
    }

    /// Traces a column of an input of `node`.
    fn named(&mut self, column: &Column, node: &LogicalPlan) -> bool {
        let found = node.inputs().into_iter().find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?)));
        found.is_some_and(|(input, index)| self.column(input, index))
    }

    fn column(&mut self, plan: &LogicalPlan, index: usize) -> bool {
        if index >= plan.schema().fields().len() || !self.seen.insert((std::ptr::from_ref(plan), index)) {
            return false;
        }
        if let Some(expr) = definition(plan, index) {
            return self.expr(expr, &Scope::new(plan));
        }
        match plan {
            // A table function, such as `generate_series`.
            LogicalPlan::TableScan(scan)
                if scan.table_name.table().ends_with("()") && plan.schema().field(index).data_type().is_integer() =>
            {
                self.step(Source::Unnested, |_| false)
            }
            LogicalPlan::TableScan(_) => {
                let (ty, stored) = (declared_type(plan, index), plan.schema().field(index).data_type());
                let is_cut =
                    matches!((ty, stored), (Some(SqlType::Numeric(least)), DataType::Decimal128(_, scale)) if least < scale.unsigned_abs());
                self.step(Source::Stored { ty, is_exact: !is_cut }, |_| false)
            }
            LogicalPlan::Subquery(lateral) => self.column(&lateral.subquery, index),
            LogicalPlan::SubqueryAlias(alias) => self.column(&alias.input, index),
            LogicalPlan::Unnest(unnest) => {
                let Some(&from) = unnest.dependency_indices.get(index) else { return false };
                if unnest.list_type_columns.iter().any(|(list, _)| *list == from) {
                    return self.step(Source::Unnested, |tracer| tracer.column(&unnest.input, from));
                }
                self.column(&unnest.input, from)
            }
            LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
                self.step(Source::Branches, |tracer| plan.inputs().into_iter().any(|input| tracer.column(input, index)))
            }
            LogicalPlan::Values(values) => {
                let scope = Scope::new(plan);
                let mut cells = values.values.iter().filter_map(|row| row.get(index));
                self.step(Source::Branches, |tracer| cells.any(|cell| tracer.expr(cell, &scope)))
            }
            _ => self.named(&Column::from(plan.schema().qualified_field(index)), plan),
        }
    }
}

/// The one expression that computes a column of a node.
fn definition(plan: &LogicalPlan, index: usize) -> Option<&Expr> {
    // The results of aggregate and window functions are the last columns.
    let among = |calls: &[Expr]| (index + calls.len()).checked_sub(plan.schema().fields().len());
    match plan {
        LogicalPlan::Projection(projection) => projection.expr.get(index),
        LogicalPlan::Distinct(Distinct::On(distinct)) => distinct.select_expr.get(index),
        LogicalPlan::Window(window) => window.window_expr.get(among(&window.window_expr)?),
        LogicalPlan::Aggregate(aggregate) => match among(&aggregate.aggr_expr) {
            Some(at) => aggregate.aggr_expr.get(at),
            None => grouping_set_to_exprlist(&aggregate.group_expr).ok()?.get(index).copied(),
        },
        LogicalPlan::Values(values) if values.values.len() == 1 => values.values[0].get(index),
        _ => None,
    }
}

/// The name and the arguments of a scalar, aggregate or window function.
pub(crate) fn call(expr: &Expr) -> Option<(&str, &[Expr])> {
    match expr {
        Expr::ScalarFunction(call) => Some((call.name(), call.args.as_slice())),
        Expr::AggregateFunction(call) => Some((call.func.name(), call.params.args.as_slice())),
        Expr::WindowFunction(call) => Some((call.fun.name(), call.params.args.as_slice())),
        _ => None,
    }
}

/// The text of a string literal.
pub(crate) fn literal_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(value, _) => value.try_as_str().flatten(),
        _ => None,
    }
}

pub(crate) fn is_text(ty: &DataType) -> bool {
    matches!(ty, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

/// The operands that an expression converts to plain text.
pub(crate) fn text_operands(expr: &Expr) -> &[Expr] {
    match expr {
        Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field }) if is_text(field.data_type()) => {
            std::slice::from_ref(&**operand)
        }
        Expr::ScalarFunction(call) if matches!(call.name(), "concat" | "concat_ws" | "format") => call.args.as_slice(),
        _ => &[],
    }
}

/// The operands that an expression writes into a JSON document.
pub(crate) fn json_operands(expr: &Expr) -> &[Expr] {
    match expr {
        Expr::ScalarFunction(call) if JSON_CONSTRUCTORS.contains(&call.name()) => call.args.as_slice(),
        _ => &[],
    }
}

/// The operand of a rounding function, or of a cast to a number.
pub(crate) fn rounded_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if ROUNDING.contains(&call.name()) => call.args.first(),
        Expr::Cast(cast) if cast.field.data_type().is_numeric() => Some(&*cast.expr),
        _ => None,
    }
}
