//! Type mapping between Stele and Arrow. JSON and UUIDs are text in Arrow, and the metadata of their field marks them.

use super::{MAX_TYPE_DEPTH, ValueType};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, IntervalUnit, TimeUnit};
use std::collections::HashMap;
use std::sync::Arc;

/// Field metadata that marks text as JSON.
const JSON_KEY: &str = "stele:json";
/// Field metadata that marks text as a UUID.
const UUID_KEY: &str = "stele:uuid";
/// Field metadata that names one of Arrow's canonical extension types.
const EXTENSION_KEY: &str = "ARROW:extension:name";

/// The Arrow type of a value type. Times are UTC without a zone.
#[must_use]
pub fn arrow_type(ty: ValueType) -> DataType {
    match ty {
        ValueType::Int64 => DataType::Int64,
        ValueType::Float64 => DataType::Float64,
        ValueType::String | ValueType::Json | ValueType::Uuid => DataType::Utf8,
        ValueType::Bool => DataType::Boolean,
        ValueType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        ValueType::Date => DataType::Date32,
        ValueType::Bytes => DataType::Binary,
        ValueType::Decimal { precision, scale } => DataType::Decimal128(precision, scale.cast_signed()),
        ValueType::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
        ValueType::List(element) => DataType::List(element_field(*element)),
        ValueType::Struct(fields) => DataType::Struct(struct_fields(fields)),
    }
}

/// The Arrow field of a column, with the metadata that marks JSON and UUIDs.
#[must_use]
pub fn arrow_field(name: &str, ty: ValueType, nullable: bool) -> Field {
    let field = Field::new(name, arrow_type(ty), nullable);
    let key = match ty {
        ValueType::Json => JSON_KEY,
        ValueType::Uuid => UUID_KEY,
        _ => return field,
    };
    field.with_metadata(HashMap::from([(key.into(), "1".into())]))
}

pub(super) fn element_field(element: ValueType) -> FieldRef {
    Arc::new(arrow_field(Field::LIST_FIELD_DEFAULT_NAME, element, true))
}

pub(super) fn struct_fields(fields: &[(String, ValueType)]) -> Fields {
    fields.iter().map(|(name, ty)| arrow_field(name, *ty, true)).collect()
}

/// Whether a field holds JSON documents as text.
#[must_use]
pub fn is_json(field: &Field) -> bool {
    field.metadata().contains_key(JSON_KEY)
}

/// Whether a field holds UUIDs as text.
#[must_use]
pub fn is_uuid(field: &Field) -> bool {
    field.metadata().contains_key(UUID_KEY)
}

impl ValueType {
    /// The type that can hold the values of an Arrow field; `None` if there is none, as for maps and times of day.
    ///
    /// Stele counts time in microseconds. A caller that converts nanoseconds must check the values for lost digits.
    #[must_use]
    pub fn of_field(field: &Field) -> Option<Self> {
        of_type(field, field.data_type(), 0)
    }
}

fn of_type(field: &Field, ty: &DataType, depth: usize) -> Option<ValueType> {
    if depth > MAX_TYPE_DEPTH {
        return None;
    }
    let is_extension = |name: &str| field.metadata().get(EXTENSION_KEY).is_some_and(|found| found == name);
    let of_child = |child: &FieldRef| of_type(child, child.data_type(), depth + 1);
    Some(match ty {
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64 => ValueType::Int64,
        DataType::UInt8 | DataType::UInt16 | DataType::UInt32 => ValueType::Int64,
        DataType::UInt64 => ValueType::Decimal { precision: 20, scale: 0 },
        DataType::Float16 | DataType::Float32 | DataType::Float64 => ValueType::Float64,
        DataType::Boolean => ValueType::Bool,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View if is_json(field) || is_extension("arrow.json") => ValueType::Json,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View if is_uuid(field) => ValueType::Uuid,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => ValueType::String,
        DataType::FixedSizeBinary(16) if is_extension("arrow.uuid") => ValueType::Uuid,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => ValueType::Bytes,
        DataType::Timestamp(..) => ValueType::Timestamp,
        DataType::Date32 | DataType::Date64 => ValueType::Date,
        DataType::Interval(_) | DataType::Duration(_) => ValueType::Interval,
        DataType::Decimal32(p, s) | DataType::Decimal64(p, s) | DataType::Decimal128(p, s) | DataType::Decimal256(p, s) => {
            // A negative scale stands for zeros before the point.
            let (zeros, scale) = if *s < 0 { (s.unsigned_abs(), 0) } else { (0, s.unsigned_abs()) };
            ValueType::decimal(p.checked_add(zeros)?, scale).ok()?
        }
        DataType::List(element)
        | DataType::LargeList(element)
        | DataType::ListView(element)
        | DataType::LargeListView(element)
        | DataType::FixedSizeList(element, _) => ValueType::list(of_child(element)?).ok()?,
        DataType::Struct(fields) => {
            let fields = fields.iter().map(|child| Some((child.name().clone(), of_child(child)?)));
            ValueType::structure(fields.collect::<Option<_>>()?).ok()?
        }
        DataType::Dictionary(_, values) => of_type(field, values, depth)?,
        _ => return None,
    })
}
