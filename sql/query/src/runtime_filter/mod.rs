//! Runtime filters: the build side of a hash join tells the tablet scans of its probe side which keys can match.
//!
//! A finished physical plan goes in. The same plan comes out, with channels from its joins to its scans. A channel links operators
//! of one process, so each task of a distributed stage installs its own filters after it has decoded its plan.
//!
//! - `collector` gathers the keys of a build side and publishes them.
//! - `pushdown` follows a join key down to the scans that produce it.

mod collector;
mod pushdown;

use crate::exec::Publisher;
use collector::{KeyCollectorExec, KeySource};
use common::predicate::KeySet;
use datafusion::common::{JoinType, NullEquality, Result};
use datafusion::config::ConfigOptions;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};
use sql_dialect::plan_traversal::TreeNode;
use std::sync::Arc;

type Plan = Arc<dyn ExecutionPlan>;

/// The most runtime filters of one plan.
const MAX_FILTERS: usize = 256;
/// Joins that lie deeper in a plan get no filter.
const MAX_DEPTH: usize = 128;

/// Adds runtime filters to a plan that this process will execute once. The plan keeps its topology.
/// It must not be optimized or distributed afterwards.
pub(crate) fn install(plan: Plan) -> Result<Plan> {
    if plan.exists(|node| Ok(node.is::<HashJoinExec>()))? { install_below(plan, &mut 0, 0) } else { Ok(plan) }
}

fn install_below(plan: Plan, installed: &mut usize, depth: usize) -> Result<Plan> {
    // A recursive query executes its joins many times, with different build sides.
    if depth > MAX_DEPTH || plan.is::<RecursiveQueryExec>() {
        return Ok(plan);
    }
    let mut children: Vec<Plan> = plan.children().into_iter().cloned().collect();
    let mut sources = Vec::new();
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        for (build, probe) in filter_keys(join) {
            let publisher = Publisher::new(*installed + 1);
            if *installed < MAX_FILTERS
                && let Some(filtered) = pushdown::subscribe(&children[1], probe, &publisher, depth)?
            {
                children[1] = filtered;
                sources.push(KeySource { key: build, nulls_match: join.null_equality() == NullEquality::NullEqualsNull, publisher });
                *installed += 1;
            }
        }
    }
    let mut children = children.into_iter().map(|child| install_below(child, installed, depth + 1)).collect::<Result<Vec<_>>>()?;
    if !sources.is_empty() {
        children[0] = Arc::new(KeyCollectorExec::new(children[0].clone(), sources));
    }
    replace_children_if_necessary(plan, children)
}

/// The keys that can be filtered: an expression of the build side, and the position of a column of the probe side.
fn filter_keys(join: &HashJoinExec) -> Vec<(Arc<dyn PhysicalExpr>, usize)> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, RightSemi};
    // The other joins return probe rows without a match. `NOT IN` depends on whether the probe side has a null, or any row.
    if join.null_aware || !matches!(join.join_type(), Inner | Left | LeftSemi | LeftAnti | LeftMark | RightSemi) {
        return Vec::new();
    }
    let (build, probe) = (join.left().schema(), join.right().schema());
    let keys = join.on().iter().filter_map(|(key, other)| {
        let (ty, column) = (key.data_type(&build).ok()?, other.downcast_ref::<Column>()?.index());
        (KeySet::supports(&ty) && ty == *probe.field(column).data_type() && !is_volatile(key)).then(|| (Arc::clone(key), column))
    });
    keys.collect()
}

/// The positions of the join keys that are plain columns of one type, on the build side and on the probe side.
fn key_columns(join: &HashJoinExec) -> Vec<(usize, usize)> {
    let (build, probe) = (join.left().schema(), join.right().schema());
    let columns = join.on().iter().filter_map(|(l, r)| Some((l.downcast_ref::<Column>()?.index(), r.downcast_ref::<Column>()?.index())));
    columns.filter(|(l, r)| build.field(*l).data_type() == probe.field(*r).data_type()).collect()
}

/// [`install`] as an optimizer rule, for `EXPLAIN`, which renders its plan while it optimizes it.
#[derive(Debug)]
pub(crate) struct InstallRuntimeFilters;

impl PhysicalOptimizerRule for InstallRuntimeFilters {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        install(plan)
    }

    fn name(&self) -> &str {
        "runtime_filters"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
