//! The supervisor of a stage worker: starts the process, and restarts it with exponential backoff after it exits or hangs.
//!
//! A failure of the worker never ends the tablet server. The supervisor publishes the worker's state for heartbeats and metrics.

use super::metrics;
use super::settings::WorkerSettings;
use super::wire::{Alive, Setup};
use common::backoff::exponential_delay;
use common::identity::ClusterId;
use common::metrics::Collector;
use common::{Error, Result};
use futures::{SinkExt, StreamExt};
use protocol::catalog::{StageWorkerReport, StageWorkerStatus};
use protocol::rpc::stage_access::build_id;
use query::process::{Allocator, Child, Exit, ExitCause, pipe, threads_for};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The hidden subcommand that runs a stage worker.
const SUBCOMMAND: &str = "stage-worker";
/// The delay before a restart. It doubles with each failure in a row, up to [`MAX_RESTART_DELAY`].
const BASE_RESTART_DELAY: Duration = Duration::from_millis(100);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);
/// The failure of a worker that has served for this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// A worker that sends nothing for this long is killed. A starting worker waits up to 30 s for the catalog.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The length of a failure's reason in heartbeats.
const MAX_REASON_CHARS: usize = 400;

/// Keeps one stage worker running. Dropping it kills the worker.
pub struct Supervisor {
    report: watch::Receiver<StageWorkerReport>,
    _task: JoinSet<()>,
    _metrics: Collector,
}

impl Supervisor {
    /// Starts the worker in the background.
    pub fn start(settings: WorkerSettings, cluster: ClusterId) -> Self {
        let WorkerSettings { masters, listen, host, memory_bytes } = settings;
        let token = format!("{:032x}", rand::random::<u128>());
        let status = StageWorkerStatus { build: build_id().to_owned(), memory_limit_bytes: memory_bytes, ..StageWorkerStatus::default() };
        let (sender, report) = watch::channel(StageWorkerReport { status, token: token.clone() });
        let mut task = JoinSet::new();
        task.spawn(supervise(Setup { cluster, masters, listen, memory_bytes, token }, host, sender));
        Self { _metrics: metrics::export_worker(report.clone()), report, _task: task }
    }
}

/// Copies the worker's state to the heartbeats of one incarnation of the tablet server. Never completes.
pub async fn forward_reports(supervisor: Option<&Supervisor>, heartbeats: watch::Sender<Option<StageWorkerReport>>) -> Infallible {
    if let Some(supervisor) = supervisor {
        let mut report = supervisor.report.clone();
        loop {
            let current = report.borrow_and_update().clone();
            heartbeats.send_replace(Some(current));
            if report.changed().await.is_err() {
                heartbeats.send_replace(None);
                break;
            }
        }
    }
    std::future::pending().await
}

async fn supervise(setup: Setup, host: String, report: watch::Sender<StageWorkerReport>) {
    let mut failures = 0_u32;
    loop {
        let started = Instant::now();
        let Err(error) = run_worker(&setup, &host, &report).await;
        let has_served = report.borrow().status.address.is_some();
        if has_served && started.elapsed() >= STABLE_AFTER {
            failures = 0;
        }
        let delay = exponential_delay(BASE_RESTART_DELAY, MAX_RESTART_DELAY, failures);
        failures = failures.saturating_add(1);
        tracing::warn!(%error, ?delay, "the stage worker restarts");
        report.send_modify(|report| {
            let status = &mut report.status;
            (status.address, status.memory_bytes) = (None, 0);
            status.restarts += 1;
            status.last_failure = Some(error.message.chars().take(MAX_REASON_CHARS).collect());
        });
        tokio::time::sleep(delay).await;
    }
}

/// Runs one process until it fails. The process is killed on return.
async fn run_worker(setup: &Setup, host: &str, report: &watch::Sender<StageWorkerReport>) -> Result<Infallible> {
    let mut child = Child::spawn(SUBCOMMAND, threads_for(setup.memory_bytes), Allocator::smallest(setup.memory_bytes))?;
    let message = pipe::encode(setup)?;
    // This fails only if the process has exited, and its exit gives the better reason.
    let _ = child.input.send(message).await;
    let silent = || Error::unavailable(format!("it has not responded for {} s", SILENCE_TIMEOUT.as_secs()));
    while let Some(Ok(message)) = timeout(SILENCE_TIMEOUT, child.output.next()).await.map_err(|_| silent())? {
        let Alive { port, memory_bytes } = pipe::decode(&message)?;
        report.send_modify(|report| {
            report.status.address = Some(format!("{host}:{port}"));
            report.status.memory_bytes = memory_bytes;
        });
    }
    let exit = timeout(SILENCE_TIMEOUT, child.exit()).await.map_err(|_| silent())?;
    Err(Error::unavailable(describe(&exit, setup.memory_bytes)))
}

fn describe(exit: &Exit, memory_bytes: u64) -> String {
    match exit.cause() {
        ExitCause::OutOfMemory => format!("it exceeded its memory limit of {} MiB: raise stage_memory_bytes", memory_bytes >> 20),
        ExitCause::Killed => "it was killed with SIGKILL, by an operator or because the system ran out of memory".to_owned(),
        ExitCause::Finished | ExitCause::StackOverflow | ExitCause::Crashed => format!("it exited {exit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_allocation_names_the_setting() {
        let exit = Exit { status: None, last_line: "memory allocation of 8 bytes failed".into() };
        assert_eq!(describe(&exit, 256 << 20), "it exceeded its memory limit of 256 MiB: raise stage_memory_bytes");
    }
}
