//! Connector errors, classified by what the runtime does next.

use std::fmt;

/// The result of a driver call.
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// What the runtime does about a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// It reconnects with backoff. This covers outages, wrong passwords and missing grants.
    Transient,
    /// It pauses the connector until an operator resumes or changes it.
    Incompatible,
    /// It takes a new snapshot, because the log no longer has the stored position.
    HistoryLost,
}

/// An error of a connector. The message appears in the status and the log, so it must not quote secrets or row values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What happens next.
    pub kind: FailureKind,
    /// What failed, and what to do.
    pub message: String,
}

impl Failure {
    /// A [`FailureKind::Transient`] failure.
    pub fn transient(message: impl fmt::Display) -> Self {
        Self { kind: FailureKind::Transient, message: message.to_string() }
    }

    /// A [`FailureKind::Incompatible`] failure.
    pub fn incompatible(message: impl fmt::Display) -> Self {
        Self { kind: FailureKind::Incompatible, message: message.to_string() }
    }

    /// A [`FailureKind::HistoryLost`] failure.
    pub fn history_lost(message: impl fmt::Display) -> Self {
        Self { kind: FailureKind::HistoryLost, message: message.to_string() }
    }

    /// The same failure with `what: ` in front of its message.
    #[must_use]
    pub fn context(self, what: impl fmt::Display) -> Self {
        Self { message: format!("{what}: {}", self.message), ..self }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

impl From<common::Error> for Failure {
    fn from(error: common::Error) -> Self {
        Self::transient(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::transient(error)
    }
}
