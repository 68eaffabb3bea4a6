//! Row keys: byte ranges, and the order-preserving encoding of typed key parts.
//!
//! Encoding of a part, chosen so that comparing encoded bytes compares the typed values:
//!
//! | type | bytes |
//! |---|---|
//! | string, bytes, json | each `00` written as `00 FF`, then the terminator `00 01` |
//! | int64, timestamp, date | 8 bytes big-endian, sign bit flipped |
//! | float64 | 8 bytes big-endian: positive: sign bit flipped, negative: all bits; −0 is stored as 0, NaN sorts last |
//! | bool | `00` or `01` |
//! | decimal | its units in 16 bytes big-endian, sign bit flipped |
//! | uuid | its 16 bytes |
//! | interval | its length in µs (16 bytes; a month has 30 days), months (4) and days (4), each big-endian with the sign bit flipped |
//!
//! A nullable part has one byte in front: `01` for a value, `02` for null (nulls last). A descending
//! part has all its bytes complemented. The method is that of FoundationDB's tuple layer.

mod array;
mod encoding;
mod range;

pub use array::KeyError;
pub(crate) use encoding::encode_bytes;
pub use range::{KeyRange, prefix_end};

use crate::time::Micros;
use crate::value::{Value, ValueType};
use crate::{Error, Result, limits};
use encoding::{INTERVAL_BYTES, bytes_length, complement, decode_value, encode_value};
use encoding::{take, take_bool, take_bytes, take_cell, take_f64, take_i64};
use serde::{Deserialize, Serialize};

/// How one key part is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartCodec {
    /// The part's type.
    pub ty: ValueType,
    /// Newest or largest first.
    pub descending: bool,
    /// Whether null is a value of this part.
    pub nullable: bool,
}

const VALUE: u8 = 0x01;
const NULL: u8 = 0x02;

impl PartCodec {
    /// Appends the encoding of `value` to `out`.
    ///
    /// # Errors
    /// `InvalidArgument` for null in a part that is not nullable and for a value of another type.
    pub fn encode(&self, value: Option<&Value>, out: &mut Vec<u8>) -> Result<()> {
        let from = out.len();
        match value {
            None if !self.nullable => return Err(Error::invalid("a key part must not be null")),
            None => out.push(NULL),
            Some(v) => {
                if self.nullable {
                    out.push(VALUE);
                }
                encode_value(self.ty, v, out)?;
            }
        }
        if self.descending {
            complement(&mut out[from..]);
        }
        Ok(())
    }

    /// [`Self::encode`] of a valid [cell](Value::to_cell) of the part's type. The usual types need no allocation.
    ///
    /// # Errors
    /// As there.
    #[inline]
    pub fn encode_cell(&self, cell: Option<&[u8]>, out: &mut Vec<u8>) -> Result<()> {
        let Some(cell) = cell else { return self.encode(None, out) };
        match (self.ty, <[u8; 8]>::try_from(cell)) {
            (ValueType::Int64 | ValueType::Timestamp | ValueType::Date, Ok(word)) if !self.nullable => {
                let ascending = i64::from_be_bytes(word) ^ i64::MIN;
                out.extend_from_slice(&if self.descending { !ascending } else { ascending }.to_be_bytes());
            }
            (ValueType::String | ValueType::Bytes, _) if !self.nullable && !self.descending => encode_bytes(cell, out),
            _ => return self.encode(Some(&Value::from_slice(self.ty, cell)?), out),
        }
        Ok(())
    }

    /// Reads one part from the front of `key` and moves `key` behind it.
    ///
    /// # Errors
    /// `Corrupt` if the bytes are not an encoding of this part.
    #[inline]
    pub fn decode(&self, key: &mut &[u8]) -> Result<Option<Value>> {
        if self.takes_null(key)? {
            return Ok(None);
        }
        // The most common type is decoded without a call.
        if matches!(self.ty, ValueType::Int64) {
            return take_i64(key, self.flip()).map(|number| Some(Value::Int64(number)));
        }
        decode_value(self.ty, key, self.flip()).map(Some)
    }

    /// [`Self::decode`] for scans: text and bytes are unescaped into `scratch`, which is cleared first.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_ref<'s>(&self, key: &mut &[u8], scratch: &'s mut Vec<u8>) -> Result<Option<PartRef<'s>>> {
        if self.takes_null(key)? {
            return Ok(None);
        }
        scratch.clear();
        Ok(Some(match self.ty {
            ValueType::String | ValueType::Json => {
                take_bytes(key, self.flip(), scratch)?;
                PartRef::Text(str::from_utf8(scratch).map_err(|_| Error::corrupt("key part: not UTF-8"))?)
            }
            ValueType::Bytes => {
                take_bytes(key, self.flip(), scratch)?;
                PartRef::Bytes(scratch)
            }
            ValueType::Int64 | ValueType::Timestamp | ValueType::Date => PartRef::Int(take_i64(key, self.flip())?),
            ValueType::Float64 => PartRef::Float(take_f64(key, self.flip())?),
            ValueType::Bool => PartRef::Bool(take_bool(key, self.flip())?),
            ValueType::Decimal { .. } | ValueType::Uuid | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => {
                scratch.extend(take_cell(self.ty, key, self.flip())?);
                PartRef::Bytes(scratch)
            }
        }))
    }

    /// Steps over one part without decoding it; `None` if the bytes are not an encoding of one.
    pub(crate) fn skip(&self, key: &mut &[u8]) -> Option<()> {
        if self.takes_null(key).ok()? {
            return Some(());
        }
        let length = match self.ty {
            ValueType::String | ValueType::Json | ValueType::Bytes => bytes_length(key, self.flip())?,
            _ => self.value_bytes()?,
        };
        *key = key.get(length..)?;
        Some(())
    }

    /// The length of every encoding of this part, if they all have the same.
    pub(crate) fn fixed_bytes(&self) -> Option<usize> {
        self.value_bytes().filter(|_| !self.nullable)
    }

    fn value_bytes(&self) -> Option<usize> {
        match self.ty {
            ValueType::Int64 | ValueType::Timestamp | ValueType::Date | ValueType::Float64 => Some(8),
            ValueType::Bool => Some(1),
            ValueType::Decimal { .. } | ValueType::Uuid => Some(16),
            ValueType::Interval => Some(INTERVAL_BYTES),
            ValueType::String | ValueType::Json | ValueType::Bytes | ValueType::List(_) | ValueType::Struct(_) => None,
        }
    }

    /// Reads a timestamp, or a date's first instant, from the front of `key`; `None` for null and for what is none.
    pub(crate) fn read_time(&self, key: &mut &[u8]) -> Option<Micros> {
        const DAY: i64 = 86_400_000_000;
        if self.takes_null(key).ok()? {
            return None;
        }
        match self.ty {
            ValueType::Timestamp => take_i64(key, self.flip()).ok().map(Micros),
            ValueType::Date => take_i64(key, self.flip()).ok().map(|days| Micros(days.saturating_mul(DAY))),
            _ => None,
        }
    }

    fn flip(&self) -> u8 {
        if self.descending { 0xFF } else { 0 }
    }

    /// Takes the tag of a nullable part; whether it says null.
    #[inline]
    fn takes_null(&self, key: &mut &[u8]) -> Result<bool> {
        if !self.nullable {
            return Ok(false);
        }
        match take::<1>(key, self.flip())? {
            [NULL] => Ok(true),
            [VALUE] => Ok(false),
            [other] => Err(Error::corrupt(format!("key part: tag {other:#04x}"))),
        }
    }
}

/// A key part's value as [`PartCodec::decode_ref`] reads it: without an allocation of its own.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PartRef<'a> {
    /// An int64, a timestamp's µs or a date's days.
    Int(i64),
    /// A float64.
    Float(f64),
    /// A bool.
    Bool(bool),
    /// A string or JSON text.
    Text(&'a str),
    /// Raw bytes, or the cell of a decimal, UUID, interval, list or struct.
    Bytes(&'a [u8]),
}

/// Checks a finished row key against [`limits::MAX_KEY_BYTES`] and emptiness.
///
/// # Errors
/// `InvalidArgument`, naming the length.
pub fn check_key(key: &[u8]) -> Result<()> {
    match key.len() {
        0 => Err(Error::invalid("a row key must not be empty")),
        n if n > limits::MAX_KEY_BYTES => {
            Err(Error::invalid(format!("row key of {n} bytes; at most {} are allowed", limits::MAX_KEY_BYTES)))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Micros;
    use crate::value::tests::values;
    use proptest::prelude::*;
    use std::cmp::Ordering;

    fn typed() -> impl Strategy<Value = (ValueType, Option<Value>, Option<Value>)> {
        fn pair(
            ty: ValueType,
            v: impl Strategy<Value = Value> + Clone,
        ) -> impl Strategy<Value = (ValueType, Option<Value>, Option<Value>)> {
            (proptest::option::of(v.clone()), proptest::option::of(v)).prop_map(move |(a, b)| (ty, a, b))
        }
        let text = proptest::collection::vec(prop_oneof![Just('\0'), Just('a'), Just('\u{ff}')], 0..5)
            .prop_map(|c| c.into_iter().collect::<String>());
        prop_oneof![
            pair(ValueType::String, text.prop_map(Value::String)),
            pair(
                ValueType::Bytes,
                proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(255)], 0..5).prop_map(|b| Value::Bytes(b.into()))
            ),
            pair(ValueType::Int64, any::<i64>().prop_map(Value::Int64)),
            pair(ValueType::Timestamp, any::<i64>().prop_map(|t| Value::Timestamp(Micros(t)))),
            pair(ValueType::Date, any::<i32>().prop_map(Value::Date)),
            pair(ValueType::Float64, any::<f64>().prop_filter("total order", |f| !f.is_nan()).prop_map(|f| Value::Float64(f + 0.0))),
            pair(ValueType::Bool, any::<bool>().prop_map(Value::Bool)),
            proptest::sample::select(vec![ValueType::Uuid, ValueType::Interval, ValueType::Decimal { precision: 38, scale: 2 }])
                .prop_flat_map(|ty| pair(ty, values(ty))),
        ]
    }

    fn natural(a: &Value, b: &Value) -> Ordering {
        match (a, b) {
            (Value::String(a), Value::String(b)) => a.as_bytes().cmp(b.as_bytes()),
            (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
            (Value::Int64(a), Value::Int64(b)) => a.cmp(b),
            (Value::Timestamp(a), Value::Timestamp(b)) => a.cmp(b),
            (Value::Date(a), Value::Date(b)) => a.cmp(b),
            (Value::Float64(a), Value::Float64(b)) => a.partial_cmp(b).unwrap(),
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            (Value::Decimal { units: a, .. }, Value::Decimal { units: b, .. }) => a.cmp(b),
            (Value::Uuid(_), Value::Uuid(_)) => a.to_text().cmp(&b.to_text()),
            _ => interval_order(a).cmp(&interval_order(b)),
        }
    }

    fn interval_order(value: &Value) -> (i128, i32, i32) {
        let &Value::Interval { months, days, micros } = value else { unreachable!("{value:?}") };
        ((i128::from(months) * 30 + i128::from(days)) * 86_400_000_000 + i128::from(micros), months, days)
    }

    #[test]
    fn keys_have_their_golden_bytes() {
        for (ty, text, descending, bytes) in [
            ("decimal(12,2)", "19.99", false, "01800000000000000000000000000007cf"),
            ("decimal(12,2)", "-0.01", true, "fe80000000000000000000000000000000"),
            ("uuid", "123e4567-e89b-12d3-a456-426614174000", false, "01123e4567e89b12d3a456426614174000"),
            ("interval", "P1M-30DT0.000001S", false, "0180000000000000000000000000000001800000017fffffe2"),
        ] {
            let (ty, mut out) = (ValueType::parse(ty).unwrap(), Vec::new());
            PartCodec { ty, descending, nullable: true }.encode(Some(&Value::parse(ty, text).unwrap()), &mut out).unwrap();
            assert_eq!(out.iter().map(|b| format!("{b:02x}")).collect::<Vec<_>>().concat(), bytes);
        }
    }

    fn owned(ty: ValueType, read: PartRef<'_>) -> Value {
        match (ty, read) {
            (ValueType::Int64, PartRef::Int(n)) => Value::Int64(n),
            (ValueType::Timestamp, PartRef::Int(n)) => Value::Timestamp(Micros(n)),
            (ValueType::Date, PartRef::Int(n)) => Value::Date(n as i32),
            (_, PartRef::Float(f)) => Value::Float64(f),
            (_, PartRef::Bool(b)) => Value::Bool(b),
            (_, PartRef::Text(s)) => Value::String(s.into()),
            (_, PartRef::Bytes(b)) => Value::from_slice(ty, b).unwrap(),
            other => unreachable!("{other:?}"),
        }
    }

    proptest! {
        #[test]
        fn encoding_keeps_the_order_and_decodes_back((ty, a, b) in typed(), descending: bool, tail in proptest::collection::vec(any::<u8>(), 0..3)) {
            let codec = PartCodec { ty, descending, nullable: true };
            let encode = |v: &Option<Value>| {
                let mut out = Vec::new();
                codec.encode(v.as_ref(), &mut out).unwrap();
                out.extend(&tail);
                out
            };
            let (ka, kb) = (encode(&a), encode(&b));
            let want = match (&a, &b) {
                (None, None) => Ordering::Equal,
                (None, _) => Ordering::Greater,
                (_, None) => Ordering::Less,
                (Some(a), Some(b)) => natural(a, b),
            };
            prop_assert_eq!(ka.cmp(&kb), if descending { want.reverse() } else { want });
            let mut rest = ka.as_slice();
            prop_assert_eq!(codec.decode(&mut rest).unwrap(), a.clone());
            prop_assert_eq!(rest, tail.as_slice());
            let (mut rest, mut scratch) = (ka.as_slice(), vec![7]);
            let read = codec.decode_ref(&mut rest, &mut scratch).unwrap();
            prop_assert_eq!(read.map(|r| owned(ty, r)), a);
            prop_assert_eq!(rest, tail.as_slice());
            let mut rest = ka.as_slice();
            prop_assert_eq!(codec.skip(&mut rest).map(|()| rest), Some(tail.as_slice()));
        }

        #[test]
        fn any_bytes_decode_or_are_refused(bytes in proptest::collection::vec(any::<u8>(), 0..20), (ty, _, _) in typed(), descending: bool) {
            let _ = PartCodec { ty, descending, nullable: true }.decode(&mut bytes.as_slice());
        }
    }
}
