//! The declaration of column constraints: `NOT NULL`, defaults and maximum lengths.

use super::TableSpec;
use crate::ids::TableId;
use crate::time::Micros;
use crate::value::{Value, ValueType};
use crate::{Reason, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Bytes of a constant default. Every role holds it in its catalog.
const MAX_DEFAULT_BYTES: usize = 64 << 10;
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// The constraints of one column or key part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ColumnConstraints {
    /// Every row has a value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub not_null: bool,
    /// The value of a new row that has none, as [`Value::parse`] reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// A default that differs from row to row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generated: Option<Generated>,
    /// The most characters of a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_length: Option<u32>,
    /// Whether a serial column is `GENERATED ALWAYS`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub always: bool,
    /// The first number of a serial column, if it is not 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<i64>,
    /// Present while the existing rows of this table get the default. Tablets then accept those writes despite a `CHECK` or `UNIQUE`.
    /// A copy of the table has another id, and accepts none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filling: Option<TableId>,
}

/// A default that differs from row to row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Generated {
    /// The time of the write, or its day in UTC.
    Now,
    /// The time of the write in UTC, also for a `timestamp` column in a session of another zone.
    Utc,
    /// A random UUID.
    Uuid,
    /// The next number of the column's sequence. Only SQL statements generate it.
    Serial,
}

impl Generated {
    /// Whether a column of this type can hold its values.
    #[must_use]
    pub fn fits(self, ty: ValueType) -> bool {
        use ValueType::{Date, Int64, String, Timestamp, Uuid};
        matches!((self, ty), (Self::Now, Timestamp | Date) | (Self::Utc, Timestamp) | (Self::Uuid, Uuid | String) | (Self::Serial, Int64))
    }
}

impl ColumnConstraints {
    /// Whether the column has a constant or generated default.
    #[must_use]
    pub fn has_default(&self) -> bool {
        self.default.is_some() || self.generated.is_some()
    }

    /// The default of a column of type `ty` at the time `now`. `None` without one, and for a serial column.
    ///
    /// # Errors
    /// `InvalidArgument` if the constant is not of that type.
    pub fn default_value(&self, ty: ValueType, now: Micros) -> Result<Option<Value>> {
        Ok(match (self.generated, ty) {
            (None, _) => self.default.as_deref().map(|text| Value::parse(ty, text)).transpose()?,
            (Some(Generated::Now), ValueType::Date) => Some(Value::Date(now.0.div_euclid(MICROS_PER_DAY) as i32)),
            (Some(Generated::Now | Generated::Utc), _) => Some(Value::Timestamp(now)),
            (Some(Generated::Uuid), ValueType::String) => Some(Value::String(random_uuid().to_text())),
            (Some(Generated::Uuid), _) => Some(random_uuid()),
            (Some(Generated::Serial), _) => None,
        })
    }

    /// The default as a SQL expression. `None` without one, and for a serial column.
    #[must_use]
    pub fn default_sql(&self, ty: ValueType) -> Option<String> {
        let quoted = |text: &str| format!("'{}'", text.replace('\'', "''"));
        Some(match self.generated {
            Some(Generated::Now) => if ty == ValueType::Date { "CURRENT_DATE" } else { "now()" }.into(),
            Some(Generated::Utc) => "(now() AT TIME ZONE 'utc'::text)".into(),
            Some(Generated::Uuid) => "gen_random_uuid()".into(),
            Some(Generated::Serial) => return None,
            None => match Value::parse(ty, self.default.as_deref()?).ok()? {
                value @ (Value::Int64(_) | Value::Bool(_) | Value::Decimal { .. }) => value.to_text(),
                Value::Float64(number) if number.is_finite() => number.to_string(),
                Value::Bytes(bytes) => quoted(&bytes.iter().fold("\\x".to_owned(), |text, byte| text + &format!("{byte:02x}"))),
                value => quoted(&value.to_text()),
            },
        })
    }

    /// Checks the length of a string of `column`, given as UTF-8.
    ///
    /// # Errors
    /// `InvalidArgument`. The message omits the value.
    pub fn check_length(&self, column: &str, text: &[u8]) -> Result<()> {
        let characters = || text.iter().filter(|byte| **byte & 0xC0 != 0x80).count();
        match self.max_length.filter(|max| text.len() > *max as usize && characters() > *max as usize) {
            Some(max) => {
                Err(Reason::StringDataRightTruncation
                    .error(format!("value too long for type character varying({max}) in column \"{column}\"")))
            }
            None => Ok(()),
        }
    }

    fn check(&self, ty: ValueType) -> Result<(), String> {
        if self.default.is_some() && self.generated.is_some() {
            return Err("it has both `default` and `generated`: remove one".into());
        }
        if self.generated.is_some_and(|generated| !generated.fits(ty)) {
            return Err(format!(
                "`generated` does not fit the type {ty}: use now for a timestamp or date, uuid for a uuid or string, or serial for an int64"
            ));
        }
        if self.max_length.is_some_and(|max| max == 0 || ty != ValueType::String) {
            return Err("`max_length` needs a string column, and a length of at least 1".into());
        }
        match &self.default {
            Some(text) if text.len() > MAX_DEFAULT_BYTES => Err(format!("the default has more than {MAX_DEFAULT_BYTES} bytes")),
            Some(text) => Value::parse(ty, text).map(drop).map_err(|e| format!("default: {e}")),
            None => Ok(()),
        }
    }
}

fn random_uuid() -> Value {
    let mut bytes: [u8; 16] = rand::random();
    (bytes[6], bytes[8]) = ((bytes[6] & 0x0F) | 0x40, (bytes[8] & 0x3F) | 0x80);
    Value::Uuid(bytes)
}

impl TableSpec {
    /// Whether tablets must look at each row that is written.
    #[must_use]
    pub fn checks_writes(&self) -> bool {
        let has_type = || self.sql_types.values().any(|ty| self.is_enforced(*ty));
        self.read_only || !self.constraints.is_empty() || !self.table_constraints.is_empty() || has_type()
    }

    pub(super) fn check_constraints(&self) -> Result<(), String> {
        if self.metrics.is_some() && (self.checks_writes() || !self.column_order.is_empty() || !self.renamed_columns.is_empty()) {
            return Err("the columns of a metrics table are fixed: remove constraints, renames, column_order and read_only".into());
        }
        for (name, constraints) in &self.constraints {
            let ty = self.type_of(name).ok_or_else(|| format!("constraints: '{name}' is neither a key part nor a column"))?;
            constraints.check(ty).map_err(|cause| format!("column '{name}': {cause}"))?;
            let part = self.key.iter().find(|part| part.name == *name);
            if part.is_some_and(|part| part.nullable) {
                return Err(format!("the nullable key part '{name}' takes no constraints"));
            }
            // An explicit null is a delete of the column.
            if self.append_only && constraints.has_default() && !constraints.not_null && part.is_none() {
                return Err(format!("column '{name}': in an append-only table, a column with a default must be NOT NULL"));
            }
        }
        Ok(())
    }

    /// `names` has the key parts and columns.
    pub(super) fn check_column_lists(&self, names: &BTreeSet<&str>) -> Result<(), String> {
        if let Some(name) = self.column_order.iter().chain(self.renamed_columns.keys()).find(|name| !names.contains(name.as_str())) {
            return Err(format!("'{name}' is ordered or renamed, but is neither a key part nor a column"));
        }
        if let Some(name) = self.dropped_columns.iter().find(|name| names.contains(name.as_str())) {
            return Err(format!("column '{name}' is both declared and dropped: drop it in one change, and add it in the next"));
        }
        match self.renamed_columns.values().find(|old| self.renamed_columns.contains_key(*old)) {
            Some(name) => Err(format!("'{name}' is both an old and a new name: rename one column at a time")),
            None => Ok(()),
        }
    }
}
