//! Series from rows: scans a metrics table or a roll-up in key order under a row policy, and groups the rows by series.

use super::{Batches, Selector, TIME, matchers};
use crate::row_predicates::label_predicates::{LABELS, NAME};
use access_policy::TableAccess;
use cluster_client::{Cluster, TabletScan};
use common::ids::Seq;
use common::predicate::{Comparison, Predicate, Test};
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::value::Value;
use common::{Error, Result};
use datafusion::arrow::array::{AsArray, PrimitiveArray, RecordBatch};
use datafusion::arrow::compute::partition;
use datafusion::arrow::datatypes::{ArrowPrimitiveType, Float64Type, Schema, TimestampMicrosecondType};
use futures::{StreamExt, TryStreamExt, stream};
use series_model::{STALE_NAN, Series};
use std::ops::Range;
use std::sync::Arc;

pub(super) const SAMPLE_COLUMNS: &[&str] = &[TIME, "value"];

/// A scan whose columns the caller may read without a mask.
pub(super) struct SeriesScan<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub table: &'a Arc<Table>,
    pub access: Option<&'a Arc<TableAccess>>,
    pub selector: &'a Selector,
}

impl SeriesScan<'_> {
    pub(super) fn series(&self) -> Result<Batches<Series>> {
        self.run(&[], |batch| by_series(batch, |name, labels, _| Series { name, labels, ..Series::default() }))
    }

    pub(super) fn samples(&self) -> Result<Batches<Series>> {
        Ok(super::histograms::restored(self.cluster.clone(), self.table.clone(), self.run(SAMPLE_COLUMNS, samples_of)?))
    }

    /// `convert` gets batches of the name, the labels and `columns`.
    fn run<T: Send + 'static>(&self, columns: &[&str], convert: fn(&RecordBatch) -> Option<Vec<T>>) -> Result<Batches<T>> {
        if self.access.is_some_and(|access| access.hides_all_rows()) {
            return Ok(stream::empty().boxed());
        }
        let (cluster, table, access) = (self.cluster.clone(), self.table.clone(), self.access.cloned());
        let mismatch = Error::refused(format!("'{}' does not have the columns of a roll-up: rename or drop it", table.name));
        let names: Vec<_> = [NAME, LABELS].iter().chain(columns).map(|name| (*name).to_owned()).collect();
        let stored = table.arrow_schema();
        let fields = names.iter().map(|name| stored.field_with_name(name).cloned().map_err(|_| mismatch.clone()));
        let output = Arc::new(Schema::new(fields.collect::<Result<Vec<_>>>()?));
        let request = self.request(access.as_ref().map_or(names, |access| access.scanned_columns(&output)))?;
        let batches = stream::once(async move {
            let at = cluster.snapshot_in(&table, &request.spec.ranges).await?;
            let is_unpublished = table.kind == TableKind::Derived && at.single() == Some(Seq::ZERO);
            let tablets = if is_unpublished { Vec::new() } else { cluster.tablets_in(&table, &request.spec.ranges)? };
            let scan = move |tablet| cluster.scan_tablet(&table, &tablet, request.clone(), Some(at.clone()));
            Ok::<_, Error>(stream::iter(tablets).flat_map(scan))
        });
        let visible = move |batch: Result<RecordBatch>| {
            let batch = if let Some(access) = &access { access.enforce_on_batch(batch?, &output)? } else { batch? };
            convert(&batch).ok_or_else(|| mismatch.clone())
        };
        Ok(batches.try_flatten().map(visible).boxed())
    }

    fn request(&self, columns: Vec<String>) -> Result<TabletScan> {
        let Selector { matchers, times } = self.selector;
        let bound = |comparison, time| Predicate { column: TIME.to_owned(), test: Test::Compare(comparison, Value::Timestamp(time)) };
        let mut predicates = matchers.iter().map(matchers::predicate).collect::<Result<Vec<_>>>()?;
        predicates.extend([bound(Comparison::GtEq, times.start), bound(Comparison::Lt, times.end)]);
        predicates.extend(self.access.iter().flat_map(|access| access.predicates()).cloned());
        let spec = ReadSpec { ranges: matchers::key_ranges(self.table, matchers)?, event_time: Some(*times), ..ReadSpec::default() };
        Ok(TabletScan { columns, spec, predicates, ..TabletScan::default() })
    }
}

/// Calls `part` with the name, the labels and the rows of each series.
fn by_series<T>(batch: &RecordBatch, part: impl Fn(String, String, Range<usize>) -> T) -> Option<Vec<T>> {
    let keys = batch.columns().get(..2)?;
    let (names, labels) = (keys[0].as_string_opt::<i32>()?, keys[1].as_string_opt::<i32>()?);
    let runs = partition(keys).ok()?.ranges().into_iter();
    Some(runs.map(|rows| part(names.value(rows.start).to_owned(), labels.value(rows.start).to_owned(), rows)).collect())
}

fn column<'a, T: ArrowPrimitiveType>(batch: &'a RecordBatch, name: &str) -> Option<&'a PrimitiveArray<T>> {
    batch.column_by_name(name)?.as_primitive_opt()
}

fn samples_of(batch: &RecordBatch) -> Option<Vec<Series>> {
    let times = column::<TimestampMicrosecondType>(batch, TIME)?.values();
    let values: Vec<_> = column::<Float64Type>(batch, "value")?.iter().map(|value| value.unwrap_or(STALE_NAN)).collect();
    by_series(batch, |name, labels, rows| Series {
        name,
        labels,
        times: times[rows.clone()].to_vec(),
        values: values[rows].to_vec(),
        ..Series::default()
    })
}
