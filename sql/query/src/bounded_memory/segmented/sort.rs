//! Incremental sort: rows that are sorted by the first keys go in, and each group of them is sorted by the other keys.
//!
//! `ORDER BY user_id, at` over a table with the key `(user_id, at desc)` thus only reverses the rows of each user.

use super::{Expr, Kernel, Plan, is_cheap, is_plain_key};
use crate::exec::TabletScanExec;
use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{LexicographicalComparator, take_arrays};
use datafusion::common::Result;
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_plan::ExecutionPlanProperties;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::ops::Range;
use std::sync::Arc;

/// The operators whose declared order is relied on, if that of their input is. A shuffle, for one, is not among them.
const ORDERLY: [&str; 7] = [
    "BoundedWindowAggExec",
    "CooperativeExec",
    "FilterExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortPreservingMergeExec",
    "WindowAggExec",
];

#[derive(Debug)]
struct GroupSort {
    sorted: Vec<Expr>,
    others: Vec<PhysicalSortExpr>,
}

pub(super) fn kernel(node: &Plan) -> Option<Arc<dyn Kernel>> {
    let sort = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_none() && has_reliable_order(sort.input()))?;
    let (keys, input, schema) = (sort.expr().to_vec(), sort.input(), sort.input().schema());
    let is_sorted = |last: &usize| {
        is_plain_key(&keys[*last].expr, &schema)
            && input.equivalence_properties().ordering_satisfy(keys[..=*last].to_vec()).unwrap_or(false)
    };
    let (sorted, others) = keys.split_at((0..keys.len()).take_while(is_sorted).count());
    let is_comparable = |key: &PhysicalSortExpr| is_cheap(&key.expr) && key.expr.data_type(&schema).is_ok_and(|ty| !ty.is_nested());
    if sorted.is_empty() || others.is_empty() || !others.iter().all(is_comparable) {
        return None;
    }
    Some(Arc::new(GroupSort { sorted: sorted.iter().map(|key| key.expr.clone()).collect(), others: others.to_vec() }))
}

fn has_reliable_order(node: &Plan) -> bool {
    node.is::<TabletScanExec>()
        || node.is::<SortExec>()
        || (ORDERLY.contains(&node.name()) && node.children().into_iter().all(has_reliable_order))
}

impl Kernel for GroupSort {
    fn keys(&self) -> &[Expr] {
        &self.sorted
    }

    fn apply(&self, rows: &RecordBatch, groups: &[Range<usize>]) -> Result<Vec<ArrayRef>> {
        let keys = self.others.iter().map(|key| key.evaluate_to_sort_column(rows)).collect::<Result<Vec<_>>>()?;
        let comparator = LexicographicalComparator::try_new(&keys)?;
        let mut order: Vec<u32> = (0..rows.num_rows() as u32).collect();
        for group in groups {
            order[group.clone()].sort_by(|a, b| comparator.compare(*a as usize, *b as usize));
        }
        Ok(take_arrays(rows.columns(), &UInt32Array::from(order), None)?)
    }
}
