//! Physical plan templates: a cached statement with joins reuses its physical plan while the catalog and its tables' samples are the same.
//!
//! A template is never executed. Each execution gets a copy with new operator state, and with the table versions of its own session.

use super::{Plan, for_execution, plan_portably};
use crate::bounded_memory::Footprint;
use crate::distributed::Prepared;
use crate::exec::TabletScanExec;
use crate::shared_subplans::NewResults;
use crate::statistics::{Profiles, profiles_of};
use crate::table::TabletTable;
use cluster_client::TableSample;
use common::ids::TableId;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sql_dialect::plan_traversal::PlanNode;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// The operators whose `reset_state` gives a copy that shares no state. Those of scalar subqueries and recursive queries do not.
const RESETTABLE: [&str; 18] = [
    "AggregateExec",
    "BoundedWindowAggExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "CrossJoinExec",
    "FilterExec",
    "GlobalLimitExec",
    "HashJoinExec",
    "HidePropertiesExec",
    "InterleaveExec",
    "NestedLoopJoinExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortExec",
    "SortExec(TopK)",
    "SortPreservingMergeExec",
    "UnionExec",
    "WindowAggExec",
];
/// A deeper plan gets no template.
const MAX_DEPTH: usize = 128;

/// An optimized logical plan.
#[derive(Clone)]
pub(crate) struct Optimized {
    pub(crate) plan: LogicalPlan,
    /// Shared by all executions of a statement with the same arguments. `None` for a generic plan.
    pub(crate) template: Option<Arc<TemplateSlot>>,
}

/// The lock is held only to read or replace the template.
#[derive(Default)]
pub(crate) struct TemplateSlot(Mutex<Option<Arc<Template>>>);

struct Template {
    plan: Plan,
    /// It covers tablets, indexes and published versions.
    catalog_version: u64,
    /// The sample for each scan of the logical plan. A template keeps no rows alive.
    samples: Vec<Weak<TableSample>>,
}

impl Prepared for Optimized {
    fn physical_plan<'a>(&'a self, session: &'a SessionState) -> BoxFuture<'a, Result<Plan>> {
        Box::pin(async move {
            let slot = self.template.as_ref().filter(|_| Footprint::of(session.config()) == Footprint::Normal);
            let plan = match slot.zip(joined_scans(&self.plan)) {
                Some((slot, scans)) => self.through(slot, &scans, session).await?,
                None => plan_portably(&self.plan, session).await?,
            };
            for_execution(plan, session)
        })
    }
}

impl Optimized {
    async fn through(&self, slot: &TemplateSlot, scans: &[(TabletTable, TableScan)], session: &SessionState) -> Result<Plan> {
        let Some((profiles, (first, _))) = profiles_of(&self.plan).await?.zip(scans.first()) else {
            return plan_portably(&self.plan, session).await;
        };
        let catalog_version = first.cluster().catalog_version();
        let sample = |id| profiles.sample(id).as_ref().map_or_else(Weak::new, Arc::downgrade);
        let samples: Vec<_> = scans.iter().map(|(source, _)| sample(source.table.id)).collect();
        let cached = slot.0.lock().clone().filter(|template| {
            template.catalog_version == catalog_version && template.samples.iter().zip(&samples).all(|(then, now)| then.ptr_eq(now))
        });
        if let Some(template) = cached
            && let Some(plan) = template.instantiate(scans, &profiles).await?
        {
            return Ok(plan);
        }
        let plan = plan_portably(&self.plan, session).await?;
        let blank = copy(&plan, &|scan| scan.renewed(None), &mut NewResults::default(), 0);
        *slot.0.lock() = blank.map(|plan| Arc::new(Template { plan, catalog_version, samples }));
        Ok(plan)
    }
}

impl Template {
    async fn instantiate(&self, scans: &[(TabletTable, TableScan)], profiles: &Profiles) -> Result<Option<Plan>> {
        let mut versions: HashMap<TableId, _> = HashMap::new();
        for (source, scan) in scans {
            let Some(version) = source.read_again(scan).await? else { return Ok(None) };
            versions.insert(source.table.id, (source.cluster().clone(), version));
        }
        let bind = |scan: &TabletScanExec| {
            let (cluster, at) = versions.get(&scan.table_id())?.clone();
            Some(scan.renewed(profiles.sample(scan.table_id()))?.reading(cluster, at))
        };
        Ok(copy(&self.plan, &bind, &mut NewResults::default(), 0))
    }
}

/// The scans of a plan, if it has a join and reads only stored tables without restriction.
fn joined_scans(plan: &LogicalPlan) -> Option<Vec<(TabletTable, TableScan)>> {
    let (mut scans, mut has_join) = (Vec::new(), false);
    let visited = plan.apply_plans(|node| {
        has_join |= matches!(node, LogicalPlan::Join(_));
        if let LogicalPlan::TableScan(scan) = node {
            scans.push(TabletTable::behind(&scan.source).filter(|source| source.restriction().is_none()).zip(Some(scan.clone())));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    visited.ok().filter(|_| has_join).and_then(|_| scans.into_iter().collect())
}

/// A plan that shares no state with `plan`. `None` if one of its operators cannot be copied.
fn copy(plan: &Plan, bind: &dyn Fn(&TabletScanExec) -> Option<TabletScanExec>, results: &mut NewResults, depth: usize) -> Option<Plan> {
    if let Some(scan) = plan.downcast_ref::<TabletScanExec>() {
        return Some(Arc::new(bind(scan)?));
    }
    let children = plan.children().into_iter().map(|child| (depth < MAX_DEPTH).then(|| copy(child, bind, results, depth + 1))?);
    let copied = replace_children_if_necessary(Arc::clone(plan), children.collect::<Option<_>>()?).ok()?;
    if RESETTABLE.contains(&plan.name()) { copied.reset_state().ok() } else { results.assign(&copied) }
}
