//! Telemetry requests to the master leader, with a short timeout.

use cluster_client::Cluster;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Reply};
use std::time::Duration;

/// How long a request waits for a leader. A page shows stale data rather than waiting for an election.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends a telemetry request to the leader.
///
/// # Errors
/// `Unavailable` if no leader answers within 3 s, or if its release has no telemetry. Otherwise the leader's own error.
pub async fn ask(cluster: &Cluster, request: TelemetryRequest) -> Result<TelemetryReply> {
    let submit = |request| Box::pin(cluster.submit(Command::Telemetry(request)));
    let Ok(reply) = tokio::time::timeout(TIMEOUT, explained(request, submit)).await else {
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

/// Tells an invalid request from a leader without telemetry, which also rejects a request that has no arguments.
async fn explained<T, F: Future<Output = Result<T>>>(request: TelemetryRequest, submit: impl Fn(TelemetryRequest) -> F) -> Result<T> {
    let is_rejected = |reply: &Result<T>| reply.as_ref().is_err_and(|error| error.kind == ErrorKind::InvalidArgument);
    let reply = submit(request).await;
    if is_rejected(&reply) && is_rejected(&submit(TelemetryRequest::Gateways).await) {
        return Err(Error::unavailable("the master leader runs an earlier release, which collects no telemetry: upgrade the masters"));
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::rpc::Json;
    use std::future::ready;

    /// The commands of a release without telemetry.
    #[derive(Debug, serde::Deserialize)]
    #[serde(tag = "command", rename_all = "snake_case")]
    enum EarlierCommand {
        GetCatalog,
    }

    #[tokio::test]
    async fn the_rejection_by_an_earlier_release_is_explained() {
        let request = || TelemetryRequest::History { window_seconds: 0 };
        let earlier = |request| ready(Json::of(&Command::Telemetry(request)).unwrap().parse::<EarlierCommand>());
        let error = explained(request(), earlier).await.unwrap_err();
        assert!(error.kind == ErrorKind::Unavailable && error.message.contains("upgrade the masters"), "{error}");
        let present = |request: TelemetryRequest| {
            ready(if request == TelemetryRequest::Gateways { Ok(()) } else { Err(Error::invalid("no such window")) })
        };
        assert_eq!(explained(request(), present).await, Err(Error::invalid("no such window")));
    }
}
