//! Escaping of control characters, so that user text cannot move the cursor, recolour or reorder a terminal's output.
//!
//! They are written as `\u001b`. That is also their JSON form, so escaped JSON keeps its value.

use std::borrow::Cow;
use std::fmt::Write;

/// C0 and C1 controls, DEL, the Unicode line separators and the bidirectional controls.
fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes control characters except tabs and line ends (LF and CRLF).
pub fn escape(text: &str) -> Cow<'_, str> {
    escape_unless(text, |rest| rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n"))
}

/// Escapes all control characters, so that the text stays on one line.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    escape_unless(text, |_| false)
}

/// `is_kept` gets the text from a control character on.
fn escape_unless(text: &str, is_kept: impl Fn(&str) -> bool) -> Cow<'_, str> {
    let (mut out, mut copied) = (String::new(), 0);
    for (at, c) in text.char_indices().filter(|(at, c)| is_control(*c) && !is_kept(&text[*at..])) {
        // Writing to a string cannot fail.
        let _ = write!(out, "{}\\u{:04x}", &text[copied..at], u32::from(c));
        copied = at + c.len_utf8();
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(out + &text[copied..]) }
}

/// Applies [`escape`] to UTF-8 that arrives in chunks, which may end inside a character.
#[derive(Debug, Default)]
pub struct StreamEscaper {
    pending: Vec<u8>,
}

impl StreamEscaper {
    /// The escaped text of all complete characters so far.
    pub fn push(&mut self, chunk: &[u8]) -> String {
        self.pending.extend_from_slice(chunk);
        let incomplete = self.pending.utf8_chunks().last().map_or(0, |last| last.invalid().len());
        let rest = self.pending.split_off(self.pending.len() - incomplete);
        escape(&String::from_utf8_lossy(&std::mem::replace(&mut self.pending, rest))).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_become_visible_and_layout_stays() {
        assert_eq!(escape("é\x1b[2J\r\u{9b}\u{202e}\tx\r\n"), "é\\u001b[2J\\u000d\\u009b\\u202e\tx\r\n");
        assert_eq!(escape_line("a\nb"), "a\\u000ab");
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let value = serde_json::json!({ "\\\u{85}": "\x1b\x7f\u{2066}\n" });
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escape(&format!("{value:#}"))).unwrap(), value);
    }

    #[test]
    fn a_character_may_span_chunks() {
        let mut escaper = StreamEscaper::default();
        assert_eq!("é\u{202e}x".bytes().map(|byte| escaper.push(&[byte])).collect::<String>(), "é\\u202ex");
    }
}
