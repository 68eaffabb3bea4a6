//! Interval conversion: Arrow intervals and durations of any unit go in, and stored intervals come out.

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, Int64Type, IntervalMonthDayNanoType, IntervalUnit, TimeUnit};
use common::time::DAY_MICROS;
use common::value::Value;
use common::{Error, Result};

/// The intervals of an array of intervals or durations. A duration has whole days and a time, like a difference of timestamps in
/// PostgreSQL. Nanoseconds are truncated to microseconds, as those of timestamps are.
pub(super) fn intervals(array: &ArrayRef) -> Result<Vec<Option<Value>>> {
    let cast = |to: DataType| {
        let cast = cast_with_options(array, &to, &CastOptions { safe: false, ..CastOptions::default() });
        cast.map_err(|e| Error::invalid(format!("{} cannot be converted to interval: {e}", array.data_type())))
    };
    if let DataType::Duration(unit) = array.data_type() {
        let counts = cast(DataType::Int64)?;
        return counts.as_primitive::<Int64Type>().iter().map(|count| count.map(|count| duration(count, *unit)).transpose()).collect();
    }
    let parts = cast(DataType::Interval(IntervalUnit::MonthDayNano))?;
    let parts = parts.as_primitive::<IntervalMonthDayNanoType>();
    Ok(parts.iter().map(|v| v.map(|v| Value::Interval { months: v.months, days: v.days, micros: v.nanoseconds / 1_000 })).collect())
}

fn duration(count: i64, unit: TimeUnit) -> Result<Value> {
    let micros = match unit {
        TimeUnit::Second => count.checked_mul(1_000_000),
        TimeUnit::Millisecond => count.checked_mul(1_000),
        TimeUnit::Microsecond => Some(count),
        TimeUnit::Nanosecond => Some(count / 1_000),
    };
    let interval =
        |micros: i64| Some(Value::Interval { months: 0, days: (micros / DAY_MICROS).try_into().ok()?, micros: micros % DAY_MICROS });
    micros.and_then(interval).ok_or_else(|| Error::invalid(format!("a duration of {count} ({unit:?}) does not fit into interval")))
}
