//! The declaration of `CHECK`, `UNIQUE` and foreign keys. SQL statements enforce the first two, and tablets refuse other writers.

use super::TableSpec;
use crate::value::ValueType;
use serde::{Deserialize, Serialize};

const MAX_TABLE_CONSTRAINTS: usize = 200;
/// Every role holds the text in its catalog.
const MAX_TEXT_BYTES: usize = 16 << 10;
/// Begins the comment that takes the zone of a condition through a dump. PostgreSQL can still read that dump.
const ZONE_COMMENT: &str = " /* time zone: ";

/// A constraint with a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableConstraint {
    /// Unique within its table.
    pub name: String,
    /// The columns that it concerns.
    pub columns: Vec<String>,
    /// `unique`, `{check: condition}` or `{references: table (columns)}`.
    pub rule: ConstraintRule,
    /// The zone in which its condition is evaluated for every writer, unless that is UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// What a constraint demands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConstraintRule {
    /// No two rows have the same values, unless one of these is null.
    Unique,
    /// The same, declared by `CREATE UNIQUE INDEX`.
    UniqueIndex,
    /// This SQL condition is false for no row.
    Check(String),
    /// A foreign key, which is not enforced.
    References(String),
}

impl TableConstraint {
    /// Whether its columns are unique.
    #[must_use]
    pub fn is_unique(&self) -> bool {
        matches!(self.rule, ConstraintRule::Unique | ConstraintRule::UniqueIndex)
    }

    /// The time zone of its condition.
    #[must_use]
    pub fn zone(&self) -> &str {
        self.time_zone.as_deref().unwrap_or("UTC")
    }

    /// The condition of a `CHECK`.
    #[must_use]
    pub fn condition(&self) -> Option<&str> {
        if let ConstraintRule::Check(condition) = &self.rule { Some(condition) } else { None }
    }

    /// The condition as the catalogs show it: with its zone, if that can matter.
    #[must_use]
    pub fn dumped_condition(&self, spec: &TableSpec) -> Option<String> {
        let condition = self.condition()?;
        let is_time = |ty: ValueType| match ty {
            ValueType::List(element) => *element == ValueType::Timestamp,
            _ => ty == ValueType::Timestamp,
        };
        let has_times = self.columns.iter().filter_map(|name| spec.type_of(name)).any(is_time)
            || ["time", "date", "now"].iter().any(|word| condition.to_ascii_lowercase().contains(word));
        Some(
            self.time_zone
                .as_ref()
                .filter(|_| has_times)
                .map_or_else(|| condition.to_owned(), |zone| format!("{condition}{ZONE_COMMENT}{zone} */")),
        )
    }

    /// Splits a [dumped condition](Self::dumped_condition) in parentheses into the condition and its zone.
    #[must_use]
    pub fn split_zone(dumped: &str) -> Option<(String, String)> {
        let (condition, zone) = dumped.strip_suffix(" */)")?.rsplit_once(ZONE_COMMENT)?;
        Some((format!("{condition})"), zone.to_owned()))
    }
}

impl TableSpec {
    /// The constraints that SQL statements must check. The row key enforces the uniqueness of any columns that include it.
    pub fn sql_constraints(&self) -> impl Iterator<Item = &TableConstraint> {
        let has_key = |columns: &[String]| self.unsalted_key().all(|part| columns.contains(&part.name));
        self.table_constraints.iter().filter(move |rule| rule.condition().is_some() || (rule.is_unique() && !has_key(&rule.columns)))
    }

    pub(super) fn check_table_constraints(&self) -> Result<(), String> {
        if self.table_constraints.len() > MAX_TABLE_CONSTRAINTS {
            return Err(format!("a table has at most {MAX_TABLE_CONSTRAINTS} constraints"));
        }
        for TableConstraint { name, columns, rule, .. } in &self.table_constraints {
            if self.append_only || self.key.is_empty() || !(self.strict_insert || self.has_row_id()) {
                return Err(format!("'{name}' needs a table with key parts and `strict_insert`, and without `append_only`"));
            }
            if let Some(column) = columns.iter().find(|column| self.type_of(column).is_none()) {
                return Err(format!("'{name}': '{column}' is neither a key part nor a column"));
            }
            match rule {
                ConstraintRule::Unique | ConstraintRule::UniqueIndex => {
                    self.check_index_columns(columns).map_err(|why| format!("'{name}': {why}"))?
                }
                ConstraintRule::Check(text) | ConstraintRule::References(text) if text.len() > MAX_TEXT_BYTES => {
                    return Err(format!("'{name}' has more than {MAX_TEXT_BYTES} bytes"));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
