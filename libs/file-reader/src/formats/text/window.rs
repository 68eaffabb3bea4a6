//! CSV windows: buffered bytes go in, and the field positions of many consecutive records come out.
//!
//! A window has only records that `delimited` reads without a warning or an error: one line, as wide as the header, and not blank.
//! It ends before any other record, and never waits for input.

use super::{Layout, Table, Text};
use crate::formats::csv::find_any;
use crate::formats::{Field, Kind, Record};
use crate::options::Escape;

/// The bytes of a window. It is read once for each column, so it should fit the processor's cache.
const MAX_BYTES: usize = 64 << 10;

/// A field without its enclosing quotes.
#[derive(Clone, Copy)]
struct Span {
    start: u32,
    end: u32,
    kind: Kind,
    has_doubled_quotes: bool,
}

/// Records that are split, but not consumed yet.
#[derive(Default)]
pub(crate) struct Window {
    pub(crate) first_line: u64,
    text: String,
    /// `width` for each record.
    spans: Vec<Span>,
    width: usize,
    /// The end of each record, after its line ending.
    ends: Vec<usize>,
}

impl Window {
    pub(crate) fn rows(&self) -> usize {
        self.ends.len()
    }

    /// The field at index `at` of the first `rows` records, up to the first that has to be unescaped.
    #[inline]
    pub(crate) fn column(&self, at: usize, rows: usize) -> impl Iterator<Item = (Kind, &str)> {
        let spans = (0..rows).map(move |row| self.spans[row * self.width + at]);
        spans.map_while(|span| (!span.has_doubled_quotes).then(|| (span.kind, &self.text[span.start as usize..span.end as usize])))
    }

    /// Reads one record. A field for which `skipped` is true is left empty.
    pub(crate) fn read(&self, row: usize, record: &mut Record, skipped: &[bool]) {
        record.reset(self.first_line + row as u64);
        for (span, is_skipped) in self.spans[row * self.width..][..self.width].iter().zip(skipped) {
            let from = record.text.len();
            if !is_skipped {
                let mut rest = &self.text[span.start as usize..span.end as usize];
                while span.has_doubled_quotes
                    && let Some(quote) = rest.bytes().position(|byte| byte == b'"')
                {
                    record.text.push_str(&rest[..=quote]);
                    rest = &rest[quote + 2..];
                }
                record.text.push_str(rest);
            }
            record.fields.push(Field { name: 0..0, value: from..record.text.len(), kind: span.kind });
        }
    }
}

impl Text {
    /// The number of fields of a record, if this text can be read in windows.
    pub(crate) fn window_width(&self) -> Option<usize> {
        let Layout::Delimited(Table { syntax, width, .. }) = self.layout else { return None };
        (width > 1 && !syntax.is_copy && !syntax.skips_space).then_some(width)
    }

    /// Fills `window` with up to `max_rows` of the next records. The text must have a [width](Self::window_width).
    pub(crate) fn peek_window(&self, max_rows: usize, window: &mut Window) {
        let Layout::Delimited(table) = self.layout else { return };
        let (pending, mut at) = (self.buffer.pending(), 0);
        let bytes = &pending[..pending.len().min(MAX_BYTES)];
        (window.first_line, window.width) = (self.cursor.line, table.width);
        window.spans.clear();
        window.ends.clear();
        while window.rows() < max_rows
            && let Some(end) = table.split_line(bytes, at, &mut window.spans)
        {
            window.ends.push(end);
            at = end;
        }
        let valid = str::from_utf8(&bytes[..at]).or_else(|e| str::from_utf8(&bytes[..e.valid_up_to()])).unwrap_or_default();
        let minds_backslash = table.may_be_copy || table.syntax.escape == Escape::Backslash;
        let length = minds_backslash.then(|| valid.find('\\')).flatten().unwrap_or(valid.len());
        window.ends.truncate(window.ends.partition_point(|end| *end <= length));
        valid.clone_into(&mut window.text);
    }

    /// Consumes the first `rows` records of the last window.
    pub(crate) fn consume_window(&mut self, window: &Window, rows: usize) {
        if let Some(end) = window.ends[..rows].last() {
            self.advance(0, *end, rows as u64);
        }
    }
}

impl Table {
    /// Appends the fields of the record that starts at `at`, and returns its end. `None` if a window cannot have it.
    #[inline]
    fn split_line(&self, bytes: &[u8], mut at: usize, spans: &mut Vec<Span>) -> Option<usize> {
        let (separator, first) = (self.syntax.separator, spans.len());
        for field in 1..=self.width {
            if *bytes.get(at)? == b'"' && self.syntax.escape != Escape::None {
                let span = self.quoted_field(bytes, at + 1)?;
                at = span.end as usize + 1;
                spans.push(span);
            } else {
                let start = at as u32;
                at += find_any([separator, b'\n', b'\r'], &bytes[at..]);
                spans.push(Span { start, end: at as u32, kind: Kind::Bare, has_doubled_quotes: false });
            }
            // Some files end each record with a separator.
            if *bytes.get(at)? == separator && (field < self.width || self.usual_width == self.width + 1) {
                at += 1;
            } else if field < self.width {
                return None;
            }
        }
        spans[first..].iter().find(|span| span.start < span.end && bytes[span.start as usize].is_ascii_graphic())?;
        match bytes[at..] {
            [b'\n', ..] => Some(at + 1),
            [b'\r', b'\n', ..] => Some(at + 2),
            _ => None,
        }
    }

    /// The field whose content starts at `start`. `None` if it is not closed on its line.
    fn quoted_field(&self, bytes: &[u8], start: usize) -> Option<Span> {
        let kind = if self.quoted_nulls { Kind::Bare } else { Kind::Quoted };
        let (mut end, mut has_doubled_quotes) = (start, false);
        loop {
            end += find_any(*b"\"\n\r", &bytes[end..]);
            match bytes[end..] {
                [b'"', b'"', ..] => (end, has_doubled_quotes) = (end + 2, true),
                [b'"', _, ..] => return Some(Span { start: start as u32, end: end as u32, kind, has_doubled_quotes }),
                _ => return None,
            }
        }
    }
}
