//! The main loop of a worker process: reads requests from stdin, executes them, and writes responses to stdout.

use super::wire::{Message, RunRequest, RunResponse};
use crate::execute::handover::Handover;
use crate::execute::pipeline::{FailingRows, RunPipeline};
use cluster_client::{CatalogFeed, Cluster};
use common::time::SystemClock;
use common::{Error, Result};
use protocol::runtime::RuntimeEnv;
use query::Sql;
use query::process::pipe::{self, decode, encode};
use query::process::{held_bytes, introduce, limit};
use std::io::{stdin, stdout};
use std::sync::Arc;
use std::time::Duration;
use thread_priority::{ThreadPriority, ThreadPriorityValue};
use tokio::sync::mpsc;

/// How much threads give way to others, as the priorities of [`ThreadPriority::Crossplatform`]: from 0 to 99, where most have 50.
#[derive(Clone, Copy, Debug)]
pub enum WorkerPriority {
    /// To requests. For Linux, a nice value of 9.
    Behind = 25,
    /// To all else: runs. For Linux, 15.
    Last = 10,
}

/// A worker exits after this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A worker exits if it holds more than this, or half of its limit, after a run. A fragmented heap does not shrink again.
const MAX_RETAINED_BYTES: u64 = 512 << 20;
/// The number of small runs between checks of the memory that the process holds.
const SMALL_RUNS_PER_MEMORY_CHECK: u32 = 16;

/// Lowers the priority of this thread and of the threads that it starts.
///
/// On a contended core the thread gets a tenth of the others' share, or less, so reads do not queue behind it. With 1,000 derived
/// tables being built on two cores, this halves the p99 latency of small reads.
pub fn lower_priority(to: WorkerPriority) {
    let lower = ThreadPriorityValue::try_from(to as u8).map(ThreadPriority::Crossplatform);
    // Where the system does not let it, it is one among others.
    let _ = lower.map(thread_priority::set_current_thread_priority);
}

/// Makes what the gateway that has started this process asks for, until either has no more to do.
///
/// # Errors
/// If the gateway cannot be answered.
pub async fn serve() -> Result<()> {
    introduce("stele-worker");
    query::spill::inherit();
    let (cluster, shown) = Cluster::shown(&RuntimeEnv::machine(SystemClock::shared()));
    let mut requests = listen(shown)?;
    let (mut pipeline, mut made): (Option<(u64, RunPipeline)>, u32) = (None, 0);
    while let Ok(Some((request, mut handover))) = tokio::time::timeout(IDLE_TIMEOUT, requests.recv()).await {
        let RunRequest { memory, cgroup, work, base, mut record, is_audit, .. } = *request;
        let (_, pipeline) = match pipeline.take().filter(|(bytes, _)| *bytes == memory) {
            Some(same) => pipeline.insert(same),
            None => {
                limit(memory, cgroup.as_ref())?;
                pipeline.insert((memory, within(memory, &cluster)?))
            }
        };
        let mut failing = FailingRows::new();
        let result = match is_audit {
            true => pipeline.audit(&work, base).await.map(|found| failing = found).map(|()| false),
            false => pipeline.execute(&work, base, &mut record, &mut handover).await,
        };
        let small = work.small;
        drop(work);
        answer(&RunResponse { record, result, failing, has_changes: handover.given.is_some(), changes: handover.given })?;
        made += 1;
        // To ask the system takes as long as a part of a small run.
        if (!small || made.is_multiple_of(SMALL_RUNS_PER_MEMORY_CHECK)) && held_bytes() > MAX_RETAINED_BYTES.min(memory / 2) {
            break;
        }
    }
    Ok(())
}

/// Sorts, joins and groups spill to disk at half of the memory: the rest is for the rows that come and go.
fn within(memory: u64, cluster: &Arc<Cluster>) -> Result<RunPipeline> {
    let sql = Sql::within(cluster.clone(), usize::try_from(memory / 2).unwrap_or(usize::MAX))?;
    Ok(RunPipeline::new(cluster.clone(), sql).within(memory))
}

/// Takes what the gateway says, on a thread of its own: whatever the others do, the process ends when the gateway does.
fn listen(shown: CatalogFeed) -> Result<mpsc::Receiver<(Box<RunRequest>, Handover)>> {
    let (requests, taken) = mpsc::channel(1);
    let listen = move || {
        let frame = || pipe::read(&mut stdin().lock());
        while let Some(message) = frame() {
            match decode(&message) {
                Ok(Message::Make(mut request)) => {
                    shown.show(request.take_catalog());
                    let Some(received) = request.received.iter().map(|input| Some((*input, frame()?.into()))).collect() else { break };
                    let handover = Handover { received, is_wanted: request.hands_over, given: None };
                    if requests.blocking_send((request, handover)).is_err() {
                        break;
                    }
                }
                Ok(Message::Moved(catalog)) => shown.show(*catalog),
                Err(e) => {
                    eprintln!("{e}");
                    std::process::exit(1);
                }
            }
        }
        std::process::exit(0);
    };
    let started = std::thread::Builder::new().name("orders".into()).spawn(listen);
    started.map_err(|e| Error::unavailable(format!("cannot start a thread: {e}")))?;
    Ok(taken)
}

fn answer(made: &RunResponse) -> Result<()> {
    let mut out = stdout().lock();
    pipe::write(&mut out, &encode(made)?)?;
    made.changes.iter().try_for_each(|changes| pipe::write(&mut out, changes))?;
    pipe::flush(&mut out)
}
