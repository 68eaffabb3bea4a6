//! Shutdown signals and graceful shutdown with a timeout.

use anyhow::Result;
use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

/// The time limit of a graceful shutdown. Supervisors usually kill a process after this long.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// If this variable is set, the end of stdin also requests a shutdown. It covers a parent that is killed before it can send a
/// signal.
pub const END_WITH_STDIN: &str = "STELE_END_WITH_STDIN";

/// Listens for shutdown requests: SIGTERM, Ctrl-C and, if enabled, the end of stdin. Once it exists, these signals no longer
/// terminate the process by themselves.
#[derive(Debug)]
pub struct ShutdownSignal {
    terminate: Signal,
    interrupt: Signal,
    stdin: Option<oneshot::Receiver<()>>,
}

impl ShutdownSignal {
    /// Listens from now on.
    pub fn listen() -> Result<Self> {
        let stdin = std::env::var_os(END_WITH_STDIN).map(|_| end_of_stdin()).transpose()?;
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())?, stdin })
    }

    /// Completes once for each shutdown request.
    pub async fn requested(&mut self) {
        let stdin = async {
            match &mut self.stdin {
                Some(ended) => _ = ended.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            // Once only: an end is for ever.
            () = stdin => self.stdin = None,
        }
    }

    /// Awaits `shutdown` for at most [`SHUTDOWN_TIMEOUT`]. A timeout or a second signal exits at once, which keeps all durable
    /// data, as a kill does.
    pub async fn end(&mut self, shutdown: impl Future<Output = Result<()>>) -> Result<ExitCode> {
        self.end_after(Duration::ZERO, shutdown).await
    }

    /// As [`Self::end`], for a shutdown that begins with a `delay`. The delay extends the timeout.
    pub async fn end_after(&mut self, delay: Duration, shutdown: impl Future<Output = Result<()>>) -> Result<ExitCode> {
        let timeout = SHUTDOWN_TIMEOUT.saturating_add(delay);
        tokio::select! {
            ended = tokio::time::timeout(timeout, shutdown) => match ended {
                Ok(done) => done.map(|()| ExitCode::SUCCESS),
                Err(_) => at_once(&format!("the shutdown takes longer than {} s", timeout.as_secs())),
            },
            () = self.requested() => at_once("received a second shutdown signal"),
        }
    }
}

/// Waits for nothing, not even for threads that wait for a disk.
fn at_once(why: &str) -> ! {
    eprintln!("error: {why}: exiting immediately");
    std::process::exit(1)
}

/// On a thread of its own, for a read of stdin cannot be given up.
fn end_of_stdin() -> Result<oneshot::Receiver<()>> {
    let (sender, receiver) = oneshot::channel();
    let read = move || {
        let (mut stdin, mut ignored) = (std::io::stdin().lock(), [0; 256]);
        while stdin.read(&mut ignored).is_ok_and(|n| n > 0) {}
        // Nobody may listen any more.
        let _ = sender.send(());
    };
    std::thread::Builder::new().name("stdin".into()).spawn(read)?;
    Ok(receiver)
}
