//! The row source trait.

use anyhow::Result;
use cluster_client::rows::json::{EncodedRows, LoadEncoder};
use common::row::sink::RowSink;
pub use file_reader::Next;
use file_reader::ReadOptions;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// What the records of one input need to be read again.
#[derive(Debug, Default)]
pub struct Form {
    /// The header of the input, if its format has one.
    pub header: Option<Vec<u8>>,
    /// The reader's reload options. They are final once the input is read to its end.
    pub options: Mutex<ReadOptions>,
}

/// A record as it is written in its input.
#[derive(Debug, Default)]
pub struct Original {
    /// The form of its input.
    pub form: Arc<Form>,
    /// The record, without its line ending.
    pub text: Vec<u8>,
}

/// A sequence of rows, each a JSON object without a newline.
pub trait RowSource: Send {
    /// Appends the next row to `row`, without a newline at its end.
    fn next(&mut self, row: &mut Vec<u8>) -> Result<Next>;
    /// Adds the next row to `encoder`, which is the same in every call. A row that it rejects is [`Next::Bad`].
    fn next_packed(&mut self, encoder: &mut LoadEncoder) -> Result<Next> {
        let mut row = Vec::new();
        Ok(match self.next(&mut row)? {
            Next::Row(line) => encoder.push_object(str::from_utf8(&row)?).map_or_else(|why| Next::Bad(line, why), |()| Next::Row(line)),
            other => other,
        })
    }
    /// Adds up to `max_rows` rows of one file to `encoder`, and returns their lines. If there are none, [`Self::next_packed`] goes on.
    fn next_columns(&mut self, _encoder: &mut LoadEncoder, _max_rows: usize) -> Range<u64> {
        0..0
    }
    /// Sees the rows that were added to the encoder since the last call. `origin` gives the file and line of each, counted from 0.
    fn see_batch(&mut self, _rows: &EncodedRows, _origin: &dyn Fn(usize) -> String) {}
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
