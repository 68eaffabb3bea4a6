//! A spool: batches go in once, and can then be read any number of times. They stay in memory while the pool has room, or else spill.

use datafusion::arrow::array::{Array, RecordBatch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SpillFile, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::SpillMetrics;
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use std::sync::Arc;

/// The most bytes that a spool keeps in memory. It cannot spill them on behalf of another operator.
const MAX_MEMORY_BYTES: usize = 64 << 20;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The bytes of a batch. Of an array that is a slice, only the visible part counts.
#[must_use]
pub fn batch_bytes(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| column.to_data().get_slice_memory_size().unwrap_or_default()).sum()
}

pub(super) struct Spool {
    manager: SpillManager,
    /// The earlier batches, in order.
    files: Vec<Arc<dyn SpillFile>>,
    /// The later ones.
    batches: Vec<RecordBatch>,
    reservation: MemoryReservation,
    rows: usize,
}

impl Spool {
    /// `name` is that of its memory reservation.
    pub fn new(name: &str, schema: SchemaRef, context: &TaskContext, metrics: SpillMetrics) -> Self {
        let reservation = MemoryConsumer::new(name).with_can_spill(true).register(context.memory_pool());
        let manager = SpillManager::new(context.runtime_env(), metrics, schema);
        Self { manager, files: Vec::new(), batches: Vec::new(), reservation, rows: 0 }
    }

    pub fn rows(&self) -> usize {
        self.rows
    }

    pub fn has_spilled(&self) -> bool {
        !self.files.is_empty()
    }

    pub fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let bytes = batch_bytes(&batch);
        self.rows += batch.num_rows();
        self.batches.push(batch);
        if self.reservation.size() + bytes > MAX_MEMORY_BYTES || self.reservation.try_grow(bytes).is_err() { self.spill() } else { Ok(()) }
    }

    /// Ends the input. A spool that has spilled frees all its memory.
    pub fn finish(mut self) -> Result<Arc<Self>> {
        if self.has_spilled() && !self.batches.is_empty() {
            self.spill()?;
        }
        Ok(Arc::new(self))
    }

    fn spill(&mut self) -> Result<()> {
        let file = self.manager.spill_record_batch_and_finish(&std::mem::take(&mut self.batches), "a spool")?;
        self.files.extend(file);
        self.reservation.free();
        Ok(())
    }

    /// All batches in order.
    pub fn read(self: Arc<Self>) -> Batches {
        let (files, batches) = (0..self.files.len(), 0..self.batches.len());
        let spool = self.clone();
        let spilled = stream::iter(files).map(move |at| spool.manager.read_spill_as_stream_unbuffered(spool.files[at].clone(), None));
        spilled.try_flatten().chain(stream::iter(batches).map(move |at| Ok(self.batches[at].clone()))).boxed()
    }
}
