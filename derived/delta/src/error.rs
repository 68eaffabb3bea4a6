//! The two ways in which a delta is refused: for a plan, and for one step.

use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use std::fmt;

/// The reason why a query has no delta plan, as a lower-case phrase for `explain`. Its table is rebuilt at every change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported(pub String);

impl Unsupported {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unsupported {}

impl From<DataFusionError> for Unsupported {
    fn from(error: DataFusionError) -> Self {
        match error.find_root() {
            DataFusionError::External(source) if source.is::<Self>() => Self(source.to_string()),
            _ => Self(format!("its plan cannot be evaluated on changes: {}", error.strip_backtrace())),
        }
    }
}

impl From<Unsupported> for DataFusionError {
    fn from(reason: Unsupported) -> Self {
        Self::External(Box::new(reason))
    }
}

/// The reason why a step gave no result. The caller rebuilds the table, because only a rebuild may fail a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Abandoned {
    /// The step would read more rows than its budget allows.
    OverBudget(String),
    /// The step would hold more bytes than its budget allows. Several smaller steps may fit.
    TooLarge(String),
    /// The stored state contradicts the inputs: a count is negative, or a removed row is missing. The rebuild is a repair.
    Inconsistent(String),
    /// A read or an expression failed. The text can quote a value of a row.
    Failed(String),
}

impl fmt::Display for Abandoned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::OverBudget(reason) | Self::TooLarge(reason) | Self::Inconsistent(reason) | Self::Failed(reason)) = self;
        f.write_str(reason)
    }
}

impl std::error::Error for Abandoned {}

impl From<DataFusionError> for Abandoned {
    fn from(error: DataFusionError) -> Self {
        Self::Failed(error.strip_backtrace())
    }
}

impl From<ArrowError> for Abandoned {
    fn from(error: ArrowError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<common::Error> for Abandoned {
    fn from(error: common::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The result of a part of a step.
pub type Result<T, E = Abandoned> = std::result::Result<T, E>;
