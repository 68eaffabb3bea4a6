//! Diagnostics: an error in a project file, with its line and column.

use super::positions::Places;
use common::{Error, ErrorKind};
use std::fmt;

/// A longer message quotes a huge value. Its start names the key, and its end says what to write.
const MAX_MESSAGE_BYTES: usize = 2_000;
/// What a longer message keeps of its start, and of its end.
const KEPT_BYTES: usize = 500;

/// An error in a definition that has no position yet: the top-level YAML key that it concerns, and the message.
pub(crate) type KeyError = (&'static str, String);

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Relative to the project; empty if it is about no one file.
    pub file: String,
    /// From 1; 0: about the whole file.
    pub line: usize,
    /// From 1; 0: about the whole line.
    pub column: usize,
    /// What is wrong and what to do.
    pub message: String,
}

impl Problem {
    /// A problem with a whole file.
    pub fn in_file(file: impl Into<String>, message: impl Into<String>) -> Self {
        Self::at(file, (0, 0), message)
    }

    /// A problem at a line and a column. The middle of a very long message is left out.
    pub(crate) fn at(file: impl Into<String>, (line, column): (usize, usize), message: impl Into<String>) -> Self {
        let mut message: String = message.into();
        if message.len() > MAX_MESSAGE_BYTES {
            let middle = message.floor_char_boundary(KEPT_BYTES)..message.ceil_char_boundary(message.len() - KEPT_BYTES);
            let gap = format!("… ({} bytes left out) …", middle.len());
            message.replace_range(middle, &gap);
        }
        Self { file: file.into(), line, column, message }
    }

    /// A problem with the value of a top-level key of a YAML file.
    pub fn at_key(file: impl Into<String>, text: &str, key: &str, message: impl Into<String>) -> Self {
        Self::at_path(file, text, &[key], message)
    }

    /// A problem with what lies at a path of keys and item numbers in a YAML file, or else with the deepest part of it that is there.
    pub fn at_path(file: impl Into<String>, text: &str, path: &[&str], message: impl Into<String>) -> Self {
        let path: Vec<String> = path.iter().map(|p| (*p).to_owned()).collect();
        Self::at(file, Places::of(text).nearest(&path).unwrap_or((0, 0)), message)
    }

    /// The same problem as an error that crosses the crate's edge.
    #[must_use]
    pub fn to_error(&self) -> Error {
        Error::new(ErrorKind::InvalidArgument, self.to_string())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.file.as_str(), self.line, self.column) {
            ("", ..) => f.write_str(&self.message),
            (file, 0, _) => write!(f, "{file}: {}", self.message),
            (file, line, 0) => write!(f, "{file}:{line}: {}", self.message),
            (file, line, column) => write!(f, "{file}:{line}:{column}: {}", self.message),
        }
    }
}
