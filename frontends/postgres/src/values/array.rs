//! The text format of one-dimensional arrays, such as `{1,NULL,"a b"}`.

use crate::limits::MAX_VALUES;
use bytes::{BufMut, BytesMut};

/// The elements of an array. `None` for invalid text, several dimensions, or too many elements.
pub(super) fn split(text: &str) -> Option<Vec<Option<String>>> {
    let mut rest = text.trim_ascii().strip_prefix('{')?.strip_suffix('}')?.trim_ascii();
    let mut elements = Vec::new();
    while !rest.is_empty() && elements.len() < MAX_VALUES {
        if !elements.is_empty() {
            rest = rest.strip_prefix(',')?.trim_ascii_start();
        }
        let (element, after) = element(rest)?;
        elements.push(element);
        rest = after.trim_ascii_start();
    }
    rest.is_empty().then_some(elements)
}

/// The first element of `text`, and the text after it.
fn element(text: &str) -> Option<(Option<String>, &str)> {
    let is_quoted = text.starts_with('"');
    let (mut chars, mut value) = (text[usize::from(is_quoted)..].chars(), String::new());
    while is_quoted || !(chars.as_str().is_empty() || chars.as_str().starts_with(',')) {
        match chars.next()? {
            '\\' => value.push(chars.next()?),
            '"' if is_quoted => return Some((Some(value), chars.as_str())),
            '"' | '{' | '}' if !is_quoted => return None,
            other => value.push(other),
        }
    }
    let value = value.trim_ascii_end();
    (!value.is_empty()).then(|| ((!value.eq_ignore_ascii_case("null")).then(|| value.to_owned()), chars.as_str()))
}

/// Quotes the element that starts at `start` and ends the buffer, if it needs quotes.
pub(super) fn quote_element(out: &mut BytesMut, start: usize) {
    let element = &out[start..];
    if !(element.is_empty() || element.eq_ignore_ascii_case(b"null") || element.iter().any(|b| b"{},\"\\ \t\n\r\x0b\x0c".contains(b))) {
        return;
    }
    let element = element.to_vec();
    out.truncate(start);
    out.put_u8(b'"');
    for byte in element {
        if matches!(byte, b'"' | b'\\') {
            out.put_u8(b'\\');
        }
        out.put_u8(byte);
    }
    out.put_u8(b'"');
}
