//! Comparison of lists. In PostgreSQL a null element is greater than any value, and intervals are compared by their length.
//!
//! Arrow puts a null element first, and compares intervals field by field.

use crate::functions::row_function::Param::Any;
use crate::functions::row_function::{Out, Returns, RowFunction, function, is_list};
use crate::functions::values::list_at;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::arrow::array::{Array, AsArray, make_comparator};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::utils::normalize_float_zero;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_nested::expr_fn::{array_max, make_array};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use std::cmp::Ordering;

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
const NANOS_PER_DAY: i128 = 86_400_000_000_000;
/// The functions that search their first argument for the second, or for its elements.
const SEARCHES: [&str; 5] = ["array_has", "array_has_all", "array_has_any", "array_position", "array_positions"];

/// Gives -1, 0 or 1 for two lists of one type.
pub(super) fn compare_lists() -> RowFunction {
    function("compare_lists", &[Any, Any], Returns::Int, |row| Ok(Out::Int(compare(row.cell(0), row.cell(1))? as i64)))
}

/// Gives a text that is equal for intervals of equal length.
pub(super) fn interval_key() -> RowFunction {
    function("interval_key", &[Any], Returns::Text, |row| Ok(length(row.cell(0)).map_or(Out::Null, |nanos| Out::text(nanos.to_string()))))
}

/// Gives the [`interval_key`] of each element.
pub(super) fn interval_keys() -> RowFunction {
    function("interval_keys", &[Any], Returns::Texts, |row| {
        let items = super::elements(row)?;
        Ok(Out::Texts((0..items.len()).map(|at| length((items.as_ref(), at)).map(|nanos| nanos.to_string())).collect()))
    })
}

/// The nanoseconds of an interval, with months of 30 days. `None` for null and for other types.
fn length((array, at): (&dyn Array, usize)) -> Option<i128> {
    let value = array.as_primitive_opt::<IntervalMonthDayNanoType>().filter(|intervals| intervals.is_valid(at))?.value(at);
    Some((i128::from(value.months) * 30 + i128::from(value.days)) * NANOS_PER_DAY + i128::from(value.nanoseconds))
}

fn compare((left, i): (&dyn Array, usize), (right, j): (&dyn Array, usize)) -> Result<Ordering> {
    let nulls = (left.data_type().is_null() || left.is_null(i), right.data_type().is_null() || right.is_null(j));
    if nulls.0 || nulls.1 {
        return Ok(nulls.0.cmp(&nulls.1));
    }
    if let Some((left, right)) = length((left, i)).zip(length((right, j))) {
        return Ok(left.cmp(&right));
    }
    let Some(((left, _), (right, _))) = list_at(left, i).zip(list_at(right, j)) else {
        let (left, right) = (normalize_float_zero(&left.slice(i, 1)), normalize_float_zero(&right.slice(j, 1)));
        let comparator = make_comparator(left.as_ref(), right.as_ref(), SortOptions { descending: false, nulls_first: false })?;
        return Ok(comparator(0, 0));
    };
    for at in 0..left.len().min(right.len()) {
        let order = compare((left.as_ref(), at), (right.as_ref(), at))?;
        if order.is_ne() {
            return Ok(order);
        }
    }
    Ok(left.len().cmp(&right.len()))
}

/// Lowering rule that rewrites comparisons, `greatest` and searches to the functions above.
#[derive(Debug)]
pub(in crate::functions) struct CompareLists;

impl OptimizerRule for CompareLists {
    fn name(&self) -> &str {
        "compare_lists"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
        let rewrite = |expr: Expr| -> Result<Transformed<Expr>> {
            if !expr.exists(|part| Ok(lowered(part, &schema).is_some()))? {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            let expr = expr.transform_up(|part| Ok(lowered(&part, &schema).map_or(Transformed::no(part), Transformed::yes)))?;
            Ok(expr.update_data(|expr| name.restore(expr)))
        };
        plan.map_exprs(|expr| if matches!(expr, Expr::GroupingSet(_)) { expr.map_children(rewrite) } else { rewrite(expr) })
    }
}

fn has_intervals(ty: &DataType) -> bool {
    matches!(ty, DataType::List(item) if *item.data_type() == INTERVAL || has_intervals(item.data_type()))
}

fn lowered(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let type_of = |value: &Expr| value.get_type(schema).unwrap_or(DataType::Null);
    let compared = |left: &Expr, op: Operator, right: &Expr| {
        binary_expr(compare_lists().udf().call(vec![left.clone(), right.clone()]), op, lit(0_i64))
    };
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let is_affected = match op {
                Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => is_list(&type_of(right)),
                Operator::Eq | Operator::NotEq => has_intervals(&type_of(right)),
                _ => false,
            };
            is_affected.then(|| compared(left, *op, right))
        }
        Expr::Between(range) if is_list(&type_of(&range.low)) => {
            let within = compared(&range.expr, Operator::GtEq, &range.low).and(compared(&range.expr, Operator::LtEq, &range.high));
            Some(if range.negated { !within } else { within })
        }
        Expr::ScalarFunction(call) if call.name() == "greatest" => {
            is_list(&type_of(call.args.first()?)).then(|| array_max(make_array(call.args.clone())))
        }
        Expr::ScalarFunction(call) if SEARCHES.contains(&call.name()) => {
            let key = |value: &Expr| match type_of(value) {
                DataType::List(item) if *item.data_type() == INTERVAL => Some(interval_keys().udf().call(vec![value.clone()])),
                ty => (ty == INTERVAL).then(|| interval_key().udf().call(vec![value.clone()])),
            };
            let [list, wanted, rest @ ..] = call.args.as_slice() else { return None };
            Some(call.func.call([key(list)?, key(wanted)?].into_iter().chain(rest.iter().cloned()).collect()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn null_elements_are_greatest_and_intervals_have_a_length() {
        let intervals = |select: &str| format!("select {select} from (values (interval '1 day', interval '24 hours')) t(d, h)");
        check(&[
            ("select array[1, null] > array[1, 2], array[1] < array[1, null], array[1, null] <= array[1, null]", "true|true|true"),
            ("select array[1, null] between array[1, 2] and array[2], array[1] < null::bigint[]", "true|NULL"),
            ("select greatest(array[1, null], array[1, 2])::text", "{1,NULL}"),
            ("select array[n] < array[1] from (values (0), (null), (1)) t(n)", "true;false;false"),
        ])
        .await;
        check(&[
            (intervals("array[d] = array[h], array[d] > array[h], array[d] @> array[h]"), "true|false|true"),
            (intervals("array_position(array[interval '1 hour', d], h)"), "2"),
        ])
        .await;
    }
}
