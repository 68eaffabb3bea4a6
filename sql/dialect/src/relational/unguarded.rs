//! Finds the constructs that DataFusion can optimize wrongly without `guards`, as in version 1 and in release 0.2.0.
//!
//! An analyzed plan goes in, and short phrases come out. Whether the rows were wrong also depends on the data.

use super::guards::spans_tables;
use super::in_lists::has_list;
use super::subqueries::{hides_null, is_misjoined_lateral, only_skips};
use crate::frames::can_miss_peers;
use crate::plan_traversal::{PlanNode, TreeNode};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::utils::{find_aggregate_exprs, find_window_exprs, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};

type Test = fn(&LogicalPlan) -> bool;

const CONSTRUCTS: [(Test, &str); 16] = [
    (has_constant_condition, "a condition on an aggregate that uses none of its results"),
    (has_mirrored_comparison, "a comparison with a constant that is written in both directions"),
    (relies_on_false_key, "a key of grouped rows that repeats after unnest or another grouping"),
    (groups_by_cast_key, "grouping by a cast of an earlier group key"),
    (has_spanning_key, "a join key that is computed from several tables"),
    (orders_by_padded_constant, "grouping or sorting by a constant from the nullable side of an outer join"),
    (orders_by_two_keys, "an order by the keys of two joined tables"),
    (limits_windows, "LIMIT over a window of groups or of another window"),
    (misses_peers, "a RANGE frame that lies before or after its row, over nulls or floats"),
    (skips_sorted_rows, "OFFSET without LIMIT"),
    (swaps_union_columns, "a union whose inputs have the same names in another order"),
    (limits_union_by_constant, "ORDER BY a constant of a union's inputs, with LIMIT"),
    (filters_namesake, "a condition on the nullable side of an outer join whose other side has that column name too"),
    (lists_case, "CASE or coalesce as an element of an IN list"),
    (hides_null, "a null in a subquery, or from one without rows"),
    (is_misjoined_lateral, "DISTINCT or a constant in a LATERAL subquery"),
];

pub(crate) fn unguarded(plan: &LogicalPlan) -> Vec<&'static str> {
    CONSTRUCTS.into_iter().filter(|(test, _)| contains(plan, test)).map(|(_, phrase)| phrase).collect()
}

fn contains(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> bool {
    let search = plan.apply_plans(|node| Ok(if test(node) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }));
    !matches!(search, Ok(TreeNodeRecursion::Continue))
}

fn conditions(node: &LogicalPlan) -> Vec<Expr> {
    let has_conditions = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    if has_conditions { node.expressions().into_iter().flat_map(split_conjunction_owned).collect() } else { Vec::new() }
}

fn equalities(node: &LogicalPlan) -> impl Iterator<Item = (Expr, Expr)> {
    conditions(node).into_iter().filter_map(|condition| match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => Some((*left, *right)),
        _ => None,
    })
}

fn is_constant(expr: &Expr) -> bool {
    !expr.any_column_refs() && !expr.contains_outer()
}

fn selects_constant(node: &LogicalPlan, name: &str) -> bool {
    let LogicalPlan::Projection(list) = node else { return false };
    list.expr.iter().zip(list.schema.fields()).any(|(value, field)| field.name() == name && is_constant(value))
}

fn has_constant_condition(node: &LogicalPlan) -> bool {
    let is_total =
        |node: &LogicalPlan| matches!(node, LogicalPlan::Aggregate(all) if matches!(all.group_expr[..], [] | [Expr::GroupingSet(_)]));
    let is_fixed = |column: &&Column| contains(node, |below| selects_constant(below, &column.name));
    let uses_no_result = |condition: &Expr| {
        condition.as_literal().is_none() && !matches!(condition, Expr::Exists(_)) && condition.column_refs().iter().all(is_fixed)
    };
    conditions(node).iter().any(uses_no_result) && node.exists(|below| Ok(is_total(below))).unwrap_or(true)
}

fn has_mirrored_comparison(node: &LogicalPlan) -> bool {
    let mut with_constant = equalities(node).filter(|(left, right)| is_constant(left) != is_constant(right));
    with_constant.any(|(left, right)| contains(node, |below| equalities(below).any(|(a, b)| a == right && b == left)))
}

/// Whether a node declares a unique key that it does not have.
fn has_false_key(node: &LogicalPlan) -> bool {
    let declared = node.schema().functional_dependencies();
    match node {
        LogicalPlan::Unnest(_) => !declared.is_empty(),
        LogicalPlan::Aggregate(aggregate) => {
            let input = aggregate.input.schema();
            declared.iter().any(|key| key.source_indices.len() < aggregate.group_expr.len())
                && input.functional_dependencies().iter().any(|key| key.target_indices.len() < input.fields().len())
        }
        _ => false,
    }
}

fn relies_on_false_key(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Join(_) | LogicalPlan::Limit(_))
        && node.inputs().into_iter().any(|input| !input.schema().functional_dependencies().is_empty() && contains(input, has_false_key))
}

fn groups_by_cast_key(node: &LogicalPlan) -> bool {
    let LogicalPlan::Aggregate(aggregate) = node else { return false };
    let (input, keys) = (aggregate.input.schema(), &aggregate.group_expr);
    let is_distinct = |call: &Expr| matches!(call, Expr::AggregateFunction(call) if call.params.distinct);
    let (has_distinct, names) = (find_aggregate_exprs(&aggregate.aggr_expr).iter().any(is_distinct), input.field_names());
    input.functional_dependencies().iter().any(|unique| {
        let key_of = |at: &usize| keys.iter().find(|key| key.schema_name().to_string() == names[*at]);
        let matched: Vec<&Expr> = unique.source_indices.iter().map(key_of).collect::<Option<_>>().unwrap_or_default();
        matched.iter().any(|key| key.try_as_col().is_none()) && (has_distinct || keys.len() > matched.len())
    })
}

fn has_spanning_key(node: &LogicalPlan) -> bool {
    let LogicalPlan::Join(join) = node else { return false };
    let spans =
        |key: &Expr, input: &LogicalPlan| key.column_refs().iter().all(|c| input.schema().has_column(c)) && spans_tables(key, input);
    // A chain of joins that all have keys keeps its order.
    let is_reordered = || contains(&join.left, |below| matches!(below, LogicalPlan::Join(_)) && equalities(below).next().is_none());
    let mut keys = equalities(node).flat_map(|(left, right)| [left, right]);
    join.join_type == JoinType::Inner && keys.any(|key| spans(&key, &join.right) || (spans(&key, &join.left) && is_reordered()))
}

/// The columns by which a node groups, partitions or sorts.
fn order_columns(node: &LogicalPlan) -> Vec<Column> {
    let of_window = |call: Expr| match call {
        Expr::WindowFunction(call) => {
            call.params.partition_by.into_iter().chain(call.params.order_by.into_iter().map(|key| key.expr)).collect()
        }
        _ => Vec::new(),
    };
    let keys = match node {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.clone(),
        LogicalPlan::Window(window) => find_window_exprs(&window.window_expr).into_iter().flat_map(of_window).collect(),
        LogicalPlan::Limit(limit) if matches!(*limit.input, LogicalPlan::Sort(_)) => limit.input.expressions(),
        _ => Vec::new(),
    };
    keys.iter().filter_map(Expr::try_as_col).cloned().collect()
}

/// Whether a node gives one value to the column `name`.
fn fixes_column(node: &LogicalPlan, name: &str) -> bool {
    let pins = |column: &Expr, value: &Expr| column.try_as_col().is_some_and(|column| column.name == name) && is_constant(value);
    selects_constant(node, name) || equalities(node).any(|(a, b)| pins(&a, &b) || pins(&b, &a))
}

fn limits_union_by_constant(node: &LogicalPlan) -> bool {
    let columns = if matches!(node, LogicalPlan::Limit(_)) { order_columns(node) } else { Vec::new() };
    let fixes_key = |part: &LogicalPlan| columns.iter().any(|column| fixes_column(part, &column.name));
    columns.len() > 1 && contains(node, |below| matches!(below, LogicalPlan::Union(_)) && contains(below, fixes_key))
}

fn orders_by_padded_constant(node: &LogicalPlan) -> bool {
    order_columns(node).iter().any(|Column { name, .. }| {
        let fixes = |node: &LogicalPlan| fixes_column(node, name);
        contains(node, |below| {
            let LogicalPlan::Join(join) = below else { return false };
            let mut sides = [(&join.left, JoinType::Right), (&join.right, JoinType::Left)].into_iter();
            sides.any(|(side, pads)| [pads, JoinType::Full].contains(&join.join_type) && (fixes(below) || contains(side, fixes)))
        })
    })
}

/// The leading key part of a table is its first column.
fn orders_by_two_keys(node: &LogicalPlan) -> bool {
    let leads = |column: &Column, below: &LogicalPlan| matches!(below, LogicalPlan::TableScan(scan) if scan.source.schema().fields().first().is_some_and(|first| *first.name() == column.name));
    let is_leading = |column: &Column| contains(node, |below| leads(column, below));
    let columns = if matches!(node, LogicalPlan::Aggregate(_)) { Vec::new() } else { order_columns(node) };
    columns
        .first()
        .is_some_and(|first| is_leading(first) && columns.iter().any(|other| other.relation != first.relation && is_leading(other)))
}

fn misses_peers(node: &LogicalPlan) -> bool {
    let LogicalPlan::Window(window) = node else { return false };
    let is_affected = |call: &Expr| matches!(call, Expr::WindowFunction(call) if can_miss_peers(call, &window.input).unwrap_or(true));
    find_window_exprs(&window.window_expr).iter().any(is_affected)
}

fn skips_sorted_rows(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Limit(limit) if only_skips(limit))
}

fn swaps_union_columns(node: &LogicalPlan) -> bool {
    let names = |plan: &LogicalPlan| plan.schema().fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
    let is_swapped = |own: Vec<String>| own != names(node) && names(node).iter().all(|name| own.contains(name));
    matches!(node, LogicalPlan::Union(_)) && node.inputs().into_iter().map(names).any(is_swapped)
}

/// The condition moved to the other side if that had a filter of its own.
fn filters_namesake(node: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = node else { return false };
    let conditions = conditions(node);
    contains(&filter.input, |below| {
        let (kept, padded) = match below {
            LogicalPlan::Join(join) if join.join_type == JoinType::Left => (&join.left, &join.right),
            LogicalPlan::Join(join) if join.join_type == JoinType::Right => (&join.right, &join.left),
            _ => return false,
        };
        let is_shared =
            |column: &&Column| padded.schema().has_column(column) && kept.schema().has_column_with_unqualified_name(&column.name);
        (conditions.len() > 1 || contains(kept, |part| matches!(part, LogicalPlan::Filter(_))))
            && conditions.iter().any(|condition| condition.column_refs().iter().any(is_shared))
    })
}

/// A `CASE` with an operand or with several branches counted as a constant, also if it was a column of a subquery.
fn lists_case(node: &LogicalPlan) -> bool {
    let is_case = |expr: &Expr| match expr {
        Expr::Case(case) => case.expr.is_some() || case.when_then_expr.len() > 1,
        // The simplifier turns it into `CASE`.
        Expr::ScalarFunction(call) => call.name() == "coalesce" && call.args.len() > 2,
        _ => false,
    };
    let has_case = |expr: &Expr| expr.exists(|part| Ok(is_case(part))).unwrap_or(true);
    let selects_case = |below: &LogicalPlan, name: &str| {
        let LogicalPlan::Projection(list) = below else { return false };
        list.expr.iter().zip(list.schema.fields()).any(|(value, field)| field.name() == name && has_case(value))
    };
    let reads_case = |expr: &Expr| expr.column_refs().iter().any(|column| contains(node, |below| selects_case(below, &column.name)));
    has_list(node, |list| list.list.iter().any(|element| has_case(element) || reads_case(element)))
}

fn limits_windows(node: &LogicalPlan) -> bool {
    let is_cut = |node: &LogicalPlan| match node {
        LogicalPlan::Aggregate(aggregate) => {
            let is_extreme = |call: &Expr| matches!(call, Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max"));
            aggregate.group_expr.len() == 1 && find_aggregate_exprs(&aggregate.aggr_expr).iter().all(is_extreme)
        }
        other => matches!(other, LogicalPlan::Distinct(_) | LogicalPlan::Window(_)),
    };
    matches!(node, LogicalPlan::Limit(_)) && contains(node, |below| matches!(below, LogicalPlan::Window(w) if contains(&w.input, is_cut)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SqlVersion;
    use crate::testing::analyzed;

    async fn phrases(query: &str) -> Vec<&'static str> {
        let tables = "with a(k, x) as (values (1, 1.5)), b(k, y) as (values (1, 2)), g as (select x, max(k) as m from a group by x)";
        unguarded(&analyzed(&format!("{tables} {query}"), SqlVersion::V2).await)
    }

    #[tokio::test]
    async fn each_construct_is_found() {
        let queries: [&str; CONSTRUCTS.len()] = [
            "select count(*) from a having (select count(*) from b) = 0",
            "select y from a join b on a.k = b.k and 2 = y where y = 2",
            "select distinct x from (select x, unnest(array[1, 2]) as e from g) q",
            "select x::int, count(distinct m) from g group by 1",
            "select 1 from a cross join b join g on g.x = a.x and a.k + b.k = m",
            "select count(*) over (partition by one) from a left join (select k, 1 as one from b) q on q.k = a.k",
            "select rank() over (order by q.value, r.value) from generate_series(1, 2) q(value), generate_series(1, 2) r(value)",
            "select x, count(*) over () from g order by x limit 2",
            "select count(*) over (order by nullif(k, 1) range between 2 preceding and 1 preceding) from a",
            "select sum(x) from (select x from a order by k offset 1) q",
            "select k, y from b where false union all select distinct y, k from b",
            "select 2 as part, k from a union all select 1, y from b order by part, k limit 1",
            "select a.k from a left join b on a.k = b.k where b.k is null and x > 1",
            "select k in (7, 8, 9, case when x > 2 then k when x > 1 then 1 end) from a",
            "select (select 1 from a where k < 0)",
            "select y from a, lateral (select distinct y from b where b.k < a.k) q",
        ];
        for (query, (_, phrase)) in queries.into_iter().zip(CONSTRUCTS) {
            assert_eq!(phrases(query).await, [phrase], "{query}");
        }
    }

    #[tokio::test]
    async fn ordinary_queries_are_not_reported() {
        for query in [
            "select x::int, sum(m) from g group by 1 having sum(m) > 1",
            "select a.k, count(y) from a left join b on a.k = b.k and y = 2 group by a.k",
            "select 1 from a join b on a.k = b.k join g on a.k + y = m where y > (select count(*) from a)",
            "select n from a, lateral (select count(*) as n from b where b.k = a.k) q",
        ] {
            assert_eq!(phrases(query).await, Vec::<&str>::new(), "{query}");
        }
    }
}
