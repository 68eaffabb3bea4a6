//! Errors for the client. The SQLSTATE is that of the error's reason, which defaults by its kind.

use common::{ErrorKind, Reason};

pub(crate) type Result<T, E = PgError> = std::result::Result<T, E>;

/// An error for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PgError {
    pub reason: Reason,
    pub message: String,
    pub detail: Option<String>,
    /// The byte offset of a syntax error in its statement.
    pub offset: Option<usize>,
    /// Its position in the query text of the client, in characters from 1.
    pub position: Option<usize>,
    /// Whether it ends the connection.
    pub is_fatal: bool,
}

impl PgError {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), detail: None, offset: None, position: None, is_fatal: false }
    }

    pub(crate) fn fatal(reason: Reason, message: impl Into<String>) -> Self {
        Self { is_fatal: true, ..Self::new(reason, message) }
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(Reason::FeatureNotSupported, message)
    }

    pub(crate) fn limit(message: impl Into<String>) -> Self {
        Self::new(Reason::ProgramLimitExceeded, message)
    }

    /// Drivers prepare a statement again after this message, if it comes with the name of PostgreSQL's routine.
    pub(crate) fn changed_result() -> Self {
        Self::new(Reason::ResultTypeChanged, "cached plan must not change result type")
    }

    /// Puts the place of the error before its message.
    pub(crate) fn at(self, place: impl std::fmt::Display) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }

    /// The fields of an `ErrorResponse` or a `NoticeResponse`.
    pub(crate) fn fields(&self, severity: &str) -> Vec<(u8, String)> {
        let required = [(b'S', severity), (b'V', severity), (b'C', self.reason.sqlstate()), (b'M', &self.message)];
        let routine = (self.reason == Reason::ResultTypeChanged).then_some((b'R', "RevalidateCachedQuery"));
        let fields = required.into_iter().chain(self.detail.as_deref().map(|detail| (b'D', detail))).chain(routine);
        fields.map(|(tag, text)| (tag, text.replace('\0', "\\0"))).chain(self.position.map(|at| (b'P', at.to_string()))).collect()
    }
}

impl From<common::Error> for PgError {
    fn from(error: common::Error) -> Self {
        let default = match error.kind {
            ErrorKind::Unauthenticated => return Self::fatal(Reason::InvalidPassword, error.message),
            ErrorKind::InvalidArgument => Reason::DataException,
            ErrorKind::NotFound => Reason::UndefinedTable,
            ErrorKind::FailedPrecondition | ErrorKind::AlreadyExists => Reason::ObjectNotInPrerequisiteState,
            ErrorKind::ResourceExhausted => Reason::InsufficientResources,
            ErrorKind::NotMine | ErrorKind::Fenced | ErrorKind::Unavailable => Reason::SystemError,
            ErrorKind::SnapshotTooOld | ErrorKind::ChangesLost => Reason::SnapshotTooOld,
            ErrorKind::DeadlineExceeded => Reason::QueryCanceled,
            ErrorKind::Corrupt => Reason::DataCorrupted,
            ErrorKind::Unimplemented => Reason::FeatureNotSupported,
            ErrorKind::Internal => Reason::InternalError,
            ErrorKind::PermissionDenied => Reason::InsufficientPrivilege,
        };
        let offset = error.subject_of(Reason::SyntaxError).and_then(|offset| offset.parse().ok());
        Self { offset, ..Self::new(error.reason.unwrap_or(default), error.message) }
    }
}

impl From<pg_catalog::Error> for PgError {
    fn from(error: pg_catalog::Error) -> Self {
        Self::new(error.reason, error.message)
    }
}

impl From<std::io::Error> for PgError {
    fn from(error: std::io::Error) -> Self {
        Self::fatal(Reason::ConnectionFailure, error.to_string())
    }
}

impl From<pgwire::error::PgWireError> for PgError {
    fn from(error: pgwire::error::PgWireError) -> Self {
        Self::fatal(Reason::ProtocolViolation, format!("invalid message: {error}"))
    }
}

impl From<datafusion::arrow::error::ArrowError> for PgError {
    fn from(error: datafusion::arrow::error::ArrowError) -> Self {
        query::from_datafusion(&error.into()).into()
    }
}
