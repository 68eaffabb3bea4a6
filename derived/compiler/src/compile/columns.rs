//! Which columns of its inputs a definition reads: only changes of those count.

use crate::analysis::affected_rows::table_name;
use crate::analysis::lineage::Lineage;
use crate::artifact::Input;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use sql_dialect::plan_traversal::PlanNode;
use std::collections::{BTreeMap, BTreeSet};

/// Notes them, by the plan without columns that nothing reads. What a subquery reads for each row around it, that does not tell.
/// Pruning also drops columns that only an outer reference reads, so those of the whole plan's `lineage` are added.
pub(super) fn note(pruned: &LogicalPlan, lineage: &Lineage, inputs: &mut [Input]) {
    let mut read: BTreeMap<String, Option<BTreeSet<String>>> = BTreeMap::new();
    let walked = pruned.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let columns = scan.projection.as_ref().map(|_| scan.projected_schema.fields().iter().map(|f| f.name().clone()));
            let known = read.entry(table_name(scan)).or_insert_with(|| Some(BTreeSet::new()));
            *known = known.take().zip(columns).map(|(known, more)| known.into_iter().chain(more).collect());
        }
        Ok(TreeNodeRecursion::Continue)
    });
    for source in lineage.sources() {
        if let Some(Some(columns)) = read.get_mut(&source.table) {
            columns.insert(source.column.clone());
        }
    }
    for input in inputs {
        input.columns = read.remove(&input.name).flatten().filter(|_| walked.is_ok()).map(|columns| columns.into_iter().collect());
    }
}
