//! Result encoding: an Arrow array goes in, and its values come out in the text or binary format of the announced type.

use super::binary::{EPOCH_DAYS, EPOCH_MICROS, JSONB_VERSION};
use super::numeric;
use super::oid::{Column, oid_of};
use crate::error::{PgError, Result};
use bytes::{BufMut, BytesMut};
use common::Reason;
use common::schema::SqlType;
use common::value::{Value, ValueType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNanoType,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use query::client::{PgType, Scalar};
use sql_dialect::client::{self, SessionZone};
use sql_dml::values::{cast, conform, quote_element};

/// The settings that change the text format.
#[derive(Clone, Copy)]
pub(crate) struct TextStyle {
    pub zone: SessionZone,
    pub has_iso_intervals: bool,
}

impl TextStyle {
    pub(crate) const DEFAULT: Self = Self { zone: SessionZone::UTC, has_iso_intervals: false };
}

/// One column of one batch.
pub(crate) struct Encoder {
    scalar: Scalar,
    /// A list array if there are `elements`. Otherwise it has the type that [`conform`] gives.
    array: ArrayRef,
    elements: Option<Box<Encoder>>,
    declared: Option<SqlType>,
}

/// Writes a value after its length. `write` returns false for null.
pub(crate) fn with_length(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> Result<bool>) -> Result<()> {
    out.put_i32(-1);
    let start = out.len();
    if write(out)? {
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

impl Encoder {
    pub(crate) fn of(column: &Column, array: &ArrayRef) -> Result<Self> {
        let mut encoder = Self { declared: column.declared, ..Self::new(column.ty, array)? };
        if let Some(elements) = &mut encoder.elements {
            elements.declared = column.declared.and_then(SqlType::element);
        }
        Ok(encoder)
    }

    fn new(ty: PgType, array: &ArrayRef) -> Result<Self> {
        if !ty.is_array {
            return Ok(Self { scalar: ty.scalar, array: conform(ty.scalar, array)?, elements: None, declared: None });
        }
        let array = match array.data_type() {
            DataType::List(element) | DataType::LargeList(element) | DataType::FixedSizeList(element, _) => {
                cast(array, &DataType::List(element.clone()))?
            }
            DataType::Null => cast(array, &DataType::new_list(DataType::Null, true))?,
            _ => return Err(PgError::changed_result()),
        };
        let elements = Some(Box::new(Self::new(ty.scalar.into(), array.as_list::<i32>().values())?));
        Ok(Self { scalar: ty.scalar, array, elements, declared: None })
    }

    /// Appends a value. Returns false for null.
    pub(crate) fn write(&self, row: usize, is_binary: bool, style: TextStyle, out: &mut BytesMut) -> Result<bool> {
        if self.array.is_null(row) {
            return Ok(false);
        }
        let range = || {
            let offsets = self.array.as_list::<i32>().value_offsets();
            offsets[row] as usize..offsets[row + 1] as usize
        };
        match (&self.elements, is_binary) {
            (None, false) => self.text(row, style, out),
            (None, true) => self.binary(row, out)?,
            (Some(elements), false) => elements.text_array(range(), style, out)?,
            (Some(elements), true) => elements.binary_array(range(), out)?,
        }
        if let Some(SqlType::Char(length)) = self.declared {
            out.put_bytes(b' ', (length as usize).saturating_sub(self.string(row).chars().count()));
        }
        Ok(true)
    }

    fn value<T: ArrowPrimitiveType>(&self, row: usize) -> T::Native {
        self.array.as_primitive::<T>().value(row)
    }

    fn string(&self, row: usize) -> &str {
        let text = self.array.as_string::<i32>().value(row);
        if let Some(SqlType::Numeric(scale)) = self.declared { client::numeric_text(text, scale) } else { text }
    }

    fn narrow<T: TryFrom<i64>>(&self, row: usize) -> Result<T> {
        let message = "a value is out of range for its integer type: cast it to bigint, or ALTER the TYPE of its column";
        self.value::<Int64Type>(row).try_into().map_err(|_| PgError::new(Reason::NumericValueOutOfRange, message))
    }

    fn text(&self, row: usize, style: TextStyle, out: &mut BytesMut) {
        let mut put = |text: &str| out.put_slice(text.as_bytes());
        match self.scalar {
            Scalar::Bool => put(if self.array.as_boolean().value(row) { "t" } else { "f" }),
            Scalar::Int2 => put(itoa::Buffer::new().format(self.value::<Int16Type>(row))),
            Scalar::Int4 => put(itoa::Buffer::new().format(self.value::<Int32Type>(row))),
            Scalar::Int8 => put(itoa::Buffer::new().format(self.value::<Int64Type>(row))),
            Scalar::Float4 => put(&client::float_text(self.value::<Float32Type>(row).into(), true)),
            Scalar::Float8 => put(&client::float_text(self.value::<Float64Type>(row), false)),
            Scalar::Numeric | Scalar::Text | Scalar::Uuid | Scalar::Json => put(self.string(row)),
            Scalar::Jsonb => put(client::jsonb_text(self.string(row)).as_deref().unwrap_or(self.string(row))),
            Scalar::Bytea => put(&format!("\\x{}", hex::encode(self.array.as_binary::<i32>().value(row)))),
            Scalar::Date => put(&client::date_text(self.value::<Date32Type>(row).into())),
            Scalar::Time => put(&client::time_text(self.value::<Time64MicrosecondType>(row))),
            Scalar::Timestamp => put(&client::timestamp_text(self.value::<TimestampMicrosecondType>(row))),
            Scalar::Timestamptz => put(&style.zone.instant_text(self.value::<TimestampMicrosecondType>(row))),
            Scalar::Interval if style.has_iso_intervals => put(&client::iso_interval_text(self.value::<IntervalMonthDayNanoType>(row))),
            Scalar::Interval => put(&client::interval_text(self.value::<IntervalMonthDayNanoType>(row))),
        }
    }

    fn binary(&self, row: usize, out: &mut BytesMut) -> Result<()> {
        match self.scalar {
            Scalar::Bool => out.put_u8(self.array.as_boolean().value(row).into()),
            Scalar::Int2 => out.put_i16(self.value::<Int16Type>(row)),
            Scalar::Int4 => out.put_i32(self.value::<Int32Type>(row)),
            Scalar::Int8 if self.declared == Some(SqlType::Smallint) => out.put_i16(self.narrow(row)?),
            Scalar::Int8 if self.declared == Some(SqlType::Integer) => out.put_i32(self.narrow(row)?),
            Scalar::Int8 => out.put_i64(self.value::<Int64Type>(row)),
            Scalar::Float4 => out.put_f32(self.value::<Float32Type>(row)),
            Scalar::Float8 => out.put_f64(self.value::<Float64Type>(row)),
            Scalar::Numeric => numeric::encode(self.string(row), out),
            Scalar::Text | Scalar::Json => out.put_slice(self.string(row).as_bytes()),
            Scalar::Jsonb => {
                out.put_u8(JSONB_VERSION);
                self.text(row, TextStyle::DEFAULT, out);
            }
            Scalar::Uuid => out.put_slice(&Value::parse(ValueType::Uuid, self.string(row))?.to_cell()),
            Scalar::Bytea => out.put_slice(self.array.as_binary::<i32>().value(row)),
            Scalar::Date => out.put_i32(self.value::<Date32Type>(row).saturating_sub(EPOCH_DAYS as i32)),
            Scalar::Time => out.put_i64(self.value::<Time64MicrosecondType>(row)),
            Scalar::Timestamp | Scalar::Timestamptz => {
                out.put_i64(self.value::<TimestampMicrosecondType>(row).saturating_sub(EPOCH_MICROS))
            }
            Scalar::Interval => {
                let interval = self.value::<IntervalMonthDayNanoType>(row);
                out.put_i64(interval.nanoseconds / 1000);
                out.put_i32(interval.days);
                out.put_i32(interval.months);
            }
        }
        Ok(())
    }

    fn text_array(&self, rows: std::ops::Range<usize>, style: TextStyle, out: &mut BytesMut) -> Result<()> {
        out.put_u8(b'{');
        for (position, row) in rows.enumerate() {
            if position > 0 {
                out.put_u8(b',');
            }
            let start = out.len();
            if self.write(row, false, style, out)? { quote_element(out, start) } else { out.put_slice(b"NULL") }
        }
        out.put_u8(b'}');
        Ok(())
    }

    fn binary_array(&self, mut rows: std::ops::Range<usize>, out: &mut BytesMut) -> Result<()> {
        out.put_u32((!rows.is_empty()).into());
        out.put_u32(rows.clone().any(|row| self.array.is_null(row)).into());
        let sent = match self.declared {
            Some(SqlType::Smallint) => Scalar::Int2,
            Some(SqlType::Integer) => Scalar::Int4,
            _ => self.scalar,
        };
        out.put_u32(oid_of(sent.into()));
        if !rows.is_empty() {
            out.put_u32(rows.len() as u32);
            out.put_u32(1);
        }
        rows.try_for_each(|row| with_length(out, |out| self.write(row, true, TextStyle::DEFAULT, out)))
    }
}
