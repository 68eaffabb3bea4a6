//! The warehouse that a dbt project was compiled for: how it treats identifiers, types, division and nulls.

use common::value::ValueType;

/// A family of dbt adapters with the same SQL behaviour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Warehouse {
    Postgres,
    Redshift,
    DuckDb,
    Snowflake,
    BigQuery,
    Spark,
    #[default]
    Other,
}

impl Warehouse {
    /// The warehouse of a manifest's `adapter_type`.
    pub fn of_adapter(adapter: &str) -> Self {
        match adapter {
            "postgres" | "alloydb" | "stele" => Self::Postgres,
            "redshift" => Self::Redshift,
            "duckdb" => Self::DuckDb,
            "snowflake" => Self::Snowflake,
            "bigquery" => Self::BigQuery,
            "spark" | "databricks" => Self::Spark,
            _ => Self::Other,
        }
    }

    /// An identifier as Stele must spell it. Only PostgreSQL's quoted identifiers keep their case. The other warehouses match `"Id"`
    /// or `"ID"` with `id`, and Stele does so only if both are in lower case.
    pub fn fold(self, name: &str, is_quoted: bool) -> String {
        if is_quoted && self == Self::Postgres { name.to_owned() } else { name.to_lowercase() }
    }

    /// Whether `"a"` is a string instead of an identifier.
    pub fn has_double_quoted_strings(self) -> bool {
        matches!(self, Self::BigQuery | Self::Spark)
    }

    /// Whether a backslash starts an escape sequence in an ordinary string.
    pub fn has_backslash_escapes(self) -> bool {
        matches!(self, Self::BigQuery | Self::Spark | Self::Snowflake | Self::Redshift)
    }

    /// Whether `5 / 2` is 2.5.
    pub fn has_fractional_division(self) -> bool {
        matches!(self, Self::DuckDb | Self::Snowflake | Self::BigQuery | Self::Spark)
    }

    /// Whether nulls sort first in ascending order.
    pub fn sorts_nulls_low(self) -> bool {
        matches!(self, Self::BigQuery | Self::Spark)
    }

    /// The Stele type that holds the values of a warehouse type.
    pub fn value_type(self, name: &str) -> Option<ValueType> {
        let name = name.trim().to_ascii_lowercase();
        let known = match name.as_str() {
            "numeric" | "decimal" if self == Self::DuckDb => "decimal(18,3)",
            // Snowflake's catalog omits the scale, so a bare NUMBER may be an integer or a fraction.
            "number" | "bignumeric" | "bigdecimal" => "decimal(38,9)",
            "hugeint" | "uhugeint" | "ubigint" => "decimal(38,0)",
            "uinteger" | "usmallint" | "utinyint" | "byteint" | "long" | "short" | "serial" | "bigserial" => "int64",
            "timestamp_ltz" | "timestamp_s" | "timestamp_ms" | "timestamp_ns" | "datetime2" => "timestamp",
            "variant" | "object" | "super" => "json",
            other => other,
        };
        ValueType::parse(known).ok()
    }
}

/// Whether a warehouse type is a time of day without a zone, which SQL has but a table cannot store.
pub fn is_time_of_day(warehouse_type: &str) -> bool {
    let name = warehouse_type.to_ascii_lowercase();
    let words: Vec<&str> = name.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty()).collect();
    !name.contains('[') && matches!(words.as_slice(), ["time"] | ["time", "without", "time", "zone"])
}
