//! Columnar scans of a metrics table or a roll-up. Conditions on the name and the labels are tested once for each series.

mod aggregates;
mod index_matchers;

use super::check::Check;
use super::page::{Form, internal};
use super::plan::Plan;
use crate::metrics::Metrics;
use crate::read::Sources;
use crate::series::{File, SampleCursor, live_times};
use arrow_array::builder::{ArrayBuilder, StringBuilder};
use arrow_array::{ArrayRef, Float64Array, RecordBatch, RecordBatchOptions, TimestampMicrosecondArray, UInt32Array, new_null_array};
use arrow_buffer::{BooleanBuffer, NullBuffer};
use arrow_schema::{FieldRef, SchemaRef};
use arrow_select::take::take;
use common::Result;
use common::key::PartRef;
use common::predicate::TextTest;
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use index_matchers::index_matchers;
use series_model::key::write_row_key;
use series_model::{Rollup, is_stale, labels};
use std::sync::Arc;

/// The positions of the key parts.
const NAME: usize = 0;
const LABELS: usize = 1;
const TIME: usize = 2;
/// The most bytes of repeated names and labels in a batch.
const BATCH_BYTES: usize = 4 << 20;
/// A batch ends after this many steps, even if it is empty, so that the client sees progress.
const BATCH_STEPS: usize = 32 << 10;

/// The rows of one batch, with each series stored once.
#[derive(Default)]
pub(super) struct SampleColumns {
    pub(super) names: StringBuilder,
    pub(super) labels: StringBuilder,
    /// For each row, the position of its series.
    pub(super) series: Vec<u32>,
    pub(super) times: Vec<i64>,
    pub(super) values: Vec<f64>,
    /// In the place of `values`, for a roll-up table.
    rollups: Vec<Rollup>,
    /// The size of the names and labels of all rows.
    text_bytes: usize,
}

impl SampleColumns {
    pub(super) fn rows(&self) -> usize {
        self.series.len()
    }

    /// The columns of `schema`.
    pub(super) fn into_forms(mut self, schema: &SchemaRef) -> Vec<Form> {
        let codes = UInt32Array::from(self.series);
        let form = |field: &FieldRef| match field.name().as_str() {
            "name" => Form::Dict { entries: Arc::new(self.names.finish()), codes: codes.clone() },
            "labels" => Form::Dict { entries: Arc::new(self.labels.finish()), codes: codes.clone() },
            "time" => Form::Plain(Arc::new(TimestampMicrosecondArray::from(std::mem::take(&mut self.times)))),
            "value" => Form::Plain(value_array(std::mem::take(&mut self.values))),
            _ => aggregates::array(field, &self.rollups).map_or(Form::Absent, Form::Plain),
        };
        schema.fields().iter().map(form).collect()
    }

    fn into_batch(self, schema: &SchemaRef) -> Result<RecordBatch> {
        let rows = self.rows();
        let array = |(form, field): (Form, &FieldRef)| match form {
            Form::Dict { entries, codes } => take(&entries, &codes, None).map_err(|e| internal(&e)),
            Form::Plain(array) => Ok(array),
            _ => Ok(new_null_array(field.data_type(), rows)),
        };
        let columns = self.into_forms(schema).into_iter().zip(schema.fields()).map(array).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(schema.clone(), columns, &options).map_err(|e| internal(&e))
    }
}

/// Stale markers are null.
fn value_array(values: Vec<f64>) -> ArrayRef {
    let nulls = NullBuffer::new(BooleanBuffer::collect_bool(values.len(), |row| !is_stale(values[row])));
    Arc::new(Float64Array::new(values.into(), (nulls.null_count() > 0).then_some(nulls)))
}

/// A scan in progress.
pub(crate) struct SampleScan<R> {
    pub(super) plan: Plan,
    cursor: SampleCursor<R>,
    /// Whether the current series passes the conditions.
    is_wanted: bool,
    /// The rows that may still be returned.
    left: usize,
    last_key: Vec<u8>,
    metrics: Arc<Metrics>,
    _guard: Box<dyn Send>,
}

impl<R: File> SampleScan<R> {
    pub(crate) fn new(sources: Sources<R>, plan: Plan, metrics: Arc<Metrics>, guard: impl Send + 'static) -> Self {
        let times =
            live_times(&plan.table, plan.now, plan.event_times().map(|times| times.wanted).into_iter().chain([plan.view.timestamps()]));
        let cursor = SampleCursor::new(sources, &plan.table, &plan.scan, index_matchers(checks(&plan, NAME), checks(&plan, LABELS)), times);
        Self { cursor, is_wanted: false, left: plan.row_limit, last_key: Vec::new(), plan, metrics, _guard: Box::new(guard) }
    }

    /// The rows.
    pub(crate) fn batches(self) -> BoxStream<'static, Result<RecordBatch>> {
        let schema = self.plan.shape.projection.schema().clone();
        self.columns().map(move |columns| columns?.into_batch(&schema)).boxed()
    }

    pub(super) fn columns(self) -> BoxStream<'static, Result<SampleColumns>> {
        try_unfold(self, |mut scan| async move { Ok(scan.next().await?.map(|columns| (columns, scan))) }).boxed()
    }

    /// The next rows, which may be none. `None` is the end.
    pub(super) async fn next(&mut self) -> Result<Option<SampleColumns>> {
        let (mut out, mut steps, limit) = (SampleColumns::default(), 0, self.left.min(self.plan.batch_rows));
        while out.rows() < limit && out.text_bytes < BATCH_BYTES && steps < BATCH_STEPS {
            if self.is_wanted && self.cursor.fill().await? {
                self.append(limit - out.rows(), &mut out);
            } else if self.cursor.next_series().await? {
                self.is_wanted = self.series_passes();
            } else {
                break;
            }
            // A reverse scan that resumed after an empty position would return nothing.
            steps += usize::from(!(self.plan.scan.reverse && self.last_key.is_empty()));
        }
        if let Some(position) = &self.plan.position {
            position.set(&self.last_key);
        }
        self.left -= out.rows();
        self.metrics.rows_read.add(out.rows() as u64);
        Ok((out.rows() > 0 || steps == BATCH_STEPS).then_some(out))
    }

    fn series_passes(&self) -> bool {
        let (name, labels) = self.cursor.series();
        let labels_pass = |check: &Check| match check {
            Check::Text(test @ TextTest { member: Some(label), .. }) => test.accepts(labels::get(labels, label).as_deref()),
            _ => check.passes(Some(PartRef::Text(labels))),
        };
        checks(&self.plan, NAME).iter().all(|check| check.passes(Some(PartRef::Text(name))))
            && checks(&self.plan, LABELS).iter().all(labels_pass)
    }

    /// Examines at most `limit` decoded samples.
    fn append(&mut self, limit: usize, out: &mut SampleColumns) {
        let (name, labels) = self.cursor.series();
        let (width, before, reverse) = (name.len() + labels.len(), out.rows(), self.plan.scan.reverse);
        let samples = self.cursor.take(limit.min((BATCH_BYTES - out.text_bytes).div_ceil(width.max(1))));
        if let (Some(time), Some(_)) = (if reverse { samples.times.first() } else { samples.times.last() }, &self.plan.position) {
            self.last_key.clear();
            write_row_key(samples.key_name, samples.labels, *time, &mut self.last_key);
        }
        if self.plan.table.is_metrics() {
            append_passing(&self.plan, samples.times, samples.values, out);
        } else {
            append_passing_rollups(&self.plan, samples.times, samples.rollups, out);
        }
        if reverse {
            out.times[before..].reverse();
            out.values.get_mut(before..).unwrap_or_default().reverse();
            out.rollups.get_mut(before..).unwrap_or_default().reverse();
        }
        if out.times.len() > before {
            out.series.resize(out.times.len(), out.names.len() as u32);
            out.names.append_value(samples.name);
            out.labels.append_value(samples.labels);
            out.text_bytes += width * (out.times.len() - before);
        }
    }
}

fn append_passing(plan: &Plan, times: &[i64], values: &[f64], out: &mut SampleColumns) {
    let (of_time, of_value) = (checks(plan, TIME), &plan.shape.filter.columns);
    if of_time.is_empty() && of_value.is_empty() {
        out.times.extend_from_slice(times);
        return out.values.extend_from_slice(values);
    }
    for (&time, &value) in times.iter().zip(values) {
        let cell = (!is_stale(value)).then_some(PartRef::Float(value));
        if of_time.iter().all(|check| check.passes(Some(PartRef::Int(time)))) && of_value.iter().all(|column| column.check.passes(cell)) {
            out.times.push(time);
            out.values.push(value);
        }
    }
}

fn append_passing_rollups(plan: &Plan, times: &[i64], rollups: &[Rollup], out: &mut SampleColumns) {
    for (&time, rollup) in times.iter().zip(rollups).filter(|(_, rollup)| rollup.count > 0) {
        let in_time = checks(plan, TIME).iter().all(|check| check.passes(Some(PartRef::Int(time))));
        if in_time && plan.shape.filter.columns.iter().all(|column| aggregates::passes(column, rollup)) {
            out.times.push(time);
            out.rollups.push(*rollup);
        }
    }
}

fn checks(plan: &Plan, key_part: usize) -> &[Check] {
    plan.shape.filter.parts.get(key_part).map_or(&[], |(_, checks)| checks)
}
