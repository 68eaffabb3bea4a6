//! The analyzer rule for temporal expressions. It runs before type coercion, which would convert mixed operands to nanoseconds.

use super::function::Function;
use super::interval::Interval;
use super::value::Type;
use super::walk::{rewrite_expressions, text_of, type_of};
use super::zone::Zone;
use super::{casts, library, operators, ordering, wall_clock};
use crate::error::into_datafusion;
use crate::plan_traversal::{PlanNode, TreeNode};
use crate::scalar::definition_of;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, Projection, Union, binary_expr, lit};
use datafusion::optimizer::AnalyzerRule;
use std::sync::Arc;

/// Functions whose arguments have one type.
const UNIFORM_FUNCTIONS: [&str; 6] = ["coalesce", "nvl", "nullif", "greatest", "least", "make_array"];

/// Resolves time zone conversions and casts, gives operands a common type, and folds constant timestamps and intervals.
#[derive(Debug)]
pub(super) struct ResolveTemporal;

impl AnalyzerRule for ResolveTemporal {
    fn name(&self) -> &str {
        "resolve_temporal"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let plan = plan.transform_plans_down(wall_clock::resolve)?.data;
        // A changed type must reach the schema of every node above.
        let mut changed = false;
        let analyzed = plan.transform_plans_up(|node| {
            let node =
                rewrite_expressions(node, |expr, schema| expr.transform_up(|part| resolve(part, schema)))?.transform_data(align_inputs)?;
            changed |= node.transformed;
            if changed { node.data.recompute_schema().map(Transformed::yes) } else { Ok(node) }
        })?;
        Ok(analyzed.data)
    }
}

fn resolve(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let unified = unify_operands(&mut expr, schema);
    let replacement = match &expr {
        Expr::Cast(_) | Expr::TryCast(_) => casts::analyze(&expr, schema)?,
        // The types of parameters and of CASE were not final when the operator was planned.
        Expr::BinaryExpr(binary) => operators::arithmetic(&binary.left, binary.op, &binary.right, schema)?,
        Expr::ScalarFunction(call) => resolve_call(call, schema)?,
        _ => None,
    };
    let replaced = replacement.is_some();
    let mut expr = replacement.unwrap_or(expr);
    let converted = convert_arguments(&mut expr, schema);
    let ordered = ordering::analyze(&mut expr, schema);
    Ok(match fold(&expr) {
        Some(value) => Transformed::yes(lit(value)),
        None => Transformed::new_transformed(expr, unified || replaced || converted || ordered),
    })
}

/// Converts operands to their common temporal type, if they have one. Returns whether any changed.
fn unify(operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    let types: Vec<_> = operands.iter().map(|operand| type_of(operand, schema)).collect();
    let Some(common) = Type::common(&types) else { return false };
    let mut changed = false;
    for operand in operands {
        changed |= casts::convert(operand, common, schema);
    }
    changed
}

fn unify_operands(expr: &mut Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::BinaryExpr(binary) if ordering::is_comparison(binary.op) => unify(vec![binary.left.as_mut(), binary.right.as_mut()], schema),
        Expr::Between(between) => unify(vec![between.expr.as_mut(), between.low.as_mut(), between.high.as_mut()], schema),
        Expr::InList(list) => unify(std::iter::once(list.expr.as_mut()).chain(&mut list.list).collect(), schema),
        Expr::InSubquery(search) => {
            let element = search.subquery.subquery.schema().fields().first().map(|field| Type::of(field.data_type()));
            let converts = element == Some(Type::Timestamp) && matches!(type_of(&search.expr, schema), Type::Date | Type::Text);
            converts && casts::convert(&mut search.expr, Type::Timestamp, schema)
        }
        Expr::Case(case) => {
            let (mut whens, mut thens): (Vec<&mut Expr>, Vec<&mut Expr>) =
                case.when_then_expr.iter_mut().map(|(when, then)| (when.as_mut(), then.as_mut())).unzip();
            let has_operand = case.expr.is_some();
            whens.extend(case.expr.as_deref_mut());
            thens.extend(case.else_expr.as_deref_mut());
            let compared = has_operand && unify(whens, schema);
            unify(thens, schema) || compared
        }
        Expr::ScalarFunction(call) if UNIFORM_FUNCTIONS.contains(&call.name()) => unify(call.args.iter_mut().collect(), schema),
        _ => false,
    }
}

fn resolve_call(call: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    Ok(match (call.name(), call.args.as_slice()) {
        (name @ ("generate_series" | "range"), [_, _, step]) if type_of(step, schema) == Type::Interval => {
            Some(library::series(name != "range").call(call.args.clone()))
        }
        // Incremental analysis reads a constant zone, so it is either an addition or a name of the time zone database.
        ("timezone", [zone, time]) => {
            let Some(name) = text_of(zone) else { return Ok(None) };
            let mut time = time.clone();
            if type_of(&time, schema).cost(Type::Timestamp).is_none() {
                return Ok(None);
            }
            casts::convert(&mut time, Type::Timestamp, schema);
            Some(match Zone::parse(name).map_err(into_datafusion)? {
                Zone::Fixed(0) => time,
                Zone::Fixed(east) => {
                    let shift = Interval::of_micros(east).to_arrow().map_err(into_datafusion)?;
                    binary_expr(time, Operator::Plus, lit(ScalarValue::IntervalMonthDayNano(Some(shift))))
                }
                Zone::Named(zone) => call.func.call(vec![lit(zone.name()), time]),
            })
        }
        _ => None,
    })
}

/// Converts the text arguments of a temporal function.
fn convert_arguments(expr: &mut Expr, schema: &DFSchema) -> bool {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return false };
    let Some(function) = definition_of::<Function>(func) else { return false };
    let given: Vec<_> = args.iter().map(|arg| type_of(arg, schema)).collect();
    let mut changed = false;
    for (at, parameter) in function.parameters(&given).unwrap_or_default().iter().enumerate() {
        if given[at] == Type::Text && parameter.is_temporal() {
            changed |= casts::convert(&mut args[at], *parameter, schema);
        }
    }
    changed
}

/// The value of a temporal function of constants, such as `3 * interval '1 day'`.
fn fold(expr: &Expr) -> Option<ScalarValue> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let function = definition_of::<Function>(&call.func)?;
    function.fold(call.args.iter().map(constant).collect::<Option<Vec<_>>>()?)
}

/// A literal, or a cast of an integer literal to an integer.
fn constant(expr: &Expr) -> Option<ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value.clone()),
        Expr::Cast(cast) if cast.field.data_type().is_integer() => {
            constant(&cast.expr).filter(|value| value.data_type().is_integer())?.cast_to(cast.field.data_type()).ok()
        }
        _ => None,
    }
}

/// Gives a common type to the keys of a join and to the columns of a union.
fn align_inputs(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Join(mut join) => {
            let mut changed = false;
            for (left, right) in &mut join.on {
                // The two sides of INTERSECT can have columns of the same name.
                if let Some(common) = Type::common(&[type_of(left, join.left.schema()), type_of(right, join.right.schema())]) {
                    changed |= casts::convert(left, common, join.left.schema());
                    changed |= casts::convert(right, common, join.right.schema());
                }
            }
            Ok(Transformed::new_transformed(LogicalPlan::Join(join), changed))
        }
        LogicalPlan::Union(union) => align_union(union),
        other => Ok(Transformed::no(other)),
    }
}

fn align_union(union: Union) -> Result<Transformed<LogicalPlan>> {
    let common = |at: usize| {
        let types: Vec<_> =
            union.inputs.iter().filter_map(|input| input.schema().fields().get(at)).map(|field| field.data_type()).collect();
        let common = Type::common(&types.iter().copied().map(Type::of).collect::<Vec<_>>())?;
        types.into_iter().chain([union.schema.field(at).data_type()]).any(|given| *given != common.data_type()).then_some(common)
    };
    let targets: Vec<Option<Type>> = (0..union.schema.fields().len()).map(common).collect();
    if targets.iter().all(Option::is_none) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let mut inputs = Vec::new();
    for input in union.inputs {
        let columns = input.schema().columns().into_iter().zip(&targets).map(|(column, target)| {
            let mut expr = Expr::Column(column.clone());
            let converted = target.is_some_and(|target| casts::convert(&mut expr, target, input.schema()));
            if converted { expr.alias_qualified(column.relation, column.name) } else { expr }
        });
        let columns: Vec<Expr> = columns.collect();
        inputs.push(Arc::new(LogicalPlan::Projection(Projection::try_new(columns, input)?)));
    }
    Union::try_new_with_loose_types(inputs).map(|union| Transformed::yes(LogicalPlan::Union(union)))
}
