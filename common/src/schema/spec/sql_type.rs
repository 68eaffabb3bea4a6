//! The SQL types that share a stored type, such as `integer` and `bigint`.

use super::TableSpec;
use crate::value::{Value, ValueType};
use arrow::datatypes::Field;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The field metadata that holds a type.
const FIELD_KEY: &str = "stele:sql_type";

/// The type of a column in SQL, where its stored type does not tell it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum SqlType {
    /// Stored with 64 bits.
    Smallint,
    /// Stored with 64 bits.
    Integer,
    /// Stored as a double.
    Real,
    /// Without a precision: a decimal, or a sum of bigints. It prints with at least so many fractional digits.
    Numeric(u8),
    /// Stored without its padding.
    Char(u32),
    /// Its length is a constraint.
    Varchar,
    /// A document as it was written.
    Json,
    /// A normalized document.
    Jsonb,
    /// Stored as text. The number is that of the fractional digits.
    Time(Option<u8>),
    /// A local time.
    Timestamp(Option<u8>),
    /// An instant.
    Timestamptz(Option<u8>),
    /// Its elements are stored with 64 bits.
    SmallintArray,
    /// Its elements are stored with 64 bits.
    IntegerArray,
    /// Its elements are stored as doubles.
    RealArray,
}

impl SqlType {
    /// Each array type, with the type of its elements.
    const ARRAYS: [(Self, Self); 3] =
        [(Self::SmallintArray, Self::Smallint), (Self::IntegerArray, Self::Integer), (Self::RealArray, Self::Real)];

    /// The type of an array of this type, if that keeps it.
    #[must_use]
    pub fn array(self) -> Option<Self> {
        Self::ARRAYS.iter().find(|pair| pair.1 == self).map(|pair| pair.0)
    }

    /// The type of the elements of an array.
    #[must_use]
    pub fn element(self) -> Option<Self> {
        Self::ARRAYS.iter().find(|pair| pair.0 == self).map(|pair| pair.1)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Smallint => "smallint",
            Self::Integer => "integer",
            Self::Real => "real",
            Self::Numeric(_) => "numeric",
            Self::Char(_) => "char",
            Self::Varchar => "varchar",
            Self::Json => "json",
            Self::Jsonb => "jsonb",
            Self::Time(_) => "time",
            Self::Timestamp(_) => "timestamp",
            Self::Timestamptz(_) => "timestamptz",
            Self::SmallintArray => "smallint[]",
            Self::IntegerArray => "integer[]",
            Self::RealArray => "real[]",
        }
    }

    /// The declared fractional digits of a second.
    #[must_use]
    pub fn precision(self) -> Option<u8> {
        if let Self::Time(digits) | Self::Timestamp(digits) | Self::Timestamptz(digits) = self { digits } else { None }
    }

    /// Whether `stored` holds its values.
    #[must_use]
    pub fn fits(self, stored: ValueType) -> bool {
        match self {
            Self::Smallint | Self::Integer => stored == ValueType::Int64,
            Self::Real => stored == ValueType::Float64,
            Self::Numeric(_) => matches!(stored, ValueType::Int64 | ValueType::Decimal { .. }),
            Self::Char(_) | Self::Varchar | Self::Time(_) => stored == ValueType::String,
            Self::Json | Self::Jsonb => stored == ValueType::Json,
            Self::Timestamp(_) | Self::Timestamptz(_) => stored == ValueType::Timestamp,
            Self::SmallintArray | Self::IntegerArray => matches!(stored, ValueType::List(ValueType::Int64)),
            Self::RealArray => matches!(stored, ValueType::List(ValueType::Float64)),
        }
    }

    /// The type that a column needs for a value beyond the range of this one.
    #[must_use]
    pub fn wider_for(self, value: &Value) -> Option<&'static str> {
        match (self, value) {
            (Self::Smallint, Value::Int64(number)) => i16::try_from(*number).is_err().then_some("bigint"),
            (Self::Integer, Value::Int64(number)) => i32::try_from(*number).is_err().then_some("bigint"),
            (Self::Real, Value::Float64(number)) => {
                (number.is_normal() && ((*number as f32).is_infinite() || *number as f32 == 0.0)).then_some("double precision")
            }
            (_, Value::List(_, values)) => {
                let wider = if self == Self::RealArray { "double precision[]" } else { "bigint[]" };
                values.iter().flatten().find_map(|value| self.element()?.wider_for(value)).map(|_| wider)
            }
            _ => None,
        }
    }

    /// The type that [`Self::mark`] has given a field.
    #[must_use]
    pub fn of_field(field: &Field) -> Option<Self> {
        field.metadata().get(FIELD_KEY)?.clone().try_into().ok()
    }

    /// Records the type in the field of a result.
    #[must_use]
    pub fn mark(self, mut field: Field) -> Field {
        field.metadata_mut().insert(FIELD_KEY.to_owned(), self.to_string());
        field
    }
}

impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        if let Self::Numeric(scale @ 1..) = self {
            return write!(f, "(*,{scale})");
        }
        let modifier = if let Self::Char(length) = self { Some(*length) } else { self.precision().map(u32::from) };
        modifier.map_or(Ok(()), |modifier| write!(f, "({modifier})"))
    }
}

impl From<SqlType> for String {
    fn from(ty: SqlType) -> Self {
        ty.to_string()
    }
}

impl TryFrom<String> for SqlType {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        use SqlType::{Char, Integer, Json, Jsonb, Numeric, Real, Smallint, Time, Timestamp, Timestamptz, Varchar};
        let (name, modifier) = text.trim_end_matches(')').split_once('(').unwrap_or((&text, ""));
        let length = modifier.parse().ok().filter(|length| (1..=crate::limits::MAX_CELL_BYTES as u32).contains(length)).unwrap_or(1);
        let scale = modifier.trim_start_matches("*,").parse().unwrap_or(0);
        let digits = modifier.parse().ok().filter(|digits| *digits <= 6);
        let all = [
            Smallint,
            Integer,
            Real,
            Numeric(scale),
            Char(length),
            Varchar,
            Json,
            Jsonb,
            Time(digits),
            Timestamp(digits),
            Timestamptz(digits),
            Self::SmallintArray,
            Self::IntegerArray,
            Self::RealArray,
        ];
        let found = all.into_iter().find(|ty| ty.name() == name && ty.to_string() == text);
        found.ok_or_else(|| format!("'{text}' is no SQL type: write one of {}", all.map(String::from).join(", ")))
    }
}

impl TableSpec {
    /// The field of one of its columns, with the SQL type.
    #[must_use]
    pub fn typed_field(&self, field: &Field) -> Field {
        let fits = |ty: &&SqlType| ValueType::of_field(field).is_some_and(|stored| ty.fits(stored));
        self.sql_types.get(field.name()).filter(fits).map_or_else(|| field.clone(), |ty| ty.mark(field.clone()))
    }

    /// Whether tablets must look at the values of this type.
    pub(super) fn is_enforced(&self, ty: SqlType) -> bool {
        use SqlType::{Char, Integer, Real, Smallint, Time};
        matches!(ty, Time(_) | Char(_)) || (self.strict_types && matches!(ty.element().unwrap_or(ty), Smallint | Integer | Real))
    }

    /// The type of a column, if tablets must look at its values.
    pub(crate) fn enforced_type(&self, column: &str) -> Option<SqlType> {
        self.sql_types.get(column).copied().filter(|ty| self.is_enforced(*ty))
    }

    pub(super) fn check_sql_types(&self) -> Result<(), String> {
        match self.sql_types.iter().find(|(name, ty)| !self.type_of(name).is_some_and(|stored| ty.fits(stored))) {
            Some((name, ty)) => Err(format!("there is no column '{name}' that can store a {ty}")),
            None => Ok(()),
        }
    }
}

/// Serializes a flattened field `spec` with `sql_types` beside it. That is the stored form.
pub mod types_beside {
    use super::{SqlType, TableSpec};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::borrow::Cow;
    use std::collections::BTreeMap;

    #[derive(Serialize, Deserialize)]
    struct Parts<'a> {
        spec: Cow<'a, TableSpec>,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        sql_types: BTreeMap<String, SqlType>,
    }

    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(spec: &TableSpec, serializer: S) -> Result<S::Ok, S::Error> {
        let mut spec = Cow::Borrowed(spec);
        let sql_types = if spec.sql_types.is_empty() { BTreeMap::new() } else { std::mem::take(&mut spec.to_mut().sql_types) };
        Parts { spec, sql_types }.serialize(serializer)
    }

    /// # Errors
    /// Those of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TableSpec, D::Error> {
        Parts::deserialize(deserializer).map(|Parts { spec, sql_types }| TableSpec { sql_types, ..spec.into_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TableId;
    use crate::schema::{Table, TableKind};

    #[test]
    fn a_stored_table_has_its_sql_types_outside_of_its_spec() {
        let spec = r#"{"name": "a.b", "columns": {"at": "timestamp"}, "sql_types": {"at": "timestamp(3)"}}"#;
        let table = Table::create(TableId(1), TableKind::Raw, serde_json::from_str(spec).unwrap()).unwrap();
        let json = serde_json::to_value(&table).unwrap();
        assert!(json["spec"].get("sql_types").is_none());
        assert_eq!(serde_json::from_value::<Table>(json).unwrap(), table);
    }

    #[test]
    fn a_wrong_modifier_is_refused() {
        for text in ["time(7)", "char", "char(0)", "integer(3)", "time(3))"] {
            assert!(SqlType::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
