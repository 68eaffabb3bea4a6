//! Merge rules: the output type of each rule, and how it combines two values.

use super::part::order;
use common::value::{MAX_DECIMAL_PRECISION, Value, ValueType};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How the values of one column are merged. Rows are ordered by window, then by `order_by`, then by their values. All rules
/// except `latest` and `first` skip nulls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Rule {
    /// The value of the last row, even if it is null.
    Latest,
    /// The value of the first row, even if it is null.
    First,
    /// The last non-null value.
    Coalesce,
    /// The smallest value.
    Min,
    /// The largest value.
    Max,
    /// The sum of the values. A sum that overflows its type fails the run. A sum of decimals has the precision 38.
    Sum,
    /// The number of non-null values.
    Count,
}

/// A merge: its key, and a rule for each other published column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeRules {
    /// The columns that make a row one.
    pub key: Vec<String>,
    /// Orders rows of one key within a window.
    pub order_by: Option<String>,
    /// The published columns besides the key.
    pub columns: Vec<MergeColumn>,
}

/// A published column of a merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergeColumn {
    /// Its name, also in the SQL's result.
    pub name: String,
    /// How it folds.
    pub rule: Rule,
}

impl Rule {
    /// Whether it means nothing without `order_by`.
    #[must_use]
    pub fn needs_order(self) -> bool {
        matches!(self, Self::Latest | Self::First | Self::Coalesce)
    }

    /// The type of the published column.
    ///
    /// # Errors
    /// A sentence, if the rule does not take values of type `ty`.
    pub fn output(self, ty: ValueType) -> Result<ValueType, String> {
        match (self, ty) {
            (Self::Count, _) => Ok(ValueType::Int64),
            (Self::Sum, ValueType::Int64 | ValueType::Float64 | ValueType::Interval) => Ok(ty),
            (Self::Sum, ValueType::Decimal { scale, .. }) => Ok(ValueType::Decimal { precision: MAX_DECIMAL_PRECISION, scale }),
            (Self::Sum, _) => Err(format!("sum takes int64, float64, decimal or interval, not {ty}")),
            (Self::Min | Self::Max, ValueType::Json | ValueType::List(_) | ValueType::Struct(_)) => {
                Err(format!("min and max do not take {ty}: cast it to text"))
            }
            _ => Ok(ty),
        }
    }

    /// What one row's value is before it meets another.
    pub(super) fn begin(self, value: Option<Value>) -> Option<Value> {
        match (self, value) {
            (Self::Count, value) => Some(Value::Int64(i64::from(value.is_some()))),
            (Self::Sum, Some(Value::Decimal { units, scale, .. })) => {
                Some(Value::Decimal { units, precision: MAX_DECIMAL_PRECISION, scale })
            }
            (_, value) => value,
        }
    }

    /// Combines two values. The error is the type that a sum overflows.
    pub(super) fn join(self, earlier: Option<Value>, later: Option<Value>) -> Result<Option<Value>, ValueType> {
        Ok(match (self, earlier, later) {
            (Self::Latest, _, later) => later,
            (Self::First, earlier, _) => earlier,
            (Self::Min | Self::Max, Some(a), Some(b)) => {
                let b_is_greater = order(Some(&a), Some(&b)).is_lt();
                Some(if b_is_greater == (self == Self::Max) { b } else { a })
            }
            (Self::Sum | Self::Count, Some(a), Some(b)) => Some(sum(&a, &b).ok_or(a.ty())?),
            (_, earlier, later) => later.or(earlier),
        })
    }
}

/// The sum of two values of one type; `None` if it overflows.
fn sum(a: &Value, b: &Value) -> Option<Value> {
    Some(match (a, b) {
        (Value::Int64(a), Value::Int64(b)) => Value::Int64(a.checked_add(*b)?),
        (Value::Float64(a), Value::Float64(b)) => Value::Float64(a + b),
        (&Value::Decimal { units, precision, scale }, Value::Decimal { units: more, .. }) => {
            let units = units.checked_add(*more).filter(|sum| sum.unsigned_abs() < 10_u128.pow(u32::from(precision)))?;
            Value::Decimal { units, precision, scale }
        }
        (Value::Interval { months, days, micros }, Value::Interval { months: m, days: d, micros: u }) => {
            // Arrow counts the time of an interval in nanoseconds.
            let micros = micros.checked_add(*u).filter(|sum| sum.checked_mul(1_000).is_some())?;
            Value::Interval { months: months.checked_add(*m)?, days: days.checked_add(*d)?, micros }
        }
        _ => a.clone(),
    })
}
