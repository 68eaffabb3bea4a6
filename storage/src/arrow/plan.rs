//! A scan bound to a table and a moment.

use super::block::{BoundFilter, Shape, Threshold};
use super::filter::Filter;
use super::merge_free::Window;
use super::position::ScanPosition;
use super::projection_cache::ProjectionCache;
use super::required_columns::RequiredColumns;
use super::spec::ScanSpec;
use crate::event_time::{EventTimes, time_part};
use crate::overlap::OverlapCache;
use crate::raw::{LiveVersions, RawRow, Scan, normalize};
use crate::read::{Rules, View};
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test};
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::value::{Value, ValueType};
use std::sync::Arc;

/// A scan bound to a table and a snapshot.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(super) table: Arc<Table>,
    pub(super) shape: Arc<Shape>,
    pub(super) scan: Arc<Scan>,
    pub(super) view: View,
    pub(super) now: Micros,
    pub(super) ordered: bool,
    pub(super) position: Option<ScanPosition>,
    pub(super) batch_rows: usize,
    /// Rows that may be given.
    pub(super) row_limit: usize,
    /// Whether it reads every key of the range that it is bound to.
    pub(super) reads_all_keys: bool,
    pub(super) rules: Rules,
    pub(super) overlap: Arc<OverlapCache>,
}

/// The schema information of the scanned table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanTable<'a> {
    pub(crate) table: &'a Arc<Table>,
    /// Its GC rules.
    pub(crate) rules: &'a Rules,
    /// Of this table.
    pub(crate) projections: &'a ProjectionCache,
    /// Of the engine.
    pub(crate) overlap: &'a Arc<OverlapCache>,
}

impl Plan {
    /// Binds `spec` to the part of `known`'s table in `range`, as of `at`; ages are as of `now`.
    ///
    /// # Errors
    /// `InvalidArgument` for columns that the table does not have, and conditions that do not fit theirs.
    pub(crate) fn new(known: ScanTable<'_>, spec: &ScanSpec, range: &KeyRange, at: Seq, now: Micros) -> Result<Self> {
        let table = known.table.clone();
        let bound = known.projections.of(&table, &spec.columns)?;
        let projection = bound.projection.clone();
        let mut filter = Filter::new(&table, &rest(&table, &spec.predicates))?;
        let columns = filter.with_columns(projection.columns());
        let data = range.intersect(&table.key_schema().data_range());
        let ranges = data.as_ref().map_or_else(Vec::new, |data| normalize(&spec.ranges, data));
        let reads_all_keys = ranges.as_slice() == data.as_slice();
        let event_times = EventTimes::of(&table, &ranges, hint(&table, spec));
        filter.times = event_times.clone().filter(EventTimes::is_partial);
        let shown = ReadSpec { columns: columns.clone(), keep_empty_rows: true, timestamps: spec.timestamps, ..ReadSpec::default() };
        let window = Window { at, timestamps: spec.timestamps, wanted: columns.clone() };
        let scan = Scan {
            reverse: spec.reverse,
            columns,
            // Whether a row exists may hang on any of its cells.
            others: true,
            // Newer cells outside the range still count as versions; older ones decide nothing.
            oldest: spec.timestamps.start,
            fill_cache: spec.fill_cache,
            prefix: event_times.as_ref().and_then(|times| times.common_prefix(&ranges)),
            event_times,
            live: Some(LiveVersions { from: at, rules: known.rules.clone() }),
            ..Scan::all(ranges, at)
        };
        let needs = if filter.columns.is_empty() { bound.needs.clone() } else { Arc::new(RequiredColumns::new(&projection, &filter)) };
        let runtime_filters = BoundFilter::all(spec, &projection, &needs);
        let (threshold, attributes, compact) = (Threshold::of(spec, &projection, &needs), spec.attributes.clone(), spec.compact);
        let shape = Shape { projection, filter, runtime_filters, threshold, needs, window, attributes, compact, rarely_read: Vec::new() };
        Ok(Self {
            view: View::new(known.rules.clone(), &shown, now),
            scan: Arc::new(scan),
            now,
            reads_all_keys,
            rules: known.rules.clone(),
            overlap: known.overlap.clone(),
            ordered: spec.ordered,
            position: spec.position.clone(),
            batch_rows: spec.batch_rows.max(1),
            row_limit: if spec.row_limit == 0 { usize::MAX } else { usize::try_from(spec.row_limit).unwrap_or(usize::MAX) },
            shape: Arc::new(shape),
            table,
        })
    }

    /// Resolves a row under MVCC, and returns its visible cells if it exists and passes the filter.
    pub(super) fn resolve_row(&self, row: RawRow) -> Result<Option<Row>> {
        let Some(row) = self.view.resolve(row, self.scan.at) else { return Ok(None) };
        Ok(self.shape.filter.passes(&self.table, &row)?.then_some(row))
    }

    /// Whether all its keys have the same first key part, not counting a salt: the rows of one user, for example.
    pub(super) fn reads_one_entity(&self) -> bool {
        let keys = self.table.key_schema();
        // A common prefix ends before the part that is named as the time.
        let keys = keys.with_time(Some(1 + usize::from(keys.salt().is_some())));
        matches!(self.scan.ranges.as_slice(), [range] if keys.common_prefix(range).is_some())
    }

    /// Which event times the rows wanted have.
    pub(crate) fn event_times(&self) -> Option<&EventTimes> {
        self.scan.event_times.as_ref()
    }
}

/// The event times that a scan may give, if event times are a part of the key.
fn hint(table: &Table, spec: &ScanSpec) -> Option<TimeRange> {
    let mut times = spec.event_time.unwrap_or(TimeRange::ALL);
    for told in spec.predicates.iter().filter_map(|predicate| times_of(table, predicate)) {
        times = TimeRange { start: times.start.max(told.start), end: times.end.min(told.end) };
    }
    (table.time_column.is_some() && times != TimeRange::ALL).then_some(times)
}

/// The event times with which a condition holds; `None` if it is on something else.
fn times_of(table: &Table, predicate: &Predicate) -> Option<TimeRange> {
    let Test::Compare(comparison, Value::Timestamp(t)) = &predicate.test else { return None };
    let after = Micros(t.0.checked_add(1)?);
    let (start, end) = match comparison {
        Comparison::Eq => (*t, after),
        Comparison::Lt => (Micros::MIN, *t),
        Comparison::LtEq => (Micros::MIN, after),
        Comparison::Gt => (after, Micros::MAX),
        Comparison::GtEq => (*t, Micros::MAX),
        Comparison::NotEq => return None,
    };
    (table.time_column.as_ref() == Some(&predicate.column)).then_some(TimeRange { start, end })
}

/// The conditions that event times do not see to: they do if each key has one.
fn rest(table: &Table, predicates: &[Predicate]) -> Vec<Predicate> {
    let in_keys = time_part(table).map(|part| table.key[part].codec).is_some_and(|part| part.ty == ValueType::Timestamp && !part.nullable);
    predicates.iter().filter(|predicate| !in_keys || times_of(table, predicate).is_none()).cloned().collect()
}
