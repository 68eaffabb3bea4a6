//! The protobuf wire format. Generated decoders allocate for each label and series, which would cost more than storing the sample.

use crate::error::Error;
use series_model::binary::{put_bytes, put_varint, unzigzag};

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

    /// The occurrences of a field. An error ends them.
    pub fn all(mut self, number: u64) -> impl Iterator<Item = Parsed<Value<'a>>> {
        let fields = std::iter::from_fn(move || self.field().inspect_err(|_| self.0 = &[]).transpose());
        fields.filter_map(move |field| field.map(|(found, value)| (found == number).then_some(value)).transpose())
    }

    /// The elements of a repeated message field.
    pub fn messages(self, number: u64) -> impl Iterator<Item = Parsed<Self>> {
        self.all(number).map(|value| value?.bytes().map(Message))
    }

    /// The value of a singular field. Each call reads the whole message.
    pub fn get(self, number: u64) -> Parsed<Option<Value<'a>>> {
        self.all(number).last().transpose()
    }

    pub fn bytes_of(self, number: u64) -> Parsed<&'a [u8]> {
        self.get(number)?.map_or(Ok(&[]), Value::bytes)
    }

    pub fn text_of(self, number: u64) -> Parsed<&'a str> {
        str::from_utf8(self.bytes_of(number)?).map_err(|_| Malformed)
    }

    pub fn integer_of(self, number: u64) -> Parsed<i64> {
        self.get(number)?.map_or(Ok(0), Value::integer)
    }

    pub fn sint32_of(self, number: u64) -> Parsed<i32> {
        i32::try_from(unzigzag(self.integer_of(number)? as u64)).map_err(|_| Malformed)
    }

    pub fn double_of(self, number: u64) -> Parsed<f64> {
        self.get(number)?.map_or(Ok(0.0), Value::double)
    }

    pub fn fixed64_of(self, number: u64) -> Parsed<u64> {
        self.double_of(number).map(f64::to_bits)
    }

    /// The elements of a repeated field of 64-bit words, which may or may not be packed.
    pub fn doubles_of(self, number: u64) -> Parsed<Vec<f64>> {
        let mut doubles = Vec::new();
        for value in self.all(number) {
            match value? {
                Value::Double(double) => doubles.push(double),
                Value::Bytes(packed) if packed.len().is_multiple_of(8) => {
                    doubles.extend(packed.as_chunks().0.iter().copied().map(f64::from_le_bytes));
                }
                _ => return Err(Malformed),
            }
        }
        Ok(doubles)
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

/// Appends a packed field, unless it has no elements.
pub fn put_doubles_field(out: &mut Vec<u8>, number: u8, values: impl ExactSizeIterator<Item = f64>) {
    if values.len() > 0 {
        put_varint(out, u64::from(number) << 3 | u64::from(DELIMITED));
        put_varint(out, values.len() as u64 * 8);
        out.extend(values.flat_map(f64::to_le_bytes));
    }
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
