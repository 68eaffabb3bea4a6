//! The error type of the time series crates.

use std::fmt;

/// A rejected input or damaged data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The caller's input is not valid.
    Invalid(String),
    /// Stored or transmitted bytes do not decode.
    Corrupt(String),
}

/// A result with [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// An error for bytes that do not decode.
    #[cold]
    pub fn corrupt(problem: &str) -> Self {
        Self::Corrupt(format!("corrupt time series data: {problem}"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(message) | Self::Corrupt(message)) = self;
        f.write_str(message)
    }
}

impl std::error::Error for Error {}

/// The start of a user's text, quoted for an error message.
pub(crate) fn excerpt(text: &[u8]) -> String {
    const MAX_BYTES: usize = 100;
    let ellipsis = if text.len() > MAX_BYTES { "..." } else { "" };
    format!("{:?}{ellipsis}", String::from_utf8_lossy(&text[..text.len().min(MAX_BYTES)]))
}
