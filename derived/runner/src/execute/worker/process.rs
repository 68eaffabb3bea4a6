//! The gateway's handle to one worker process: sends a request, forwards tablet moves, and turns an abnormal exit into an error.

use super::budget::RunLimit;
use super::wire::{Message, RunRequest, RunResponse, part_for};
use crate::execute::handover::Handover;
use bytes::Bytes;
use cluster_client::Cluster;
use common::{Error, Reason, Result};
use futures::{SinkExt, StreamExt};
use protocol::catalog::Catalog;
use query::process::pipe::{decode, encode};
use query::process::{Allocator, Child, Exit, ExitCause, threads_for};
use std::sync::Arc;
use std::time::Duration;

/// The subcommand that is a worker.
const COMMAND: &str = "worker";
/// The retry delay after a run ran out of memory. It is short because a smaller run may succeed.
const OOM_RETRY_DELAY: Duration = Duration::from_secs(5);

/// A running worker. Dropped, its process is killed, whatever it does.
pub struct Worker {
    child: Child,
}

impl Worker {
    /// Starts a process; one for `small` works has a single thread for them, as handing few rows from one to another costs more than it
    /// saves: an eighth of what it took to build 1,000 small tables.
    ///
    /// # Errors
    /// `Unavailable` if the system gives none.
    pub fn start(small: bool, memory: u64) -> Result<Self> {
        Ok(Self { child: Child::spawn(COMMAND, if small { 1 } else { threads_for(memory) }, Allocator::smallest(memory))? })
    }

    /// Whether the process runs, as far as one knows.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.child.is_alive()
    }

    /// Sends a request and waits for the response. Returns `None` if the process had exited normally before it took the request.
    ///
    /// `sent` is the catalog from which the request was made. A tablet can open while a new process is still reading the request.
    ///
    /// # Errors
    /// `ResourceExhausted` if the process ran out of memory, `Internal` for any other abnormal exit.
    pub async fn execute(
        &mut self,
        cluster: &Arc<Cluster>,
        (request, handover): (RunRequest, &Handover),
        sent: Arc<Catalog>,
        limit: RunLimit,
    ) -> Result<Option<RunResponse>> {
        let work = request.work.clone();
        let answer = match self.send_request(request, handover).await {
            Ok(()) => self.answer(cluster, &work, sent).await?,
            Err(_) => None,
        };
        let answer = match answer {
            Some(made) if made.has_changes => self.frame().await.map(|changes| RunResponse { changes: Some(changes), ..made }),
            other => other,
        };
        match answer {
            Some(made) => Ok(Some(made)),
            None => match self.child.exit().await {
                exit if exit.cause() == ExitCause::Finished => Ok(None),
                exit => Err(exit_error(&exit, limit)),
            },
        }
    }

    /// Waits for the answer, and tells the worker meanwhile where tablets are; `None` if there is none.
    async fn answer(
        &mut self,
        cluster: &Arc<Cluster>,
        work: &crate::run_spec::RunSpec,
        mut sent: Arc<Catalog>,
    ) -> Result<Option<RunResponse>> {
        loop {
            tokio::select! {
                answer = self.frame() => return answer.map(|made| decode(&made)).transpose(),
                newer = cluster.catalog_after(sent.version) => {
                    if !Arc::ptr_eq(&sent.tablets, &newer.tablets) || !sent.servers.ptr_eq(&newer.servers) {
                        // If it cannot be told any more, there is no answer either.
                        let _ = self.send(&Message::Moved(Box::new(part_for(work, &newer)))).await;
                    }
                    sent = newer;
                }
            }
        }
    }

    async fn frame(&mut self) -> Option<Bytes> {
        Some(self.child.output.next().await?.ok()?.freeze())
    }

    async fn send_request(&mut self, request: RunRequest, handover: &Handover) -> Result<()> {
        self.send(&Message::Make(Box::new(request))).await?;
        for (_, changes) in &handover.received {
            self.send_frame(changes.clone()).await?;
        }
        Ok(())
    }

    async fn send(&mut self, message: &Message) -> Result<()> {
        self.send_frame(encode(message)?).await
    }

    async fn send_frame(&mut self, frame: Bytes) -> Result<()> {
        self.child.input.send(frame).await.map_err(|e| Error::unavailable(format!("cannot send to the worker process: {e}")))
    }
}

fn exit_error(exit: &Exit, limit: RunLimit) -> Error {
    let cause = match exit.cause() {
        ExitCause::OutOfMemory => "the run needed more memory than allowed",
        ExitCause::Killed => "the run's process was killed, probably because its cgroup or the machine ran out of memory",
        _ => return Error::internal(format!("the run's process ended {exit}; {limit}")),
    };
    Error::exhausted(format!("{cause}: {limit}"), OOM_RETRY_DELAY).with_reason(Reason::OutOfMemory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    #[test]
    fn an_end_names_its_cause_and_the_limit() {
        let limit = RunLimit { bytes: 2 << 30, ceiling: None };
        let of = |raw, last: &str| exit_error(&Exit { status: Some(ExitStatus::from_raw(raw)), last_line: last.into() }, limit);
        let oom = of(6, "memory allocation of 99 bytes failed");
        assert!(oom.kind == ErrorKind::ResourceExhausted && oom.message.contains("2.0 GiB (`memory`"), "{oom}");
        assert!(of(9, "").message.contains("was killed"));
        let crash = of(101 << 8, "index out of bounds");
        assert!(crash.kind == ErrorKind::Internal && crash.message.contains("exit status: 101: index out of bounds"), "{crash}");
    }
}
