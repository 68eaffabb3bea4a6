//! Cell encodings. All numbers are big-endian.
//!
//! | type | bytes |
//! |---|---|
//! | int64, timestamp (µs), date (days), float64 | 8, as in Bigtable |
//! | bool | `00` or `01` |
//! | string, json | UTF-8 |
//! | bytes, uuid | the bytes; 16 for a UUID |
//! | decimal | 16: the units with the sign bit flipped, so that cells sort as their numbers do |
//! | interval | 16: months (4), days (4), µs (8) |
//! | list, struct | for each element or field: its length (4) and its cell, or `FF FF FF FF` for null |

use super::{Value, ValueType, decimal, interval};
use crate::time::Micros;
use crate::{Error, Result};
use bytes::Bytes;

/// The length that stands for a null element or field.
const NULL_LENGTH: u32 = u32::MAX;

impl Value {
    /// The cell bytes of this value.
    #[must_use]
    pub fn to_cell(&self) -> Bytes {
        match self {
            Self::Int64(n) => Bytes::copy_from_slice(&n.to_be_bytes()),
            Self::Float64(f) => Bytes::copy_from_slice(&f.to_be_bytes()),
            Self::Timestamp(t) => Bytes::copy_from_slice(&t.0.to_be_bytes()),
            Self::Date(d) => Bytes::copy_from_slice(&i64::from(*d).to_be_bytes()),
            Self::Bool(b) => Bytes::copy_from_slice(&[u8::from(*b)]),
            Self::String(s) | Self::Json(s) => Bytes::copy_from_slice(s.as_bytes()),
            Self::Bytes(b) => b.clone(),
            Self::Decimal { units, .. } => Bytes::copy_from_slice(&Self::decimal_cell(*units)),
            Self::Uuid(bytes) => Bytes::copy_from_slice(bytes),
            Self::Interval { months, days, micros } => Bytes::copy_from_slice(&interval_cell(*months, *days, *micros)),
            Self::List(_, entries) | Self::Struct(_, entries) => {
                let mut out = Vec::new();
                for entry in entries {
                    let cell = entry.as_ref().map(Self::to_cell);
                    // A cell of 4 GiB is far above the limit that every write checks.
                    out.extend(cell.as_ref().map_or(NULL_LENGTH, |cell| cell.len() as u32).to_be_bytes());
                    out.extend_from_slice(cell.as_deref().unwrap_or_default());
                }
                out.into()
            }
        }
    }

    /// The cell of a decimal with these units, whatever its precision. It is also the ascending key encoding.
    #[must_use]
    pub const fn decimal_cell(units: i128) -> [u8; 16] {
        (units ^ i128::MIN).to_be_bytes()
    }

    /// The inverse of [`Self::decimal_cell`].
    #[must_use]
    pub const fn decimal_units(cell: [u8; 16]) -> i128 {
        i128::from_be_bytes(cell) ^ i128::MIN
    }

    /// The value of type `ty` in cell bytes. A one-byte integer or an empty value may have been
    /// written by a client that knows no schema: what does not fit the type is an error, never a guess.
    ///
    /// # Errors
    /// `Corrupt`, naming the type and the length.
    pub fn from_cell(ty: ValueType, cell: &Bytes) -> Result<Self> {
        if ty == ValueType::Bytes { Ok(Self::Bytes(cell.clone())) } else { Self::from_slice(ty, cell) }
    }

    /// As [`Self::from_cell`], of borrowed bytes.
    ///
    /// # Errors
    /// As there.
    pub fn from_slice(ty: ValueType, cell: &[u8]) -> Result<Self> {
        Ok(match ty {
            ValueType::Int64 => Self::Int64(i64::from_be_bytes(fixed(ty, cell)?)),
            ValueType::Float64 => Self::Float64(f64::from_be_bytes(fixed(ty, cell)?)),
            ValueType::Timestamp => Self::Timestamp(Micros(i64::from_be_bytes(fixed(ty, cell)?))),
            ValueType::Date => Self::Date(date(cell)?),
            ValueType::Bool => Self::Bool(flag(cell)?),
            ValueType::String => Self::String(utf8(ty, cell)?.to_owned()),
            ValueType::Json => Self::Json(utf8(ty, cell)?.to_owned()),
            ValueType::Bytes => Self::Bytes(Bytes::copy_from_slice(cell)),
            ValueType::Decimal { precision, scale } => Self::Decimal { units: units(precision, scale, cell)?, precision, scale },
            ValueType::Uuid => Self::Uuid(fixed(ty, cell)?),
            ValueType::Interval => {
                let (months, days, micros) = interval_parts(cell)?;
                Self::Interval { months, days, micros }
            }
            ValueType::List(_) => Self::List(ty, entries(ty, cell)?),
            ValueType::Struct(_) => Self::Struct(ty, entries(ty, cell)?),
        })
    }

    /// Whether [`Self::from_cell`] would read the cell. It allocates nothing.
    ///
    /// # Errors
    /// As there.
    pub fn check_cell(ty: ValueType, cell: &[u8]) -> Result<()> {
        match ty {
            ValueType::String | ValueType::Json => utf8(ty, cell).map(drop),
            ValueType::Bytes => Ok(()),
            ValueType::List(_) | ValueType::Struct(_) => {
                each_entry(ty, cell, |_, ty, entry| entry.map_or(Ok(()), |entry| Self::check_cell(ty, entry)))
            }
            _ => Self::from_slice(ty, cell).map(drop),
        }
    }
}

fn wrong(ty: ValueType, cell: &[u8]) -> Error {
    Error::corrupt(format!("a cell of {} bytes is not {} {ty}", cell.len(), ty.article()))
}

pub(super) fn fixed<const N: usize>(ty: ValueType, cell: &[u8]) -> Result<[u8; N]> {
    cell.try_into().map_err(|_| wrong(ty, cell))
}

pub(super) fn utf8(ty: ValueType, cell: &[u8]) -> Result<&str> {
    str::from_utf8(cell).map_err(|_| wrong(ty, cell))
}

pub(super) fn date(cell: &[u8]) -> Result<i32> {
    i32::try_from(i64::from_be_bytes(fixed(ValueType::Date, cell)?)).map_err(|_| wrong(ValueType::Date, cell))
}

pub(super) fn flag(cell: &[u8]) -> Result<bool> {
    match cell {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(wrong(ValueType::Bool, cell)),
    }
}

pub(super) fn units(precision: u8, scale: u8, cell: &[u8]) -> Result<i128> {
    let ty = ValueType::Decimal { precision, scale };
    let units = Value::decimal_units(fixed(ty, cell)?);
    if decimal::fits(units, precision) {
        return Ok(units);
    }
    Err(Error::corrupt(format!("a cell of 16 bytes is not a {ty}: it has more than {precision} digits, or its sign bit is not flipped")))
}

/// The cell of an interval.
pub(crate) fn interval_cell(months: i32, days: i32, micros: i64) -> [u8; 16] {
    let mut cell = [0; 16];
    cell[..4].copy_from_slice(&months.to_be_bytes());
    cell[4..8].copy_from_slice(&days.to_be_bytes());
    cell[8..].copy_from_slice(&micros.to_be_bytes());
    cell
}

/// Months, days and microseconds in the cell of an interval.
pub(super) fn interval_parts(cell: &[u8]) -> Result<(i32, i32, i64)> {
    let bits = i128::from_be_bytes(fixed(ValueType::Interval, cell)?);
    let (months, days, micros) = ((bits >> 96) as i32, (bits >> 64) as i32, bits as i64);
    if micros.unsigned_abs() > interval::MAX_MICROS {
        return Err(Error::corrupt("a cell of 16 bytes is not an interval: its time part exceeds 292 years"));
    }
    Ok((months, days, micros))
}

fn entries(ty: ValueType, cell: &[u8]) -> Result<Vec<Option<Value>>> {
    let mut values = Vec::new();
    each_entry(ty, cell, |_, ty, entry| {
        values.push(entry.map(|entry| Value::from_slice(ty, entry)).transpose()?);
        Ok(())
    })?;
    Ok(values)
}

/// Calls `visit` with the position, the type and the cell of each element of a list, or of each field of a struct.
pub(super) fn each_entry<'c>(
    ty: ValueType,
    cell: &'c [u8],
    mut visit: impl FnMut(usize, ValueType, Option<&'c [u8]>) -> Result<()>,
) -> Result<()> {
    let (mut rest, mut count) = (cell, 0);
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let entry = match u32::from_be_bytes(*length) {
            NULL_LENGTH => None,
            length => Some(after.get(..length as usize).ok_or_else(|| wrong(ty, cell))?),
        };
        let entry_type = match ty {
            ValueType::List(element) => Some(*element),
            ValueType::Struct(fields) => fields.get(count).map(|(_, ty)| *ty),
            _ => None,
        };
        visit(count, entry_type.ok_or_else(|| wrong(ty, cell))?, entry)?;
        rest = &after[entry.map_or(0, <[u8]>::len)..];
        count += 1;
    }
    let lacks_fields = matches!(ty, ValueType::Struct(fields) if count < fields.len());
    if lacks_fields || !rest.is_empty() { Err(wrong(ty, cell)) } else { Ok(()) }
}
