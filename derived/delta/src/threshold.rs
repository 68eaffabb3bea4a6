//! Thresholds: finds the value of a column at which a comparison with a parameter flips.
//!
//! The search is a bisection that evaluates the comparison itself. It thus needs no inverse of any SQL function, and cannot disagree
//! with one.

use crate::rows::batch_of;
use common::time::DAY_MICROS;
use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::physical_expr::PhysicalExpr;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// Times are searched within this many days of 1970, where no date function overflows.
const MAX_DAYS: i64 = 80_000;
/// The magnitudes within which integers are searched. A smaller one is tried if an expression overflows.
const MAX_INTEGERS: [i64; 5] = [i64::MAX, 1 << 62, 1 << 52, 1 << 42, 1 << 32];

/// A comparison whose result changes at most once for each of `tests` as a column rises.
#[derive(Debug)]
pub(crate) struct Threshold {
    pub column: usize,
    /// The column and the parameter.
    pub schema: SchemaRef,
    /// An equality has two: less, and less or equal.
    pub tests: Vec<Arc<dyn PhysicalExpr>>,
    /// Within this distance of a flip, the result may change back. Time zones and month ends cause that.
    pub slack: i64,
}

impl Threshold {
    /// For each parameter, the values of the column between the flips of all tests, which is empty if they flip together.
    ///
    /// `None` unless every test flips for every parameter, in one direction.
    pub fn flips(&self, parameters: &ArrayRef) -> Option<Vec<RangeInclusive<i64>>> {
        let limits = match self.schema.field(0).data_type() {
            DataType::Int64 => &MAX_INTEGERS[..],
            DataType::Date32 => &[MAX_DAYS],
            _ => &[MAX_DAYS * DAY_MICROS],
        };
        let mut bounds = vec![(i64::MAX, i64::MIN); parameters.len()];
        for test in &self.tests {
            let flips = limits.iter().find_map(|limit| self.bisect(test, parameters, *limit))?;
            bounds.iter_mut().zip(flips).for_each(|((low, high), flip)| (*low, *high) = (flip.min(*low), flip.max(*high)));
        }
        Some(bounds.into_iter().map(|(low, high)| low - self.slack..=high - 1 + self.slack).collect())
    }

    /// The first values with another result than `-limit` has.
    fn bisect(&self, test: &Arc<dyn PhysicalExpr>, parameters: &ArrayRef, limit: i64) -> Option<Vec<i64>> {
        let (mut low, mut high) = (vec![-limit; parameters.len()], vec![limit; parameters.len()]);
        let (first, last) = (self.results(test, &low, parameters)?, self.results(test, &high, parameters)?);
        let before = *first.first()?;
        if first.contains(&!before) || last.contains(&before) {
            return None;
        }
        while low.iter().zip(&high).any(|(low, high)| low + 1 < *high) {
            let middle: Vec<i64> = low.iter().zip(&high).map(|(low, high)| low.midpoint(*high)).collect();
            for (at, result) in self.results(test, &middle, parameters)?.into_iter().enumerate() {
                *(if result == before { &mut low[at] } else { &mut high[at] }) = middle[at];
            }
        }
        Some(high)
    }

    fn results(&self, test: &Arc<dyn PhysicalExpr>, values: &[i64], parameters: &ArrayRef) -> Option<Vec<bool>> {
        let column = cast(&Int64Array::from(values.to_vec()), self.schema.field(0).data_type()).ok()?;
        let rows = batch_of(&self.schema, vec![column, parameters.clone()], values.len()).ok()?;
        test.evaluate(&rows).ok()?.into_array(values.len()).ok()?.as_boolean_opt()?.iter().collect()
    }
}

/// The values for which a comparison can differ between parameters that have these [flips](Threshold::flips).
pub(crate) fn crossed(flips: &[RangeInclusive<i64>]) -> RangeInclusive<i64> {
    flips.iter().map(|flip| *flip.start()).fold(i64::MAX, i64::min)..=flips.iter().map(|flip| *flip.end()).fold(i64::MIN, i64::max)
}
