//! Table profiles: the current row count and a cached sample of each table of a plan, and the estimates of scans that follow.

use super::cardinality::{Domain, Estimate};
use super::key_overlap::SampledKeys;
use super::selectivity::Selectivity;
use crate::table::TabletTable;
use cluster_client::{ColumnSummary, TableSample};
use common::ids::TableId;
use common::partial_aggregate::GroupKey;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{Field, TimestampMicrosecondType};
use datafusion::catalog::{MemTable, Session};
use datafusion::common::stats::Precision;
use datafusion::common::{ColumnStatistics, ScalarValue, Statistics};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, TableScan};
use futures::future::join_all;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// How long planning waits for a new sample. After that it uses row counts alone, and later queries find the sample in the cache.
const SAMPLE_WAIT: Duration = Duration::from_secs(1);
/// The assumed size of a variable-length value that was not sampled.
const VALUE_BYTES: usize = 32;
/// Tablets group a table below a join only if a group is estimated to have this many rows.
const MIN_ROWS_PER_GROUP: f64 = 4.0;
/// A smaller table is grouped whatever its estimates, because a mistake costs little.
const MIN_ROWS_TO_JUDGE_GROUPS: f64 = 100_000.0;

/// What is known of one table.
#[derive(Debug)]
pub(super) struct Profile {
    rows: f64,
    /// Never empty.
    sample: Option<Arc<TableSample>>,
    /// The filters that were evaluated on the sample, because a scan is estimated many times. Never held across an await.
    evaluated: Mutex<Vec<(Vec<Expr>, Arc<Selectivity>)>>,
}

impl Profile {
    pub(super) fn new(rows: f64, sample: Option<Arc<TableSample>>) -> Self {
        Self { rows, sample, evaluated: Mutex::default() }
    }

    async fn fetch(table: &TabletTable) -> Option<(TableId, Self)> {
        let tablets = table.status().await?;
        let sample = table.cluster().sample(&table.table, &tablets, SAMPLE_WAIT).await.filter(|sample| sample.rows.num_rows() > 0);
        Some((table.table.id, Self::new(tablets.iter().map(|(_, status)| status.row_estimate as f64).sum(), sample)))
    }

    fn column(&self, name: &str) -> Option<&ColumnSummary> {
        self.sample.as_ref()?.column(name)
    }

    fn selectivity(&self, filters: &[&Expr], session: &dyn Session) -> Arc<Selectivity> {
        let mut evaluated = self.evaluated.lock();
        if let Some((_, known)) = evaluated.iter().find(|(known, _)| known.iter().eq(filters.iter().copied())) {
            return Arc::clone(known);
        }
        let selectivity = Arc::new(Selectivity::of(filters, self.sample.as_deref(), session));
        evaluated.push((filters.iter().copied().cloned().collect(), Arc::clone(&selectivity)));
        selectivity
    }

    /// The rows of a scan that pass its own filters and the filter above it. `keys` are those by which tablets group the rows.
    pub(super) fn estimate(&self, scan: &TableScan, above: Option<&Expr>, keys: Option<&[GroupKey]>, session: &dyn Session) -> Estimate {
        let mut filters: Vec<&Expr> = Vec::new();
        // An inexact filter is in both places.
        for filter in scan.filters.iter().chain(above).flat_map(split_conjunction) {
            if !filters.contains(&filter) {
                filters.push(filter);
            }
        }
        let selectivity = self.selectivity(&filters, session);
        let narrowed = |name: &str, values: f64| (values * selectivity.by_column.get(name).copied().unwrap_or(1.0)).max(1.0);
        let groups: f64 = keys.map_or(f64::INFINITY, |keys| keys.iter().map(|key| narrowed(&key.column, self.groups(key))).product());
        let rows = (self.rows * selectivity.rows).min(groups).min(scan.fetch.map_or(f64::INFINITY, |limit| limit as f64));
        let domain = |name: &str| Domain {
            distinct: self.column(name).map(|column| narrowed(name, column.distinct)),
            keys: self.sample.as_ref().and_then(|sample| SampledKeys::of(sample, name, self.rows, &selectivity)).map(Arc::new),
        };
        Estimate::new(rows, self.rows.min(groups), scan.projected_schema.fields().iter().map(|field| domain(field.name())).collect())
    }

    /// The distinct values of a group key.
    fn groups(&self, key: &GroupKey) -> f64 {
        let Some((sample, column)) = self.sample.as_ref().zip(self.column(&key.column)) else { return self.rows.sqrt() };
        let times = sample.rows.column_by_name(&key.column).and_then(|times| times.as_primitive_opt::<TimestampMicrosecondType>());
        let span = times.zip(column.extremes).map(|(times, (min, max))| times.value(max).abs_diff(times.value(min)));
        span.map_or(column.distinct, |span| column.distinct.min(span as f64 / key.grain as f64 + 1.0))
    }

    fn column_statistics(&self, field: &Field, rows: f64, distinct: Option<f64>, with_bounds: bool) -> ColumnStatistics {
        let summary = self.column(field.name());
        let inexact = |value: Option<f64>| value.map_or(Precision::Absent, |value| Precision::Inexact(value.ceil() as usize));
        let width = summary.map_or(field.data_type().primitive_width().unwrap_or(VALUE_BYTES) as f64, |summary| summary.value_bytes);
        let extremes = summary.and_then(|summary| summary.extremes).filter(|_| with_bounds);
        let bound = |row: Option<usize>| {
            let values = self.sample.as_ref().and_then(|sample| sample.rows.column_by_name(field.name()));
            let value = values.zip(row).and_then(|(values, row)| ScalarValue::try_from_array(values.as_ref(), row).ok());
            value.map_or(Precision::Absent, Precision::Inexact)
        };
        ColumnStatistics::new_unknown()
            .with_null_count(inexact(summary.map(|summary| summary.null_fraction * rows)))
            .with_distinct_count(inexact(distinct.map(|distinct| distinct.min(rows))))
            .with_byte_size(inexact(Some(width * rows)))
            .with_min_value(bound(extremes.map(|(min, _)| min)))
            .with_max_value(bound(extremes.map(|(_, max)| max)))
    }

    /// An estimate of a scan as DataFusion's statistics. All of them are inexact.
    pub(super) fn statistics(&self, scan: &TableScan, estimate: &Estimate, with_bounds: bool) -> Statistics {
        let columns = scan.projected_schema.fields().iter().zip(&estimate.columns);
        let columns: Vec<_> =
            columns.map(|(field, domain)| self.column_statistics(field, estimate.rows, domain.distinct, with_bounds)).collect();
        // A scan without columns still has a size, so that its rows count in comparisons by bytes.
        let bytes = columns.iter().filter_map(|column| column.byte_size.get_value()).fold(0_usize, |sum, bytes| sum.saturating_add(*bytes));
        let rows = estimate.rows.ceil() as usize;
        Statistics { num_rows: Precision::Inexact(rows), total_byte_size: Precision::Inexact(bytes.max(rows)), column_statistics: columns }
    }
}

/// The profiles of a plan's stored tables. A table whose tablets do not answer has none.
#[derive(Debug)]
pub(crate) struct Profiles(HashMap<TableId, Profile>);

impl Profiles {
    /// `None` if all tables have fewer than `min_rows` rows. Nothing is sampled then.
    pub(super) async fn fetch(tables: &[TabletTable], min_rows: u64) -> Option<Self> {
        let counts: Vec<_> = tables.iter().map(count).collect();
        if join_all(counts).await.into_iter().flatten().all(|rows| rows < min_rows) {
            return None;
        }
        let profiles: Vec<_> = tables.iter().map(Profile::fetch).collect();
        Some(Self(join_all(profiles).await.into_iter().flatten().collect()))
    }

    /// The estimate of a scan, with the filter above it. `None` for a table of unknown size.
    pub(super) fn estimate(&self, scan: &TableScan, above: Option<&Expr>, session: &dyn Session) -> Option<Estimate> {
        let Some(table) = TabletTable::behind(&scan.source) else {
            return Some(Profile::new(rows_in_memory(scan)? as f64, None).estimate(scan, above, None, session));
        };
        Some(self.0.get(&table.table.id)?.estimate(scan, above, table.grouping().map(|grouping| grouping.keys.as_slice()), session))
    }

    pub(crate) fn sample(&self, table: TableId) -> Option<Arc<TableSample>> {
        self.0.get(&table)?.sample.clone()
    }

    /// Whether the sample shows that grouping a table by these keys would leave most of its rows.
    pub(crate) fn has_small_groups(&self, table: TableId, keys: &[GroupKey]) -> bool {
        let profile = self.0.get(&table).filter(|profile| profile.sample.is_some() && profile.rows >= MIN_ROWS_TO_JUDGE_GROUPS);
        profile.is_some_and(|profile| keys.iter().map(|key| profile.groups(key)).product::<f64>() * MIN_ROWS_PER_GROUP > profile.rows)
    }

    /// The statistics of a stored table's scan.
    pub(super) fn statistics(&self, scan: &TableScan, with_bounds: bool, session: &dyn Session) -> Option<Statistics> {
        let profile = self.0.get(&TabletTable::behind(&scan.source)?.table.id)?;
        Some(profile.statistics(scan, &self.estimate(scan, None, session)?, with_bounds))
    }
}

async fn count(table: &TabletTable) -> Option<u64> {
    Some(table.status().await?.iter().map(|(_, status)| status.row_estimate).sum())
}

/// The rows of a table in memory, such as the changed keys of a run.
fn rows_in_memory(scan: &TableScan) -> Option<usize> {
    let provider = source_as_provider(&scan.source).ok()?;
    let table = (provider.as_ref() as &dyn Any).downcast_ref::<MemTable>()?;
    let mut rows = 0;
    for partition in &table.batches {
        rows += partition.try_read().ok()?.iter().map(|batch| batch.num_rows()).sum::<usize>();
    }
    Some(rows)
}
