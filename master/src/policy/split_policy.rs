//! Split and merge policy: proposes splits of large or hot tablets, and merges of small, idle neighbours.

use super::placement::candidates;
use super::{Now, Proposal, SoftState};
use crate::entry::WHY_LOAD;
use crate::state::{ClusterState, Tablet};
use common::ids::{TableId, TabletId};
use protocol::config::MasterConfig;
use protocol::rpc::master::{Procedure, TabletReport};
use std::collections::BTreeMap;
use std::time::Duration;

/// A tablet is not split for this long after its assignment, because its load and size are not yet known.
const MIN_SPLIT_AGE: Duration = Duration::from_secs(30);
/// Neighbours are merged only if neither was split or moved for this long.
const MIN_MERGE_AGE: Duration = Duration::from_secs(600);
/// A tablet is not split or merged for this long after one of its procedures failed.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(300);
/// A merged tablet must be smaller than the split threshold of a table's first tablet, divided by this.
const MERGE_SIZE_DIVISOR: u64 = 4;

/// Tablets above the bounds.
pub(super) fn splits(state: &ClusterState, soft_state: &SoftState, policy: &MasterConfig, now: Now) -> Vec<Proposal> {
    let counts: BTreeMap<TableId, u64> = soft_state.index.table_sizes().collect();
    // Halves of a hot tablet help only where they can lie apart.
    let apart = candidates(state, soft_state).len() > 1;
    let mut out = Vec::new();
    for (id, tablet) in state.tablets.iter().filter(|(_, t)| is_settled(t, now, MIN_SPLIT_AGE)) {
        let Some(report) = soft_state.report_on(*id, tablet).filter(|_| !failed_recently(state, *id, now)) else { continue };
        let threshold = split_bytes(state, tablet.table, counts.get(&tablet.table).copied().unwrap_or(1), policy);
        let large = threshold.is_some_and(|threshold| report.bytes > threshold);
        let hot = apart && report.load.rows() > policy.split_rows_per_second;
        if large || hot {
            out.push((Procedure::Split { tablet: *id, at: None }, if hot { WHY_LOAD } else { "size" }));
        }
    }
    out
}

/// The split threshold of a table with so many tablets.
fn split_bytes(state: &ClusterState, table: TableId, tablets: u64, policy: &MasterConfig) -> Option<u64> {
    Some(storage::procedures::split_bytes(state.tables.get(&table)?, tablets, policy.split_bytes))
}

fn is_settled(tablet: &Tablet, now: Now, since: Duration) -> bool {
    tablet.open && tablet.procedure.is_none() && now.has_waited(tablet.assigned_at, since)
}

fn failed_recently(state: &ClusterState, tablet: TabletId, now: Now) -> bool {
    let failed = state.past.iter().filter(|p| p.error.is_some() && !now.has_waited(p.ended_at, FAILURE_COOLDOWN));
    failed.flat_map(|p| p.was.tablets()).any(|t| t == tablet)
}

/// Neighbours that are small together and see no load; each tablet in one pair at most. A table keeps as many tablets as
/// it was created with: whoever cut it knew why.
pub(super) fn merges(state: &ClusterState, soft_state: &SoftState, policy: &MasterConfig, now: Now) -> Vec<Proposal> {
    let created_with = |table: TableId| state.tables.get(&table).map_or(0, |t| t.spec.initial_tablets() as u64);
    let sizes = soft_state.index.table_sizes().map(|(table, count)| (table, count.saturating_sub(created_with(table))));
    let mut spare: BTreeMap<TableId, u64> = sizes.filter(|(table, spare)| *spare > 0 && state.owner_of(*table).is_none()).collect();
    let of_tables = spare.keys().flat_map(|table| soft_state.index.of_table(*table));
    let mut by_key: Vec<_> = of_tables.map(|(id, t)| (t.table, &t.range.start, id, t)).collect();
    by_key.sort_unstable_by(|a, b| (a.0, a.1).cmp(&(b.0, b.1)));
    let mut out: Vec<Proposal> = Vec::new();
    let mut at = 0;
    while at + 1 < by_key.len() {
        let ((table, _, lower, a), (other, _, upper, b)) = (by_key[at], by_key[at + 1]);
        let spare = spare.entry(table).or_default();
        let small =
            small_and_cold(soft_state, (lower, a), (upper, b), split_bytes(state, table, 1, policy).unwrap_or(0) / MERGE_SIZE_DIVISOR);
        let rest = is_settled(a, now, MIN_MERGE_AGE)
            && is_settled(b, now, MIN_MERGE_AGE)
            && !failed_recently(state, lower, now)
            && !failed_recently(state, upper, now);
        if table == other && *spare > 0 && rest && small {
            *spare -= 1;
            out.push((Procedure::Merge { tablets: [lower, upper] }, "cold"));
            at += 1;
        }
        at += 1;
    }
    out
}

fn small_and_cold(soft_state: &SoftState, a: (TabletId, &Tablet), b: (TabletId, &Tablet), most: u64) -> bool {
    let cold = |t: &TabletReport| t.load.rows() == 0;
    match (soft_state.report_on(a.0, a.1), soft_state.report_on(b.0, b.1)) {
        (Some(a), Some(b)) => cold(a) && cold(b) && a.bytes + b.bytes < most,
        _ => false,
    }
}
