//! Errors with SQLSTATE codes, and their derivation from Stele's error kinds.

use common::ErrorKind;

pub(crate) type Result<T, E = PgError> = std::result::Result<T, E>;

/// SQLSTATE codes, under PostgreSQL's condition names.
pub(crate) mod state {
    pub const CONNECTION_FAILURE: &str = "08006";
    pub const PROTOCOL_VIOLATION: &str = "08P01";
    pub const FEATURE_NOT_SUPPORTED: &str = "0A000";
    pub const DATA_EXCEPTION: &str = "22000";
    pub const NUMERIC_VALUE_OUT_OF_RANGE: &str = "22003";
    pub const INVALID_DATETIME_FORMAT: &str = "22007";
    pub const DATETIME_FIELD_OVERFLOW: &str = "22008";
    pub const CHARACTER_NOT_IN_REPERTOIRE: &str = "22021";
    pub const INVALID_PARAMETER_VALUE: &str = "22023";
    pub const INVALID_TEXT_REPRESENTATION: &str = "22P02";
    pub const INVALID_BINARY_REPRESENTATION: &str = "22P03";
    pub const BAD_COPY_FILE_FORMAT: &str = "22P04";
    pub const NOT_NULL_VIOLATION: &str = "23502";
    pub const ACTIVE_SQL_TRANSACTION: &str = "25001";
    pub const READ_ONLY_SQL_TRANSACTION: &str = "25006";
    pub const NO_ACTIVE_SQL_TRANSACTION: &str = "25P01";
    pub const IN_FAILED_SQL_TRANSACTION: &str = "25P02";
    pub const IDLE_IN_TRANSACTION_SESSION_TIMEOUT: &str = "25P03";
    pub const INVALID_SQL_STATEMENT_NAME: &str = "26000";
    pub const INVALID_AUTHORIZATION_SPECIFICATION: &str = "28000";
    pub const INVALID_PASSWORD: &str = "28P01";
    pub const INVALID_CURSOR_NAME: &str = "34000";
    pub const INVALID_SAVEPOINT_SPECIFICATION: &str = "3B001";
    pub const INSUFFICIENT_PRIVILEGE: &str = "42501";
    pub const SYNTAX_ERROR: &str = "42601";
    pub const DUPLICATE_COLUMN: &str = "42701";
    pub const UNDEFINED_COLUMN: &str = "42703";
    pub const UNDEFINED_FUNCTION: &str = "42883";
    pub const UNDEFINED_OBJECT: &str = "42704";
    pub const DATATYPE_MISMATCH: &str = "42804";
    pub const WRONG_OBJECT_TYPE: &str = "42809";
    pub const UNDEFINED_TABLE: &str = "42P01";
    pub const UNDEFINED_PARAMETER: &str = "42P02";
    pub const DUPLICATE_CURSOR: &str = "42P03";
    pub const DUPLICATE_PREPARED_STATEMENT: &str = "42P05";
    pub const INSUFFICIENT_RESOURCES: &str = "53000";
    pub const TOO_MANY_CONNECTIONS: &str = "53300";
    pub const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
    pub const OBJECT_NOT_IN_PREREQUISITE_STATE: &str = "55000";
    pub const CANT_CHANGE_RUNTIME_PARAM: &str = "55P02";
    pub const QUERY_CANCELED: &str = "57014";
    pub const ADMIN_SHUTDOWN: &str = "57P01";
    pub const SYSTEM_ERROR: &str = "58000";
    pub const SNAPSHOT_TOO_OLD: &str = "72000";
    pub const INTERNAL_ERROR: &str = "XX000";
    pub const DATA_CORRUPTED: &str = "XX001";
}

/// The engine reports every mistake in a query as `InvalidArgument`. The first phrase in its message decides the SQLSTATE.
const PHRASES: [(&str, &[&str]); 18] = [
    (state::SYNTAX_ERROR, &["syntax error", "exactly one statement", "different number of columns"]),
    (state::UNDEFINED_COLUMN, &["no field named"]),
    (state::UNDEFINED_PARAMETER, &["placeholder"]),
    (state::UNDEFINED_OBJECT, &["unsupported sql type"]),
    ("42702", &["ambiguous reference"]),
    ("42803", &["group by", "aggregate function"]),
    ("42883", &["invalid function", "no function matches", "does not exist", "cannot coerce", "cannot infer common"]),
    (state::DATATYPE_MISMATCH, &["non-boolean predicate"]),
    ("42P10", &["column out of bounds"]),
    ("21000", &["more than one row"]),
    ("22012", &["division by zero"]),
    ("2201B", &["regular expression"]),
    (state::INVALID_DATETIME_FORMAT, &["invalid date", "invalid time", "invalid interval"]),
    (state::DATETIME_FIELD_OVERFLOW, &["date out of range", "timestamp out of range", "interval out of range"]),
    (state::NUMERIC_VALUE_OUT_OF_RANGE, &["overflow", "out of range", "can't cast value", "too large"]),
    (state::INVALID_TEXT_REPRESENTATION, &["cannot cast", "invalid input", "is not a ", "is not an ", "invalid json", "invalid uuid"]),
    (state::FEATURE_NOT_SUPPORTED, &["not supported", "unsupported", "only reads", "cannot run this query"]),
    ("54001", &["nested too deeply"]),
];

/// Drivers prepare a statement again after this message, if it comes with the name of PostgreSQL's routine.
const CHANGED_RESULT: &str = "cached plan must not change result type";

/// An error for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PgError {
    pub code: &'static str,
    pub message: String,
    pub detail: Option<String>,
    /// Whether it ends the connection.
    pub is_fatal: bool,
}

impl PgError {
    pub(crate) fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), detail: None, is_fatal: false }
    }

    pub(crate) fn fatal(code: &'static str, message: impl Into<String>) -> Self {
        Self { is_fatal: true, ..Self::new(code, message) }
    }

    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(state::FEATURE_NOT_SUPPORTED, message)
    }

    pub(crate) fn limit(message: impl Into<String>) -> Self {
        Self::new(state::PROGRAM_LIMIT_EXCEEDED, message)
    }

    pub(crate) fn changed_result() -> Self {
        Self::unsupported(CHANGED_RESULT)
    }

    /// Puts the place of the error before its message.
    pub(crate) fn at(self, place: impl std::fmt::Display) -> Self {
        Self { message: format!("{place}: {}", self.message), ..self }
    }

    /// The fields of an `ErrorResponse` or a `NoticeResponse`.
    pub(crate) fn fields(&self, severity: &str) -> Vec<(u8, String)> {
        let required = [(b'S', severity), (b'V', severity), (b'C', self.code), (b'M', &self.message)];
        let routine = (self.message == CHANGED_RESULT).then_some((b'R', "RevalidateCachedQuery"));
        let fields = required.into_iter().chain(self.detail.as_deref().map(|detail| (b'D', detail))).chain(routine);
        fields.map(|(tag, text)| (tag, text.replace('\0', "\\0"))).collect()
    }
}

impl From<common::Error> for PgError {
    fn from(error: common::Error) -> Self {
        let code = match error.kind {
            ErrorKind::Unauthenticated => return Self::fatal(state::INVALID_PASSWORD, error.message),
            ErrorKind::InvalidArgument => {
                let message = error.message.to_ascii_lowercase();
                let found = PHRASES.iter().find(|(_, phrases)| phrases.iter().any(|phrase| message.contains(phrase)));
                found.map_or(state::DATA_EXCEPTION, |(code, _)| code)
            }
            ErrorKind::NotFound => state::UNDEFINED_TABLE,
            ErrorKind::FailedPrecondition if gateway::frontend::is_cancellation(&error) => state::QUERY_CANCELED,
            ErrorKind::FailedPrecondition | ErrorKind::AlreadyExists => state::OBJECT_NOT_IN_PREREQUISITE_STATE,
            ErrorKind::ResourceExhausted => state::INSUFFICIENT_RESOURCES,
            ErrorKind::NotMine | ErrorKind::Fenced | ErrorKind::Unavailable => state::SYSTEM_ERROR,
            ErrorKind::SnapshotTooOld | ErrorKind::ChangesLost => state::SNAPSHOT_TOO_OLD,
            ErrorKind::DeadlineExceeded => state::QUERY_CANCELED,
            ErrorKind::Corrupt => state::DATA_CORRUPTED,
            ErrorKind::Unimplemented => state::FEATURE_NOT_SUPPORTED,
            ErrorKind::Internal => state::INTERNAL_ERROR,
            ErrorKind::PermissionDenied => state::INSUFFICIENT_PRIVILEGE,
        };
        Self::new(code, error.message)
    }
}

impl From<pg_catalog::Error> for PgError {
    fn from(error: pg_catalog::Error) -> Self {
        Self::new(error.code, error.message)
    }
}

impl From<std::io::Error> for PgError {
    fn from(error: std::io::Error) -> Self {
        Self::fatal(state::CONNECTION_FAILURE, error.to_string())
    }
}

impl From<pgwire::error::PgWireError> for PgError {
    fn from(error: pgwire::error::PgWireError) -> Self {
        Self::fatal(state::PROTOCOL_VIOLATION, format!("invalid message: {error}"))
    }
}

impl From<datafusion::arrow::error::ArrowError> for PgError {
    fn from(error: datafusion::arrow::error::ArrowError) -> Self {
        query::from_datafusion(&error.into()).into()
    }
}
