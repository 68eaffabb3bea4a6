//! Errors, in the classes that Prometheus's HTTP API distinguishes.

use std::fmt;

/// The result of parsing, planning or evaluation.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a query failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The query or a parameter is malformed or unsupported.
    Invalid(String),
    /// The query cannot be evaluated on this data, or exceeds a limit.
    Execution(String),
    /// The query needs more memory than the pool has, which is this many bytes.
    OutOfMemory(usize),
    /// Other queries hold the memory that this one needs.
    Busy,
    /// The caller stopped waiting.
    Cancelled,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid(message) | Self::Execution(message) => message,
            Self::OutOfMemory(limit) => {
                let advice = "select fewer series, aggregate them, or raise the step";
                return write!(f, "the query needs more than {} MiB of memory: {advice}", limit >> 20);
            }
            Self::Busy => "other PromQL queries are using the gateway's memory: try again later",
            Self::Cancelled => "the query was cancelled",
        })
    }
}

impl std::error::Error for Error {}

impl From<series_model::Error> for Error {
    fn from(error: series_model::Error) -> Self {
        Self::Execution(format!("cannot decode a stored sample: {error}"))
    }
}

pub(crate) fn unsupported(construct: impl fmt::Display) -> Error {
    Error::Invalid(format!("{construct} is not supported: see docs/reference/promql.md for alternatives"))
}
