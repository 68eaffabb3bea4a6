//! Telemetry requests to the master leader, with a short timeout.

use cluster_client::Cluster;
use common::{Error, Result};
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Reply};
use std::time::Duration;

/// How long a request waits for a leader. A page shows stale data rather than waiting for an election.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends a telemetry request to the leader.
///
/// # Errors
/// `Unavailable` if no leader answers within 3 s. Otherwise the leader's own error.
pub async fn ask(cluster: &Cluster, request: TelemetryRequest) -> Result<TelemetryReply> {
    let Ok(reply) = tokio::time::timeout(TIMEOUT, Box::pin(cluster.submit(Command::Telemetry(request)))).await else {
        let seconds = TIMEOUT.as_secs();
        return Err(Error::unavailable(format!("no master leader has answered within {seconds} s: check that most masters are running")));
    };
    match reply? {
        Reply::Telemetry(reply) => Ok(reply),
        _ => Err(unexpected_reply()),
    }
}

/// The error for a reply that does not fit its request.
pub(super) fn unexpected_reply() -> Error {
    Error::internal("the master leader sent an unexpected reply to a telemetry request")
}
