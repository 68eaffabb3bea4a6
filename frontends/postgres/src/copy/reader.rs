//! The reader of `COPY FROM`: chunks that are cut anywhere go in, and rows of fields come out.
//!
//! A CSV library would not tell a quoted empty field, which is empty text, from an unquoted one, which is null.

use super::format::{BINARY_HEADER, END_MARKER, Format, Header, Kind};
use crate::error::{PgError, Result};
use crate::limits::MAX_MESSAGE_BYTES;
use bytes::{Buf, BytesMut};
use common::Reason;
use file_reader::fields::{Quotes, Quoting, Scan, unescape};
use std::ops::Range;

/// The fields of one row. `None` is null.
pub(crate) type Fields = Vec<Option<Vec<u8>>>;

pub(crate) struct Reader<'a> {
    format: &'a Format,
    columns: &'a [String],
    buffer: BytesMut,
    /// The bytes of the current row that have been scanned.
    scan: Scan,
    /// The positions of the delimiters among them.
    delimiters: Vec<usize>,
    /// The last byte of the first line: `\n`, or a bare `\r`. All lines must end alike.
    terminator: Option<u8>,
    awaits_binary_header: bool,
    /// Whether the data has had its end marker.
    has_ended: bool,
}

fn malformed(message: &str) -> PgError {
    PgError::new(Reason::BadCopyFileFormat, message)
}

impl<'a> Reader<'a> {
    pub(crate) fn new(format: &'a Format, columns: &'a [String]) -> Self {
        let (buffer, delimiters, awaits_binary_header) = (BytesMut::new(), Vec::new(), format.kind == Kind::Binary);
        Self { format, columns, buffer, scan: Scan::default(), delimiters, terminator: None, awaits_binary_header, has_ended: false }
    }

    /// Adds input. All complete rows must have been taken.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<()> {
        if self.buffer.len() > MAX_MESSAGE_BYTES {
            let advice = if self.scan.is_in_quotes { "look for a quote that is not closed" } else { "shorten it, or check the format" };
            return Err(PgError::limit(format!("a row has more than {MAX_MESSAGE_BYTES} bytes: {advice}")));
        }
        self.buffer.extend_from_slice(chunk);
        Ok(())
    }

    /// The next complete row. `is_last` says that no more input follows.
    pub(crate) fn next_row(&mut self, is_last: bool) -> Result<Option<Fields>> {
        if is_last && self.format.kind != Kind::Binary && self.buffer.last().is_some_and(|byte| !b"\r\n".contains(byte)) {
            self.buffer.extend_from_slice(&[self.terminator.unwrap_or(b'\n')]);
        }
        let row = match self.format.kind {
            _ if self.has_ended => None,
            Kind::Binary => self.binary_row()?,
            Kind::Text | Kind::Csv => self.line_end(is_last)?.and_then(|end| self.take_line(end)),
        };
        match (row, self.buffer.is_empty()) {
            (None, false) if self.has_ended => Err(malformed("data follows the end-of-data marker")),
            (None, false) if is_last && self.scan.is_in_quotes => Err(malformed("unterminated CSV quoted field")),
            (None, false) if is_last => Err(malformed("unexpected end of COPY data")),
            (row, _) => Ok(row),
        }
    }

    /// The position of the next line break.
    fn line_end(&mut self, is_last: bool) -> Result<Option<Range<usize>>> {
        let is_skipped_header = self.format.header == Header::Present && self.terminator.is_none();
        let quoting = if self.format.kind == Kind::Csv { Quoting::Csv(self.quotes()) } else { Quoting::Backslash };
        while let Some(byte) = self.scan.field_end(&self.buffer, self.format.delimiter, quoting) {
            match byte {
                // The next chunk may start with a line feed.
                b'\r' if self.scan.at + 1 == self.buffer.len() && !is_last => break,
                b'\r' | b'\n' => return self.line_break().map(Some),
                _ if is_skipped_header => {}
                _ if self.delimiters.len() + 1 >= self.columns.len() => return Err(malformed("extra data after last expected column")),
                _ => self.delimiters.push(self.scan.at),
            }
            self.scan.at += 1;
        }
        Ok(None)
    }

    fn quotes(&self) -> Quotes {
        Quotes { quote: self.format.quote, escape: self.format.escape() }
    }

    fn line_break(&mut self) -> Result<Range<usize>> {
        let start = std::mem::take(&mut self.scan.at);
        let end = start + if self.buffer[start..].starts_with(b"\r\n") { 2 } else { 1 };
        let last = self.buffer[end - 1];
        if *self.terminator.get_or_insert(last) != last {
            let found = if last == b'\r' { "carriage return" } else { "newline" };
            let remedy = if self.format.kind == Kind::Csv { "quote the field" } else { "write it as \\r or \\n" };
            return Err(malformed(&format!("{found} found in data, but the first line ends differently: {remedy}")));
        }
        Ok(start..end)
    }

    fn take_line(&mut self, line_break: Range<usize>) -> Option<Fields> {
        let line = &self.buffer[..line_break.start];
        self.has_ended = line == END_MARKER;
        let (mut fields, mut start) = (Vec::with_capacity(self.columns.len()), 0);
        for (end, column) in self.delimiters.iter().copied().chain([line.len()]).zip(self.columns) {
            fields.push(self.field(&line[start..end], column));
            start = end + 1;
        }
        self.delimiters.clear();
        self.buffer.advance(line_break.end);
        (!self.has_ended).then_some(fields)
    }

    fn field(&self, raw: &[u8], column: &str) -> Option<Vec<u8>> {
        let format = self.format;
        if raw == format.null.as_bytes() {
            return format.force_not_null.contains(column).then(|| raw.to_vec());
        }
        if format.kind == Kind::Text {
            return unescape(raw, false);
        }
        let (mut value, mut rest) = (Vec::with_capacity(raw.len()), raw);
        while let Some(at) = rest.iter().position(|byte| *byte == format.quote) {
            value.extend_from_slice(&rest[..at]);
            rest = &rest[self.quotes().read(rest, at + 1, &mut value).unwrap_or(rest.len())..];
        }
        value.extend_from_slice(rest);
        Some(value).filter(|value| value != format.null.as_bytes() || !format.force_null.contains(column))
    }

    fn binary_row(&mut self) -> Result<Option<Fields>> {
        if self.awaits_binary_header {
            match self.buffer.get(..BINARY_HEADER.len()) {
                None => return Ok(None),
                Some(BINARY_HEADER) => self.buffer.advance(BINARY_HEADER.len()),
                Some(_) => return Err(malformed("COPY file signature not recognized")),
            }
            self.awaits_binary_header = false;
        }
        let mut rest = &self.buffer[..];
        let Ok(count) = rest.try_get_i16() else { return Ok(None) };
        self.has_ended = count == -1;
        if !self.has_ended && usize::from(count.cast_unsigned()) > self.columns.len() {
            return Err(malformed("extra data after last expected column"));
        }
        let field = |_| match rest.try_get_u32().ok()? {
            u32::MAX => Some(None),
            length => rest.split_off(..length as usize).map(Some),
        };
        let Some(fields) = (0..count).map(field).collect::<Option<Vec<_>>>() else { return Ok(None) };
        let (fields, length) = (fields.into_iter().map(|field| field.map(<[u8]>::to_vec)).collect(), self.buffer.len() - rest.len());
        self.buffer.advance(length);
        Ok((!self.has_ended).then_some(fields))
    }
}
