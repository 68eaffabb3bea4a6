//! Child processes: starts this binary as a worker, exposes its pipes, and classifies its exit.

use super::allocator::Allocator;
use super::pipe::codec;
use crate::spill;
use common::{Error, Result};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use tokio_util::codec::{FramedRead, FramedWrite, LengthDelimitedCodec};
use tokio_util::task::AbortOnDropHandle;

/// How Rust's runtime begins its message about a failed allocation.
const ALLOCATION_FAILED: &str = "memory allocation of";
/// Part of its message about a stack overflow.
const STACK_OVERFLOW: &str = "stack overflow";
const SIGKILL: i32 = 9;
/// The environment variable that sets Tokio's thread count.
const THREADS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// A running child. Dropping it kills the process.
#[derive(Debug)]
pub struct Child {
    /// Messages to the child.
    pub input: FramedWrite<ChildStdin, LengthDelimitedCodec>,
    /// Messages from the child.
    pub output: FramedRead<ChildStdout, LengthDelimitedCodec>,
    /// Its process id.
    pub pid: u32,
    exit: AbortOnDropHandle<Exit>,
}

/// How a child exited.
#[derive(Debug)]
pub struct Exit {
    /// `None` if the system did not report it.
    pub status: Option<ExitStatus>,
    /// Its last line on stderr, apart from notes and backtraces.
    pub last_line: String,
}

/// The cause of an [`Exit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCause {
    /// Exit code 0.
    Finished,
    /// An allocation exceeded the memory limit.
    OutOfMemory,
    /// SIGKILL, which the kernel sends when a cgroup or the machine runs out of memory.
    Killed,
    /// A thread overflowed its stack.
    StackOverflow,
    /// A panic, or anything else.
    Crashed,
}

impl Child {
    /// Starts `stele SUBCOMMAND` with a runtime of `threads` threads. It inherits the spill settings and the cluster certificate.
    ///
    /// # Errors
    /// `Unavailable` if the system cannot start a process.
    pub fn spawn(subcommand: &str, threads: usize, allocator: Allocator) -> Result<Self> {
        let failed = |e: std::io::Error| Error::unavailable(format!("cannot start a worker process: {e}"));
        let mut command = Command::new(binary().map_err(failed)?);
        command.arg0("stele").arg(subcommand).env(THREADS_VARIABLE, threads.to_string()).envs(spill::variables()).kill_on_drop(true);
        command.envs(allocator.variable()).envs(tls::worker_variable());
        // Ctrl-C at the gateway's terminal must not reach the child, which exits when its stdin closes.
        command.process_group(0);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(failed)?;
        let (Some(stdin), Some(stdout), Some(stderr), Some(pid)) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take(), child.id())
        else {
            return Err(Error::internal("a worker process has no pipes"));
        };
        let exit = AbortOnDropHandle::new(tokio::spawn(watch(child, stderr)));
        Ok(Self { input: FramedWrite::new(stdin, codec()), output: FramedRead::new(stdout, codec()), pid, exit })
    }

    /// Whether no exit has been observed yet.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        !self.exit.is_finished()
    }

    /// Waits for the exit. Call it at most once.
    pub async fn exit(&mut self) -> Exit {
        (&mut self.exit).await.unwrap_or_else(|e| Exit { status: None, last_line: e.to_string() })
    }
}

impl Exit {
    /// Classifies the exit.
    #[must_use]
    pub fn cause(&self) -> ExitCause {
        match self.status {
            Some(status) if status.success() => ExitCause::Finished,
            _ if self.last_line.starts_with(ALLOCATION_FAILED) => ExitCause::OutOfMemory,
            _ if self.last_line.contains(STACK_OVERFLOW) => ExitCause::StackOverflow,
            Some(status) if status.signal() == Some(SIGKILL) => ExitCause::Killed,
            _ => ExitCause::Crashed,
        }
    }
}

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.status {
            Some(status) => write!(f, "with {status}: {}", self.last_line),
            None => write!(f, "in an unknown way: {}", self.last_line),
        }
    }
}

/// The running binary, even if an upgrade has replaced its file.
fn binary() -> std::io::Result<PathBuf> {
    let own = PathBuf::from("/proc/self/exe");
    if own.exists() { Ok(own) } else { std::env::current_exe() }
}

/// Copies the child's stderr to ours, and waits for its exit.
async fn watch(mut child: tokio::process::Child, stderr: ChildStderr) -> Exit {
    let last_line = relay(stderr).await;
    Exit { status: child.wait().await.ok(), last_line }
}

/// Returns the line that explains the exit. Other threads can still write after a failed allocation, so that line is final.
async fn relay(stderr: impl AsyncRead + Unpin) -> String {
    let (mut lines, mut last_line, mut in_backtrace) = (BufReader::new(stderr).lines(), String::new(), false);
    while let Ok(Some(line)) = lines.next_line().await {
        eprintln!("{line}");
        in_backtrace |= line == "stack backtrace:";
        if !in_backtrace && !line.starts_with("note: ") && !last_line.starts_with(ALLOCATION_FAILED) {
            last_line = line;
        }
    }
    last_line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_allocations_of_two_threads_are_no_crash() {
        let stderr = "memory allocation of 8 bytes failed\nmemory allocation of 9 bytes failed\nskipping backtrace printing\n";
        let exit = Exit { status: None, last_line: relay(stderr.as_bytes()).await };
        assert!(matches!(exit.cause(), ExitCause::OutOfMemory), "{exit}");
    }
}
