//! Error conversion between DataFusion and Stele. Stele's errors pass through a query unchanged, and all others get an error
//! kind.

use common::{Error, Reason};
use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
pub(super) use sql_dialect::into_datafusion;
use sql_dialect::parse::{is_planner_fault, refusal};
use sql_dialect::wrapped_error;
use std::time::Duration;

/// Starts the text of an error that holds an [`Error`] as JSON. The transport of stages would reduce any other wrapper to its message.
const CARRIED: &str = "stele-stage-error:";
/// An error travels in an HTTP/2 header, and those have 16 KiB together.
const MAX_CARRIED_CHARS: usize = 1500;

/// What a failed query is to its caller: our own errors as they are, mistakes in the SQL as `InvalidArgument`.
#[must_use]
pub fn from_datafusion(error: &DataFusionError) -> Error {
    if let Some(ours) = wrapped_error(error).cloned().or_else(|| carried(error)) {
        return ours;
    }
    let root = error.find_root();
    match root {
        _ if is_planner_fault(error) => {
            // The details can hold the query's constants, which do not belong in a log by default.
            tracing::warn!("the query planner found no valid plan for a query");
            tracing::debug!(%error, "the planner's failure");
            refusal(error)
        }
        DataFusionError::IoError(_) | DataFusionError::ExecutionJoin(_) => Error::internal(root.strip_backtrace()),
        DataFusionError::ArrowError(cause, _) if matches!(**cause, ArrowError::IoError(..)) => Error::internal(cause.to_string()),
        DataFusionError::ResourcesExhausted(cause) => out_of_memory(cause),
        DataFusionError::Internal(cause) => {
            // Usually an unsupported construct, but it can also be a bug.
            tracing::warn!(%cause, "DataFusion reported an internal error");
            refusal(root)
        }
        // The cause is in the query or its data: an unsupported construct, a failed cast, an overflow.
        _ => refusal(root),
    }
}

pub(super) fn out_of_memory(cause: &str) -> Error {
    Error::exhausted(format!("the query needs more memory than is free: {cause}"), Duration::from_secs(5)).with_reason(Reason::OutOfMemory)
}

/// The form in which an error leaves a stage worker.
pub(super) fn carry(mut error: Error) -> DataFusionError {
    error.message = error.message.chars().take(MAX_CARRIED_CHARS).collect();
    DataFusionError::Execution(format!("{CARRIED}{}", serde_json::to_string(&error).unwrap_or_default()))
}

/// The error that [`carry`] has wrapped. Any operator may meet one, because tasks on the same worker bypass the transport.
fn carried(error: &DataFusionError) -> Option<Error> {
    let DataFusionError::Execution(text) = error.find_root() else { return None };
    serde_json::from_str(text.strip_prefix(CARRIED)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ErrorKind;

    #[test]
    fn only_faults_of_the_server_are_internal() {
        let kind = |error: DataFusionError| from_datafusion(&error).kind;
        assert_eq!(kind(DataFusionError::NotImplemented("x".into())), ErrorKind::InvalidArgument);
        assert_eq!(kind(DataFusionError::Internal("x".into())), ErrorKind::InvalidArgument);
        assert_eq!(kind(std::io::Error::other("disk").into()), ErrorKind::Internal);
        assert_eq!(kind(ArrowError::from(std::io::Error::other("disk")).into()), ErrorKind::Internal);
        assert_eq!(kind(into_datafusion(Error::unavailable("x"))), ErrorKind::Unavailable);
    }

    #[test]
    fn an_error_of_a_stage_keeps_its_kind_and_message_in_any_operator() {
        let error = Error::exhausted("too large", Duration::from_secs(5));
        assert_eq!(from_datafusion(&carry(error.clone()).context("a sort")), error);
    }
}
