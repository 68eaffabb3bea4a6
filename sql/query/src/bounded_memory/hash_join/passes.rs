//! The passes of a Grace hash join. Each one loads a build side, or else splits both inputs and leaves each pair of buckets to the next.

use super::buckets::{Bucket, scatter};
use crate::bounded_memory::Plan;
use crate::bounded_memory::rest::RestExec;
use crate::bounded_memory::spool::{Batches, batch_bytes};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, SpillMetrics};
use datafusion::physical_plan::{ExecutionPlan, SpillManager};
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt, TryStreamExt};
use std::sync::Arc;

/// The bytes of DataFusion's hash table for each row: a typical number, and the most that it reserves.
const TABLE_BYTES_PER_ROW: usize = 16;
const MAX_TABLE_BYTES_PER_ROW: usize = 40;
/// A build side that needs less memory is never split.
const MIN_SPILL_BYTES: usize = 512 << 10;
/// Rows are split at most this often.
const MAX_DEPTH: u64 = 3;

#[derive(Clone)]
pub(super) enum Build {
    /// A node that returns its rows once.
    InMemory(Plan),
    Spilled(Vec<Bucket>),
}

#[derive(Clone)]
pub(super) struct Pass {
    pub join: Arc<HashJoinExec>,
    pub context: Arc<TaskContext>,
    pub metrics: ExecutionPlanMetricsSet,
    pub partition: usize,
    /// How often its rows have been split.
    pub depth: u64,
}

impl Pass {
    pub async fn load(&self, mut rows: Batches) -> Result<Build> {
        let reservation = MemoryConsumer::new("HashJoinBuild").register(self.context.memory_pool());
        let (mut held, mut counter, mut needed) = (Vec::new(), RecordBatchMemoryCounter::new(), 0);
        while let Some(batch) = rows.try_next().await? {
            let bytes = counter.count_batch(&batch);
            // The join copies all batches into one, and does not reserve that copy. The memory outside the pool holds half of it.
            needed +=
                bytes + (batch_bytes(&batch) / 2 + batch.num_rows() * TABLE_BYTES_PER_ROW).max(batch.num_rows() * MAX_TABLE_BYTES_PER_ROW);
            held.push((batch, bytes));
            if needed >= MIN_SPILL_BYTES && reservation.try_resize(needed).is_err() {
                let keys = self.join.on().iter().map(|(key, _)| key.clone()).collect();
                let all = released(held, reservation).chain(rows).boxed();
                return scatter(all, keys, self.depth, self.manager(self.join.left())).await.map(Build::Spilled);
            }
        }
        Ok(Build::InMemory(RestExec::plan(self.join.left(), released(held, reservation))))
    }

    pub async fn join_buckets(self, build: Vec<Bucket>, probe: Batches) -> Result<Batches> {
        let keys = self.join.on().iter().map(|(_, key)| key.clone()).collect();
        let probe = scatter(probe, keys, self.depth, self.manager(self.join.right())).await?;
        let (total, next) = (build.iter().map(Bucket::bytes).sum::<u64>(), Self { depth: self.depth + 1, ..self });
        let pairs = stream::iter(build.into_iter().zip(probe));
        Ok(pairs.then(move |(build, probe)| next.clone().join_pair(build, probe, total)).try_flatten().boxed())
    }

    /// `total_bytes` are those of `build` and its siblings.
    fn join_pair(self, build: Bucket, probe: Bucket, total_bytes: u64) -> BoxFuture<'static, Result<Batches>> {
        Box::pin(async move {
            // No split separates the rows of one frequent key.
            if self.depth == MAX_DEPTH || build.bytes() > total_bytes / 2 {
                return self.join_in_memory(build.read(), probe.read());
            }
            match self.load(build.read()).await? {
                Build::InMemory(build) => self.join_in_memory(build.execute(0, self.context.clone())?.boxed(), probe.read()),
                Build::Spilled(build) => self.join_buckets(build, probe.read()).await,
            }
        })
    }

    fn join_in_memory(&self, build: Batches, probe: Batches) -> Result<Batches> {
        let inputs = vec![RestExec::unordered(self.join.left().schema(), build), RestExec::unordered(self.join.right().schema(), probe)];
        let join = self.join.builder().reset_state().with_partition_mode(PartitionMode::Partitioned).with_new_children(inputs)?.build()?;
        let rows = MetricBuilder::new(&self.metrics).output_rows(self.partition);
        Ok(join.execute(0, self.context.clone())?.inspect_ok(move |batch| rows.add(batch.num_rows())).boxed())
    }

    fn manager(&self, input: &Plan) -> SpillManager {
        SpillManager::new(self.context.runtime_env(), SpillMetrics::new(&self.metrics, self.partition), input.schema())
    }
}

/// Frees the bytes of each batch as it passes, and the rest of the reservation at the end. The reader can thus reserve them in turn.
fn released(held: Vec<(RecordBatch, usize)>, reservation: MemoryReservation) -> Batches {
    let mut held = held.into_iter();
    let next = move || {
        let (batch, bytes) = held.next().unzip();
        reservation.shrink(bytes.unwrap_or(usize::MAX).min(reservation.size()));
        batch.map(Ok)
    };
    stream::iter(std::iter::from_fn(next)).boxed()
}
