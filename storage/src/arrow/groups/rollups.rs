//! Roll-up pushdown: streaming aggregation of samples, with one group for each run of one series in one time bucket.

use crate::arrow::page::internal;
use crate::arrow::samples::SampleColumns;
use arrow_array::{ArrayRef, BinaryArray, Int64Array, RecordBatch, TimestampMicrosecondArray, UInt32Array};
use arrow_schema::SchemaRef;
use arrow_select::take::take;
use common::partial_aggregate::{Function, Grouping, Measure};
use common::{Error, Result};
use series_model::{Rollup, is_stale};
use std::ops::Range;
use std::sync::Arc;

pub(super) fn has_rollup(grouping: &Grouping) -> bool {
    grouping.measures.iter().any(|measure| measure.function == Function::Rollup)
}

/// The groups of samples in key order. The result has `schema`.
pub(super) fn run_groups(mut samples: SampleColumns, grouping: &Grouping, schema: &SchemaRef) -> Result<RecordBatch> {
    let runs = runs(&samples, grouping.keys.iter().find(|key| key.column == "time").map(|key| key.grain));
    let series = UInt32Array::from_iter_values(runs.iter().map(|run| samples.series[run.start]));
    let mut columns = Vec::new();
    for key in &grouping.keys {
        columns.push(match key.column.as_str() {
            "name" => take(&samples.names.finish(), &series, None).map_err(|e| internal(&e))?,
            "labels" => take(&samples.labels.finish(), &series, None).map_err(|e| internal(&e))?,
            "time" => times(&runs, |run| samples.times[run.start].div_euclid(key.grain).saturating_mul(key.grain)),
            other => return Err(Error::invalid(format!("roll-ups cannot be grouped by '{other}': use name, labels and time"))),
        });
    }
    for measure in &grouping.measures {
        columns.push(measured(&samples, &runs, measure)?);
    }
    columns.push(counts(&runs, Range::len));
    RecordBatch::try_new(schema.clone(), columns).map_err(|e| internal(&e))
}

fn runs(samples: &SampleColumns, grain: Option<i64>) -> Vec<Range<usize>> {
    let bucket = |time: i64| grain.map(|grain| time.div_euclid(grain));
    let (mut runs, mut start) = (Vec::new(), 0);
    for series in samples.series.chunk_by(u32::eq) {
        let end = start + series.len();
        while start < end {
            let first = bucket(samples.times[start]);
            let length = samples.times[start..end].partition_point(|time| bucket(*time) == first);
            runs.push(start..start + length);
            start += length;
        }
    }
    runs
}

fn measured(samples: &SampleColumns, runs: &[Range<usize>], measure: &Measure) -> Result<ArrayRef> {
    let rollup = |run: &Range<usize>| Some(Rollup::of(&samples.times[run.clone()], &samples.values[run.clone()])?.to_bytes());
    Ok(match (measure.function, measure.column.as_str()) {
        (Function::Rollup, "value") => Arc::new(runs.iter().map(rollup).collect::<BinaryArray>()),
        (Function::Count, "value") => counts(runs, |run| samples.values[run.clone()].iter().filter(|value| !is_stale(**value)).count()),
        (Function::Count, _) => counts(runs, Range::len),
        (Function::Min, "time") => times(runs, |run| samples.times[run.start]),
        (Function::Max, "time") => times(runs, |run| samples.times[run.end - 1]),
        _ => return Err(Error::invalid(format!("a scan of samples cannot compute the {measure}"))),
    })
}

fn times(runs: &[Range<usize>], time: impl Fn(&Range<usize>) -> i64) -> ArrayRef {
    Arc::new(TimestampMicrosecondArray::from_iter_values(runs.iter().map(time)))
}

fn counts(runs: &[Range<usize>], count: impl Fn(&Range<usize>) -> usize) -> ArrayRef {
    Arc::new(Int64Array::from_iter_values(runs.iter().map(|run| count(run) as i64)))
}
