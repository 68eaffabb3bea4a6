//! Propagation of type [marks](super::marks): finds the expressions that pass on JSON or UUIDs, and whose mark DataFusion drops.

use super::document::validate;
use super::marks::{Mark, holds_text};
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, cast, lit};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

/// Functions whose result consists of values of their first argument.
const SELECTING: &str = "any_value array_agg array_any_value array_compact array_distinct array_element array_max array_min \
    array_pop_back array_pop_front array_repeat array_reverse array_slice array_sort flatten max min mode nth_value percentile_disc";
/// Functions whose text arguments all have the element type of the result.
const COMBINING: &str = "array_append array_concat array_except array_intersect array_prepend array_remove array_remove_all \
    array_remove_n array_replace array_replace_all array_replace_n array_resize array_union coalesce greatest least make_array nullif nvl";
/// Functions that return a list of JSON values.
const SPLITTING: &str = "json_array_elements json_each_values jsonb_array_elements";

fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

fn mark_of(expr: &Expr, schema: &DFSchema) -> Option<Mark> {
    Mark::of(&expr.to_field(schema).ok()?.1)
}

/// The mark that an expression over `inputs` lacks, and the expression with its UUID literals in canonical form.
pub(super) fn lost(expr: &Expr, inputs: &[LogicalPlan], schema: &DFSchema) -> Option<(Mark, Expr)> {
    let mark = match expr {
        Expr::Column(column) => inputs.iter().find_map(|input| of_column(column, input))?,
        // The logical field of a subquery has the mark, but the physical one does not.
        Expr::ScalarSubquery(query) => {
            let field = query.subquery.schema().fields().first()?;
            return Some((Mark::of_computed_list(field).or(Mark::of(field).filter(|mark| *mark == Mark::Json))?, expr.clone()));
        }
        Expr::Case(case) => shared(case.when_then_expr.iter().map(|(_, result)| &**result).chain(case.else_expr.as_deref()), schema)?,
        Expr::ScalarFunction(call) if is_among(SPLITTING, call.name()) => Mark::Json,
        Expr::ScalarFunction(call) if is_among(SELECTING, call.name()) => mark_of(call.args.first()?, schema)?,
        Expr::ScalarFunction(call) if is_among(COMBINING, call.name()) => {
            let mark = shared(call.args.iter(), schema)?;
            let args = call.args.iter().map(|arg| as_value_of(mark, arg)).collect::<Option<_>>()?;
            return is_unmarked_text(expr, schema).then(|| (mark, call.func.call(args)));
        }
        _ => return None,
    };
    is_unmarked_text(expr, schema).then(|| (mark, expr.clone()))
}

fn is_unmarked_text(expr: &Expr, schema: &DFSchema) -> bool {
    expr.to_field(schema).is_ok_and(|(_, field)| holds_text(field.data_type()) && Mark::of(&field).is_none())
}

/// The mark of all operands that hold text. A constant takes the type of the others.
fn shared<'a>(operands: impl Iterator<Item = &'a Expr>, schema: &DFSchema) -> Option<Mark> {
    let fields = operands.filter(|operand| !is_constant(operand)).filter_map(|operand| operand.to_field(schema).ok());
    let mut marks = fields.filter(|(_, field)| holds_text(field.data_type())).map(|(_, field)| Mark::of(&field));
    marks.next()?.filter(|first| marks.all(|other| other == Some(*first)))
}

/// Whether an operand is a literal, or `'{}'` as a list.
fn is_constant(operand: &Expr) -> bool {
    match operand {
        Expr::ScalarFunction(call) => call.name() == "array_in" && call.args == [lit("{}")],
        Expr::Cast(cast) => matches!(&*cast.expr, Expr::Literal(value, _) if value.is_null()),
        other => matches!(other, Expr::Literal(..)),
    }
}

/// `None` for a string literal that is no value of the type.
fn as_value_of(mark: Mark, operand: &Expr) -> Option<Expr> {
    match (mark, operand.as_literal().and_then(|value| value.try_as_str().flatten())) {
        (Mark::Uuid, Some(text)) => common::value::uuid::canonical(text).map(lit),
        (Mark::Json, Some(text)) if validate(text).is_err() => None,
        _ => Some(operand.clone()),
    }
}

/// The mark of a column that an aggregate, a window function, `unnest` or `VALUES` computes below the next projection.
fn of_column(column: &Column, plan: &LogicalPlan) -> Option<Mark> {
    let (calls, input) = match plan {
        LogicalPlan::Aggregate(aggregate) => (&aggregate.aggr_expr, &aggregate.input),
        LogicalPlan::Window(window) => (&window.window_expr, &window.input),
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) => return of_column(column, plan.inputs()[0]),
        LogicalPlan::Values(list) => {
            let at = list.schema.maybe_index_of_column(column)?;
            let values = || list.values.iter().map(|row| &row[at]);
            return shared(values(), &DFSchema::empty())
                .filter(|mark| values().all(|value| as_value_of(*mark, value).as_ref() == Some(value)));
        }
        LogicalPlan::Unnest(unnest) => {
            let (list, _) = unnest.list_type_columns.iter().find(|(_, list)| list.output_column.name == column.name)?;
            return Mark::of(unnest.input.schema().field(*list));
        }
        _ => return None,
    };
    // The calls give the last columns.
    let from_end = plan.schema().fields().len() - 1 - plan.schema().maybe_index_of_column(column)?;
    calls.iter().nth_back(from_end).map_or_else(|| of_column(column, input), |call| of_call(call, input.schema()))
}

fn of_call(call: &Expr, schema: &DFSchema) -> Option<Mark> {
    let (name, args) = match call {
        Expr::Alias(alias) => return of_call(&alias.expr, schema),
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return None,
    };
    mark_of(args.first().filter(|_| is_among(SELECTING, name))?, schema)
}

/// Calls the function of a name on one argument.
type Call<'a> = &'a dyn Fn(&str, Expr) -> Result<Expr>;

/// Marks the references to columns of `outer` that had no mark when `query` was planned.
pub(super) fn mark_outer_references(query: LogicalPlan, outer: &DFSchema, call: Call<'_>) -> Result<Transformed<LogicalPlan>> {
    if outer.fields().iter().all(|field| Mark::of(field).is_none()) {
        return Ok(Transformed::no(query));
    }
    let marked = |part: Expr| {
        let marker = match &part {
            Expr::ScalarFunction(done) if Mark::is_marker(done.name()) && matches!(done.args[..], [Expr::OuterReferenceColumn(..)]) => {
                return Ok(Transformed::new(part, false, TreeNodeRecursion::Jump));
            }
            Expr::OuterReferenceColumn(field, column) if Mark::of(field).is_none() => outer
                .maybe_index_of_column(column)
                .and_then(|at| Mark::of(outer.field(at)))
                .map(|mark| mark.marker(field.data_type().is_nested())),
            _ => None,
        };
        let Some(marker) = marker else { return Ok(Transformed::no(part)) };
        Ok(Transformed::new(call(marker, part)?, true, TreeNodeRecursion::Jump))
    };
    let mut changed = false;
    query.transform_plans_up(|node| {
        let names = NamePreserver::new(&node);
        let node = node.map_exprs(|expr| {
            let name = names.save(&expr);
            Ok(expr.transform_down(marked)?.update_data(|expr| name.restore(expr)))
        })?;
        changed |= node.transformed;
        if changed { with_new_schema(node.data).map(Transformed::yes) } else { Ok(Transformed::no(node.data)) }
    })
}

/// Gives the columns of `term` the marks of `wanted`. Both terms of a recursive query must have the same metadata.
pub(super) fn with_marks_of(wanted: &DFSchema, term: &Arc<LogicalPlan>, call: Call<'_>) -> Result<Arc<LogicalPlan>> {
    let output = term.schema().iter().zip(wanted.fields()).map(|((relation, field), wanted)| {
        let (column, is_list) = (Expr::Column(Column::from((relation, field))), field.data_type().is_nested());
        let function = match if is_list { Mark::of_computed_list(wanted) } else { Mark::of(wanted) } {
            _ if field.metadata() == wanted.metadata() || !holds_text(field.data_type()) => return Ok(column),
            Some(mark) => mark.marker(is_list),
            None if is_list => "array_in",
            None => "text_out",
        };
        Ok(call(function, column)?.cast_to(field.data_type(), term.schema())?.alias_qualified(relation.cloned(), field.name()))
    });
    projected(output.collect::<Result<_>>()?, Arc::clone(term))
}

/// Adds a projection, unless it only repeats the columns.
fn projected(output: Vec<Expr>, input: Arc<LogicalPlan>) -> Result<Arc<LogicalPlan>> {
    if output.iter().all(|expr| matches!(expr, Expr::Column(_))) {
        return Ok(input);
    }
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(output, input)?)))
}

/// Recomputes a node's schema. A union gets the marks that all of its inputs have gained.
pub(super) fn with_new_schema(node: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Union(mut union) = node else { return node.recompute_schema() };
    let fields = union.schema.iter().enumerate().map(|(at, (relation, field))| {
        let mut metadata = union.inputs[0].schema().field(at).metadata().clone();
        metadata.retain(|key, value| union.inputs.iter().all(|input| input.schema().field(at).metadata().get(key) == Some(value)));
        metadata.extend(field.metadata().clone());
        (relation.cloned(), Arc::new(field.as_ref().clone().with_metadata(metadata)))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.metadata().clone())?);
    Ok(LogicalPlan::Union(union))
}

/// Analyzer rule that gives the computed lists of a result the types of stored ones.
#[derive(Debug)]
pub(super) struct ResultLists;

impl AnalyzerRule for ResultLists {
    fn name(&self) -> &str {
        "result_lists"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let output = plan.schema().iter().map(|(relation, field)| {
            let column = Expr::Column(Column::from((relation, field)));
            let mark = Mark::of_computed_list(field).filter(|_| field.data_type().is_nested() && holds_text(field.data_type()));
            match mark.map(|mark| mark.stored_type(field.data_type())).filter(|ty| ty != field.data_type()) {
                Some(ty) => cast(column, ty).alias_qualified(relation.cloned(), field.name()),
                None => column,
            }
        });
        projected(output.collect(), Arc::new(plan)).map(Arc::unwrap_or_clone)
    }
}
