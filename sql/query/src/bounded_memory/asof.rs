//! `ASOF JOIN` without keys, where all rows are one window partition. Only the right rows stay in memory, and the left ones stream past.

use super::spool::{Batches, Spool, batch_bytes};
use crate::error::{into_datafusion, out_of_memory};
use datafusion::arrow::array::{AsArray, BooleanArray, RecordBatch};
use datafusion::arrow::compute::{concat_batches, filter_record_batch, not};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::Result;
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::window::StandardWindowExpr;
use datafusion::physical_plan::windows::{WindowAggExec, WindowUDFExpr};
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, WindowExpr};
use futures::{StreamExt, TryStreamExt};
use sql_dialect::{ASOF_ROW, AsofIndex};
use std::sync::Arc;

/// The size of one right row in the index.
const ENTRY_BYTES: usize = 16;

pub(super) struct KeylessAsof {
    call: Arc<dyn WindowExpr>,
    is_left: Arc<dyn PhysicalExpr>,
    time: Arc<dyn PhysicalExpr>,
    schema: SchemaRef,
}

impl KeylessAsof {
    /// `None` for any other window.
    pub fn of(window: &WindowAggExec) -> Option<Self> {
        let [call] = window.window_expr() else { return None };
        let function =
            call.as_any().downcast_ref::<StandardWindowExpr>()?.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        let [_, is_left, time] = call.expressions().first_chunk::<3>()?.clone();
        let is_indexable = AsofIndex::supports(&time.data_type(&window.input().schema()).ok()?);
        (function.fun().name() == ASOF_ROW && call.partition_by().is_empty() && is_indexable).then(|| Self {
            call: call.clone(),
            is_left,
            time,
            schema: window.schema(),
        })
    }

    fn sides(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        Ok(self.is_left.evaluate(batch)?.into_array(batch.num_rows())?.as_boolean().clone())
    }

    /// The rows of `input` with their matches.
    pub async fn run(self, mut input: SendableRecordBatchStream, mut spool: Spool, reservation: MemoryReservation) -> Result<Batches> {
        let mut kept = Vec::new();
        while let Some(batch) = input.try_next().await? {
            // The null position of a missing match must not point into an empty array, so the first batch stays whole.
            let right = if kept.is_empty() { batch.clone() } else { filter_record_batch(&batch, &not(&self.sides(&batch)?)?)? };
            if right.num_rows() > 0 {
                // The concatenation is a second copy.
                let reserved = reservation.try_grow(2 * batch_bytes(&right) + right.num_rows() * ENTRY_BYTES);
                reserved
                    .map_err(|_| into_datafusion(out_of_memory("the right side of an ASOF JOIN does not fit: add a key, or filter it")))?;
                kept.push(right);
            }
            spool.push(batch)?;
        }
        let index = AsofIndex::new(self.call.as_ref(), &concat_batches(&input.schema(), &kept)?)?;
        let append = move |batch: Result<RecordBatch>| -> Result<RecordBatch> {
            let (batch, _held) = (batch?, &reservation);
            let mut columns = batch.columns().to_vec();
            columns.push(index.probe(&self.sides(&batch)?, &self.time.evaluate(&batch)?.into_array(batch.num_rows())?)?);
            Ok(RecordBatch::try_new(self.schema.clone(), columns)?)
        };
        Ok(spool.finish()?.read().map(append).boxed())
    }
}
