//! A plan leaf for the rest of a partition that is already running.

use super::spool::Batches;
use super::{Expr, Plan};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, SendableRecordBatchStream};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;

pub(super) struct RestExec {
    properties: Arc<PlanProperties>,
    /// The lock is held only to take the stream.
    batches: Mutex<Option<Batches>>,
}

impl RestExec {
    /// A node with the properties of `input`. It can be executed once.
    pub(super) fn plan(input: &Plan, batches: Batches) -> Plan {
        Arc::new(Self { properties: input.properties().clone(), batches: Mutex::new(Some(batches)) })
    }

    /// A node with one partition, of which nothing else is known.
    pub(super) fn unordered(schema: SchemaRef, batches: Batches) -> Plan {
        Self::plan(&(Arc::new(EmptyExec::new(schema)) as Plan), batches)
    }
}

impl fmt::Debug for RestExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for RestExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for RestExec {
    fn name(&self) -> &str {
        "RestExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Expr) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = self.batches.lock().take().ok_or_else(|| internal_datafusion_err!("the rest of a partition was read twice"))?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
