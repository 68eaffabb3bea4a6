//! Top-N pushdown: gives the scan below `ORDER BY column … LIMIT n` a hint, with which tablets drop the rows that cannot win.
//!
//! ```sql
//! select name from orders order by total desc limit 10  -- on a large table: order by total desc, id
//! ```
//!
//! Which rows of a tie a sort keeps depends on the rows that it sees, and on their order. A scan therefore gets the hint only if no tie
//! shows in the result. On a [large table](LargeTables), the row key is added to the sort to break ties, and the scan is unordered.

use super::{LargeTables, TabletTable};
use common::predicate::TopN;
use common::schema::KeyPart;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, SubqueryAlias, TableScan, TableScanBuilder};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The plan with top-N hints in its scans. Residual filters must be in place, because a hint must not pass a filter.
pub(crate) fn push_top_n(plan: LogicalPlan, large: &LargeTables) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up(|node| {
        if let LogicalPlan::Sort(sort) = &node
            && let Some(pushdown) = Pushdown::of(sort, large)
        {
            return pushdown.apply(sort).map(Transformed::yes);
        }
        Ok(Transformed::no(node))
    });
    Ok(rewritten?.data)
}

/// The rewrite of one sort.
struct Pushdown {
    /// The scanned table, with the hint.
    source: TabletTable,
    /// The key parts that are added to the sort.
    tie_breakers: Vec<KeyPart>,
}

impl Pushdown {
    fn of(sort: &Sort, large: &LargeTables) -> Option<Self> {
        let limit = u32::try_from(sort.fetch?).ok().filter(|limit| (1..=TopN::MAX_LIMIT).contains(limit))?;
        let (scan, first) = (scan_below(&sort.input)?, sort.expr.first()?);
        let mut source = TabletTable::behind(&scan.source).filter(|source| source.grouping.is_none() && source.restriction().is_none())?;
        let column = stored_name(&sort.input, position_in(&sort.input, &first.expr)?)?;
        // In key order, such a scan needs no sort and ends after the limit.
        let leading = source.table.key.first()?;
        if leading.name == column && leading.codec.descending != first.asc {
            return None;
        }
        let (tie_breakers, is_large) = (tie_breakers(sort, &source)?, large.contains(scan));
        if !is_large && !tie_breakers.is_empty() {
            return None;
        }
        source.usage.any_order |= is_large;
        source.top_n = Some(TopN { column: column.to_owned(), descending: !first.asc, nulls_first: first.nulls_first, limit });
        Some(Self { source, tie_breakers })
    }

    fn apply(&self, sort: &Sort) -> Result<LogicalPlan> {
        let input = LogicalPlan::clone(&sort.input).transform_up(|node| self.rewrite(node).map(Transformed::yes))?.data;
        let mut expr = sort.expr.clone();
        for (column, part) in self.added_columns(&input).into_iter().zip(&self.tie_breakers) {
            // Nulls sort last in a key, so a descending part has them first.
            expr.push(column.sort(!part.codec.descending, part.codec.descending));
        }
        let sorted = LogicalPlan::Sort(Sort { expr, input: Arc::new(input), fetch: sort.fetch });
        if self.tie_breakers.is_empty() {
            return Ok(sorted);
        }
        let columns = sort.input.schema().columns().into_iter().map(Expr::Column).collect();
        Projection::try_new(columns, Arc::new(sorted)).map(LogicalPlan::Projection)
    }

    /// An operator below the sort, with the tie breakers as its last columns. Its input has them already.
    fn rewrite(&self, node: LogicalPlan) -> Result<LogicalPlan> {
        match node {
            LogicalPlan::TableScan(scan) => self.rewrite_scan(scan),
            LogicalPlan::Projection(Projection { mut expr, input, .. }) if !self.tie_breakers.is_empty() => {
                expr.extend(self.added_columns(&input));
                Projection::try_new(expr, input).map(LogicalPlan::Projection)
            }
            LogicalPlan::SubqueryAlias(SubqueryAlias { input, alias, .. }) if !self.tie_breakers.is_empty() => {
                SubqueryAlias::try_new(input, alias).map(LogicalPlan::SubqueryAlias)
            }
            other => Ok(other),
        }
    }

    fn rewrite_scan(&self, scan: TableScan) -> Result<LogicalPlan> {
        let mut source = self.source.clone();
        let mut projection: BTreeSet<usize> = match &scan.projection {
            Some(indices) => indices.iter().copied().collect(),
            None => (0..source.schema.fields().len()).collect(),
        };
        let mut columns: Vec<Expr> = scan.projected_schema.columns().into_iter().map(Expr::Column).collect();
        for (at, part) in self.tie_breakers.iter().enumerate() {
            if projection.insert(source.schema.index_of(&part.name)?) {
                source.tie_breakers.push(part.name.clone());
            }
            let column = Column::new(Some(scan.table_name.clone()), part.name.clone());
            columns.push(Expr::Column(column).alias(format!("tie breaker {at}")));
        }
        let scan = TableScan { source: provider_as_source(Arc::new(source)), ..scan };
        if self.tie_breakers.is_empty() {
            return Ok(LogicalPlan::TableScan(scan));
        }
        let wider = TableScanBuilder::from(scan).with_projection(Some(projection.into_iter().collect())).build()?;
        Projection::try_new(columns, Arc::new(LogicalPlan::TableScan(wider))).map(LogicalPlan::Projection)
    }

    /// The tie breakers among the columns of a [rewritten](Self::rewrite) operator.
    fn added_columns(&self, node: &LogicalPlan) -> Vec<Expr> {
        let first = node.schema().fields().len() - self.tie_breakers.len();
        node.schema().columns().into_iter().skip(first).map(Expr::Column).collect()
    }
}

/// The key parts that a sort lacks to tell all rows apart. It lacks none if it sorts by all its columns. `None` if SQL cannot sort by one.
fn tie_breakers(sort: &Sort, source: &TabletTable) -> Option<Vec<KeyPart>> {
    let positions: BTreeSet<usize> = sort.expr.iter().filter_map(|key| position_in(&sort.input, &key.expr)).collect();
    if positions.len() == sort.input.schema().fields().len() {
        return Some(Vec::new());
    }
    let sorted: Vec<&str> = positions.iter().filter_map(|position| stored_name(&sort.input, *position)).collect();
    let mut parts = source.table.key_schema().unsalted().to_vec();
    parts.retain(|part| !sorted.contains(&part.name.as_str()));
    let are_sortable = parts.iter().all(|part| !part.hidden && part.codec.ty.is_comparable() && source.schema.index_of(&part.name).is_ok());
    are_sortable.then_some(parts)
}

/// The scan below operators that return one row for each input row.
fn scan_below(node: &LogicalPlan) -> Option<&TableScan> {
    match node {
        LogicalPlan::TableScan(scan) if scan.fetch.is_none() => Some(scan),
        LogicalPlan::Projection(projection) => scan_below(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => scan_below(&alias.input),
        _ => None,
    }
}

/// The column of [that scan](scan_below) that `node` returns unchanged at `position`.
fn stored_name(node: &LogicalPlan, position: usize) -> Option<&str> {
    match node {
        LogicalPlan::TableScan(scan) => Some(scan.projected_schema.field(position).name().as_str()),
        LogicalPlan::Projection(projection) => stored_name(&projection.input, position_in(&projection.input, &projection.expr[position])?),
        LogicalPlan::SubqueryAlias(alias) => stored_name(&alias.input, position),
        _ => None,
    }
}

/// The position of `expr` among the columns of `input`, if it is one of them.
pub(super) fn position_in(input: &LogicalPlan, expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Alias(alias) => position_in(input, &alias.expr),
        Expr::Column(column) => input.schema().maybe_index_of_column(column),
        _ => None,
    }
}
