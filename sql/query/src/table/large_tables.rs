//! Finds the large tables that a query reads without key ranges.
//!
//! Their scans gain much from giving up key order: they need not interleave their sources, and run in parallel parts. The planner then
//! makes ties and float sums independent of that order. Other scans keep their plans.

use super::TabletTable;
use common::schema::Table;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use futures::future::join_all;
use sql_dialect::plan_traversal::PlanNode;
use std::sync::Arc;

/// The fewest rows of a large table.
const MIN_ROWS: u64 = 100_000;

/// The large tables of one plan.
#[derive(Debug, Default)]
pub(crate) struct LargeTables(Vec<Arc<Table>>);

impl LargeTables {
    /// Asks the tablets for their sizes. A table under an access restriction is never large, because its size must not shape the plan.
    pub(crate) async fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut candidates: Vec<TabletTable> = Vec::new();
        plan.apply_plans(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                candidates.extend(without_key_ranges(scan));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let counts: Vec<_> = candidates.iter().map(count).collect();
        let counts = join_all(counts).await;
        Ok(Self(candidates.into_iter().zip(counts).filter(|(_, rows)| *rows >= Some(MIN_ROWS)).map(|(source, _)| source.table).collect()))
    }

    /// Whether a scan reads one of them without key ranges.
    pub(super) fn contains(&self, scan: &TableScan) -> bool {
        without_key_ranges(scan).is_some_and(|source| self.0.iter().any(|table| table.id == source.table.id))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn without_key_ranges(scan: &TableScan) -> Option<TabletTable> {
    let source = TabletTable::behind(&scan.source)?;
    let has_ranges = !source.pushed(scan.filters.iter()).key_columns().1.is_empty();
    (!has_ranges && scan.fetch.is_none() && !source.table.is_metrics()).then_some(source)
}

async fn count(table: &TabletTable) -> Option<u64> {
    table.count(|_| true).await
}
