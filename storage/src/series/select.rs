//! Selects: returns visible samples as series, or only the series that a label query needs.

use super::File;
use super::samples::{SERIES_PER_SEEK, SampleCursor};
use crate::metrics::Metrics;
use crate::read::BATCH_BYTES;
use common::Result;
use common::key::KeyRange;
use futures::StreamExt;
use futures::stream::{BoxStream, try_unfold};
use series_model::{NAME_LABEL, STALE_NAN, Select, SelectOutput, Series, labels};
use std::collections::HashSet;
use std::sync::Arc;

const SAMPLE_BYTES: usize = 16;
/// A batch ends after this many series were examined, even if it is empty, so that the client sees progress.
const BATCH_SERIES: usize = 64 << 10;
/// The set of returned label names or values is emptied at this size. The client removes duplicates.
const MAX_SEEN_BYTES: usize = 16 << 20;

/// Series in key order. A long series comes in consecutive parts, and a batch may be empty.
pub type SeriesBatches = BoxStream<'static, Result<Vec<Series>>>;

/// A select on one tablet.
#[derive(Clone, Debug)]
pub struct SeriesSpec {
    /// The row keys, in any order.
    pub ranges: Vec<KeyRange>,
    /// The series and times.
    pub select: Select,
}

struct Selecting<R, G> {
    cursor: SampleCursor<R>,
    output: SelectOutput,
    /// The label names or values that were returned.
    seen: HashSet<String>,
    seen_bytes: usize,
    /// The number of series since the last one that was returned.
    skipped: usize,
    metrics: Arc<Metrics>,
    _guard: G,
}

pub(crate) fn select(
    cursor: SampleCursor<impl File>,
    output: SelectOutput,
    metrics: Arc<Metrics>,
    guard: impl Send + 'static,
) -> SeriesBatches {
    let state = Box::new(Selecting { cursor, output, seen: HashSet::new(), seen_bytes: 0, skipped: 0, metrics, _guard: guard });
    try_unfold(state, |mut state| async move { Ok(state.batch().await?.map(|batch| (batch, state))) }).boxed()
}

impl<R: File, G> Selecting<R, G> {
    async fn batch(&mut self) -> Result<Option<Vec<Series>>> {
        let (mut batch, mut bytes, mut examined) = (Vec::new(), 0, 0);
        let wants_samples = self.output.has_samples();
        while bytes < BATCH_BYTES && examined < BATCH_SERIES {
            let found = if wants_samples && self.cursor.fill().await? {
                self.take_samples()
            } else if self.cursor.next_series().await? {
                examined += 1;
                if wants_samples { None } else { self.labels_if_new().await? }
            } else {
                break;
            };
            bytes += found.as_ref().map_or(0, Series::memory_bytes);
            batch.extend(found);
        }
        self.metrics.rows_read.add(batch.iter().map(|series| series.times.len() as u64).sum());
        Ok((!batch.is_empty() || examined == BATCH_SERIES).then_some(batch))
    }

    /// The next decoded samples, without the floats if only histograms are wanted.
    fn take_samples(&mut self) -> Option<Series> {
        let mut series = self.take(self.cursor.count_within(BATCH_BYTES).min(BATCH_BYTES / SAMPLE_BYTES));
        if self.output == SelectOutput::Histograms {
            (series.times, series.values) = series.composites.iter().map(|(time, _)| (*time, STALE_NAN)).unzip();
            series.rollups = Vec::new();
        }
        (!series.times.is_empty()).then_some(series)
    }

    fn take(&mut self, limit: usize) -> Series {
        let moved = self.cursor.take_all_rollups(limit);
        let samples = self.cursor.take(limit);
        let composites = samples.times.iter().zip(samples.composites).filter_map(|(time, value)| Some((*time, value.clone()?))).collect();
        let mut rollups = moved.unwrap_or_else(|| samples.rollups.to_vec());
        if !samples.composites.is_empty() {
            rollups.retain(|rollup| rollup.count > 0);
        }
        Series {
            name: samples.name.into(),
            labels: samples.labels.into(),
            times: samples.times.into(),
            values: samples.values.into(),
            composites,
            rollups,
        }
    }

    /// The current series without samples, if it has a visible sample and adds to the result.
    async fn labels_if_new(&mut self) -> Result<Option<Series>> {
        let unseen = self.unseen();
        if unseen.is_empty() && self.output != SelectOutput::Series {
            self.skipped += 1;
            if self.skipped >= SERIES_PER_SEEK && matches!(&self.output, SelectOutput::LabelValues(label) if label == NAME_LABEL) {
                self.cursor.skip_metric();
            }
            return Ok(None);
        }
        if !self.cursor.has_sample().await? {
            return Ok(None);
        }
        if self.seen_bytes > MAX_SEEN_BYTES {
            (self.seen, self.seen_bytes) = (HashSet::new(), 0);
        }
        self.seen_bytes += unseen.iter().map(|text| text.len() + size_of::<String>()).sum::<usize>();
        self.seen.extend(unseen);
        self.skipped = 0;
        Ok(Some(self.take(0)))
    }

    /// The wanted label names or values of the current series that no returned series has.
    fn unseen(&self) -> Vec<String> {
        let (name, labels) = self.cursor.series();
        let if_unseen = |text: &str| (!self.seen.contains(text)).then(|| text.to_owned());
        match &self.output {
            SelectOutput::Samples | SelectOutput::Histograms | SelectOutput::StoredSamples | SelectOutput::Series => Vec::new(),
            SelectOutput::LabelNames => {
                labels::iter_escaped(labels).map(|(name, _)| name).chain([NAME_LABEL]).filter_map(if_unseen).collect()
            }
            SelectOutput::LabelValues(label) if label == NAME_LABEL => if_unseen(name).into_iter().collect(),
            SelectOutput::LabelValues(label) => labels::get(labels, label).and_then(|value| if_unseen(&value)).into_iter().collect(),
        }
    }
}
