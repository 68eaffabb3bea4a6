//! Aggregate pushdown: tablets compute partial aggregates, and the query merges them.
//!
//! Tablets group rows by every column that the query uses below its aggregate: in group keys, filters and joins. Timestamps are
//! truncated to the precision that the query uses. All expressions therefore stay unchanged, and tablets evaluate none of them.
//! This is *eager aggregation* (Yan and Larson, VLDB 1995). Rounded float sums and other order-dependent aggregates are not pushed down.
//!
//! The modules are:
//!
//! - `pushdown_path` finds the operators between a scan and an aggregate.
//! - `grain` finds the columns that expressions use, and their time precision.
//! - `calls` rewrites aggregate calls to merge partial results.
//! - `exact` does so for `avg` and for decimals, where no join lies between the scan and the aggregate.
//! - `floats` does so for columns of floats.
//! - `rollup` does so for the time series aggregates on a metrics table.

mod calls;
mod exact;
mod floats;
mod grain;
mod pushdown_path;
mod rollup;

use super::table::TabletTable;
use crate::statistics::{Profiles, profiles_of};
use calls::{Finish, Merged, is_groupable, merged};
use common::ids::TableId;
use common::partial_aggregate::{GroupKey, Grouping};
use common::schema::Table;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, Projection, TableScan, cast, ident, lit, when};
use exact::merged_exactly;
use pushdown_path::PushdownPath;
use sql_dialect::plan_traversal::PlanNode;
use std::collections::HashMap;
use std::sync::Arc;

/// Rows seldom agree in more columns than this, and a grouped scan would keep the query from being distributed.
const MAX_GROUP_KEYS: usize = 32;

/// Has tablets group the largest input of each aggregate, where that changes no answer.
pub(super) async fn group_at_tablets(plan: LogicalPlan) -> Result<LogicalPlan> {
    let (candidates, mut rows) = (candidate_tables(&plan)?, HashMap::new());
    // This asks all tables for their sizes at once.
    let profiles = if candidates.is_empty() { None } else { profiles_of(&plan).await? };
    for (id, table) in candidates {
        rows.insert(id, table.count(|_| true).await);
    }
    let rewritten = plan.transform_plans_up(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let largest = inputs(aggregate).into_iter().max_by_key(|(_, input)| rows.get(&input.table.id));
        let staged = largest.map(|(path, input)| in_two_stages(aggregate, &path, &input, profiles.as_ref())).transpose()?.flatten();
        Ok(staged.map_or(Transformed::no(node), Transformed::yes))
    });
    Ok(rewritten?.data)
}

fn inputs(aggregate: &Aggregate) -> Vec<(PushdownPath<'_>, TabletTable)> {
    PushdownPath::all(&aggregate.input)
        .into_iter()
        .filter_map(|path| TabletTable::behind(&path.scan.source).map(|table| (path, table)))
        .collect()
}

/// The tables below aggregates that have more than one input to choose from.
fn candidate_tables(plan: &LogicalPlan) -> Result<HashMap<TableId, TabletTable>> {
    let mut all = HashMap::new();
    plan.apply_plans(|node| {
        if let LogicalPlan::Aggregate(aggregate) = node {
            let several = Some(inputs(aggregate)).filter(|inputs| inputs.len() > 1);
            all.extend(several.into_iter().flatten().map(|(_, input)| (input.table.id, input)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(all)
}

/// The aggregate over the groups of one of its inputs; `None` if that cannot be, or would save nothing.
fn in_two_stages(
    aggregate: &Aggregate,
    path: &PushdownPath<'_>,
    input: &TabletTable,
    profiles: Option<&Profiles>,
) -> Result<Option<LogicalPlan>> {
    if aggregate.group_expr.iter().chain(&aggregate.aggr_expr).any(|expr| expr.is_volatile() || matches!(expr, Expr::GroupingSet(_))) {
        return Ok(None);
    }
    let staged = over_groups(aggregate, path, input, false, profiles)?;
    if staged.is_some() || !has_decimals_or_avg(aggregate, path.scan) {
        return Ok(staged);
    }
    let Some(flat) = path.flatten(aggregate)? else { return Ok(None) };
    let Some(path) = PushdownPath::all(&flat.input).pop() else { return Ok(None) };
    over_groups(&flat, &path, input, true, profiles)
}

fn has_decimals_or_avg(aggregate: &Aggregate, scan: &TableScan) -> bool {
    let is_avg = |call: &Expr| matches!(call.clone().unalias(), Expr::AggregateFunction(call) if call.func.name() == "avg");
    scan.projected_schema.fields().iter().chain(aggregate.schema.fields()).any(|field| field.data_type().is_decimal())
        || aggregate.aggr_expr.iter().any(is_avg)
}

/// With `exact`, decimals and `avg` qualify too. The aggregate must then be [flattened](PushdownPath::flatten).
fn over_groups(
    aggregate: &Aggregate,
    path: &PushdownPath<'_>,
    input: &TabletTable,
    exact: bool,
    profiles: Option<&Profiles>,
) -> Result<Option<LogicalPlan>> {
    let schema = aggregate.input.schema();
    let measures_floats = !input.table.is_metrics();
    let calls = aggregate.aggr_expr.iter().map(|call| {
        if measures_floats && let Some(found) = floats::merged_floats(call, schema, path)? {
            return Ok(Some(found));
        }
        let found = if exact { merged_exactly(call, schema)? } else { rollup::merged_rollups(call, aggregate, path, &input.table)? };
        if found.is_some() { Ok(found) } else { merged(call, schema, path) }
    });
    let Some(calls) = calls.collect::<Result<Option<Vec<_>>>>()? else { return Ok(None) };
    let mut uses = path.conditions()?;
    uses.extend(aggregate.group_expr.iter().map(|key| path.lower(key)).collect::<Result<Vec<_>>>()?);
    uses.extend(calls.iter().flat_map(|call| call.uses.clone()));
    let Some(keys) = keys(&input.table, &uses, exact)? else { return Ok(None) };
    // The foreign keys of a fact table are often nearly unique together.
    if path.has_join() && profiles.is_some_and(|profiles| profiles.has_small_groups(input.table.id, &keys)) {
        return Ok(None);
    }
    let mut measures: Vec<_> = calls.iter().flat_map(|call| call.measures.clone()).collect();
    measures.sort_by_key(ToString::to_string);
    measures.dedup();
    if rollup::would_interleave(&keys, &measures) {
        return Ok(None);
    }
    let added: Vec<_> = measures.iter().map(ToString::to_string).chain([Grouping::ROWS.to_owned()]).collect();
    let Some(source) = input.grouped(Grouping { keys, measures }) else { return Ok(None) };
    let projected_schema = Arc::new(DFSchema::try_from_qualified_schema(path.scan.table_name.clone(), &source.schema())?);
    let groups = path.over(TableScan { source, projection: None, projected_schema, ..path.scan.clone() }, &added)?;
    merge(aggregate, groups, &calls).map(Some)
}

/// What tells groups apart for these expressions; `None` if hardly two rows would agree in it.
fn keys(table: &Table, uses: &[Expr], with_decimals: bool) -> Result<Option<Vec<GroupKey>>> {
    let (schema, mut keys) = (table.arrow_schema(), Vec::new());
    for (column, grain) in grain::grains(uses)? {
        // Tablets are quickest where the keys with few values come last.
        let (rank, grain) = match schema.field_with_name(&column)?.data_type() {
            ty if !(is_groupable(ty) || (with_decimals && ty.is_decimal())) => return Ok(None),
            DataType::Timestamp(..) if grain == 1 => return Ok(None),
            DataType::Timestamp(..) => (0, grain),
            _ if table.key_part(&column).is_some() => (1, 1),
            ty => (if ty.is_numeric() { 2 } else { 3 }, 1),
        };
        keys.push((rank, GroupKey { column, grain }));
    }
    keys.sort_by_key(|(rank, _)| *rank);
    let is_row_key = table.key.iter().all(|part| keys.iter().any(|(_, key)| key.column == part.name && key.grain == 1));
    Ok((!is_row_key && keys.len() <= MAX_GROUP_KEYS).then(|| keys.into_iter().map(|(_, key)| key).collect()))
}

/// The second stage, with the columns of the aggregate whose place it takes.
fn merge(aggregate: &Aggregate, groups: LogicalPlan, calls: &[Merged]) -> Result<LogicalPlan> {
    let mut columns: Vec<_> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
    let (first, mut named) = (columns.len() - calls.len(), Vec::new());
    for (column, merged) in columns[first..].iter_mut().zip(calls) {
        let (relation, name) = column.qualified_name();
        named.push(merged.call.clone().alias_qualified(relation.clone(), &name));
        let finished = match &merged.finish {
            Finish::Unchanged => continue,
            Finish::NullAsZero => when(column.clone().is_not_null(), column.clone()).otherwise(lit(0_i64))?,
            Finish::Quotient { divisor, divide } => {
                let divisor_name = format!("divisor of {name}");
                named.push(Expr::clone(divisor).alias(&divisor_name));
                match divide {
                    Some(divide) => divide.call(vec![column.clone(), ident(divisor_name)]),
                    None => column.clone() / cast(ident(divisor_name), DataType::Float64),
                }
            }
        };
        *column = finished.alias_qualified(relation, name);
    }
    let merged = Aggregate::try_new(Arc::new(groups), aggregate.group_expr.clone(), named)?;
    Projection::try_new(columns, Arc::new(LogicalPlan::Aggregate(merged))).map(LogicalPlan::Projection)
}
