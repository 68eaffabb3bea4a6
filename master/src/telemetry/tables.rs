//! The list of tables with the totals of their tablets: search, order and paging.

use crate::state::{ClusterState, Tablet};
use common::ids::{TableId, TabletId};
use protocol::rpc::master::Load;
use protocol::rpc::master::telemetry::{TableOrder, TableQuery, TableSummary, TabletStorage, TelemetryReply};
use std::collections::BTreeMap;

/// The numbers that a tablet's owner reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TabletUsage {
    /// Bytes in SSTables and memtables.
    pub(crate) bytes: u64,
    /// Rows per second.
    pub(crate) load: Load,
    /// The LSM tree.
    pub(crate) storage: TabletStorage,
}

/// Answers `query` in one pass over the tables and one over the tablets. `usage` is called once per tablet of a matching table.
pub(crate) fn list_tables(state: &ClusterState, query: &TableQuery, usage: impl Fn(TabletId, &Tablet) -> TabletUsage) -> TelemetryReply {
    let search = query.search.to_lowercase();
    let mut found: BTreeMap<TableId, TableSummary> = state
        .tables
        .values()
        .filter(|table| query.table.is_none_or(|id| id == table.id) && query.kind.is_none_or(|kind| kind == table.kind))
        .filter(|table| search.is_empty() || table.name.to_lowercase().contains(&search))
        .map(|table| (table.id, TableSummary { table: table.id, name: table.name.clone(), ..TableSummary::default() }))
        .collect();
    for (id, tablet) in &state.tablets {
        if let Some(summary) = found.get_mut(&tablet.table) {
            add(summary, tablet, usage(*id, tablet));
        }
    }
    let mut tables: Vec<TableSummary> = found.into_values().collect();
    tables.sort_unstable_by(|a, b| rank(b, query.order).cmp(&rank(a, query.order)).then_with(|| a.name.cmp(&b.name)));
    let total = tables.len() as u64;
    TelemetryReply::Tables { total, tables: tables.into_iter().skip(query.offset as usize).take(query.limit as usize).collect() }
}

fn add(summary: &mut TableSummary, tablet: &Tablet, usage: TabletUsage) {
    summary.tablets += 1;
    summary.unavailable_tablets += u64::from(!tablet.open && tablet.procedure.is_none());
    summary.bytes = summary.bytes.saturating_add(usage.bytes);
    summary.reads = summary.reads.saturating_add(usage.load.reads);
    summary.writes = summary.writes.saturating_add(usage.load.writes);
    summary.sstables = summary.sstables.saturating_add(usage.storage.sstables);
    summary.compaction_debt_bytes = summary.compaction_debt_bytes.saturating_add(usage.storage.compaction_debt_bytes);
}

/// Tables with a higher rank come first.
fn rank(summary: &TableSummary, order: TableOrder) -> u64 {
    match order {
        TableOrder::Name => 0,
        TableOrder::Bytes => summary.bytes,
        TableOrder::Reads => summary.reads,
        TableOrder::Writes => summary.writes,
        TableOrder::Tablets => summary.tablets,
        TableOrder::Unavailable => summary.unavailable_tablets,
        TableOrder::Debt => summary.compaction_debt_bytes,
    }
}
