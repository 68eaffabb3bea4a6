//! The protobuf wire format. Generated decoders allocate for each label and series, which would cost more than storing the sample.

use crate::error::Error;
use series_model::binary::{put_bytes, put_varint};

const VARINT: u8 = 0;
const FIXED_64: u8 = 1;
const DELIMITED: u8 = 2;
const FIXED_32: u8 = 5;

/// Bytes that are not a message of the expected type.
#[derive(Debug)]
pub struct Malformed;

pub type Parsed<T> = Result<T, Malformed>;

impl From<Malformed> for Error {
    #[cold]
    fn from(_: Malformed) -> Self {
        Self::Malformed("the body is not a valid protobuf message for this route".to_owned())
    }
}

impl From<Malformed> for series_model::Error {
    #[cold]
    fn from(_: Malformed) -> Self {
        Self::Invalid("the series is not a valid protobuf message".to_owned())
    }
}

/// The value of a field.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    Varint(u64),
    Double(f64),
    Bytes(&'a [u8]),
    Fixed32,
}

impl<'a> Value<'a> {
    #[inline]
    pub fn bytes(self) -> Parsed<&'a [u8]> {
        if let Self::Bytes(bytes) = self { Ok(bytes) } else { Err(Malformed) }
    }

    #[inline]
    pub fn integer(self) -> Parsed<i64> {
        if let Self::Varint(number) = self { Ok(number as i64) } else { Err(Malformed) }
    }

    #[inline]
    pub fn double(self) -> Parsed<f64> {
        if let Self::Double(number) = self { Ok(number) } else { Err(Malformed) }
    }

    /// Visits the elements of a repeated integer field, which may or may not be packed.
    #[inline]
    pub fn for_each_integer(self, mut visit: impl FnMut(u64)) -> Parsed<()> {
        if let Self::Varint(number) = self {
            visit(number);
            return Ok(());
        }
        let mut packed = Message(self.bytes()?);
        while !packed.0.is_empty() {
            visit(packed.varint()?);
        }
        Ok(())
    }
}

/// The unread part of a message.
#[derive(Clone, Copy)]
pub struct Message<'a>(pub &'a [u8]);

impl<'a> Message<'a> {
    /// Reads the next field's number and value.
    #[inline(always)]
    pub fn field(&mut self) -> Parsed<Option<(u64, Value<'a>)>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = self.varint()?;
        let value = match tag as u8 & 7 {
            _ if tag >> 3 == 0 => return Err(Malformed),
            DELIMITED => Value::Bytes(self.delimited()?),
            VARINT => Value::Varint(self.varint()?),
            FIXED_64 => Value::Double(f64::from_le_bytes(self.array()?)),
            FIXED_32 => self.array::<4>().map(|_| Value::Fixed32)?,
            _ => return Err(Malformed),
        };
        Ok(Some((tag >> 3, value)))
    }

    /// Reads the next field only if it is the length-delimited field `number`, which must be below 16.
    #[inline(always)]
    pub fn bytes_field(&mut self, number: u8) -> Option<&'a [u8]> {
        let mut rest = Self(self.0.strip_prefix(&[number << 3 | DELIMITED])?);
        let bytes = rest.delimited().ok()?;
        *self = rest;
        Some(bytes)
    }

    #[inline(always)]
    pub fn varint(&mut self) -> Parsed<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        let mut number = 0;
        for (index, byte) in self.0.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(number);
            }
        }
        Err(Malformed)
    }

    #[inline(always)]
    fn delimited(&mut self) -> Parsed<&'a [u8]> {
        let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
        self.0.split_off(..length).ok_or(Malformed)
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self) -> Parsed<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        self.0 = rest;
        Ok(*array)
    }
}

pub fn put_integer_field(out: &mut Vec<u8>, number: u8, value: i64) {
    out.push(number << 3 | VARINT);
    put_varint(out, value as u64);
}

pub fn put_double_field(out: &mut Vec<u8>, number: u8, value: f64) {
    out.push(number << 3 | FIXED_64);
    out.extend_from_slice(&value.to_le_bytes());
}

pub fn put_bytes_field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.push(number << 3 | DELIMITED);
    put_bytes(out, bytes);
}

/// Appends a field with the nested message that `write` appends.
pub fn put_message_field(out: &mut Vec<u8>, number: u8, write: impl FnOnce(&mut Vec<u8>)) {
    out.extend([number << 3 | DELIMITED, 0]);
    let start = out.len();
    write(out);
    match out.len() - start {
        length @ ..0x80 => out[start - 1] = length as u8,
        length => {
            let mut encoded = Vec::new();
            put_varint(&mut encoded, length as u64);
            out.splice(start - 1..start, encoded);
        }
    }
}
