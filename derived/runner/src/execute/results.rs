//! Query results of a run in one process: executes its queries in turn, and buffers their rows up to a limit.
//!
//! A result within the limit is compared in memory. A larger one goes on to an external sort, without being computed again.

use super::evaluate::{self, Computed, Queried};
use super::recompute::Refresh;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use common::ids::RunId;
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream};
use derived::artifact::Query;
use futures::channel::mpsc;
use futures::{SinkExt, TryStreamExt};
use query::{batch_bytes, from_datafusion};
use std::sync::Arc;

/// The memory that a comparison needs for each row, apart from its values.
const ROW_OVERHEAD_BYTES: usize = 96;

/// The queries of one run.
pub struct Results<'a> {
    session: &'a SessionState,
    work: &'a RunSpec,
    refresh: &'a dyn Refresh,
    lookback: &'a RangeSet,
    waiting: std::vec::IntoIter<Query>,
    running: Option<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream)>,
    /// The windows of the last query that has started.
    queried: Queried,
    /// The buffered rows of each query that has started.
    outputs: Vec<(Queried, Vec<RecordBatch>)>,
    /// The rows that the scans of the finished queries have read.
    rows_read: u64,
}

impl<'a> Results<'a> {
    /// No query starts yet. The first one also covers the [`lookback`](crate::plan::lookback) range.
    pub fn new(session: &'a SessionState, work: &'a RunSpec, refresh: &'a dyn Refresh, lookback: &'a RangeSet) -> Self {
        let waiting = evaluate::queries(work, refresh, lookback).into_iter();
        Self { session, work, refresh, lookback, waiting, running: None, queried: None, outputs: Vec::new(), rows_read: 0 }
    }

    /// The encoded result, or `None` if its rows take `max_bytes` or more. [`Self::send_all`] then gives them.
    ///
    /// # Errors
    /// As [`evaluate::compute`], and the errors of the queries.
    pub async fn in_memory(&mut self, run: RunId, max_bytes: usize) -> Result<Option<Computed>> {
        let mut bytes = 0;
        while bytes < max_bytes {
            let Some(batch) = self.next().await? else {
                let computed = evaluate::compute(self.work, run, self.refresh, self.lookback, std::mem::take(&mut self.outputs))?;
                return Ok(Some(Computed { rows_read: self.rows_read, ..computed }));
            };
            bytes += batch_bytes(&batch) + batch.num_rows() * ROW_OVERHEAD_BYTES;
            if let Some((_, batches)) = self.outputs.last_mut() {
                batches.push(batch);
            }
        }
        Ok(None)
    }

    /// Sends the buffered rows and all others. Returns the number of rows that the scans have read.
    ///
    /// # Errors
    /// Those of the queries.
    pub async fn send_all(mut self, mut sender: mpsc::Sender<(Queried, RecordBatch)>) -> Result<u64> {
        let closed = |_: mpsc::SendError| Error::internal("the sort of the result has ended early");
        for (queried, batches) in std::mem::take(&mut self.outputs) {
            for batch in batches {
                sender.send((queried, batch)).await.map_err(closed)?;
            }
        }
        while let Some(batch) = self.next().await? {
            sender.send((self.queried, batch)).await.map_err(closed)?;
        }
        Ok(self.rows_read)
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some((plan, batches)) = &mut self.running {
                if let Some(batch) = batches.try_next().await.map_err(|e| from_datafusion(&e))? {
                    return Ok(Some(batch));
                }
                self.rows_read += window_plan::rows_read(plan);
                self.running = None;
            }
            let Some(query) = self.waiting.next() else { return Ok(None) };
            let plan = evaluate::plan(self.session, self.work, &query, self.refresh).await?;
            self.running = Some(window_plan::start(self.session, &plan).await?);
            self.queried = query.windows;
            self.outputs.push((query.windows, Vec::new()));
        }
    }
}
