//! The master client: sends a command to the Raft leader and returns its reply.
//!
//! The client tries the masters in turn, with backoff. A command with an unknown outcome is resent only if it is idempotent.

use super::channels::Channels;
use common::backoff::Backoff;
use common::grpc_status::was_not_executed;
use common::{Error, ErrorKind, Result};
use protocol::rpc::Json;
use protocol::rpc::master::{Command, Reply};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tonic::Status;

/// The longest backoff while looking for a new leader: few clients ask, and an election is over in seconds.
pub(crate) const MASTER_MAX_DELAY: Duration = Duration::from_millis(200);
/// How long a command is retried while looking for a leader.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends commands to whichever master leads.
#[derive(Clone, Debug)]
pub(super) struct MasterClient {
    addresses: Arc<[String]>,
    /// Index of the master that last answered as leader.
    leader: Arc<AtomicUsize>,
    channels: Channels,
}

impl MasterClient {
    pub(super) fn new(addresses: &[String], channels: &Channels) -> Result<Self> {
        if addresses.is_empty() {
            return Err(Error::invalid("no master address given: write host:port"));
        }
        if !addresses.iter().any(|address| address.contains(':')) {
            return Err(Error::invalid(format!("master address '{}' has no port: write host:port", addresses[0])));
        }
        for address in addresses {
            channels.master(address)?;
        }
        Ok(Self { addresses: addresses.into(), leader: Arc::default(), channels: channels.clone() })
    }

    pub(super) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(super) fn current(&self) -> (usize, &str) {
        let at = self.leader.load(Ordering::Relaxed) % self.addresses.len();
        (at, &self.addresses[at])
    }

    /// Takes another master next time, unless somebody has moved on from this one already.
    pub(super) fn leave(&self, at: usize) {
        let _ = self.leader.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
        let _ = self.leader.compare_exchange(self.addresses.len(), 0, Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(super) async fn submit(&self, command: &Command) -> Result<Reply> {
        let request = Json::of(command)?;
        let mut backoff = Backoff::with_timeout(SUBMIT_TIMEOUT).with_max_delay(MASTER_MAX_DELAY);
        loop {
            let (at, address) = self.current();
            let mut client = self.channels.master(address)?;
            let status = match tokio::time::timeout(ATTEMPT_TIMEOUT, client.submit(request.clone())).await {
                Ok(Ok(reply)) => return reply.into_inner().parse(),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded(format!("master {address} has not answered for {} s", ATTEMPT_TIMEOUT.as_secs())),
            };
            let unsent = was_not_executed(&status);
            let error = Error::from(status);
            let lost = matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded);
            if !(error.is_retryable() || lost && (unsent || is_idempotent(command))) {
                return Err(error);
            }
            if error.kind != ErrorKind::ResourceExhausted {
                self.leave(at);
            }
            if !backoff.sleep(error.retry_after).await {
                return Err(error);
            }
        }
    }
}

/// Whether a command whose outcome is unknown may be sent again.
fn is_idempotent(command: &Command) -> bool {
    !matches!(
        command.plain(),
        Command::Claim { .. }
            | Command::Publish(_)
            | Command::DropTable { .. }
            | Command::DropSnapshot { .. }
            | Command::RegisterServer
            | Command::Begin { .. }
            | Command::TakeNotice { .. }
    )
}
