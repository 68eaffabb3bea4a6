//! Limits of a CSV record, enforced on the bytes before the parser buffers them.

use common::limits::{MAX_INGEST_LINE_BYTES, MAX_MUTATIONS_PER_REQUEST};
use std::io::{self, Read};

/// A row with more cells cannot be written. Each field also costs the parser 8 bytes.
const MAX_FIELDS: usize = MAX_MUTATIONS_PER_REQUEST;

/// A reader that fails at a record that is too large, or whose quote is never closed. Later records cannot be told apart then.
pub struct Limited<R> {
    source: R,
    state: State,
    /// Counted from 1.
    line: u64,
    record: Record,
}

struct Record {
    first_line: u64,
    bytes: usize,
    fields: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// A quote here opens a quoted field, or is the second of a doubled quote.
    MayQuote,
    Unquoted,
    Quoted,
}

impl<R> Limited<R> {
    /// Wraps the unpacked bytes of a file.
    pub fn new(source: R) -> Self {
        Self { source, state: State::MayQuote, line: 1, record: Record { first_line: 1, bytes: 0, fields: 1 } }
    }

    fn scan(&mut self, byte: u8) {
        self.line += u64::from(byte == b'\n');
        self.record.bytes += 1;
        self.state = match (self.state, byte) {
            (State::Quoted, b'"') => State::MayQuote,
            (State::Quoted, _) | (State::MayQuote, b'"') => State::Quoted,
            (_, b',') => {
                self.record.fields += 1;
                State::MayQuote
            }
            (_, b'\n' | b'\r') => {
                self.record = Record { first_line: self.line, bytes: 0, fields: 1 };
                State::MayQuote
            }
            _ => State::Unquoted,
        };
    }

    fn check(&self, is_end: bool) -> io::Result<()> {
        let problem = if self.record.bytes > MAX_INGEST_LINE_BYTES {
            format!("has more than {MAX_INGEST_LINE_BYTES} bytes: look for a quote that is never closed")
        } else if self.record.fields > MAX_FIELDS {
            format!("has more than {MAX_FIELDS} fields: write one record per line")
        } else if is_end && self.state == State::Quoted {
            "has a quote that is never closed: close it, and write a quote inside a field as \"\"".to_owned()
        } else {
            return Ok(());
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, format!("the record at line {} {problem}", self.record.first_line)))
    }
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        buffer[..read].iter().for_each(|byte| self.scan(*byte));
        self.check(read == 0 && !buffer.is_empty())?;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(source: impl Read) -> String {
        io::copy(&mut Limited::new(source), &mut io::sink()).err().map(|e| e.to_string()).unwrap_or_default()
    }

    #[test]
    fn endless_records_and_open_quotes_are_errors() {
        assert!(error(b"a,b\n1,".chain(io::repeat(b','))).contains("line 2 has more than 100000 fields"));
        assert!(error(b"a,b\r\n1,\"".chain(io::repeat(b'\n'))).contains("line 2 has more than 67108864 bytes"));
        assert!(error(&b"a\n\"x\ny\"\n\"z\n"[..]).contains("line 4 has a quote that is never closed"));
        assert_eq!(error(&b"a,b\n5\" disk,\"say \"\"hi\"\", ok\""[..]), "");
    }
}
