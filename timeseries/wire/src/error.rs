//! Errors that reject a whole request.

use std::fmt;

/// Why a request cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The body is not valid in its format.
    Malformed(String),
    /// The request exceeds a size limit.
    TooLarge(String),
    /// The body has another format than the route accepts, or than its headers declare.
    WrongFormat(String),
}

/// A result with [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// The error for a request that has more than `limit` of `what`.
    #[cold]
    pub fn too_large(limit: usize, what: &str) -> Self {
        Self::TooLarge(format!("the request has more than {limit} {what}: send smaller requests"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Malformed(message) | Self::TooLarge(message) | Self::WrongFormat(message)) = self;
        f.write_str(message)
    }
}

impl std::error::Error for Error {}

/// The start of a client's text, quoted for an error message.
pub(crate) fn quoted(text: &[u8]) -> String {
    const MAX_BYTES: usize = 100;
    let ellipsis = if text.len() > MAX_BYTES { "..." } else { "" };
    format!("{:?}{ellipsis}", String::from_utf8_lossy(&text[..text.len().min(MAX_BYTES)]))
}
