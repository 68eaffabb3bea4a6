//! Errors of distributed plans: recognizes those that a new attempt may overcome.

use crate::error::from_datafusion;
use common::{Error, Reason};
use datafusion::error::DataFusionError;
use std::fmt::Display;

/// As [`from_datafusion`], for the error of a call to the worker at `address`.
pub(super) fn of_call(address: &str, error: &DataFusionError) -> Error {
    match error.find_root() {
        DataFusionError::External(cause) if cause.is::<tonic::Status>() => {
            lost(address, cause.downcast_ref::<tonic::Status>().map_or("", tonic::Status::message))
        }
        // The worker was restarted after it got the plan, or the plan never arrived.
        root if sql_dialect::parse::reason_of(root) == Reason::WorkerLost => lost(address, "it has no plan"),
        _ => from_datafusion(error),
    }
}

pub(super) fn lost(address: &str, cause: impl Display) -> Error {
    Error::unavailable(format!("lost the stage worker at {address}: {cause}; run the query again"))
        .with_reason(Reason::WorkerLost)
        .with_subject(address)
}

pub(super) fn abandoned(cause: &str) -> Error {
    Error::unavailable(format!("a stage was abandoned: {cause}; run the query again")).with_reason(Reason::StageAbandoned)
}

pub(super) fn query_ended() -> Error {
    abandoned("its coordinator has disconnected")
}

/// Why a plan cannot be distributed, for users. DataFusion words its internal errors as bug reports.
pub(super) fn obstacle(error: &DataFusionError) -> String {
    match error.find_root() {
        DataFusionError::Internal(cause) => {
            format!("the plan cannot be sent to stage workers: {}", cause.lines().next().unwrap_or_default())
        }
        root => root.message().into_owned(),
    }
}

/// The address in an error from [`lost`].
pub(super) fn lost_worker(error: &Error) -> Option<&str> {
    error.subject_of(Reason::WorkerLost)
}

/// Whether the error comes from distribution itself, so that other workers or one process may succeed.
pub(super) fn is_worker_failure(error: &Error) -> bool {
    matches!(error.reason, Some(Reason::WorkerLost | Reason::StageAbandoned))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::carry;
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn an_error_keeps_its_kind_through_several_stages() {
        let error = Error::exhausted("too large", Duration::from_secs(5));
        let relayed = carry(of_call("w:1", &DataFusionError::Shared(Arc::new(carry(error.clone())))));
        assert_eq!(from_datafusion(&relayed.context("a join")), error);
        assert!(!is_worker_failure(&error));
    }

    #[test]
    fn a_cut_stream_names_its_worker() {
        let error = of_call("[::1]:7", &DataFusionError::External(Box::new(tonic::Status::unknown("h2 protocol error: reset"))));
        assert_eq!(lost_worker(&from_datafusion(&carry(error))), Some("[::1]:7"));
    }
}
