//! Checks of a JSON text before it is deserialized: the number of its values, and repeated keys.
//!
//! A parsed value takes up to a hundred times the bytes of its text, and a map keeps only the last of two equal keys. The scan
//! tolerates syntax errors and leaves them to the parser, which reports their position.

use crate::admission::truncate_middle;
use common::{Error, Result};
use std::borrow::Cow;
use std::collections::HashSet;

/// Values in one body. Ten times what a query with 100,000 parameters needs.
pub const MAX_VALUES: usize = 1_000_000;
/// Nesting of arrays and objects: the limit of the parser.
const MAX_DEPTH: usize = 128;
/// In `{"rows": [{"set": …}]}`, the depth of the object that has `set` and `key`.
const ROW_DEPTH: usize = 3;

/// What a body holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Everything is deserialized.
    Document,
    /// A batch of rows. The `set` and `key` of each row stay raw text and are checked row by row.
    Rows,
}

/// Returns an upper bound of the number of values in `text`.
///
/// # Errors
/// `InvalidArgument` for too many values, too deep nesting or a repeated key.
pub fn check(text: &[u8], content: Content) -> Result<usize> {
    let mut scanner = Scanner { text, at: 0, content, open: Vec::new(), values: 1, keys: 0 };
    while let Some(token) = scanner.token() {
        scanner.visit(token)?;
    }
    Ok(scanner.values)
}

#[derive(Clone, Copy)]
enum Token<'a> {
    Open,
    Close,
    Comma,
    /// With its quotes.
    Key(&'a [u8]),
}

struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    content: Content,
    /// The keys seen so far in each open array or object.
    open: Vec<HashSet<Cow<'a, [u8]>>>,
    values: usize,
    keys: usize,
}

impl<'a> Scanner<'a> {
    fn visit(&mut self, token: Token<'a>) -> Result<()> {
        match token {
            Token::Open if self.open.len() == MAX_DEPTH => {
                Err(Error::invalid(format!("the JSON body is nested more than {MAX_DEPTH} levels deep: flatten it")))
            }
            Token::Open => {
                self.open.push(HashSet::new());
                self.count()
            }
            Token::Close => {
                self.open.pop();
                Ok(())
            }
            Token::Comma => self.count(),
            Token::Key(quoted) => self.key(quoted),
        }
    }

    fn count(&mut self) -> Result<()> {
        self.values += 1;
        if self.values > MAX_VALUES {
            return Err(Error::invalid(format!("the JSON body has more than {MAX_VALUES} values: send it in parts")));
        }
        Ok(())
    }

    fn key(&mut self, quoted: &'a [u8]) -> Result<()> {
        let key = unquote(quoted);
        let is_raw = self.content == Content::Rows && self.open.len() == ROW_DEPTH && matches!(&*key, b"set" | b"key");
        self.keys += 1;
        let Some(seen) = self.open.last_mut().filter(|_| self.keys <= self.values) else {
            // The text is malformed, and the parser stops here at the latest.
            self.at = self.text.len();
            return Ok(());
        };
        if let Some(key) = seen.replace(key) {
            let key = truncate_middle(&String::from_utf8_lossy(&key), 200);
            return Err(Error::invalid(format!("the JSON body has the key '{key}' twice in one object (at byte {}): keep one", self.at)));
        }
        if is_raw {
            self.skip_value();
        }
        Ok(())
    }

    /// Moves to the comma or bracket that ends the current value.
    fn skip_value(&mut self) {
        let mut depth = 0_usize;
        while let Some(token) = self.token() {
            match token {
                Token::Close | Token::Comma if depth == 0 => {
                    self.at -= 1;
                    return;
                }
                Token::Open => depth += 1,
                Token::Close => depth -= 1,
                Token::Comma | Token::Key(_) => {}
            }
        }
    }

    fn token(&mut self) -> Option<Token<'a>> {
        loop {
            let byte = *self.text.get(self.at)?;
            self.at += 1;
            match byte {
                b'[' | b'{' => return Some(Token::Open),
                b']' | b'}' => return Some(Token::Close),
                b',' => return Some(Token::Comma),
                b'"' => {
                    let quoted = self.string()?;
                    if self.text[self.at..].trim_ascii_start().starts_with(b":") {
                        return Some(Token::Key(quoted));
                    }
                }
                _ => {}
            }
        }
    }

    /// The string whose opening quote was just read, with both quotes.
    fn string(&mut self) -> Option<&'a [u8]> {
        let start = self.at - 1;
        loop {
            let byte = *self.text.get(self.at)?;
            self.at += if byte == b'\\' { 2 } else { 1 };
            if byte == b'"' {
                return Some(&self.text[start..self.at]);
            }
        }
    }
}

fn unquote(quoted: &[u8]) -> Cow<'_, [u8]> {
    let decoded = quoted.contains(&b'\\').then(|| serde_json::from_slice::<String>(quoted).ok()).flatten();
    decoded.map_or(Cow::Borrowed(&quoted[1..quoted.len() - 1]), |text| Cow::Owned(text.into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str, content: Content) -> String {
        check(text.as_bytes(), content).err().map(|e| e.message).unwrap_or_default()
    }

    #[test]
    fn repeated_keys_are_found_in_any_spelling() {
        for repeated in [r#"{"a": 1, "a": 2}"#, r#"[{"x": {"a": [], "\u0061" : 2}}]"#, r#"{"b": "\\", "a": {"c": 1}, "a": 2}"#] {
            assert!(error(repeated, Content::Document).contains("'a' twice"), "{repeated}");
        }
        for fine in [r#"[{"a": 1}, {"a": {"a": "a"}}]"#, r#"{"a": "\"a\": 1, \"a\": 2"}"#, r#"{"a": "cut off \"#, "}]"] {
            assert_eq!(error(fine, Content::Document), "", "{fine}");
        }
    }

    #[test]
    fn values_and_depth_are_limited() {
        let zeros = |count: usize| format!("[{}0]", "0,".repeat(count - 1));
        assert_eq!(check(zeros(100_000).as_bytes(), Content::Document), Ok(100_001));
        assert!(error(&zeros(MAX_VALUES), Content::Document).contains("1000000 values"));
        assert!(error(&"[".repeat(1000), Content::Document).contains("nested"));
    }

    #[test]
    fn only_the_raw_parts_of_rows_are_skipped() {
        let rows = r#"{"rows": [{"set": {"doc": {"a": 1, "a": [2, 3]}}, "key": {"k": 1}}, {"set": 1}]}"#;
        assert_eq!(check(rows.as_bytes(), Content::Rows), Ok(7));
        assert!(error(rows, Content::Document).contains("'a' twice"));
        assert!(error(r#"{"rows": [{"set": {}, "delete": {"set": {"a": 1, "a": 2}}}]}"#, Content::Rows).contains("'a' twice"));
    }
}
