//! The bytes of one value in a row key: the table in the parent's page. `flip` is `FF` for descending parts, else 0.

use crate::time::{DAY_MICROS, Micros};
use crate::value::{Value, ValueType, interval_cell};
use crate::{Error, Result};

const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xFF;
const TERMINATOR: u8 = 0x01;
/// Bytes of an interval: its length, its months and its days.
pub(super) const INTERVAL_BYTES: usize = 24;

pub(super) fn encode_value(ty: ValueType, value: &Value, out: &mut Vec<u8>) -> Result<()> {
    match (ty, value) {
        (ValueType::String, Value::String(s)) => encode_bytes(s.as_bytes(), out),
        (ValueType::Json, Value::Json(s)) => encode_bytes(s.as_bytes(), out),
        (ValueType::Bytes, Value::Bytes(b)) => encode_bytes(b, out),
        (ValueType::Int64, Value::Int64(n)) => encode_i64(*n, out),
        (ValueType::Timestamp, Value::Timestamp(t)) => encode_i64(t.0, out),
        (ValueType::Date, Value::Date(d)) => encode_i64(i64::from(*d), out),
        (ValueType::Float64, Value::Float64(f)) => out.extend(order_bits(*f).to_be_bytes()),
        (ValueType::Bool, Value::Bool(b)) => out.push(u8::from(*b)),
        (ValueType::Decimal { scale, .. }, Value::Decimal { units, scale: given, .. }) if scale == *given => {
            let cell = Value::decimal_cell(*units);
            Value::check_cell(ty, &cell).map_err(|_| Error::invalid(format!("{} is too large for {ty}", value.to_text())))?;
            out.extend(cell);
        }
        (ValueType::Uuid, Value::Uuid(bytes)) => out.extend_from_slice(bytes),
        (ValueType::Interval, Value::Interval { months, days, micros }) => {
            out.extend(((calendar_micros(*months, *days) + i128::from(*micros)) ^ i128::MIN).to_be_bytes());
            out.extend((*months ^ i32::MIN).to_be_bytes());
            out.extend((*days ^ i32::MIN).to_be_bytes());
        }
        (want, found) => return Err(Error::invalid(format!("a key part of type {want} cannot hold {found:?}"))),
    }
    Ok(())
}

/// The length of months and days as PostgreSQL compares intervals: a month has 30 days, and a day has 24 hours.
fn calendar_micros(months: i32, days: i32) -> i128 {
    (i128::from(months) * 30 + i128::from(days)) * i128::from(DAY_MICROS)
}

fn encode_i64(n: i64, out: &mut Vec<u8>) {
    out.extend((n as u64 ^ 1 << 63).to_be_bytes());
}

pub(crate) fn encode_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    for &b in bytes {
        out.push(b);
        if b == ESCAPE {
            out.push(ESCAPED_ZERO);
        }
    }
    out.extend([ESCAPE, TERMINATOR]);
}

fn order_bits(f: f64) -> u64 {
    let f = if f == 0.0 {
        0.0
    } else if f.is_nan() {
        f64::NAN
    } else {
        f
    };
    let bits = f.to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

pub(super) fn from_order_bits(bits: u64) -> f64 {
    f64::from_bits(if bits >> 63 == 1 { bits & !(1 << 63) } else { !bits })
}

pub(super) fn complement(bytes: &mut [u8]) {
    for b in bytes {
        *b = !*b;
    }
}

#[inline]
pub(super) fn take<const N: usize>(key: &mut &[u8], flip: u8) -> Result<[u8; N]> {
    let (head, rest) =
        key.split_first_chunk::<N>().ok_or_else(|| Error::corrupt(format!("key part: {N} bytes expected, {} left", key.len())))?;
    *key = rest;
    Ok(head.map(|b| b ^ flip))
}

pub(super) fn take_bytes(key: &mut &[u8], flip: u8, out: &mut Vec<u8>) -> Result<()> {
    loop {
        let plain = find(ESCAPE ^ flip, key).ok_or_else(|| Error::corrupt("key part: text has no terminator"))?;
        let from = out.len();
        out.extend_from_slice(&key[..plain]);
        if flip != 0 {
            complement(&mut out[from..]);
        }
        *key = &key[plain + 1..];
        match take::<1>(key, flip)? {
            [ESCAPED_ZERO] => out.push(ESCAPE),
            [TERMINATOR] => return Ok(()),
            [other] => return Err(Error::corrupt(format!("key part: escape {other:#04x}"))),
        }
    }
}

/// Bytes of an encoded text with its terminator.
pub(super) fn bytes_length(key: &[u8], flip: u8) -> Option<usize> {
    let mut at = 0;
    loop {
        at += find(ESCAPE ^ flip, key.get(at..)?)? + 2;
        match key.get(at - 1)? ^ flip {
            ESCAPED_ZERO => {}
            TERMINATOR => return Some(at),
            _ => return None,
        }
    }
}

/// Where `byte` first lies, eight bytes at a time: a byte of `x` is zero if taking 1 from it borrows and its top bit was clear.
fn find(byte: u8, bytes: &[u8]) -> Option<usize> {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    const TOPS: u64 = u64::from_ne_bytes([0x80; 8]);
    let (chunks, rest) = bytes.as_chunks::<8>();
    for (i, chunk) in chunks.iter().enumerate() {
        let x = u64::from_le_bytes(*chunk) ^ u64::from_ne_bytes([byte; 8]);
        let zeros = x.wrapping_sub(ONES) & !x & TOPS;
        if zeros != 0 {
            return Some(i * 8 + (zeros.trailing_zeros() / 8) as usize);
        }
    }
    rest.iter().position(|b| *b == byte).map(|at| chunks.len() * 8 + at)
}

fn take_string(key: &mut &[u8], flip: u8) -> Result<String> {
    let mut out = Vec::new();
    take_bytes(key, flip, &mut out)?;
    String::from_utf8(out).map_err(|_| Error::corrupt("key part: not UTF-8"))
}

pub(super) fn take_f64(key: &mut &[u8], flip: u8) -> Result<f64> {
    Ok(from_order_bits(u64::from_be_bytes(take::<8>(key, flip)?)))
}

pub(super) fn take_bool(key: &mut &[u8], flip: u8) -> Result<bool> {
    match take::<1>(key, flip)? {
        [0] => Ok(false),
        [1] => Ok(true),
        [other] => Err(Error::corrupt(format!("key part: bool {other:#04x}"))),
    }
}

#[inline]
pub(super) fn take_i64(key: &mut &[u8], flip: u8) -> Result<i64> {
    Ok((u64::from_be_bytes(take::<8>(key, flip)?) ^ 1 << 63) as i64)
}

/// Takes a decimal, a UUID or an interval, and returns its cell, which is a valid one.
pub(super) fn take_cell(ty: ValueType, key: &mut &[u8], flip: u8) -> Result<[u8; 16]> {
    let out_of_range = || Error::corrupt(format!("key part: {ty} out of range"));
    let cell = match ty {
        ValueType::Decimal { .. } | ValueType::Uuid => take::<16>(key, flip)?,
        ValueType::Interval => {
            let length = i128::from_be_bytes(take::<16>(key, flip)?) ^ i128::MIN;
            let months = i32::from_be_bytes(take::<4>(key, flip)?) ^ i32::MIN;
            let days = i32::from_be_bytes(take::<4>(key, flip)?) ^ i32::MIN;
            let micros = length.checked_sub(calendar_micros(months, days)).and_then(|micros| i64::try_from(micros).ok());
            interval_cell(months, days, micros.ok_or_else(out_of_range)?)
        }
        _ => return Err(Error::corrupt(format!("key part: {ty} has no key encoding"))),
    };
    Value::check_cell(ty, &cell).map_err(|_| out_of_range())?;
    Ok(cell)
}

pub(super) fn decode_value(ty: ValueType, key: &mut &[u8], flip: u8) -> Result<Value> {
    Ok(match ty {
        ValueType::String => Value::String(take_string(key, flip)?),
        ValueType::Json => Value::Json(take_string(key, flip)?),
        ValueType::Bytes => {
            let mut out = Vec::new();
            take_bytes(key, flip, &mut out)?;
            Value::Bytes(out.into())
        }
        ValueType::Int64 => Value::Int64(take_i64(key, flip)?),
        ValueType::Timestamp => Value::Timestamp(Micros(take_i64(key, flip)?)),
        ValueType::Date => Value::Date(i32::try_from(take_i64(key, flip)?).map_err(|_| Error::corrupt("key part: date out of range"))?),
        ValueType::Float64 => Value::Float64(take_f64(key, flip)?),
        ValueType::Bool => Value::Bool(take_bool(key, flip)?),
        ValueType::Decimal { .. } | ValueType::Uuid | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => {
            Value::from_slice(ty, &take_cell(ty, key, flip)?)?
        }
    })
}
