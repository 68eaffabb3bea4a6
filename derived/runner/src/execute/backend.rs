//! Execution backends: a run executes in this process or in a worker process, under a timeout.

use super::concurrency::Turn;
use super::handover::Handover;
use super::pipeline::{FailingRows, RunPipeline};
use super::worker::{Task, Workers};
use crate::run_spec::RunSpec;
use common::ids::Seq;
use common::{Error, Result};
use protocol::catalog::RunRecord;
use std::time::Duration;

/// The timeout of a run whose definition sets none.
const DEFAULT_RUN_TIMEOUT: Duration = Duration::from_secs(3600);

/// The number of runs that execute at once without worker processes.
const IN_PROCESS_RUNS: usize = 8;

/// Where runs execute.
pub enum Backend {
    /// In this process: for tests, and where child processes are unavailable. Memory is not limited, and the timeout stops a run
    /// only when it yields.
    InProcess(RunPipeline),
    /// In processes of their own, one run each.
    Workers(Workers),
}

impl Backend {
    /// The number of runs that may execute at once.
    #[must_use]
    pub fn capacity(&self) -> usize {
        match self {
            Self::InProcess(_) => IN_PROCESS_RUNS,
            Self::Workers(workers) => workers.count(),
        }
    }

    /// The memory limit in bytes of a run whose definition sets none.
    #[must_use]
    pub fn run_memory(&self) -> Option<u64> {
        match self {
            Self::InProcess(_) => None,
            Self::Workers(workers) => Some(workers.run_memory()),
        }
    }

    /// Like [`RunPipeline::execute`], under the definition's timeout.
    ///
    /// # Errors
    /// The errors of the pipeline. Also fails if the run times out or its worker exits.
    pub async fn execute(&self, work: &RunSpec, base: Seq, record: &mut RunRecord, handover: &mut Handover, turn: &Turn) -> Result<bool> {
        let limit = timeout(work);
        match self {
            Self::InProcess(pipeline) => {
                turn.begin();
                // The future is large, and each caller would copy it on the stack.
                tokio::time::timeout(limit, Box::pin(pipeline.execute(work, base, record, handover))).await.map_err(|_| timed_out(limit))?
            }
            Self::Workers(workers) => {
                let made = workers.execute(Task { work, base, record, handover, is_audit: false }, limit, || turn.begin()).await;
                let made = made.ok_or_else(|| timed_out(limit))??;
                (*record, handover.given) = (made.record, made.changes);
                made.result
            }
        }
    }

    /// Like [`RunPipeline::audit`], under the definition's timeout.
    ///
    /// # Errors
    /// As [`Self::execute`].
    pub async fn audit(&self, work: &RunSpec, base: Seq, turn: &Turn) -> Result<FailingRows> {
        let (limit, record, handover) = (timeout(work), &RunRecord::default(), &Handover::default());
        match self {
            Self::InProcess(pipeline) => {
                turn.begin();
                tokio::time::timeout(limit, Box::pin(pipeline.audit(work, base))).await.map_err(|_| timed_out(limit))?
            }
            Self::Workers(workers) => {
                let made = workers.execute(Task { work, base, record, handover, is_audit: true }, limit, || turn.begin()).await;
                let made = made.ok_or_else(|| timed_out(limit))??;
                made.result.map(|_| made.failing)
            }
        }
    }
}

fn timeout(work: &RunSpec) -> Duration {
    work.artifact.timing.timeout.unwrap_or(DEFAULT_RUN_TIMEOUT)
}

fn timed_out(limit: Duration) -> Error {
    Error::invalid(format!("the run took longer than {} s and was ended: simplify its query, or raise `timeout`", limit.as_secs_f64()))
}
