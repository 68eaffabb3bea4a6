//! Partial aggregation: the specification of an aggregate that is pushed down into a tablet scan.
//!
//! A [`Grouping`] lists the group keys and the measures. The tablet returns groups instead of rows. A group may be returned several
//! times, so the query must merge the partial results.

use crate::{Error, Result};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// What a scan gives in the place of rows: for each group its keys, its measures and the number of its rows.
///
/// It is partial: a group may come any number of times, each time for other rows. No group is without rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grouping {
    /// What the rows of a group agree in; null agrees with null. Each column once.
    pub keys: Vec<GroupKey>,
    /// What is said of their other columns.
    pub measures: Vec<Measure>,
}

/// A column that tells groups apart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupKey {
    /// Its name.
    pub column: String,
    /// µs: a timestamp is rounded down to a multiple of it. 1 for every other type.
    pub grain: i64,
}

/// One number for the values of a column in a group; nulls are left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measure {
    /// Which number.
    pub function: Function,
    /// The column's name.
    pub column: String,
}

/// Each is the same in whatever order and pieces rows come. All but the count are null without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Function {
    /// How many.
    Count,
    /// It is exact: a sum that one integer or float cannot hold is split over several rows of its group.
    Sum,
    /// The lowest.
    Min,
    /// The highest. Among floats, every NaN is above infinity, and 0 is above -0.
    Max,
    /// The encoded roll-up of consecutive samples of one series. The time ranges of a series' roll-ups do not overlap.
    /// It is only for the `value` of a metrics table, with `name` and `labels` among the keys.
    Rollup,
}

/// Every decimal of this many digits fits 64 bits.
const MAX_DECIMAL_DIGITS: u8 = 18;
/// Every number of 64 bits fits a decimal of this many digits.
const SUM_DIGITS: u8 = 19;

/// Whether tablets group and count values of this type. They do so for numbers of 64 bits and for byte strings.
/// These include decimals of up to 18 digits, and UUIDs.
#[must_use]
pub fn is_groupable(ty: &DataType) -> bool {
    match ty {
        DataType::Decimal128(precision, _) => *precision <= MAX_DECIMAL_DIGITS,
        DataType::Interval(_) => false,
        _ => !ty.is_nested(),
    }
}

impl Function {
    /// Whether it is known for a column of this type.
    #[must_use]
    pub fn takes(self, ty: &DataType) -> bool {
        match self {
            Self::Count => is_groupable(ty),
            Self::Rollup => *ty == DataType::Float64,
            _ if matches!(ty, DataType::Decimal128(..)) => is_groupable(ty),
            _ if *ty == DataType::Float64 => true,
            Self::Sum => *ty == DataType::Int64,
            Self::Min | Self::Max => matches!(ty, DataType::Int64 | DataType::Timestamp(..) | DataType::Date32),
        }
    }
}

/// A sum of floats without rounding, in two floats (double-double arithmetic). Its value is `high + low`.
#[derive(Clone, Copy, Debug, Default)]
pub struct FloatPair {
    /// The rounded sum.
    pub high: f64,
    /// The sum of its rounding errors.
    pub low: f64,
}

impl FloatPair {
    /// Adds a value. Returns false, and changes nothing, if the result would not be exact or not finite.
    #[inline]
    #[must_use]
    pub fn try_add(&mut self, value: f64) -> bool {
        let (high, error) = two_sum(self.high, value);
        let (low, lost) = two_sum(self.low, error);
        if lost == 0.0 {
            *self = Self { high, low };
        }
        lost == 0.0
    }
}

/// Knuth's TwoSum: the rounded sum and its exact error, which is not finite after an overflow.
#[inline]
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let of_b = sum - a;
    (sum, (a - (sum - of_b)) + (b - of_b))
}

impl Grouping {
    /// The name of the last column: how many rows a group has.
    pub const ROWS: &str = "partial count(*)";

    /// The columns that it reads, each once; those of its keys come first.
    #[must_use]
    pub fn columns(&self) -> Vec<String> {
        let mut all: Vec<_> = self.keys.iter().map(|key| key.column.clone()).collect();
        for Measure { column, .. } in &self.measures {
            if !all.contains(column) {
                all.push(column.clone());
            }
        }
        all
    }

    /// What it makes of rows of this schema: keys under their own names, measures as they are displayed, and [`Self::ROWS`].
    ///
    /// # Errors
    /// `InvalidArgument` for a column that is not there, or whose type does not fit.
    pub fn schema(&self, rows: &Schema) -> Result<SchemaRef> {
        let field = |name: &str, fits: &dyn Fn(&DataType) -> bool| {
            let found = rows.field_with_name(name).ok().filter(|field| fits(field.data_type()));
            found.ok_or_else(|| Error::invalid(format!("there is no column '{name}' that can be {self}")))
        };
        let mut fields = Vec::new();
        for GroupKey { column, grain } in &self.keys {
            let fits = |ty: &DataType| if matches!(ty, DataType::Timestamp(..)) { *grain > 0 } else { *grain == 1 && is_groupable(ty) };
            fields.push(field(column, &fits)?.clone());
        }
        for measure in &self.measures {
            let ty = match (measure.function, field(&measure.column, &|ty| measure.function.takes(ty))?.data_type()) {
                (Function::Count, _) => DataType::Int64,
                (Function::Rollup, _) => DataType::Binary,
                (Function::Sum, DataType::Decimal128(_, scale)) => DataType::Decimal128(SUM_DIGITS, *scale),
                (_, ty) => ty.clone(),
            };
            fields.push(Field::new(measure.to_string(), ty, true));
        }
        fields.push(Field::new(Self::ROWS, DataType::Int64, false));
        Ok(Arc::new(Schema::new(fields)))
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partial {}({})", format!("{:?}", self.function).to_lowercase(), self.column)
    }
}

impl fmt::Display for Grouping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = |GroupKey { column, grain }: &GroupKey| {
            if *grain == 1 { column.clone() } else { format!("{column} to {} s", *grain as f64 / 1e6) }
        };
        write!(f, "grouped by [{}]", self.keys.iter().map(key).collect::<Vec<_>>().join(", "))
    }
}
