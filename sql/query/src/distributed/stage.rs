//! Stages as the coordinator sees them: what each one runs, where, and the share of each task.

use super::Plan;
use super::placement::Placement;
use crate::exec::TabletScanExec;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{Result, internal_err};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties, SendableRecordBatchStream,
    displayable,
};
use datafusion_distributed::NetworkBoundaryExt;
use protocol::catalog::StageWorker;
use sql_dialect::plan_traversal::TreeNode;
use std::fmt;
use std::sync::Arc;

/// The part of a plan between network boundaries.
#[derive(Debug)]
pub(super) struct Stage {
    /// From 1. A stage reads only stages with lower numbers.
    pub number: usize,
    /// How its output reaches the next stage.
    pub exchange: &'static str,
    pub placement: Arc<Placement>,
    /// The task of the placement on which it runs alone. With `None` it runs on all of them.
    pub only_task: Option<usize>,
    /// See [`operators`].
    pub operators: Vec<String>,
}

impl Stage {
    /// The worker of each of its tasks.
    pub fn workers(&self) -> &[StageWorker] {
        match self.only_task {
            Some(task) => &self.placement.workers[task..=task],
            None => self.placement.workers.as_slice(),
        }
    }
}

/// One indented line for each operator in pre-order, down to the network boundaries.
pub(super) fn operators(plan: &Plan) -> Vec<String> {
    let (mut lines, mut pending) = (Vec::new(), vec![(plan, 0)]);
    while let Some((node, depth)) = pending.pop() {
        let indent = "  ".repeat(depth);
        if let Some(boundary) = node.as_network_boundary() {
            lines.push(format!("{indent}Stage {}", boundary.input_stage().num()));
        } else {
            lines.push(format!("{indent}{}", displayable(node.as_ref()).one_line().to_string().trim_end()));
            pending.extend(node.children().into_iter().rev().map(|child| (child, depth + 1)));
        }
    }
    lines
}

/// The properties of a plan's output on the other side of a network boundary, which knows no ordering and no constants.
pub(super) fn opaque_properties(plan: &Plan) -> Arc<PlanProperties> {
    let partitioning = Partitioning::UnknownPartitioning(plan.output_partitioning().partition_count());
    Arc::new(PlanProperties::new(EquivalenceProperties::new(plan.schema()), partitioning, plan.pipeline_behavior(), plan.boundedness()))
}

/// Marks the root of a stage in the coordinator's plan. It never runs: each worker gets the result of [`Self::task_plan`].
#[derive(Debug)]
pub(super) struct StageExec {
    pub stage: Arc<Stage>,
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl StageExec {
    pub fn new(stage: Arc<Stage>, input: Plan) -> Self {
        Self { stage, properties: opaque_properties(&input), input }
    }

    /// The marker at the head of a stage, which may lie below the operator that shuffles or broadcasts the output.
    pub fn at(head: &Plan) -> Result<&Self> {
        let below = || head.children().into_iter().find_map(|child| child.downcast_ref::<Self>());
        match head.downcast_ref::<Self>().or_else(below) {
            Some(marker) => Ok(marker),
            None => internal_err!("{} is not the head of a stage", head.name()),
        }
    }

    /// The plan of one task, whose scans read only that task's tablets. The inputs of the stage must have been sent already.
    pub fn task_plan(&self, task: usize) -> Result<Plan> {
        if self.stage.only_task.is_some() {
            return Ok(self.input.clone());
        }
        let specialized = self.input.clone().transform_up(|node| {
            let Some(scan) = node.downcast_ref::<TabletScanExec>() else { return Ok(Transformed::no(node)) };
            let tasks = self.stage.placement.assign(&scan.owners());
            let share: Plan = Arc::new(scan.share(|partition| tasks[partition] == task));
            Ok(Transformed::yes(share))
        });
        Ok(specialized?.data)
    }
}

impl DisplayAs for StageExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "StageExec: {}", self.stage.number)
    }
}

impl ExecutionPlan for StageExec {
    fn name(&self) -> &str {
        "StageExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let [input] = children.as_slice() else { return internal_err!("a stage has one root") };
        Ok(Arc::new(Self::new(self.stage.clone(), input.clone())))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        internal_err!("stage {} runs only on stage workers", self.stage.number)
    }
}
