use bytes::{Buf, Bytes, BytesMut};

/// After a longer line the buffer is replaced, because it would keep that line's allocation alive.
pub const LONG_LINE_BYTES: usize = 64 << 10;

/// Cuts a body into lines, in memory bounded by the longest line that is allowed.
pub struct Lines {
    buffer: BytesMut,
    /// Of `buffer`, what is known to hold no line end.
    searched: usize,
    /// Bytes of a line at most.
    max_line_bytes: usize,
    /// In the rest of a line that is too long.
    skipping: bool,
    ended: bool,
}

/// One line.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    /// Its text without the line end.
    Text(Bytes),
    /// It is longer than allowed.
    TooLong,
}

impl Lines {
    /// Lines of up to `max_line_bytes` bytes.
    pub fn new(max_line_bytes: usize) -> Self {
        Self { buffer: BytesMut::new(), searched: 0, max_line_bytes, skipping: false, ended: false }
    }

    /// Appends the next chunk of the body; `None` is its end.
    pub fn push(&mut self, chunk: Option<&[u8]>) {
        match chunk {
            Some(chunk) => self.buffer.extend_from_slice(chunk),
            None => self.ended = true,
        }
    }

    /// Whether the body has ended.
    pub fn has_ended(&self) -> bool {
        self.ended
    }

    /// Bytes that are not cut off yet.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// The next line, if it is complete.
    pub fn cut(&mut self) -> Option<Line> {
        if let Some(at) = self.buffer[self.searched..].iter().position(|b| *b == b'\n') {
            let mut line = self.buffer.split_to(self.searched + at);
            self.buffer.advance(1);
            self.searched = 0;
            if line.len() > LONG_LINE_BYTES {
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            if std::mem::take(&mut self.skipping) {
                return self.cut();
            }
            if line.len() > self.max_line_bytes {
                return Some(Line::TooLong);
            }
            if line.last() == Some(&b'\r') {
                line.truncate(line.len() - 1);
            }
            return Some(Line::Text(line.freeze()));
        }
        self.searched = self.buffer.len();
        if self.skipping || self.buffer.len() > self.max_line_bytes {
            self.buffer = BytesMut::new();
            self.searched = 0;
            return if std::mem::replace(&mut self.skipping, true) { None } else { Some(Line::TooLong) };
        }
        if self.ended && !self.buffer.is_empty() {
            self.searched = 0;
            return Some(Line::Text(std::mem::take(&mut self.buffer).freeze()));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(pieces: &[&'static str], max_line_bytes: usize) -> Vec<Option<String>> {
        let (mut lines, mut out) = (Lines::new(max_line_bytes), Vec::new());
        for piece in pieces.iter().map(|p| Some(p.as_bytes())).chain([None]) {
            lines.push(piece);
            out.extend(std::iter::from_fn(|| lines.cut()).map(|line| match line {
                Line::Text(text) => Some(String::from_utf8(text.to_vec()).unwrap()),
                Line::TooLong => None,
            }));
        }
        out
    }

    #[test]
    fn lines_are_cut_wherever_the_pieces_end() {
        let text = |t: &str| Some(t.to_owned());
        assert_eq!(lines(&["a\nb", "c\r", "\n\nd"], 9), [text("a"), text("bc"), text(""), text("d")]);
        assert_eq!(lines(&["a\n"], 9), [text("a")]);
        assert_eq!(lines(&[], 9), []);
        assert_eq!(lines(&["long", "er than", " this\nok\n", "0123456789\nx"], 5), [None, text("ok"), None, text("x")]);
        assert_eq!(lines(&["longer", "and longer"], 5), [None]);
    }
}
