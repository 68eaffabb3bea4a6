//! The row source trait.

use anyhow::Result;
pub use tabular::Next;

/// A record as it is written in its input.
#[derive(Debug, Default)]
pub struct Original {
    /// The header of the input, if its format has one.
    pub header: Option<std::sync::Arc<[u8]>>,
    /// The record, without its line ending.
    pub text: Vec<u8>,
}

/// A sequence of rows, each a JSON object without a newline.
pub trait RowSource: Send {
    /// Appends the next row to `row`, without a newline at its end.
    fn next(&mut self, row: &mut Vec<u8>) -> Result<Next>;
    /// The name of the file that the last row came from, for messages.
    fn name(&self) -> &str;
    /// The progress, in the unit of the progress bar.
    fn position(&self) -> u64;
    /// The last record, for the rejects file.
    fn original(&mut self) -> Original {
        Original::default()
    }
    /// The warnings since the last call.
    fn take_warnings(&mut self) -> Vec<String> {
        Vec::new()
    }
    /// The number of rows so far that have the key of an earlier row, and other values.
    fn overwritten(&self) -> u64 {
        0
    }
}
