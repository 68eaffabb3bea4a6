//! One worker as its gateway sees it.

use super::wire::{Made, Message, Order, codec, decode, encode, part_for};
use crate::cluster::Cluster;
use bytesize::ByteSize;
use common::{Error, Result};
use futures::{SinkExt, StreamExt};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};
use tokio_util::task::AbortOnDropHandle;

/// The subcommand that is a worker.
const COMMAND: &str = "worker";
/// Says to Tokio how many threads it has; else as many as the machine has processors.
const THREADS: &str = "TOKIO_WORKER_THREADS";
/// What Rust says when the system gives no more memory.
const NO_MEMORY: &str = "memory allocation of";
/// After a run that died for want of memory, a smaller one may follow soon.
const RETRY: Duration = Duration::from_secs(5);
/// SIGKILL, as the kernel sends it when memory is at its end.
const KILLED: i32 = 9;

/// A running worker. Dropped, its process is killed, whatever it does.
pub struct Worker {
    orders: FramedWrite<ChildStdin, LengthDelimitedCodec>,
    answers: FramedRead<ChildStdout, LengthDelimitedCodec>,
    process: AbortOnDropHandle<Ended>,
}

/// How a process has ended.
struct Ended {
    status: Option<ExitStatus>,
    /// The last that it said, but for notes and traces.
    last: String,
}

impl Worker {
    /// Starts a process; one for `small` works has a single thread for them, as handing few rows from one to another costs more than it
    /// saves: an eighth of what it took to build 1,000 small tables.
    ///
    /// # Errors
    /// `Unavailable` if the system gives none.
    pub fn start(small: bool) -> Result<Self> {
        let failed = |e: std::io::Error| Error::unavailable(format!("no process can be started for a run: {e}"));
        let mut command = Command::new(binary().map_err(failed)?);
        command.arg0("stele").arg(COMMAND).kill_on_drop(true);
        if small {
            command.env(THREADS, "1");
        }
        // What is typed at the gateway's terminal is not meant for it: it ends when the gateway does.
        command.process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(failed)?;
        let pipe = || Error::internal("a worker without its pipes");
        let (stdin, stdout) = (child.stdin.take().ok_or_else(pipe)?, child.stdout.take().ok_or_else(pipe)?);
        let stderr = child.stderr.take().ok_or_else(pipe)?;
        Ok(Self {
            orders: FramedWrite::new(stdin, codec()),
            answers: FramedRead::new(stdout, codec()),
            process: AbortOnDropHandle::new(tokio::spawn(watch(child, stderr))),
        })
    }

    /// Whether the process runs, as far as one knows.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        !self.process.is_finished()
    }

    /// Has a work made; `None` if the process had ended before it took it.
    ///
    /// # Errors
    /// `ResourceExhausted` if the process ended for want of memory, `Internal` if it ended otherwise.
    pub async fn make(&mut self, cluster: &Arc<Cluster>, order: Order) -> Result<Option<Made>> {
        let (memory, work) = (order.memory, order.work.clone());
        let answer = match self.send(&Message::Make(Box::new(order))).await {
            Ok(()) => self.answer(cluster, &work).await?,
            Err(_) => None,
        };
        match answer {
            Some(made) => Ok(Some(made)),
            None => match (&mut self.process).await {
                Ok(Ended { status: Some(status), .. }) if status.success() => Ok(None),
                Ok(ended) => Err(why(&ended, memory)),
                Err(e) => Err(Error::internal(format!("nobody looks after a worker any more: {e}"))),
            },
        }
    }

    /// Waits for the answer, and tells the worker meanwhile where tablets are; `None` if there is none.
    async fn answer(&mut self, cluster: &Arc<Cluster>, work: &crate::runner::work::Work) -> Result<Option<Made>> {
        let mut told = cluster.catalog();
        loop {
            tokio::select! {
                answer = self.answers.next() => return answer.and_then(std::result::Result::ok).map(|made| decode(&made)).transpose(),
                newer = cluster.catalog_after(told.version) => {
                    if !Arc::ptr_eq(&told.tablets, &newer.tablets) || !told.servers.ptr_eq(&newer.servers) {
                        // If it cannot be told any more, there is no answer either.
                        let _ = self.send(&Message::Moved(Box::new(part_for(work, &newer)))).await;
                    }
                    told = newer;
                }
            }
        }
    }

    async fn send(&mut self, message: &Message) -> Result<()> {
        self.orders.send(encode(message)?).await.map_err(|e| Error::unavailable(format!("a worker takes nothing more: {e}")))
    }
}

/// This binary, also if another one has taken its name since it began.
fn binary() -> std::io::Result<PathBuf> {
    let own = PathBuf::from("/proc/self/exe");
    if own.exists() { Ok(own) } else { std::env::current_exe() }
}

/// Hands on what a process says, and sees how it ends.
async fn watch(mut child: Child, stderr: ChildStderr) -> Ended {
    let (mut lines, mut last, mut traces) = (BufReader::new(stderr).lines(), String::new(), false);
    while let Ok(Some(line)) = lines.next_line().await {
        eprintln!("{line}");
        traces |= line == "stack backtrace:";
        if !traces && !line.starts_with("note: ") {
            last = line;
        }
    }
    Ended { status: child.wait().await.ok(), last }
}

fn why(ended: &Ended, memory: u64) -> Error {
    let limit = format!("its limit is {} (`memory` in its definition)", ByteSize::b(memory).display().iec());
    let signal = ended.status.and_then(|s| s.signal());
    if ended.last.starts_with(NO_MEMORY) {
        return Error::exhausted(format!("the run needed more memory than it may have: {limit}"), RETRY);
    }
    if signal == Some(KILLED) {
        return Error::exhausted(
            format!("the run's process was killed, as happens when its cgroup or the machine has no more memory: {limit}"),
            RETRY,
        );
    }
    let how = ended.status.map_or_else(|| "in an unknown way".to_owned(), |s| format!("with {s}"));
    Error::internal(format!("the run's process ended {how}: {}; {limit}", ended.last))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    #[test]
    fn an_end_names_its_cause_and_the_limit() {
        let of = |raw, last: &str| why(&Ended { status: Some(ExitStatus::from_raw(raw)), last: last.into() }, 2 << 30);
        let oom = of(6, "memory allocation of 99 bytes failed");
        assert!(oom.kind == ErrorKind::ResourceExhausted && oom.message.contains("2.0 GiB (`memory`"), "{oom}");
        assert!(of(9, "").message.contains("was killed"));
        let crash = of(101 << 8, "index out of bounds");
        assert!(crash.kind == ErrorKind::Internal && crash.message.contains("exit status: 101: index out of bounds"), "{crash}");
    }
}
