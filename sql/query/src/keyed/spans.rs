//! Reads by range: keys with a range of one further column go in, and at least their rows come out, each once.

use super::path::seek_limit;
use super::{KeyedReader, filter_by_keys};
use crate::filter_pushdown::PushedFilters;
use crate::row_predicates::type_of;
use boxed::boxed;
use cluster_client::TabletScan;
use cluster_client::rows::ranges::{KeyPartConstraint, intersection, key_ranges};
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test};
use common::schema::IndexLayout;
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::value::{Value, ValueType};
use common::version::RangeSet;
use common::{Error, Result};
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::logical_expr::Expr;
use std::ops::{Bound, RangeInclusive};

/// The most scans of one lookup. Further ranges are joined with their nearest neighbours.
const MAX_SCANS: usize = 16;
/// A range is scanned if an index lists more than one row of this many.
const ROWS_PER_CANDIDATE: u64 = 64;

/// Ranges of a column, each for one key.
#[derive(Clone, Copy, Debug)]
pub struct Spans<'a> {
    /// The columns of the keys, which can be none.
    pub columns: &'a [String],
    /// One array for each of them.
    pub keys: &'a [ArrayRef],
    /// The column of the ranges.
    pub column: &'a str,
    /// Its integers, days or microseconds.
    pub ranges: &'a [RangeInclusive<i64>],
}

impl KeyedReader {
    /// Whether `column` is the next key part after those that are among `columns`.
    #[must_use]
    pub fn is_ordered(&self, columns: &[String], column: &str) -> bool {
        self.paths.table.key_schema().unsalted().get(self.paths.key_route(columns).positions.len()).is_some_and(|part| part.name == column)
    }

    /// As [`Self::lookup`], for the rows of each key in its range.
    ///
    /// # Errors
    /// As there.
    #[boxed]
    pub async fn lookup_spans(
        &self,
        spans: Spans<'_>,
        output: &[String],
        filters: &[Expr],
        max_rows: u64,
    ) -> Result<Option<Vec<RecordBatch>>> {
        let (table, stop_at) = (&self.paths.table, self.rows_read().saturating_add(max_rows));
        let ty = type_of(table, spans.column).ok_or_else(|| Error::internal(format!("a lookup has no column '{}'", spans.column)))?;
        let mut scan = self.scan(&PushedFilters::of(table, &filters.iter().collect::<Vec<_>>()), output)?;
        let (is_ordered, limit) = (self.is_ordered(spans.columns, spans.column), seek_limit(self.table_rows(), ROWS_PER_CANDIDATE));
        let by_key =
            if is_ordered { Some(self.key_spans(spans, ty)?) } else { self.paths.ranges(spans.columns, spans.keys, limit).await? };
        let is_by_key = by_key.is_some();
        match by_key {
            Some(ranges) => scan.spec.ranges = intersection(ranges, scan.spec.ranges),
            None => filter_by_keys(&mut scan, table, spans.columns, spans.keys),
        }
        // The set is half open, so its highest end stands for no end.
        let all = spans.ranges.iter().filter(|range| !range.is_empty());
        let all: RangeSet = all.map(|range| (Micros(*range.start().min(&(i64::MAX - 1))), Micros(range.end().saturating_add(1)))).collect();
        let mut found = Vec::new();
        for (start, end) in all.joined(if is_by_key { 1 } else { MAX_SCANS }).ranges() {
            let range = start.0..=if *end == Micros::MAX { end.0 } else { end.0 - 1 };
            let mut scan = self.within(scan.clone(), spans.column, ty, &range);
            if !is_by_key && let Some(ranges) = self.indexed(spans.column, ty, &range, limit).await? {
                scan.spec.ranges = intersection(ranges, scan.spec.ranges);
            }
            let Some(batches) = self.read(scan, stop_at).await? else { return Ok(None) };
            found.extend(batches);
        }
        Ok(Some(found))
    }

    fn key_spans(&self, spans: Spans<'_>, ty: ValueType) -> Result<Vec<KeyRange>> {
        let (route, schema, mut ranges) = (self.paths.key_route(spans.columns), self.paths.table.key_schema(), Vec::new());
        for (row, range) in spans.ranges.iter().enumerate().filter(|(_, range)| !range.is_empty()) {
            let Some(values) = self.paths.values(&route, spans.columns, spans.keys, row)? else { continue };
            if values.iter().zip(schema.unsalted()).all(|(value, part)| value.is_some() || part.codec.nullable) {
                let [low, high] = bounds(ty, range).map(Bound::Included);
                let allowed = values.into_iter().map(|value| KeyPartConstraint::OneOf(vec![value]));
                ranges.extend(key_ranges(schema, &allowed.chain([KeyPartConstraint::Between(low, high)]).collect::<Vec<_>>())?);
            }
        }
        Ok(ranges)
    }

    /// Restricts a scan to exactly the rows in a range.
    fn within(&self, mut scan: TabletScan, column: &str, ty: ValueType, range: &RangeInclusive<i64>) -> TabletScan {
        let tests = [Comparison::GtEq, Comparison::LtEq].into_iter().zip(bounds(ty, range));
        scan.predicates
            .extend(tests.map(|(comparison, bound)| Predicate { column: column.to_owned(), test: Test::Compare(comparison, bound) }));
        if let Some(times) = self.event_times(column, ty, range) {
            let known = scan.spec.event_time.unwrap_or(TimeRange::ALL);
            let start = times.start.max(known.start);
            scan.spec.event_time = Some(TimeRange { start, end: times.end.min(known.end).max(start) });
        }
        scan
    }

    fn event_times(&self, column: &str, ty: ValueType, range: &RangeInclusive<i64>) -> Option<TimeRange> {
        let time = |value: i64| Micros(value.saturating_mul(if ty == ValueType::Date { DAY_MICROS } else { 1 }));
        (self.paths.table.time_column.as_deref() == Some(column))
            .then(|| TimeRange { start: time(*range.start()), end: time(range.end().saturating_add(1)) })
    }

    /// The rows that an index lists for a range. `None` if they must be found by a scan.
    async fn indexed(&self, column: &str, ty: ValueType, range: &RangeInclusive<i64>, limit: u64) -> Result<Option<Vec<KeyRange>>> {
        let Some(reader) = self.paths.route(&[column.to_owned()]).index else { return Ok(None) };
        let [low, high] = bounds(ty, range);
        let entries = vec![IndexLayout::of(&reader.index().table)?.range(&[], Some(&low), Some(&high))?];
        Ok(match self.event_times(column, ty, range).filter(|_| self.is_sliced()) {
            Some(times) => reader.candidates_at(&RangeSet::of(times.start, times.end), entries, limit).await.ok(),
            None => reader.candidates(entries, limit).await.ok(),
        })
    }
}

fn bounds(ty: ValueType, range: &RangeInclusive<i64>) -> [Value; 2] {
    [*range.start(), *range.end()].map(|value| match ty {
        ValueType::Timestamp => Value::Timestamp(Micros(value)),
        ValueType::Date => Value::Date(value.clamp(i32::MIN.into(), i32::MAX.into()) as i32),
        _ => Value::Int64(value),
    })
}
