//! Percent-encodes `"`, `<` and `>` in the query string of a connection's first request.
//!
//! People type PromQL such as `up{job="api"}` into a URL for `curl`. Prometheus accepts that, but the `http` crate rejects the URL, and
//! has no option to allow it. Only the first line of a connection is changed, because finding later request lines takes an HTTP parser.

use tokio::io::ReadBuf;

/// A position in the bytes of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    #[default]
    BeforeQuery,
    InQuery,
    AfterQuery,
}

/// Rewrites the bytes that one connection reads.
#[derive(Clone, Debug, Default)]
pub struct QueryEscaper {
    position: Position,
    /// Rewritten bytes that did not fit into the reader's buffer.
    pending: Vec<u8>,
}

impl QueryEscaper {
    /// Rewrites the bytes of `buffer` from `start` on. Call [`Self::drain`] before the next read.
    pub fn escape(&mut self, buffer: &mut ReadBuf<'_>, start: usize) {
        if self.position == Position::AfterQuery {
            return;
        }
        for &byte in &buffer.filled()[start..] {
            self.position = match (self.position, byte) {
                (Position::BeforeQuery, b'?') => Position::InQuery,
                (Position::InQuery, b' ') | (_, b'\n') => Position::AfterQuery,
                (position, _) => position,
            };
            match (self.position, byte) {
                (Position::InQuery, b'"') => self.pending.extend_from_slice(b"%22"),
                (Position::InQuery, b'<') => self.pending.extend_from_slice(b"%3C"),
                (Position::InQuery, b'>') => self.pending.extend_from_slice(b"%3E"),
                _ => self.pending.push(byte),
            }
        }
        buffer.set_filled(start);
        self.drain(buffer);
    }

    /// Moves pending bytes into `buffer`, and returns whether there were any.
    pub fn drain(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        if self.pending.is_empty() {
            return false;
        }
        let count = self.pending.len().min(buffer.remaining());
        buffer.put_slice(&self.pending[..count]);
        self.pending = self.pending[count..].to_vec();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a reader gets from `input` with a buffer of `size` bytes.
    fn read(input: &str, size: usize) -> String {
        let (mut escaper, mut chunks, mut output) = (QueryEscaper::default(), input.as_bytes().chunks(size), Vec::new());
        loop {
            let mut space = vec![0_u8; size];
            let mut buffer = ReadBuf::new(&mut space);
            if !escaper.drain(&mut buffer) {
                let Some(chunk) = chunks.next() else { return String::from_utf8(output).unwrap() };
                buffer.put_slice(chunk);
                escaper.escape(&mut buffer, 0);
            }
            output.extend_from_slice(buffer.filled());
        }
    }

    #[test]
    fn only_the_first_query_string_changes() {
        let rest = " HTTP/1.1\r\nif-match: \"?<\"\r\n\r\nGET /?\"body\"";
        for size in [1, 2, 7, 24, 1000] {
            assert_eq!(read(&format!("POST /\"?q=\"a\"<1>0{rest}"), size), format!("POST /\"?q=%22a%22%3C1%3E0{rest}"));
            for unchanged in [format!("POST /{rest}"), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n?\"".to_owned()] {
                assert_eq!(read(&unchanged, size), unchanged);
            }
        }
    }
}
