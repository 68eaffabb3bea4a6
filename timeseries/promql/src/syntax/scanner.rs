//! The lexical scanner. The parser asks for the token that it expects, because most keywords are also valid names.

use super::tree::Expr;
use crate::error::{Error, Result};
use crate::time::{parse_duration, seconds};
use std::fmt::Display;
use std::str::Chars;

/// The characters of the query that an error quotes.
const EXCERPT_CHARS: usize = 20;

/// A position in the query, which is never at white space or a comment.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
}

/// Whether a label name needs no quotes.
pub(super) fn is_plain_label(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str) -> Self {
        let mut scanner = Self { text, rest: text };
        scanner.take(0);
        scanner
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (token, rest) = self.rest.split_at(bytes);
        self.rest = rest.trim_start();
        while self.rest.starts_with('#') {
            self.rest = self.rest.trim_start_matches(|c: char| c != '\n' && c != '\r').trim_start();
        }
        token
    }

    /// An error at this line and column.
    pub fn error(&self, message: impl Display) -> Error {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        Error::Invalid(format!("parse error: {message} (at {}:{column})", before.matches('\n').count() + 1))
    }

    pub fn expected(&self, wanted: impl Display) -> Error {
        let excerpt: String = self.rest.chars().take(EXCERPT_CHARS).collect();
        let found = if self.is_done() { "the end of the query".to_owned() } else { format!("{excerpt:?}") };
        self.error(format_args!("expected {wanted}, found {found}"))
    }

    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    /// Whether a symbol or a keyword is next. The case of a keyword does not matter.
    pub fn sees(&self, token: &str) -> bool {
        if token.starts_with(char::is_alphabetic) { self.next_word().eq_ignore_ascii_case(token) } else { self.rest.starts_with(token) }
    }

    pub fn accept(&mut self, token: &str) -> bool {
        let is_next = self.sees(token);
        if is_next {
            self.take(token.len());
        }
        is_next
    }

    pub fn require(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(format_args!("{token:?}"))) }
    }

    fn next_word(&self) -> &'a str {
        self.rest.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == ':')).next().unwrap_or_default()
    }

    /// A metric name, function name or keyword.
    pub fn word(&mut self) -> Option<&'a str> {
        let length = self.next_word().len();
        (length > 0).then(|| self.take(length))
    }

    /// A plain or quoted label name.
    pub fn label(&mut self) -> Result<String> {
        if self.sees_string() {
            return self.string();
        }
        let name = self.next_word();
        if is_plain_label(name) { Ok(self.take(name.len()).to_owned()) } else { Err(self.expected("a plain or quoted label name")) }
    }

    pub fn sees_number(&self) -> bool {
        self.rest.starts_with(|c: char| c.is_ascii_digit() || c == '.') || self.sees("inf") || self.sees("nan")
    }

    /// A number or a duration, without a sign.
    pub fn number(&mut self) -> Result<Expr> {
        let (start, bytes) = (*self, self.rest.as_bytes());
        let is_hexadecimal = matches!(bytes, [b'0', b'x' | b'X', ..]);
        let belongs = |at: &usize| match bytes[..=*at] {
            [.., b'e' | b'E', b'+' | b'-'] => !is_hexadecimal,
            _ => bytes[*at].is_ascii_alphanumeric() || matches!(bytes[*at], b'.' | b'_'),
        };
        let text = self.take((0..bytes.len()).take_while(belongs).count());
        if let Some(value) = number_value(text, is_hexadecimal) {
            return Ok(Expr::Number { value, has_unit: false });
        }
        let duration = parse_duration(text).map_err(|_| start.expected("a number, or a duration such as 1h30m of at most 292 years"))?;
        Ok(Expr::Number { value: seconds(duration), has_unit: true })
    }

    pub fn sees_string(&self) -> bool {
        self.rest.starts_with(['"', '\'', '`'])
    }

    /// A string with the escapes of Go, or a raw string in backticks.
    pub fn string(&mut self) -> Result<String> {
        let (mut chars, mut bytes) = (self.rest.chars(), Vec::new());
        let quote = chars.next().filter(|_| self.sees_string()).ok_or_else(|| self.expected("a quoted string"))?;
        loop {
            match chars.next().filter(|next| *next != '\n' || quote == '`') {
                None => return Err(self.error("the string has no closing quote")),
                Some(next) if next == quote => break,
                Some('\\') if quote != '`' => unescape(&mut chars, &mut bytes)
                    .ok_or_else(|| self.error("the string has an unknown escape sequence: double the backslash, or use backticks"))?,
                Some(next) => bytes.extend(next.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        let text = String::from_utf8(bytes).map_err(|_| self.error("the escapes of the string are not valid UTF-8"))?;
        self.take(self.rest.len() - chars.as_str().len());
        Ok(text)
    }
}

/// Underscores may separate digits, and an integer with a leading zero is octal.
fn number_value(text: &str, is_hexadecimal: bool) -> Option<f64> {
    let is_digit = |c: char| if is_hexadecimal { c.is_ascii_alphanumeric() } else { c.is_ascii_digit() };
    if text.match_indices('_').any(|(at, _)| !text[..at].ends_with(is_digit) || !text[at + 1..].starts_with(is_digit)) {
        return None;
    }
    let text = text.replace('_', "");
    let integer = |digits: &str, radix: u32| i64::from_str_radix(digits, radix).ok().map(|value| value as f64);
    if is_hexadecimal {
        return integer(&text[2..], 16);
    }
    text.strip_prefix('0').and_then(|digits| integer(digits, 8)).or_else(|| text.parse().ok())
}

/// Appends the value of the escape sequence after a backslash.
fn unescape(chars: &mut Chars<'_>, out: &mut Vec<u8>) -> Option<()> {
    let kind = chars.next()?;
    let mut digits = |count: usize, radix: u32| (0..count).try_fold(0_u32, |code, _| Some(code * radix + chars.next()?.to_digit(radix)?));
    match kind {
        'x' => out.push(digits(2, 16)? as u8),
        '0'..='3' => out.push((kind.to_digit(8)? * 64 + digits(2, 8)?) as u8),
        'u' | 'U' => out.extend(char::from_u32(digits(if kind == 'u' { 4 } else { 8 }, 16)?)?.encode_utf8(&mut [0; 4]).bytes()),
        _ => out.push(b"\x07\x08\x0c\n\r\t\x0b\\\"'"["abfnrtv\\\"'".find(kind)?]),
    }
    Some(())
}
