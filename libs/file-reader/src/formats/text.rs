//! Record readers of the text formats: UTF-8 bytes go in, and records with their line numbers come out.

mod delimited;
mod objects;
mod window;

pub(crate) use window::Window;

use super::csv::Syntax;
use super::{Header, Record};
use crate::input::buffer::Buffer;
use crate::messages::{Fatal, Warnings};
use crate::options::OptionStyle;

/// How the text is divided into records.
#[derive(Clone, Copy, Debug)]
enum Layout {
    /// One JSON object per line. An invalid line affects no other.
    Lines,
    /// JSON values that are delimited by their brackets.
    Values,
    Delimited(Table),
}

/// The shape of the records of a CSV file.
#[derive(Clone, Copy, Debug)]
struct Table {
    syntax: Syntax,
    quoted_nulls: bool,
    /// The fields of the header: all, and up to the last named one.
    width: usize,
    named_width: usize,
    /// The fields of most records. Those beyond the header must be empty.
    usual_width: usize,
    /// Whether an empty line of a one-column file is a row, and whether a line of only separators is one.
    keeps_empty_lines: bool,
    keeps_empty_rows: bool,
    /// Whether the format was detected, and the file could be `COPY` text.
    may_be_copy: bool,
}

/// The JSON container in which the next value lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nesting {
    Top,
    Array,
    /// The rows of a SQL result with this many columns.
    Rows(usize),
    /// The members after the rows of a SQL result.
    Trailer,
}

#[derive(Clone, Copy, Debug)]
struct Cursor {
    line: u64,
    nesting: Nesting,
}

/// The records of a text.
pub(crate) struct Text {
    buffer: Buffer,
    layout: Layout,
    style: OptionStyle,
    cursor: Cursor,
    /// The cursor before the last record, and at the pin.
    previous: Cursor,
    pinned: Cursor,
    /// The bytes of the last record, without and with its line ending.
    last: (usize, usize),
    /// Whether reading stopped at a line that is too long to be kept for a rewind.
    is_cut_short: bool,
}

impl Text {
    /// A reader of JSON lines, until a header is read or another layout is detected.
    pub(crate) fn new(buffer: Buffer, style: OptionStyle) -> Self {
        let cursor = Cursor { line: 1, nesting: Nesting::Top };
        Self { buffer, layout: Layout::Lines, style, cursor, previous: cursor, pinned: cursor, last: (0, 0), is_cut_short: false }
    }

    /// Reads the next record. Returns false at the end.
    pub(crate) fn read(&mut self, record: &mut Record, header: Option<&Header>, warnings: &mut Warnings) -> Result<bool, Fatal> {
        self.last = (0, 0);
        match self.layout {
            Layout::Lines => self.read_line(record, warnings),
            Layout::Values => self.read_value(record, warnings),
            Layout::Delimited(table) => self.read_row(table, record, header, warnings),
        }
    }

    /// The last record as written.
    pub(crate) fn original<'a>(&'a self, record: &'a Record) -> &'a [u8] {
        match self.layout {
            Layout::Values => record.text.as_bytes(),
            _ => &self.buffer.consumed(self.last.1)[..self.last.0],
        }
    }

    /// Makes the last record the next one.
    pub(crate) fn unread(&mut self) {
        self.buffer.unconsume(self.last.1);
        (self.cursor, self.last) = (self.previous, (0, 0));
    }

    pub(crate) fn pin(&mut self) {
        self.buffer.pin();
        (self.pinned, self.is_cut_short) = (self.cursor, false);
    }

    pub(crate) fn pinned_bytes(&self) -> usize {
        self.buffer.pinned_bytes().unwrap_or(0)
    }

    pub(crate) fn is_cut_short(&self) -> bool {
        self.is_cut_short
    }

    pub(crate) fn rewind(&mut self) {
        self.buffer.rewind();
        (self.cursor, self.last) = (self.pinned, (0, 0));
    }

    /// Whether a sample must stop between records. It bounds the empty lines that are kept for a rewind.
    fn exceeds_sample(&mut self) -> bool {
        self.is_cut_short = self.pinned_bytes() > 2 * common::limits::MAX_INGEST_LINE_BYTES;
        self.is_cut_short
    }

    /// Consumes a record or the text between records.
    fn advance(&mut self, content: usize, consumed: usize, lines: u64) {
        self.buffer.consume(consumed);
        (self.previous, self.last) = (self.cursor, (content, consumed));
        self.cursor.line += lines;
    }

    fn fill(&mut self) -> Result<(), Fatal> {
        self.last = (0, 0);
        self.buffer.fill().map_err(|fatal| Fatal::at(self.cursor.line, fatal.message))
    }
}
