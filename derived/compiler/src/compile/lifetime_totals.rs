//! `expired: keep`: rewrites a `GROUP BY` into a merge of eager windows.
//!
//! A merge stores the contribution of each window in its rows, and freezes a window when its input expires. The totals therefore do not
//! depend on delta state, which any rebuild may discard.

use super::session::{ParsedSql, Planner};
use crate::definition::fold::Rule;
use crate::definition::{Definition, MergeSpec, StrategySpec};
use crate::time::window::WindowSpec;
use common::schema::Table;
use common::value::ValueType;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{
    self, DuplicateTreatment, Expr, FunctionArguments, GroupByExpr, Ident, Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins,
};
use sql_dialect::parse::parse_as_written;
use std::time::Duration;

/// The unpublished result column of lifetime totals that has the start of a row's window.
pub const TOTALS_WINDOW_COLUMN: &str = "stele_window";
/// The seconds, the unit of `date_trunc` and the size of each possible window, from the longest.
const WINDOWS: [(u64, &str, &str); 4] =
    [(86_400, "day", "day"), (3600, "hour", "hour"), (60, "minute", "60000ms"), (1, "second", "1000ms")];
/// The shortest window of lifetime totals.
pub const MIN_TOTALS_WINDOW: Duration = Duration::from_secs(WINDOWS[WINDOWS.len() - 1].0);
/// The retention holds this many windows of a new table, so that each is complete long before it freezes.
const RETAINED_WINDOWS: u64 = 4;
/// It may later shrink to this many.
const MIN_RETAINED_WINDOWS: u64 = 2;

pub(super) const SHAPE: &str = "the SQL must be one SELECT with GROUP BY on one table, without now(), joins, subqueries, HAVING or LIMIT";

/// Lifetime totals as a merge.
pub(super) struct Totals {
    pub definition: Definition,
    pub parsed: ParsedSql,
    /// The columns that count rows.
    pub counts: Vec<String>,
}

/// The merge, or the reason why there is none.
pub(super) fn rewrite(
    definition: &Definition,
    parsed: &ParsedSql,
    planner: &Planner,
    input: &Table,
    deployed: Option<&WindowSpec>,
) -> Result<Totals, String> {
    if definition.window.is_some() || definition.time_column.is_some() || definition.strategy != StrategySpec::Replace {
        return Err("it cannot be combined with window, time_column or strategy".into());
    }
    let plans = planner.plan(parsed).map_err(|e| e.message)?;
    let names: Vec<&String> = plans.analyzed.schema().fields().iter().map(|field| field.name()).collect();
    let mut query = query_of(&parsed.sql, planner).filter(|_| !parsed.uses_run_time && parsed.reads.len() == 1).ok_or(SHAPE)?;
    let Some(Select { projection, from, group_by: GroupByExpr::Expressions(groups, _), .. }) = plain_select(&mut query) else {
        return Err(SHAPE.into());
    };
    // A deployed definition is compiled again from its rewritten SQL.
    if names.last().is_some_and(|name| *name == TOTALS_WINDOW_COLUMN) {
        projection.pop();
        groups.pop();
    }
    let (merge, counts) = merge_of(projection, groups, &names, input)?;
    let (start, every) = window_of(input, from, deployed, planner)?;
    projection.push(SelectItem::ExprWithAlias { expr: start.clone(), alias: Ident::new(TOTALS_WINDOW_COLUMN) });
    groups.push(start);
    let definition = Definition {
        strategy: StrategySpec::Merge(merge),
        window: Some(WindowSpec { every: every.into(), zone: "UTC".into() }),
        time_column: Some(TOTALS_WINDOW_COLUMN.into()),
        eager: true,
        ..definition.clone()
    };
    Ok(Totals { definition, parsed: planner.read(&query.to_string(), true).map_err(|e| e.message)?, counts })
}

/// Warns of a time column outside the key. Rows then age from their write, so they can still change after their window has frozen.
pub(super) fn movable_time_warning(input: &Table) -> Option<String> {
    let time = input.time_column.as_deref().filter(|time| input.key_part(time).is_none())?;
    Some(format!(
        "'{time}' is not in the key of {}, so its rows can outlive their window, and no write warns of its time. The totals ignore a new or \
         changed row whose '{time}' is older than the retention, count a row again if '{time}' becomes newer, and stop at a null: add \
         '{time}' to the key",
        input.name
    ))
}

fn query_of(sql: &str, planner: &Planner) -> Option<Box<Query>> {
    let Statement::Statement(statement) = parse_as_written(planner.session(), sql).ok()? else { return None };
    if let ast::Statement::Query(query) = *statement { Some(query) } else { None }
}

fn plain_select(query: &mut Query) -> Option<&mut Select> {
    let SetExpr::Select(select) = query.body.as_mut() else { return None };
    let is_plain = query.with.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && select.distinct.is_none()
        && select.having.is_none()
        && select.qualify.is_none()
        && select.from.len() <= 1
        && select.from.iter().all(|from| from.joins.is_empty());
    is_plain.then_some(select.as_mut())
}

fn merge_of(items: &[SelectItem], groups: &[Expr], names: &[&String], input: &Table) -> Result<(MergeSpec, Vec<String>), String> {
    let mut counts = Vec::new();
    let (mut merge, mut unselected) = (MergeSpec { key: Vec::new(), order_by: None, columns: Default::default() }, groups.to_vec());
    for (position, (item, &name)) in (1_usize..).zip(items.iter().zip(names)) {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            return Err("list its columns instead of *".into());
        };
        let is_own = |group: &Expr| match group {
            // An input column hides a result column of its name.
            Expr::Identifier(alias) if input.spec.type_of(name).is_none() && alias.value.eq_ignore_ascii_case(name) => true,
            Expr::Value(number) => number.to_string() == position.to_string(),
            other => other == expr,
        };
        if groups.iter().any(is_own) {
            unselected.retain(|group| !is_own(group));
            merge.key.push(name.clone());
        } else {
            let (rule, is_count) = rule_of(expr)
                .ok_or_else(|| format!("column '{name}' must be in GROUP BY, or be a count, sum, min or max without DISTINCT"))?;
            merge.columns.insert(name.clone(), rule);
            counts.extend(is_count.then(|| name.clone()));
        }
    }
    match unselected.first() {
        Some(group) => Err(format!("the group key {group} must be a column of the result")),
        None if merge.key.is_empty() || merge.columns.is_empty() => Err("it needs a group key and an aggregate".into()),
        None => Ok((merge, counts)),
    }
}

/// The rule that merges the results of an aggregate, and whether that is a count.
fn rule_of(expr: &Expr) -> Option<(Rule, bool)> {
    let Expr::Function(call) = expr else { return None };
    let FunctionArguments::List(arguments) = &call.args else { return None };
    match call.name.to_string().to_lowercase().as_str() {
        _ if call.over.is_some() || arguments.duplicate_treatment == Some(DuplicateTreatment::Distinct) => None,
        "count" => Some((Rule::Sum, true)),
        "sum" => Some((Rule::Sum, false)),
        "min" => Some((Rule::Min, false)),
        "max" => Some((Rule::Max, false)),
        _ => None,
    }
}

/// The start of an input row's window, and the size of the windows.
fn window_of(
    input: &Table,
    from: &mut [TableWithJoins],
    deployed: Option<&WindowSpec>,
    planner: &Planner,
) -> Result<(Expr, &'static str), String> {
    let time = input.time_column.as_deref().ok_or_else(|| format!("{} needs a time_column", input.name))?;
    let is_date = input.spec.type_of(time) == Some(ValueType::Date);
    let column = Ident::with_quote('"', visible_name(from, time).ok_or(SHAPE)?);
    let is_retained = |seconds: u64| input.max_age().is_none_or(|age| seconds <= age.as_secs());
    let size = WINDOWS.into_iter().take(if is_date { 1 } else { WINDOWS.len() }).find(|(seconds, _, every)| match deployed {
        Some(window) => window.every == *every && is_retained(seconds * MIN_RETAINED_WINDOWS),
        None => is_retained(seconds * RETAINED_WINDOWS),
    });
    let (_, unit, every) = size.ok_or_else(|| format!("the retention of {} is too short for the windows of these totals", input.name))?;
    let sql = if is_date { format!("SELECT {column}") } else { format!("SELECT date_trunc('{unit}', {column})") };
    match query_of(&sql, planner).and_then(|mut query| plain_select(&mut query)?.projection.pop()) {
        Some(SelectItem::UnnamedExpr(start)) => Ok((start, every)),
        _ => Err(format!("the time column of {} cannot be read", input.name)),
    }
}

/// The name of an input column in a `FROM` clause. `RENAME COLUMN` leaves subqueries there that only rename, and any other gives `None`.
fn visible_name(from: &mut [TableWithJoins], column: &str) -> Option<String> {
    let select = match &mut from.first_mut()?.relation {
        TableFactor::Table { alias, .. } | TableFactor::Derived { alias, .. }
            if alias.as_ref().is_some_and(|alias| !alias.columns.is_empty()) =>
        {
            return None;
        }
        TableFactor::Table { .. } => return Some(column.to_owned()),
        TableFactor::Derived { subquery, .. } => plain_select(subquery)?,
        _ => return None,
    };
    let (inner, mut found) = (visible_name(&mut select.from, column)?, None);
    for item in &select.projection {
        let (name, alias) = match item {
            SelectItem::UnnamedExpr(Expr::Identifier(name)) => (name, name),
            SelectItem::ExprWithAlias { expr: Expr::Identifier(name), alias } => (name, alias),
            _ => return None,
        };
        found = found.or_else(|| (name.value == inner).then(|| alias.value.clone()));
    }
    found.filter(|_| matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty()))
}
