//! Telemetry requests to the master leader, with a short timeout.

use cluster_client::Cluster;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Reply};
use std::time::Duration;

/// How long a request waits for a leader. A page shows stale data rather than waiting for an election.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Part of the error with which a master of an earlier release rejects the command.
const UNKNOWN_COMMAND: &str = "unknown variant `telemetry`";

/// Sends a telemetry request to the leader.
///
/// # Errors
/// `Unavailable` if no leader answers within 3 s, or if its release has no telemetry. Otherwise the leader's own error.
pub async fn ask(cluster: &Cluster, request: TelemetryRequest) -> Result<TelemetryReply> {
    let Ok(reply) = tokio::time::timeout(TIMEOUT, cluster.submit(Command::Telemetry(request))).await else {
        let seconds = TIMEOUT.as_secs();
        return Err(Error::unavailable(format!("no master leader has answered within {seconds} s: check that most masters are running")));
    };
    match reply.map_err(explain)? {
        Reply::Telemetry(reply) => Ok(reply),
        _ => Err(unexpected_reply()),
    }
}

/// The error for a reply that does not fit its request.
pub(super) fn unexpected_reply() -> Error {
    Error::internal("the master leader sent an unexpected reply to a telemetry request")
}

fn explain(error: Error) -> Error {
    if error.kind == ErrorKind::InvalidArgument && error.message.contains(UNKNOWN_COMMAND) {
        return Error::unavailable("the master leader runs an earlier release, which collects no telemetry: upgrade the masters");
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::rpc::Json;

    /// The commands of a release without telemetry.
    #[derive(Debug, serde::Deserialize)]
    #[serde(tag = "command", rename_all = "snake_case")]
    enum EarlierCommand {
        GetCatalog,
    }

    #[test]
    fn the_rejection_by_an_earlier_release_is_explained() {
        let rejection = Json::of(&Command::Telemetry(TelemetryRequest::Gateways)).unwrap().parse::<EarlierCommand>().unwrap_err();
        let error = explain(rejection);
        assert!(error.kind == ErrorKind::Unavailable && error.message.contains("upgrade the masters"), "{error}");
        assert_eq!(explain(Error::invalid("no such window")), Error::invalid("no such window"));
    }
}
