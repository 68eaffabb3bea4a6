//! CQL types and values. By default, a type is native only if CQL can hold all its values.

use common::value::{Value, ValueType};
use scylla::value::{CqlDate, CqlDecimal, CqlTimestamp, CqlTimeuuid, CqlValue};

/// Half of the 16 MiB that a server accepts in one write by default.
const MAX_VALUE_BYTES: usize = 8 << 20;
const MAX_KEY_BYTES: usize = 65_535;
/// The length prefix and terminator of each part of a composite key.
const KEY_PART_OVERHEAD: usize = 3;
/// A bound for the values of fixed-size types.
const MAX_FIXED_BYTES: usize = 64;
/// The number of 1970-01-01 in a CQL date.
const EPOCH_DAY: u32 = 1 << 31;

/// Which of the narrower native types are used.
#[derive(Clone, Copy)]
pub struct Mapping {
    /// CQL timestamps have only milliseconds.
    pub native_timestamps: bool,
    /// CQL lists have no null elements.
    pub native_lists: bool,
}

impl Mapping {
    /// The type as `system_schema.columns` spells it.
    pub fn type_name(self, ty: ValueType) -> String {
        let name = match ty {
            ValueType::List(element) if self.native_lists => return format!("frozen<list<{}>>", self.type_name(*element)),
            ValueType::Timestamp if self.native_timestamps => "timestamp",
            ValueType::Int64 | ValueType::Timestamp => "bigint",
            ValueType::Float64 => "double",
            ValueType::Bool => "boolean",
            ValueType::Date => "date",
            ValueType::Bytes => "blob",
            ValueType::Decimal { .. } => "decimal",
            ValueType::Uuid => "uuid",
            ValueType::String | ValueType::Json | ValueType::Interval | ValueType::List(_) | ValueType::Struct(_) => "text",
        };
        name.to_owned()
    }

    pub fn value(self, value: &Value) -> CqlValue {
        match value {
            Value::List(_, elements) if self.native_lists => CqlValue::List(elements.iter().flatten().map(|v| self.value(v)).collect()),
            Value::Timestamp(time) if self.native_timestamps => CqlValue::Timestamp(CqlTimestamp(time.0.div_euclid(1_000))),
            Value::Timestamp(time) => CqlValue::BigInt(time.0),
            Value::Int64(number) => CqlValue::BigInt(*number),
            Value::Float64(number) => CqlValue::Double(*number),
            Value::Bool(flag) => CqlValue::Boolean(*flag),
            Value::Date(days) => CqlValue::Date(CqlDate(EPOCH_DAY.wrapping_add_signed(*days))),
            Value::Bytes(bytes) => CqlValue::Blob(bytes.to_vec()),
            Value::Decimal { units, scale, .. } => CqlValue::Decimal(decimal(*units, *scale)),
            Value::Uuid(bytes) => CqlValue::Uuid(CqlTimeuuid::from_bytes(*bytes).into()),
            Value::String(_) | Value::Json(_) | Value::Interval { .. } | Value::List(..) | Value::Struct(..) => {
                CqlValue::Text(value.to_text())
            }
        }
    }

    pub fn refuses(self, value: &Value) -> Option<String> {
        if self.native_lists && has_null_element(value) {
            return Some("a CQL list cannot have a null element: remove it, or set the option lists=json".into());
        }
        (size(value) > MAX_VALUE_BYTES).then(|| format!("the value is larger than {} MiB", MAX_VALUE_BYTES >> 20))
    }

    /// `partition` has the indexes of the partition key's columns.
    pub fn refuses_key(self, key: &[Option<Value>], partition: &[usize]) -> Option<String> {
        let Some(key) = key.iter().map(Option::as_ref).collect::<Option<Vec<_>>>() else {
            return Some("a CQL key cannot be null: replace the null with coalesce".into());
        };
        if matches!(partition, [only] if size(key[*only]) == 0) {
            return Some("a CQL partition key cannot be empty".into());
        }
        if self.native_timestamps && key.iter().any(|part| matches!(part, Value::Timestamp(time) if time.0 % 1_000 != 0)) {
            return Some("a CQL timestamp in a key cannot have microseconds: set the option timestamps=micros".into());
        }
        let bytes: usize = key.iter().map(|part| size(part) + KEY_PART_OVERHEAD).sum();
        (bytes > MAX_KEY_BYTES).then(|| format!("a CQL key has at most {MAX_KEY_BYTES} bytes"))
    }
}

/// Uses the shortest encoding, as other clients do, because partition keys are compared as bytes.
fn decimal(units: i128, scale: u8) -> CqlDecimal {
    let sign_bits = units.leading_zeros().max(units.leading_ones()) as usize;
    CqlDecimal::from_signed_be_bytes_slice_and_exponent(&units.to_be_bytes()[(sign_bits - 1) / 8..], scale.into())
}

fn has_null_element(value: &Value) -> bool {
    matches!(value, Value::List(_, elements) if elements.iter().any(|element| element.as_ref().is_none_or(has_null_element)))
}

fn size(value: &Value) -> usize {
    match value {
        Value::String(text) | Value::Json(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(..) | Value::Struct(..) => value.to_text().len(),
        _ => MAX_FIXED_BYTES,
    }
}
