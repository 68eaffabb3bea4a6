//! Eager aggregation: splits an aggregate over the join of a stream into a partial aggregate below the join and a final one above it.
//!
//! ```sql
//! select section, count(*) from hits join pages using (page) group by 1
//! -- becomes
//! select section, sum(n) from (select page, count(*) as n from hits group by 1) join pages using (page) group by 1
//! ```
//!
//! A changed page then reads its stored groups in place of its hits. The partial aggregate also sees the rows that the join drops, so
//! nothing in it may fail.

use super::build::{bare, columns, project_as};
use common::schema::Table;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, JoinType, ScalarValue};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, AggregateUDF, Expr, ExprSchemable, Join, LogicalPlan, Operator, cast, ident, lit, when};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

/// The digits of an `int64`. A sum has 38, so fewer than 2^63 such values cannot overflow it.
const MAX_SUMMAND_DIGITS: u8 = 19;
/// `date_trunc` accepts every timestamp with these units.
const FIXED_UNITS: [&str; 4] = ["second", "minute", "hour", "day"];
/// With these units it fails outside the calendar's range.
const CALENDAR_UNITS: [&str; 4] = ["week", "month", "quarter", "year"];
/// The prefixes of the partial aggregate's column names.
const GROUP: &str = "__group";
const PARTIAL: &str = "__partial";

/// A table with an event time or a retention. It is assumed to be larger than the tables that it joins.
#[derive(Debug)]
pub(crate) struct Stream {
    /// `dataset.name`.
    pub table: String,
    /// The parts of the row key, without a salt.
    pub key: Vec<String>,
    pub time_column: Option<String>,
}

impl Stream {
    pub fn of(table: &Table) -> Option<Self> {
        (table.time_column.is_some() || table.max_age().is_some()).then(|| Self {
            table: table.name.clone(),
            key: table.spec.unsalted_key().map(|part| part.name.clone()).collect(),
            time_column: table.time_column.clone(),
        })
    }

    /// Whether groups by these columns are worth storing. The row key finds those of its first part, and others have about one row.
    fn has_large_groups(&self, grouped: &[&String]) -> bool {
        let is_grouped = |column: &String| grouped.contains(&column);
        self.key.first().is_some_and(|first| !is_grouped(first))
            && !self.time_column.as_ref().is_some_and(is_grouped)
            && self.key.iter().any(|part| !is_grouped(part) && Some(part) != self.time_column.as_ref())
    }
}

pub(super) fn rewrite(node: LogicalPlan, streams: &[Stream], session: &SessionState) -> Transformed<LogicalPlan> {
    let LogicalPlan::Aggregate(aggregate) = &node else { return Transformed::no(node) };
    match [true, false].into_iter().find_map(|is_left| split(aggregate, is_left, streams, session)) {
        Some(plan) => Transformed::yes(plan),
        None => Transformed::no(node),
    }
}

/// The plan with a partial aggregate of one side of the join. `None` if the rewrite does not apply to that side.
fn split(aggregate: &Aggregate, is_left: bool, streams: &[Stream], session: &SessionState) -> Option<LogicalPlan> {
    let exprs = aggregate.group_expr.iter().chain(&aggregate.aggr_expr).map(bare).collect();
    let (LogicalPlan::Join(join), mut groups) = inlined(&aggregate.input, exprs, false)? else { return None };
    let calls = groups.split_off(aggregate.group_expr.len());
    let (side, other, outer) = if is_left { (&join.left, &join.right, JoinType::Left) } else { (&join.right, &join.left, JoinType::Right) };
    let is_equi_join = [JoinType::Inner, outer].contains(&join.join_type) && !join.on.is_empty() && join.filter.is_none();
    if !is_equi_join || !is_dimension(other, streams) {
        return None;
    }
    let mut partial = Partial { schema: side.schema(), session, groups: Vec::new(), calls: Vec::new() };
    let mut on = join.on.clone();
    for (left, right) in &mut on {
        let key = if is_left { left } else { right };
        *key = partial.group(bare(key))?;
    }
    let key_count = partial.groups.len();
    let groups = groups.into_iter().map(|group| partial.final_group(group)).collect::<Option<Vec<_>>>()?;
    let calls = calls.into_iter().map(|call| partial.final_call(call)).collect::<Option<Vec<_>>>()?;
    if !is_worthwhile(side, &partial.groups, key_count, streams) {
        return None;
    }
    let below = Aggregate::try_new(side.clone(), numbered(partial.groups, GROUP), numbered(partial.calls, PARTIAL)).ok()?;
    let below = Arc::new(LogicalPlan::Aggregate(below));
    let (left, right) = if is_left { (below, other.clone()) } else { (other.clone(), below) };
    let joined = Join::try_new(left, right, on, None, join.join_type, join.join_constraint, join.null_equality, join.null_aware).ok()?;
    merge(LogicalPlan::Join(joined), groups, calls, aggregate)
}

/// The final aggregate, and a projection with the schema of `original`.
fn merge(joined: LogicalPlan, groups: Vec<Expr>, calls: Vec<Expr>, original: &Aggregate) -> Option<LogicalPlan> {
    let above = Aggregate::try_new(Arc::new(joined), numbered(groups, "__key"), numbered(calls, "__total")).ok()?;
    let above = LogicalPlan::Aggregate(above);
    let restore = |(at, value): (usize, Expr)| {
        let (found, wanted) = (above.schema().field(at), original.schema.field(at));
        if found.data_type() != wanted.data_type() {
            // Only the sum of integers is wider.
            let casts = sql_dialect::functions_of_type(wanted.data_type());
            return casts.iter().find(|function| function.name() == "checked_cast<Int64>").map(|function| function.call(vec![value]));
        }
        if found.is_nullable() && !wanted.is_nullable() {
            // A count of no groups is 0. The date of a time that is never null only needs its nullability back.
            let zero = ScalarValue::new_zero(wanted.data_type()).ok()?;
            return when(value.clone().is_not_null(), value).otherwise(lit(zero)).ok();
        }
        Some(value)
    };
    let values = columns(&above).into_iter().enumerate().map(restore).collect::<Option<Vec<_>>>()?;
    project_as(above, values, &original.schema).ok()
}

fn numbered(exprs: Vec<Expr>, prefix: &str) -> Vec<Expr> {
    exprs.into_iter().enumerate().map(|(at, expr)| expr.alias(format!("{prefix}_{at}"))).collect()
}

/// Adds an expression unless the list has it, and returns the column that it gets from [`numbered`].
fn intern(exprs: &mut Vec<Expr>, expr: Expr, prefix: &str) -> Expr {
    let at = exprs.iter().position(|known| *known == expr).unwrap_or(exprs.len());
    if at == exprs.len() {
        exprs.push(expr);
    }
    ident(format!("{prefix}_{at}"))
}

/// The partial aggregate. Its first groups are the join keys.
struct Partial<'a> {
    /// That of the stream's side.
    schema: &'a DFSchema,
    session: &'a SessionState,
    groups: Vec<Expr>,
    calls: Vec<Expr>,
}

impl Partial<'_> {
    fn group(&mut self, value: Expr) -> Option<Expr> {
        let is_possible = cannot_fail(&value, self.schema) && value.get_type(self.schema).is_ok_and(|ty| is_plain(&ty));
        is_possible.then(|| intern(&mut self.groups, value, GROUP))
    }

    /// The key of the final aggregate that stands for an original one.
    fn final_group(&mut self, mut group: Expr) -> Option<Expr> {
        if matches!(group, Expr::GroupingSet(_)) {
            return None;
        }
        if !group.column_refs().iter().any(|column| self.schema.has_column(column)) {
            return Some(group);
        }
        // A date or a month can be out of range, so it is computed above the join, from the start of the day.
        let time = match &mut group {
            Expr::Cast(date) if *date.field.data_type() == DataType::Date32 => Some(date.expr.as_mut()),
            Expr::ScalarFunction(call) if call.name() == "date_trunc" && has_unit(&call.args, &CALENDAR_UNITS) => call.args.last_mut(),
            _ => None,
        };
        let Some(time) = time.filter(|time| is_timestamp(time, self.schema)) else { return self.group(group) };
        let day = self.session.scalar_functions().get("date_trunc")?.call(vec![lit("day"), time.clone()]);
        *time = self.group(day)?;
        Some(group)
    }

    /// The call of the final aggregate that merges the partial results of an original one.
    fn final_call(&mut self, call: Expr) -> Option<Expr> {
        let Expr::AggregateFunction(mut call) = call else { return None };
        let params = &call.params;
        let [value] = params.args.as_slice() else { return None };
        let is_safe = [value].into_iter().chain(params.filter.as_deref()).all(|expr| cannot_fail(expr, self.schema));
        if !is_safe || params.distinct || !params.order_by.is_empty() {
            return None;
        }
        let sum: &Arc<AggregateUDF> = self.session.aggregate_functions().get("sum")?;
        let (value, is_sum) = (value.clone(), call.func == *sum);
        let function = match (call.func.name(), value.get_type(self.schema).ok()?) {
            ("count", _) => sum.clone(),
            ("min" | "max", ty) if is_plain(&ty) => call.func.clone(),
            (_, DataType::Decimal128(digits, _)) if is_sum && digits <= MAX_SUMMAND_DIGITS => sum.clone(),
            (_, DataType::Int64) if is_sum => {
                // A partial sum may exceed 64 bits, although the total does not.
                call.params.args = vec![cast(value, DataType::Decimal128(MAX_SUMMAND_DIGITS, 0))];
                sum.clone()
            }
            _ => return None,
        };
        let partial = intern(&mut self.calls, Expr::AggregateFunction(call), PARTIAL);
        Some(Expr::AggregateFunction(AggregateFunction::new_udf(function, vec![partial], false, None, Vec::new(), None)))
    }
}

/// The node below some projections, and `exprs` on its columns.
fn inlined(mut plan: &LogicalPlan, mut exprs: Vec<Expr>, skips_filters: bool) -> Option<(&LogicalPlan, Vec<Expr>)> {
    loop {
        let (input, values): (&LogicalPlan, Vec<Expr>) = match plan {
            LogicalPlan::Projection(projection) => (projection.input.as_ref(), projection.expr.iter().map(bare).collect()),
            LogicalPlan::SubqueryAlias(alias) => (alias.input.as_ref(), columns(&alias.input)),
            LogicalPlan::Filter(filter) if skips_filters => (filter.input.as_ref(), columns(&filter.input)),
            _ => return Some((plan, exprs)),
        };
        let inline = |expr: Expr| {
            let replaced = expr.transform_up(|part| match part {
                Expr::Column(column) => Ok(Transformed::yes(values[plan.schema().index_of_column(&column)?].clone())),
                other => Ok(Transformed::no(other)),
            });
            Some(replaced.ok()?.data)
        };
        exprs = exprs.into_iter().map(inline).collect::<Option<_>>()?;
        plan = input;
    }
}

/// The table that a node scans, as `dataset.name`. A table function has no dataset.
fn table_of(node: &LogicalPlan) -> Option<String> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    Some(format!("{}.{}", scan.table_name.schema()?, scan.table_name.table()))
}

fn stream_of<'s>(node: &LogicalPlan, streams: &'s [Stream]) -> Option<&'s Stream> {
    let table = table_of(node)?;
    streams.iter().find(|stream| stream.table == table)
}

/// Whether a plan can change, and reads no stream.
fn is_dimension(plan: &LogicalPlan, streams: &[Stream]) -> bool {
    matches!(plan.exists(|node| Ok(table_of(node).is_some())), Ok(true))
        && matches!(plan.exists(|node| Ok(stream_of(node, streams).is_some())), Ok(false))
}

/// Whether `side` is a stream that has large groups. The first `key_count` groups are join keys, and must be columns of its table.
fn is_worthwhile(side: &LogicalPlan, groups: &[Expr], key_count: usize, streams: &[Stream]) -> bool {
    let Some((source, groups)) = inlined(side, groups.to_vec(), true) else { return false };
    let grouped: Vec<&String> = groups.iter().filter_map(column_of).collect();
    groups[..key_count].iter().all(|key| column_of(key).is_some())
        && stream_of(source, streams).is_some_and(|stream| stream.has_large_groups(&grouped))
}

/// The name of the column that an expression repeats, perhaps in another type.
fn column_of(expr: &Expr) -> Option<&String> {
    match expr {
        Expr::Cast(converted) if *converted.field.data_type() != DataType::Date32 => column_of(&converted.expr),
        other => other.try_as_col().map(|column| &column.name),
    }
}

/// Whether equal values of a type have equal bytes.
fn is_plain(ty: &DataType) -> bool {
    use DataType::{Binary, Boolean, Date32, Decimal128, FixedSizeBinary, Timestamp};
    ty.is_integer() || ty.is_string() || matches!(ty, Binary | Boolean | Date32 | Decimal128(..) | FixedSizeBinary(_) | Timestamp(..))
}

fn is_timestamp(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(expr.get_type(schema), Ok(DataType::Timestamp(TimeUnit::Microsecond, None)))
}

/// Whether the arguments of `date_trunc` are one of these units and a value, without a time zone.
fn has_unit(args: &[Expr], units: &[&str]) -> bool {
    let [Expr::Literal(unit, _), _] = args else { return false };
    unit.try_as_str().flatten().is_some_and(|unit| units.iter().any(|known| known.eq_ignore_ascii_case(unit)))
}

/// Whether an expression has a value for every possible row of `schema`, and reads no other column.
fn cannot_fail(expr: &Expr, schema: &DFSchema) -> bool {
    use DataType::{Int16, Int32, Int64};
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    let is_safe = |part: &Expr| match part {
        Expr::Column(column) => schema.has_column(column),
        Expr::Literal(..) | Expr::Not(_) | Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::InList(_) | Expr::Case(_) => true,
        Expr::BinaryExpr(test) => matches!(test.op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom),
        Expr::Cast(widened) => {
            matches!((widened.expr.get_type(schema), widened.field.data_type()), (Ok(Int16), Int32) | (Ok(Int16 | Int32), Int64))
        }
        Expr::ScalarFunction(call) if call.name() == "date_trunc" => {
            has_unit(&call.args, &FIXED_UNITS) && is_timestamp(&call.args[1], schema)
        }
        Expr::ScalarFunction(call) => call.name() == "exact_name",
        _ => false,
    };
    matches!(expr.exists(|part| Ok(!is_safe(part))), Ok(false))
}
