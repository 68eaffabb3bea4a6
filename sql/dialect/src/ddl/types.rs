//! Column types: PostgreSQL's name of a type goes in, and the stored type comes out.

use super::cursor::{Cursor, unsupported};
use super::syntax::ColumnType;
use crate::grammar::quoted;
use common::schema::{SqlType, TableSpec};
use common::value::{MAX_DECIMAL_PRECISION, ValueType};
use common::{Reason, Result};

/// The scale of a `numeric` without one, as in a cast.
const DEFAULT_SCALE: u8 = 18;
/// PostgreSQL's limit on the length of a `varchar`.
const MAX_LENGTH: u32 = 10_485_760;
const UNSTORED: &str = "timetz money bit varbit inet cidr macaddr xml point line box polygon circle tsvector tsquery oid int4range \
    int8range numrange daterange tsrange tstzrange";

pub(super) fn column_type(c: &mut Cursor<'_>) -> Result<ColumnType> {
    c.eat("pg_catalog .");
    let name = if c.eat_any(&["character varying", "char varying"]) {
        "varchar".to_owned()
    } else if c.eat("double precision") {
        "float8".to_owned()
    } else {
        c.identifier()?
    };
    let modifiers = if c.is("(") { c.list(Cursor::number)? } else { Vec::new() };
    let has_zone = ["time", "timestamp"].contains(&name.as_str()) && !c.eat("without time zone") && c.eat("with time zone");
    let name = if has_zone { name + "tz" } else { name };
    let mut ty = scalar(&name, &modifiers)?;
    while c.eat_any(&["[ ]", "array"]) {
        if ty.max_length.is_some() {
            return Err(unsupported("a length limit on the elements of an array", "use text[]"));
        }
        if let Some(SqlType::Time(_)) = ty.sql {
            return Err(unsupported("an array of times", "use text[]"));
        }
        ty.sql = ty.sql.and_then(SqlType::array);
        ty.stored = ValueType::list(ty.stored)?;
    }
    Ok(ty)
}

fn scalar(name: &str, modifiers: &[u32]) -> Result<ColumnType> {
    let sql = sql_type(name, modifiers.first().copied());
    let text = |length| Ok(ColumnType { stored: ValueType::String, sql, max_length: Some(length) });
    let stored = match (name, modifiers) {
        ("smallint" | "int2" | "integer" | "int" | "int4" | "bigint" | "int8" | "int64", []) => ValueType::Int64,
        ("real" | "float4" | "float8" | "float" | "double" | "float64", []) | ("float", [1..=53]) => ValueType::Float64,
        ("numeric" | "decimal" | "dec", []) => ValueType::decimal(MAX_DECIMAL_PRECISION, DEFAULT_SCALE)?,
        ("numeric" | "decimal" | "dec", [precision @ 1..=1000]) => decimal(*precision, 0)?,
        ("numeric" | "decimal" | "dec", [precision @ 1..=1000, scale]) => decimal(*precision, *scale)?,
        ("text" | "varchar" | "bpchar" | "name" | "string", []) | ("time", [] | [0..=6]) => ValueType::String,
        ("char" | "character", []) => return text(1),
        ("varchar" | "char" | "character" | "bpchar", [length @ 1..=MAX_LENGTH]) => return text(*length),
        ("boolean" | "bool", []) => ValueType::Bool,
        ("timestamp" | "timestamptz", [] | [0..=6]) => ValueType::Timestamp,
        ("date", []) => ValueType::Date,
        ("interval", []) => ValueType::Interval,
        ("bytea" | "bytes", []) => ValueType::Bytes,
        ("json" | "jsonb", []) => ValueType::Json,
        ("uuid", []) => ValueType::Uuid,
        _ if UNSTORED.split(' ').any(|known| known == name) => {
            return Err(unsupported(&format!("a column of type {name}"), "store it as text"));
        }
        (_, []) => return Err(Reason::UndefinedObject.error(format!("type \"{name}\" does not exist"))),
        _ => {
            return scalar(name, &[]).and(Err(Reason::InvalidParameterValue.error(format!("invalid length or precision for type {name}"))));
        }
    };
    Ok(ColumnType { stored, sql, max_length: None })
}

fn sql_type(name: &str, modifier: Option<u32>) -> Option<SqlType> {
    let digits = modifier.and_then(|digits| u8::try_from(digits).ok());
    Some(match (name, modifier) {
        ("smallint" | "int2", _) => SqlType::Smallint,
        ("integer" | "int" | "int4", _) => SqlType::Integer,
        ("real" | "float4", _) | ("float", Some(..=24)) => SqlType::Real,
        ("numeric" | "decimal" | "dec", None) => SqlType::Numeric(0),
        ("char" | "character", _) | ("bpchar", Some(_)) => SqlType::Char(modifier.unwrap_or(1)),
        ("varchar", _) => SqlType::Varchar,
        ("json", _) => SqlType::Json,
        ("jsonb", _) => SqlType::Jsonb,
        ("time", _) => SqlType::Time(digits),
        ("timestamp", _) => SqlType::Timestamp(digits),
        ("timestamptz", _) => SqlType::Timestamptz(digits),
        _ => return None,
    })
}

impl ColumnType {
    /// The type of a key part or column.
    #[must_use]
    pub fn of(spec: &TableSpec, column: &str) -> Option<Self> {
        let max_length = spec.constraints.get(column).and_then(|rule| rule.max_length);
        Some(Self { stored: spec.type_of(column)?, sql: spec.sql_types.get(column).copied(), max_length })
    }

    /// The explicit cast of a column to this type, if that has a length. Unlike an assignment, it cuts a longer text.
    #[must_use]
    pub fn cutting_cast(self, column: &str) -> Option<String> {
        self.max_length.map(|length| format!("CAST({} AS varchar({length}))", quoted(column)))
    }

    /// A `numeric` without a precision must also hold later values with more fractional digits than the present ones.
    #[must_use]
    pub fn with_spare_digits(self) -> Self {
        match (self.stored, self.sql) {
            (ValueType::Decimal { scale, .. }, Some(SqlType::Numeric(_))) => {
                Self { stored: ValueType::Decimal { precision: MAX_DECIMAL_PRECISION, scale: scale.max(DEFAULT_SCALE) }, ..self }
            }
            _ => self,
        }
    }
}

fn decimal(precision: u32, scale: u32) -> Result<ValueType> {
    let ty =
        u8::try_from(precision).ok().zip(u8::try_from(scale).ok()).and_then(|(precision, scale)| ValueType::decimal(precision, scale).ok());
    ty.ok_or_else(|| unsupported(&format!("numeric({precision},{scale})"), "use at most 38 digits, and no greater scale"))
}
