//! The master client: sends a command to the Raft leader and returns its reply.
//!
//! The client tries the masters in turn, with backoff. A command with an unknown outcome is resent only if it is idempotent.
//! A [fail-fast](MasterClient::fail_fast) client does not wait for a leader or a quorum to return.

use super::channels::Channels;
use boxed::boxed;
use common::backoff::Backoff;
use common::grpc_status::was_not_executed;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::{Command, Reply, SHORT_CLAIM_TTL};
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
/// How long a fail-fast client retries a leader check.
const LEADER_CHECK_RETRIES: Duration = Duration::from_secs(2);
/// The timeout of a leader check. It exceeds [`LEADER_CHECK_RETRIES`], so that the error of the last attempt is usually known.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between the leader checks during a command.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Sends commands to whichever master leads.
#[derive(Clone, Debug)]
pub(super) struct MasterClient {
    addresses: Arc<[String]>,
    /// Index of the master that last answered as leader.
    leader: Arc<AtomicUsize>,
    channels: Channels,
    fails_fast: bool,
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
        Ok(Self { addresses: addresses.into(), leader: Arc::default(), channels: channels.clone(), fails_fast: false })
    }

    /// Makes commands fail within 4 s without a leader that has a quorum. A slow command still gets its full time.
    pub(super) fn fail_fast(self) -> Self {
        Self { fails_fast: true, ..self }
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
        if self.fails_fast {
            // Boxed, so that the futures of all other callers stay small.
            return Box::pin(self.submit_checked(command)).await;
        }
        self.send(command, SUBMIT_TIMEOUT).await
    }

    async fn submit_checked(&self, command: &Command) -> Result<Reply> {
        // A leader without a quorum would append the command to its log, and apply it whenever the quorum returns.
        let masters = self.check_leader().await?;
        if matches!(command, Command::ListMasters) {
            return Ok(masters);
        }
        tokio::select! {
            reply = self.send(command, SUBMIT_TIMEOUT) => reply,
            lost = self.leader_lost() => Err(Error::unavailable(format!("the command may still take effect, but {}", lost.message))),
        }
    }

    /// Lists the masters, which only a leader with a quorum does.
    async fn check_leader(&self) -> Result<Reply> {
        let command = Command::ListMasters;
        let cause = match tokio::time::timeout(LEADER_CHECK_TIMEOUT, self.send(&command, LEADER_CHECK_RETRIES)).await {
            Ok(Ok(masters)) => return Ok(masters),
            Ok(Err(e)) => e.message,
            Err(_) => format!("no answer within {} s", LEADER_CHECK_TIMEOUT.as_secs()),
        };
        Err(Error::unavailable(format!("the masters have no leader with a quorum ({cause}): check that a majority of them is running")))
    }

    /// Completes when a leader check fails.
    async fn leader_lost(&self) -> Error {
        loop {
            tokio::time::sleep(LEADER_CHECK_INTERVAL).await;
            if let Err(e) = self.check_leader().await {
                return e;
            }
        }
    }

    /// Sends a command, and retries it for up to `retry_for`.
    #[boxed]
    async fn send(&self, command: &Command, retry_for: Duration) -> Result<Reply> {
        let (request, timeout) = (protocol::rpc::Json::of_command(command)?, attempt_timeout(command));
        let mut backoff = Backoff::with_timeout(retry_for).with_max_delay(MASTER_MAX_DELAY);
        loop {
            let (at, address) = self.current();
            let mut client = self.channels.master(address)?;
            let status = match tokio::time::timeout(timeout, client.submit(request.clone())).await {
                Ok(Ok(reply)) => return reply.into_inner().to_reply(),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded(format!("master {address} has not answered for {} s", timeout.as_secs())),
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

/// A renewal must reach the successor of a hung leader before the claims expire there.
fn attempt_timeout(command: &Command) -> Duration {
    match command {
        Command::KeepClaims { claims } if !claims.is_empty() => SHORT_CLAIM_TTL / 3,
        _ => ATTEMPT_TIMEOUT,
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
            | Command::TableAdmin { .. }
    )
}
