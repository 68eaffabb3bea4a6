//! The plan node that executes one step of a distributed run, and the codec that sends it to the stage workers.

use super::entry::{self, Batches};
use super::job::{Job, Slot};
use super::sorted::SortedEntries;
use super::state::{self, StateQuery};
use super::stored_rows::StoredScan;
use super::{output_rows, partition, unique};
use cluster_client::Cluster;
use common::Error;
use common::time::Micros;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, SendableRecordBatchStream};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use futures::{StreamExt, TryStreamExt};
use query::distributed::task_of;
use query::from_datafusion;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// Starts an encoded node, to tell it from the nodes of other codecs.
const MAGIC: &[u8] = b"stele-run";

/// One step of a distributed run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Encodes the result of the query over these windows. It has one input.
    Encode(Option<(Micros, Micros)>),
    /// Reads stored rows. It has no input.
    Read {
        /// What all tasks read together.
        scan: StoredScan,
        /// The number of partitions of each task.
        partitions: usize,
    },
    /// Compares and stages. Its inputs are partitioned by route, all in the same way.
    Delta,
    /// Checks uniqueness. Its input is partitioned by route.
    Check,
    /// Encodes the result of a state query. It has one input.
    EncodeState(StateQuery),
    /// Reads the stored state. It has no input.
    ReadState {
        /// The number of partitions of each task.
        partitions: usize,
    },
    /// As [`Self::Delta`], for the state.
    StateDelta,
}

/// Executes a [`Step`], partition by partition. It returns shuffle entries.
pub struct RunOperatorExec {
    cluster: Arc<Cluster>,
    job: Arc<Job>,
    step: Step,
    inputs: Vec<Arc<dyn ExecutionPlan>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl RunOperatorExec {
    /// A node that executes `step` over `inputs`.
    pub fn plan(cluster: &Arc<Cluster>, job: &Arc<Job>, step: Step, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Arc<dyn ExecutionPlan> {
        let partitions = match &step {
            Step::Read { partitions, .. } | Step::ReadState { partitions } => *partitions,
            _ => inputs.first().map_or(0, partitions_of),
        };
        let (equivalence, partitioning) = (EquivalenceProperties::new(entry::schema()), Partitioning::UnknownPartitioning(partitions));
        let properties = Arc::new(PlanProperties::new(equivalence, partitioning, EmissionType::Incremental, Boundedness::Bounded));
        Arc::new(Self { cluster: cluster.clone(), job: job.clone(), step, inputs, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    fn start(&self, partition: usize, context: &Arc<TaskContext>) -> common::Result<Batches> {
        let partitions = self.properties.partitioning.partition_count();
        if self.inputs.iter().any(|input| partitions_of(input) != partitions) {
            return Err(Error::internal("the inputs of a run's stage have different numbers of partitions"));
        }
        let mut inputs: Vec<Batches> = Vec::new();
        for input in &self.inputs {
            let batches = input.execute(partition, context.clone()).map_err(|e| from_datafusion(&e))?;
            inputs.push(batches.map_err(|e| from_datafusion(&e)).boxed());
        }
        // Neighbouring slots are in different tasks, so that few tablets still spread over all of them.
        let (task, tasks) = task_of(context);
        let slot = Slot { index: partition * tasks + task, count: partitions * tasks };
        let (cluster, job) = (self.cluster.clone(), self.job.clone());
        match &self.step {
            Step::Encode(queried) => {
                let queried = *queried;
                Ok(futures::stream::select_all(inputs).map(move |batch| output_rows::encode(&job, queried, batch?)).boxed())
            }
            Step::Read { scan, .. } => Ok(scan.read(cluster, job, slot)),
            Step::Delta => partition::stage_delta(cluster, job, slot, SortedEntries::of(inputs, context)),
            Step::Check => Ok(unique::check(job, SortedEntries::of(inputs, context))),
            Step::EncodeState(query) => Ok(state::encode(cluster, job, query.clone(), futures::stream::select_all(inputs).boxed())),
            Step::ReadState { .. } => Ok(state::read(&cluster, &job, slot)),
            Step::StateDelta => Ok(state::stage_delta(cluster, job, slot, SortedEntries::of(inputs, context))),
        }
    }
}

fn partitions_of(plan: &Arc<dyn ExecutionPlan>) -> usize {
    plan.properties().partitioning.partition_count()
}

fn external(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

impl fmt::Debug for RunOperatorExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for RunOperatorExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter) -> fmt::Result {
        let step = match self.step {
            Step::Encode(_) => "encode",
            Step::Read { .. } => "read stored rows",
            Step::Delta => "compare and stage",
            Step::Check => "check uniqueness",
            Step::EncodeState(_) => "encode state",
            Step::ReadState { .. } => "read stored state",
            Step::StateDelta => "compare and stage state",
        };
        write!(f, "RunOperatorExec: table={}, {step}", self.job.work.table.name)
    }
}

impl ExecutionPlan for RunOperatorExec {
    fn name(&self) -> &str {
        "RunOperatorExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Self::plan(&self.cluster, &self.job, self.step.clone(), inputs))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = query::count_tablet_cpu(self.start(partition, &context).map_err(external)?, &self.metrics, partition);
        Ok(Box::pin(RecordBatchStreamAdapter::new(entry::schema(), batches.map_err(external))))
    }
}

/// The codec of the plan nodes of distributed runs. A decoded node reads and stages through `cluster`.
#[must_use]
pub fn codec(cluster: Arc<Cluster>) -> Arc<dyn PhysicalExtensionCodec> {
    Arc::new(RunCodec(cluster))
}

#[derive(Debug)]
struct RunCodec(Arc<Cluster>);

impl PhysicalExtensionCodec for RunCodec {
    fn try_decode(
        &self,
        encoded: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let document = encoded.strip_prefix(MAGIC).ok_or_else(|| DataFusionError::NotImplemented("not a step of a run".into()))?;
        let decoded = serde_json::from_slice::<(Job, Step)>(document);
        let (job, step) = decoded.map_err(|e| external(Error::internal(format!("cannot decode a step of a run: {e}"))))?;
        Ok(RunOperatorExec::plan(&self.0, &Arc::new(job), step, inputs.to_vec()))
    }

    fn try_encode(&self, node: Arc<dyn ExecutionPlan>, encoded: &mut Vec<u8>, _: &dyn PhysicalProtoConverterExtension) -> Result<()> {
        let node = node.downcast_ref::<RunOperatorExec>().ok_or_else(|| DataFusionError::NotImplemented("not a step of a run".into()))?;
        encoded.extend_from_slice(MAGIC);
        let written = serde_json::to_writer(encoded, &(&*node.job, &node.step));
        written.map_err(|e| external(Error::internal(format!("cannot encode a step of a run: {e}"))))
    }
}
