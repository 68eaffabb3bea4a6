//! JSON string literals, escaped as `serde_json` escapes them.

use std::borrow::Cow;

#[inline]
pub(super) fn needs_escape(byte: u8) -> bool {
    (byte < 0x20) | (byte == b'"') | (byte == b'\\')
}

/// Appends the contents of a string literal.
pub(super) fn escape(text: &[u8], out: &mut Vec<u8>) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    for &byte in text {
        match byte {
            b'"' | b'\\' => out.extend([b'\\', byte]),
            0x08 => out.extend(b"\\b"),
            0x0c => out.extend(b"\\f"),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            ..0x20 => out.extend([b'\\', b'u', b'0', b'0', HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]),
            _ => out.push(byte),
        }
    }
}

/// The position of the first quote or backslash. Labels are short, so a word at a time beats `memchr`.
#[inline]
fn find_delimiter(bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    let (words, rest) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let (quotes, slashes) = (word ^ (ONES * b'"' as u64), word ^ (ONES * b'\\' as u64));
        let zero_bytes = (quotes.wrapping_sub(ONES) & !quotes | slashes.wrapping_sub(ONES) & !slashes) & (ONES << 7);
        if zero_bytes != 0 {
            return Some(index * 8 + zero_bytes.trailing_zeros() as usize / 8);
        }
    }
    rest.iter().position(|byte| matches!(byte, b'"' | b'\\')).map(|at| words.len() * 8 + at)
}

/// Splits the text after an opening quote into the literal's contents and the text after its closing quote.
#[inline]
pub(super) fn split_literal(text: &str) -> Option<(&str, &str)> {
    let (bytes, mut at) = (text.as_bytes(), 0);
    loop {
        at += find_delimiter(bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some((text.get(..at)?, text.get(at + 1..)?));
        }
        at += 2;
    }
}

/// Resolves the escapes in a literal's contents. Returns `None` for an invalid escape.
pub(super) fn unescape(mut text: &str) -> Option<Cow<'_, str>> {
    if find_delimiter(text.as_bytes()).is_none() {
        return Some(Cow::Borrowed(text));
    }
    let mut out = String::with_capacity(text.len());
    while let Some((plain, rest)) = text.split_once('\\') {
        out.push_str(plain);
        text = rest.get(1..)?;
        out.push(match rest.as_bytes()[0] {
            byte @ (b'"' | b'\\' | b'/') => char::from(byte),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => take_code_point(&mut text)?,
            _ => return None,
        });
    }
    Some(Cow::Owned(out + text))
}

fn take_code_point(text: &mut &str) -> Option<char> {
    let first = take_code_unit(text)?;
    char::from_u32(first.into()).or_else(|| {
        *text = text.strip_prefix("\\u")?;
        char::decode_utf16([first, take_code_unit(text)?]).next()?.ok()
    })
}

fn take_code_unit(text: &mut &str) -> Option<u16> {
    let (digits, rest) = text.split_at_checked(4)?;
    *text = rest;
    digits.chars().try_fold(0, |unit, digit| Some(unit << 4 | digit.to_digit(16)? as u16))
}

/// Parses an object whose values are all strings, and keeps repeated names.
pub(super) fn parse_object(text: &str) -> Option<Vec<(Cow<'_, str>, Cow<'_, str>)>> {
    fn after(text: &str, token: char) -> Option<&str> {
        text.trim_ascii_start().strip_prefix(token)
    }
    let mut rest = after(text, '{')?;
    let mut pairs = Vec::new();
    while rest.trim_ascii() != "}" {
        if !pairs.is_empty() {
            rest = after(rest, ',')?;
        }
        let (name, tail) = split_literal(after(rest, '"')?)?;
        let (value, tail) = split_literal(after(after(tail, ':')?, '"')?)?;
        pairs.push((unescape(name)?, unescape(value)?));
        rest = tail;
    }
    Some(pairs)
}
