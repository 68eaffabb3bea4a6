//! Avro's binary encoding, decoded straight to JSON. Time, memory and stack depth are bounded for any input.

use super::avro_schema::{Node, Schema};
use super::logical::{self, Logical, Written, close, write_name};
use common::value::text::{write_float, write_string};
use connector_api::document::MAX_DEPTH;

const MISMATCH: &str = "it does not match its schema";

/// A union is written as the value of its branch.
pub(super) fn decode(schema: &Schema, bytes: &[u8]) -> Result<String, &'static str> {
    let (mut input, mut out) = (Input(bytes), String::with_capacity(3 * bytes.len()));
    // Each level of a document can have a union too.
    write(schema, schema.root, 2 * MAX_DEPTH, &mut input, &mut out)?;
    if input.0.is_empty() { Ok(out) } else { Err(MISMATCH) }
}

/// The bytes that are not read yet.
pub(super) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    /// A zigzag varint.
    pub fn long(&mut self) -> Result<i64, &'static str> {
        let mut bits = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first().ok_or(MISMATCH)?;
            // The tenth byte has room for one bit.
            if shift == 63 && byte > 1 {
                break;
            }
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((bits >> 1) as i64 ^ -((bits & 1) as i64));
            }
        }
        Err(MISMATCH)
    }

    pub fn index(&mut self) -> Result<usize, &'static str> {
        usize::try_from(self.long()?).map_err(|_| MISMATCH)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], &'static str> {
        self.0.split_off(..length).ok_or(MISMATCH)
    }

    fn word<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(N)?.try_into().map_err(|_| MISMATCH)
    }

    fn bytes(&mut self) -> Result<&'a [u8], &'static str> {
        let length = self.index()?;
        self.take(length)
    }

    fn text(&mut self) -> Result<&'a str, &'static str> {
        str::from_utf8(self.bytes()?).map_err(|_| "a string is not UTF-8")
    }

    /// The number of entries in the next block of an array or a map. A negative count is followed by the block's size.
    fn block(&mut self) -> Result<u64, &'static str> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }
}

fn write(schema: &Schema, node: usize, depth: usize, input: &mut Input<'_>, out: &mut String) -> Written {
    let depth = depth.checked_sub(1).ok_or("it is nested too deeply")?;
    logical::check_size(out)?;
    match &schema.nodes[node] {
        Node::Union(branches) => write(schema, *branches.get(input.index()?).ok_or(MISMATCH)?, depth, input, out)?,
        Node::Record(fields) => {
            out.push('{');
            for (name, field) in fields {
                write_name(name, out);
                write(schema, *field, depth, input, out)?;
                out.push(',');
            }
            close('}', out);
        }
        container @ (Node::Array(entry) | Node::Map(entry)) => {
            let is_map = matches!(container, Node::Map(_));
            out.push(if is_map { '{' } else { '[' });
            while let count @ 1.. = input.block()? {
                for _ in 0..count {
                    if is_map {
                        write_name(input.text()?, out);
                    }
                    write(schema, *entry, depth, input, out)?;
                    out.push(',');
                }
            }
            close(if is_map { '}' } else { ']' }, out);
        }
        scalar => write_scalar(scalar, input, out)?,
    }
    Ok(())
}

fn write_scalar(node: &Node, input: &mut Input<'_>, out: &mut String) -> Written {
    match node {
        Node::Boolean => out.push_str(["false", "true"].get(usize::from(input.word::<1>()?[0])).ok_or(MISMATCH)?),
        Node::Long(logical) => logical::write_number(*logical, input.long()?, out),
        Node::Float => logical::write_single(f32::from_le_bytes(input.word()?), out),
        Node::Double => write_float(f64::from_le_bytes(input.word()?), out),
        Node::Bytes(Some(Logical::VariableDecimal)) => {
            let mut inner = Input(input.bytes()?);
            logical::write_decimal(inner.bytes()?, inner.long()?, out)?;
        }
        Node::ScaledDecimal => {
            let scale = input.long()?;
            logical::write_decimal(input.bytes()?, scale, out)?;
        }
        Node::Bytes(logical) => logical::write_bytes(*logical, input.bytes()?, out)?,
        Node::Fixed(size, logical) => logical::write_bytes(*logical, input.take(*size)?, out)?,
        Node::String(logical) => logical::write_text(*logical, input.text()?, out),
        Node::Enum(symbols) => write_string(symbols.get(input.index()?).ok_or(MISMATCH)?, out),
        Node::Null | Node::Array(_) | Node::Map(_) | Node::Union(_) | Node::Record(_) => out.push_str("null"),
    }
    Ok(())
}
