//! PostgreSQL's types, and their mapping to Arrow fields. Maps, structs and lists of lists are `jsonb`.

use common::schema::SqlType;
use common::value::{ValueType, arrow_field, is_json, is_uuid};
use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Field metadata with the name of a type that the Arrow type does not imply.
const TYPE_KEY: &str = "stele:pg_type";

/// A type that is not an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants are PostgreSQL's type names")]
pub enum Scalar {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    Text,
    Bytea,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Uuid,
    Json,
    Jsonb,
}

/// The names of each type. The first is the one in messages.
const NAMES: [(Scalar, &[&str]); 17] = [
    (Scalar::Bool, &["boolean", "bool"]),
    (Scalar::Int2, &["smallint", "int2"]),
    (Scalar::Int4, &["integer", "int4", "int"]),
    (Scalar::Int8, &["bigint", "int8"]),
    (Scalar::Float4, &["real", "float4"]),
    (Scalar::Float8, &["double precision", "float8", "float", "double"]),
    (Scalar::Numeric, &["numeric", "decimal"]),
    (Scalar::Text, &["text", "varchar", "character varying"]),
    (Scalar::Bytea, &["bytea"]),
    (Scalar::Date, &["date"]),
    (Scalar::Time, &["time", "time without time zone"]),
    (Scalar::Timestamp, &["timestamp", "timestamp without time zone"]),
    (Scalar::Timestamptz, &["timestamptz", "timestamp with time zone"]),
    (Scalar::Interval, &["interval"]),
    (Scalar::Uuid, &["uuid"]),
    (Scalar::Json, &["json"]),
    (Scalar::Jsonb, &["jsonb"]),
];

/// A scalar type, or a one-dimensional array of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PgType {
    /// The type itself, or that of the elements.
    pub scalar: Scalar,
    /// Whether it is an array.
    pub is_array: bool,
}

impl From<Scalar> for PgType {
    fn from(scalar: Scalar) -> Self {
        Self { scalar, is_array: false }
    }
}

impl From<ValueType> for PgType {
    fn from(ty: ValueType) -> Self {
        Self::of_field(&arrow_field("", ty, true))
    }
}

impl PgType {
    /// The type of a name without modifiers, such as `bigint[]`.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let element = name.trim_end_matches("[]");
        let (scalar, _) = NAMES.iter().find(|(_, names)| names.iter().any(|known| known.eq_ignore_ascii_case(element)))?;
        Some(Self { scalar: *scalar, is_array: element.len() < name.len() })
    }

    /// The type in which a client receives this column.
    #[must_use]
    pub fn of_field(field: &Field) -> Self {
        Self::marked_on(field).unwrap_or_else(|| match field.data_type() {
            DataType::List(element) | DataType::LargeList(element) | DataType::FixedSizeList(element, _)
                if !element.data_type().is_nested() =>
            {
                Self { scalar: scalar_of(element, element.data_type()), is_array: true }
            }
            other => scalar_of(field, other).into(),
        })
    }

    /// The type modifier of a column: the precision and scale of a stored decimal, or else -1.
    #[must_use]
    pub fn modifier(field: &Field) -> i32 {
        match (field.data_type(), Self::marked_on(field)) {
            (DataType::Decimal128(precision, scale @ 0..), None) => ((i32::from(*precision) << 16) | i32::from(*scale)) + 4,
            _ => -1,
        }
    }

    fn marked_on(field: &Field) -> Option<Self> {
        let scalar = match SqlType::of_field(field) {
            Some(SqlType::Real) => Scalar::Float4,
            Some(SqlType::Numeric(_)) => Scalar::Numeric,
            Some(SqlType::Json) => Scalar::Json,
            Some(SqlType::Time(_)) => Scalar::Time,
            Some(SqlType::Timestamp(_)) => Scalar::Timestamp,
            // A declared `integer` can hold any bigint.
            _ => return Self::named(field.metadata().get(TYPE_KEY)?),
        };
        Some(scalar.into())
    }

    /// Makes [`Self::of_field`] return this type for `field`.
    pub(super) fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().insert(TYPE_KEY.to_owned(), self.to_string());
        field
    }

    /// A field of this type.
    #[must_use]
    pub fn field(self, name: &str) -> Field {
        let stored = |ty: ValueType| arrow_field(Field::LIST_FIELD_DEFAULT_NAME, ty, true);
        let element = match self.scalar {
            Scalar::Bool => stored(ValueType::Bool),
            Scalar::Int2 | Scalar::Int4 | Scalar::Int8 => stored(ValueType::Int64),
            Scalar::Float4 | Scalar::Float8 => stored(ValueType::Float64),
            Scalar::Numeric => stored(ValueType::Decimal { precision: 38, scale: 18 }),
            Scalar::Text => stored(ValueType::String),
            Scalar::Bytea => stored(ValueType::Bytes),
            Scalar::Date => stored(ValueType::Date),
            Scalar::Time => Field::new_list_field(DataType::Time64(TimeUnit::Microsecond), true),
            Scalar::Timestamp | Scalar::Timestamptz => stored(ValueType::Timestamp),
            Scalar::Interval => stored(ValueType::Interval),
            Scalar::Uuid => stored(ValueType::Uuid),
            Scalar::Json | Scalar::Jsonb => stored(ValueType::Json),
        };
        self.mark(if self.is_array { Field::new_list(name, element, true) } else { element.with_name(name) })
    }
}

fn scalar_of(field: &Field, ty: &DataType) -> Scalar {
    match ty {
        DataType::Boolean => Scalar::Bool,
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => Scalar::Int2,
        DataType::Int32 | DataType::UInt16 => Scalar::Int4,
        DataType::Int64 | DataType::UInt32 | DataType::UInt64 => Scalar::Int8,
        DataType::Float16 | DataType::Float32 => Scalar::Float4,
        DataType::Float64 => Scalar::Float8,
        DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal128(..) | DataType::Decimal256(..) => Scalar::Numeric,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => Scalar::Bytea,
        DataType::Date32 | DataType::Date64 => Scalar::Date,
        DataType::Time32(_) | DataType::Time64(_) => Scalar::Time,
        DataType::Timestamp(..) => Scalar::Timestamptz,
        DataType::Interval(_) | DataType::Duration(_) => Scalar::Interval,
        DataType::Dictionary(_, values) => scalar_of(field, values),
        _ if ty.is_nested() || is_json(field) => Scalar::Jsonb,
        _ if is_uuid(field) => Scalar::Uuid,
        _ => Scalar::Text,
    }
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAMES.iter().find(|(scalar, _)| scalar == self).map_or("", |(_, names)| names[0]))
    }
}

impl fmt::Display for PgType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.scalar, if self.is_array { "[]" } else { "" })
    }
}
