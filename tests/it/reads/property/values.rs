//! Columns of the generated tables, random values for them, and those values as JSON, SQL and Arrow.

use arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Float64Array, Int64Array, MapBuilder, StringArray, StringBuilder,
    TimestampMicrosecondArray,
};
use common::time::{DAY_MICROS, Micros};
use common::value::{Value, ValueType};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::sync::Arc;

/// Every column with its type. Derived tables reuse these names, so a name always implies its type and its values.
pub const COLUMNS: [(&str, ValueType); 13] = [
    ("id", ValueType::Int64),
    ("who", ValueType::String),
    ("at", ValueType::Timestamp),
    ("day", ValueType::Date),
    ("n", ValueType::Int64),
    ("f", ValueType::Float64),
    ("b", ValueType::Bool),
    ("y", ValueType::Bytes),
    ("s", ValueType::String),
    ("j", ValueType::Json),
    ("seen", ValueType::Timestamp),
    ("m", ValueType::Decimal { precision: 12, scale: 2 }),
    ("u", ValueType::Uuid),
];

/// An undeclared attribute of the raw tables. It holds integers.
pub const ATTRIBUTE: &str = "extra";

const HOUR: i64 = DAY_MICROS / 24;
const NAMES: [&str; 10] = ["", "a", "a\0", "a\0b", "ab", "b", "it's", "zoë", "\u{10ffff}", "a-long-common-prefix-1"];
const INTEGERS: [i64; 10] = [i64::MIN, -257, -1, 0, 1, 2, 3, 255, 256, i64::MAX];
/// Sums of these are exact in any order.
const FLOATS: [f64; 7] = [-1024.5, -1.0, -0.0, 0.0, 0.25, 1.0, 3.5];
const SPECIAL_FLOATS: [f64; 3] = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY];
const BYTES: [&[u8]; 7] = [b"", b"\0", b"\0\0", b"\0\xff", b"a", b"\xff", b"\xff\xff"];
const CENTS: [i128; 7] = [-999_999_999_999, -150, -1, 0, 1, 256, 999_999_999_999];
const UUIDS: [u128; 5] = [0, 9, 10, 1 << 127, u128::MAX];
const DOCUMENTS: [&str; 5] = ["1", "\"a\"", "[1,2]", "{\"k\":1}", "{\"k\":\"a\"}"];

pub fn type_of(column: &str) -> ValueType {
    COLUMNS.iter().find(|(name, _)| *name == column).map_or(ValueType::Int64, |(_, ty)| *ty)
}

/// The source of all randomness. Domains are small, so that filters match and groups have several rows.
pub struct Generator {
    pub rng: StdRng,
    /// Timestamps lie in this day and the next, counted from 1970.
    first_day: i32,
    /// All ids are below it.
    pub next_id: i64,
}

impl Generator {
    pub fn new(mut rng: StdRng) -> Self {
        // Around the epoch, where times change their sign, or around the end of a month.
        let first_day = *[-1, 19_782].choose(&mut rng).unwrap();
        Self { rng, first_day, next_id: 0 }
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items.choose(&mut self.rng).unwrap().clone()
    }

    /// Between `least` and `most` distinct items, in random order.
    pub fn some<T: Clone>(&mut self, items: &[T], least: usize, most: usize) -> Vec<T> {
        let count = self.rng.random_range(least..=most);
        items.sample(&mut self.rng, count).cloned().collect()
    }

    pub fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }

    pub fn value(&mut self, column: &str) -> Value {
        match (column, type_of(column)) {
            ("id", _) => Value::Int64(self.rng.random_range(0..=self.next_id)),
            ("s", _) => Value::String(self.text()),
            (_, ValueType::Int64) => Value::Int64(self.pick(&INTEGERS)),
            (_, ValueType::String) => Value::String(self.pick(&NAMES).into()),
            (_, ValueType::Timestamp) => Value::Timestamp(self.time()),
            (_, ValueType::Date) => Value::Date(self.first_day + self.rng.random_range(0..2)),
            (_, ValueType::Float64) if self.chance(0.05) => Value::Float64(self.pick(&SPECIAL_FLOATS)),
            (_, ValueType::Float64) => Value::Float64(self.pick(&FLOATS)),
            (_, ValueType::Bool) => Value::Bool(self.chance(0.5)),
            (_, ValueType::Bytes) => Value::Bytes(self.pick(&BYTES).into()),
            (_, ValueType::Json) => Value::Json(self.pick(&DOCUMENTS).into()),
            (_, ValueType::Decimal { precision, scale }) => Value::Decimal { units: self.pick(&CENTS), precision, scale },
            (_, ValueType::Uuid) => Value::Uuid(self.pick(&UUIDS).to_be_bytes()),
            (_, other) => panic!("no column has the type {other}"),
        }
    }

    /// Long enough to be stored as a wide column, with a common prefix longer than the one in block statistics.
    fn text(&mut self) -> String {
        format!("{}{}", "text-".repeat(self.pick(&[4, 30, 30])), self.rng.random_range(0..8))
    }

    /// The start of an hour of the two days.
    pub fn hour(&self, hour: i64) -> Micros {
        Micros(i64::from(self.first_day) * DAY_MICROS + hour * HOUR)
    }

    /// At or next to the start of an hour.
    fn time(&mut self) -> Micros {
        let offset = self.pick(&[0, 0, 1, 60_000_000, HOUR - 1]);
        let hour = self.pick(&[0, 1, 12, 23, 24, 25, 47]);
        Micros(self.hour(hour).0 + offset)
    }
}

pub fn json(value: &Value) -> String {
    let mut text = String::new();
    cluster_client::rows::values::write_json(value, &mut text);
    text
}

pub fn sql(value: &Value) -> String {
    match value {
        Value::Int64(_) | Value::Bool(_) => json(value),
        Value::Float64(f) => format!("'{f}'::double"),
        Value::String(text) | Value::Json(text) => format!("'{}'", text.replace('\'', "''")),
        Value::Timestamp(at) => format!("'{}'", at.to_rfc3339().trim_end_matches('Z')),
        Value::Date(_) => format!("date '{}'", json(value).trim_matches('"')),
        Value::Bytes(bytes) => format!("X'{}'", bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
        Value::Decimal { .. } => format!("'{}'::{}", value.to_text(), value.ty()),
        other => format!("'{}'", other.to_text()),
    }
}

pub fn array<'a>(ty: ValueType, values: impl Iterator<Item = Option<&'a Value>>) -> ArrayRef {
    macro_rules! collect {
        ($array:ty, $pattern:pat => $value:expr) => {
            Arc::new(values.map(|value| if let Some($pattern) = value { Some($value) } else { None }).collect::<$array>())
        };
    }
    match ty {
        ValueType::Int64 => collect!(Int64Array, Value::Int64(n) => *n),
        ValueType::Float64 => collect!(Float64Array, Value::Float64(f) => *f),
        ValueType::String | ValueType::Json => collect!(StringArray, Value::String(text) | Value::Json(text) => text),
        ValueType::Bool => collect!(BooleanArray, Value::Bool(b) => *b),
        ValueType::Timestamp => collect!(TimestampMicrosecondArray, Value::Timestamp(at) => at.0),
        ValueType::Date => collect!(Date32Array, Value::Date(day) => *day),
        ValueType::Bytes => collect!(BinaryArray, Value::Bytes(bytes) => bytes),
        other => common::value::to_array(other, &values.map(|value| value.cloned()).collect::<Vec<_>>()).unwrap(),
    }
}

/// The `attrs` column of rows with these values of [`ATTRIBUTE`].
pub fn attributes<'a>(values: impl Iterator<Item = Option<&'a Value>>) -> ArrayRef {
    let mut maps = MapBuilder::new(None, StringBuilder::new(), StringBuilder::new());
    for value in values {
        if let Some(value) = value {
            maps.keys().append_value(ATTRIBUTE);
            maps.values().append_value(json(value));
        }
        maps.append(value.is_some()).unwrap();
    }
    Arc::new(maps.finish())
}
