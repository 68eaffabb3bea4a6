//! The text format of one-dimensional arrays, such as `{1,NULL,"a b"}`.

use crate::limits::MAX_VALUES;
use bytes::{BufMut, BytesMut};

/// The elements of an array. `None` for invalid text, several dimensions, or too many elements.
pub(super) fn split(text: &str) -> Option<Vec<Option<String>>> {
    common::value::pg_array::split(text, MAX_VALUES)
}

/// An element, in quotes if it needs them.
pub(super) fn quoted(element: &str) -> String {
    let mut out = BytesMut::from(element);
    quote_element(&mut out, 0);
    String::from_utf8_lossy(&out).into_owned()
}

/// Quotes the element that starts at `start` and ends the buffer, if it needs quotes.
pub fn quote_element(out: &mut BytesMut, start: usize) {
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
