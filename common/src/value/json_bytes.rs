//! JSON output into a byte buffer: a cell goes in, and the text of [`Value::write_json`] comes out.
//!
//! Pages of rows use it, because digits and ASCII text then need no UTF-8 validation.

use super::digits::timestamp_text;
use super::{Value, ValueType};
use crate::Result;
use crate::time::Micros;

/// Bytes that one vector instruction tests.
const LANES: usize = 16;

/// Appends the value of a cell.
///
/// # Errors
/// As [`Value::from_cell`].
#[inline]
pub fn write_cell(ty: ValueType, cell: &[u8], out: &mut Vec<u8>) -> Result<()> {
    match (ty, <[u8; 8]>::try_from(cell)) {
        (ValueType::Int64, Ok(word)) => write_integer(i64::from_be_bytes(word), out),
        (ValueType::Timestamp, Ok(word)) => write_timestamp(Micros(i64::from_be_bytes(word)), out),
        (ValueType::String, _) if is_unescaped_ascii(cell) => write_quoted(cell, out),
        _ => return write_text(out, |text| Value::write_cell_json(ty, cell, text)),
    }
    Ok(())
}

/// Appends a value.
#[inline]
pub fn write_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Int64(number) => write_integer(*number, out),
        Value::Timestamp(time) => write_timestamp(*time, out),
        Value::String(text) if is_unescaped_ascii(text.as_bytes()) => write_quoted(text.as_bytes(), out),
        _ => write_text(out, |text| value.write_json(text)),
    }
}

/// Appends the text that `write` produces.
pub fn write_text<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut String) -> T) -> T {
    // Enough for most numbers, dates and ids.
    let mut text = String::with_capacity(64);
    let result = write(&mut text);
    out.extend_from_slice(text.as_bytes());
    result
}

#[inline]
fn write_quoted(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(text);
    out.push(b'"');
}

#[inline]
fn write_integer(number: i64, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

fn write_timestamp(time: Micros, out: &mut Vec<u8>) {
    match timestamp_text(time) {
        Some((text, length)) => out.extend_from_slice(&text[..length]),
        None => write_text(out, |text| Value::Timestamp(time).write_json(text)),
    }
}

/// Whether all bytes are ASCII characters that a JSON string holds as they are.
#[inline]
fn is_unescaped_ascii(bytes: &[u8]) -> bool {
    let is_literal = |byte: &u8| (byte.cast_signed() >= 0x20) & (*byte != b'"') & (*byte != b'\\');
    // Without an early exit, the compiler vectorizes this loop.
    let are_literal = |chunk: &[u8; LANES]| chunk.iter().fold(true, |all, byte| all & is_literal(byte));
    match bytes.last_chunk() {
        Some(last) => are_literal(last) && bytes.as_chunks().0.iter().all(are_literal),
        None => bytes.iter().all(is_literal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn assert_same_as_text(ty: ValueType, cell: &[u8]) {
        let (mut bytes, mut text) = (Vec::new(), String::new());
        assert_eq!(write_cell(ty, cell, &mut bytes), Value::write_cell_json(ty, cell, &mut text));
        assert_eq!(bytes, text.as_bytes());
    }

    #[test]
    fn any_byte_at_any_position_of_a_string_is_escaped_or_rejected_as_in_text() {
        for (length, byte) in [1, 15, 16, 17, 40].into_iter().flat_map(|length| (0..=255).map(move |byte| (length, byte))) {
            for position in 0..length {
                let mut cell = vec![b'a'; length];
                cell[position] = byte;
                assert_same_as_text(ValueType::String, &cell);
            }
        }
    }

    proptest! {
        #[test]
        fn numbers_and_times_are_written_as_in_text(bits: i64, shift in 0_u32..64) {
            for ty in [ValueType::Int64, ValueType::Timestamp, ValueType::Float64, ValueType::Date] {
                assert_same_as_text(ty, &(bits >> shift).to_be_bytes());
            }
        }
    }
}
