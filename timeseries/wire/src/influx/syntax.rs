//! The tokens of line protocol: `measurement,tag=value field=1.5,other=2i timestamp`.

use crate::collector::{Checked, invalid};
use crate::error::quoted;
use memchr::{memchr, memchr2};
use std::borrow::Cow;

/// A field's key, still escaped, and its value. A string has none.
pub type Field<'a> = (&'a [u8], Option<f64>);

/// Splits `text` around the first `delimiter` that no backslash escapes.
#[inline]
pub fn split(text: &[u8], delimiter: u8) -> Option<(&[u8], &[u8])> {
    let mut at = 0;
    loop {
        at += memchr2(delimiter, b'\\', text.get(at..)?)?;
        if text[at] == delimiter {
            return Some((&text[..at], &text[at + 1..]));
        }
        at += 2;
    }
}

/// A backslash before any other character than a delimiter or a backslash stays.
#[inline]
pub fn unescape(mut text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut out = Vec::with_capacity(text.len());
    while let [b'\\', byte @ (b',' | b'=' | b' ' | b'\\'), rest @ ..] | [byte, rest @ ..] = text {
        out.push(*byte);
        text = rest;
    }
    Cow::Owned(out)
}

/// The length of the first line of `text`, without its newline. A string field may contain newlines.
pub fn line_length(text: &[u8]) -> usize {
    let newline_from = |start: usize| memchr(b'\n', &text[start..]).map_or(text.len(), |length| start + length);
    let mut end = newline_from(0);
    let line = text[..end].trim_ascii_start();
    let Some((_, fields)) = memchr(b'"', line).filter(|_| !line.starts_with(b"#")).and_then(|_| split(line, b' ')) else { return end };
    let mut at = end - fields.len();
    while let Some((_, value)) = split(&text[at..end], b'=') {
        at = end - value.len();
        if let Some(rest) = skip_string(&text[at..]) {
            at = text.len() - rest.len();
            end = if at > end { newline_from(at) } else { end };
        }
    }
    end
}

/// The text after a quoted field value.
fn skip_string(text: &[u8]) -> Option<&[u8]> {
    let (_, rest) = split(text.strip_prefix(b"\"")?, b'"')?;
    rest.first().is_none_or(|next| *next == b',' || next.is_ascii_whitespace()).then_some(rest)
}

/// Reads one field, and returns the text after it.
#[inline]
pub fn field(text: &[u8]) -> Checked<(Field<'_>, &[u8])> {
    let is_key = |key: &[u8]| !key.is_empty() && split(key, b',').is_none() && split(key, b' ').is_none();
    let Some((key, text)) = split(text, b'=').filter(|(key, _)| is_key(key)) else {
        return Err(invalid(format!("expected a field such as load=1.5, but found {}", quoted(text))));
    };
    if let Some(rest) = skip_string(text) {
        return Ok(((key, None), rest));
    }
    let (value, rest) = text.split_at(memchr2(b',', b' ', text).unwrap_or(text.len()));
    match number(value) {
        None => Err(invalid(format!("the field {} has the invalid value {}; write a number or a boolean", quoted(key), quoted(value)))),
        number => Ok(((key, number), rest)),
    }
}

fn number(text: &[u8]) -> Option<f64> {
    match text {
        [digits @ .., b'i'] => parse::<i64>(digits).map(|integer| integer as f64),
        [digits @ .., b'u'] => parse::<u64>(digits).map(|integer| integer as f64),
        b"t" | b"T" | b"true" | b"True" | b"TRUE" => Some(1.0),
        b"f" | b"F" | b"false" | b"False" | b"FALSE" => Some(0.0),
        _ => parse::<f64>(text).filter(|float| float.is_finite()),
    }
}

pub fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
