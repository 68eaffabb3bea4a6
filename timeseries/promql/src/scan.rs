//! The scan of a selector: each stored series is reduced to one row, or folded into its group, and then dropped.

use crate::context::{Context, Note};
use crate::error::Result;
use crate::labels::Labels;
use crate::operators::aggregate::Aggregator;
use crate::range::{HistogramSample, RangeFunction, SlidingWindow, Timeline};
use crate::time::MILLISECOND;
use crate::vector::{Points, Row, Value, Vector, drop_names, is_present};
use series_model::{Histogram, HistogramRollup, InclusiveTimeRange, Rollup, Series};

const COUNTER_SUFFIXES: [&str; 4] = ["_total", "_sum", "_count", "_bucket"];

/// All data of one series in a selection.
#[derive(Clone, Debug, Default)]
pub struct StoredSeries {
    /// The name, the labels and any raw samples.
    pub raw: Series,
    /// The roll-ups of the floats before the raw samples, in time order. They may have any resolution.
    pub hours: Vec<Rollup>,
    /// The same for native histograms.
    pub histogram_hours: Vec<HistogramRollup>,
}

impl StoredSeries {
    pub(crate) fn len(&self) -> usize {
        self.raw.times.len() + self.hours.len() + self.histogram_hours.len()
    }

    pub(crate) fn has_histograms(&self) -> bool {
        !self.raw.composites.is_empty() || !self.histogram_hours.is_empty()
    }

    /// The value of a range selector: a row whose steps are positions in a list of times. A roll-up gives its first and last sample.
    pub(crate) fn into_samples(self, range: InclusiveTimeRange, context: &mut Context) -> Result<(Row, Vec<i64>)> {
        let Self { raw, hours, histogram_hours } = self;
        if hours.iter().any(|rollup| rollup.count > 2) || histogram_hours.iter().any(|rollup| rollup.count > 2) {
            context.notes.insert(Note::ThinnedSamples);
        }
        let floats = hours.iter().flat_map(|rollup| [(rollup.first_time, rollup.first), (rollup.last_time, rollup.last)]);
        let floats = floats.chain(raw.times.into_iter().zip(raw.values)).filter(|(_, value)| is_present(*value));
        let mut samples: Vec<_> = floats.map(|(time, value)| (time, Value::Float(value))).collect();
        for HistogramRollup { first_time, first, last_time, last, .. } in histogram_hours {
            samples.extend([(first_time, Value::from(first)), (last_time, Value::from(last))]);
        }
        let mut decoded_bytes = 0;
        for (time, composite) in raw.composites {
            let histogram = Histogram::from_composite(&composite)?;
            decoded_bytes += histogram.bytes();
            context.budget.make_room(decoded_bytes)?;
            samples.push((time, histogram.into()));
        }
        samples.retain(|(time, _)| range.contains(*time));
        samples.sort_by_key(|(time, _)| *time);
        let (mut points, mut times) = (Points::default(), Vec::with_capacity(samples.len()));
        // The response has milliseconds. The last sample of each stays, as in remote read.
        for (time, value) in samples.chunk_by(|a, b| a.0.div_euclid(MILLISECOND) == b.0.div_euclid(MILLISECOND)).filter_map(<[_]>::last) {
            points.append(times.len(), value.clone());
            times.push(*time);
        }
        points.shrink();
        Ok((Row { labels: Labels { name: raw.name, json: raw.labels }, points }, times))
    }

    fn into_timeline(self, keeps_stale_markers: bool) -> (Labels, Timeline) {
        let Series { name, labels, mut times, mut values, composites, .. } = self.raw;
        if !composites.is_empty() || (!keeps_stale_markers && values.iter().any(|value| !is_present(*value))) {
            let mut placeholders = composites.iter().map(|(time, _)| *time).peekable();
            let floats = times.into_iter().zip(values).filter(|(time, _)| placeholders.next_if_eq(time).is_none());
            (times, values) = floats.filter(|(_, value)| keeps_stale_markers || is_present(*value)).unzip();
        }
        let histograms = composites.into_iter().map(HistogramSample::stored).collect();
        (
            Labels { name, json: labels },
            Timeline { times, values, rollups: self.hours, histograms, histogram_rollups: self.histogram_hours },
        )
    }
}

#[derive(Debug)]
pub(crate) struct Scan {
    pub window: SlidingWindow,
    aggregator: Option<Box<Aggregator>>,
    rows: Vector,
    buffer: Points,
}

impl Scan {
    pub fn new(window: SlidingWindow, aggregator: Option<Box<Aggregator>>) -> Self {
        Self { window, aggregator, rows: Vec::new(), buffer: Points::default() }
    }

    pub fn add(&mut self, series: StoredSeries, context: &mut Context) -> Result<()> {
        let call = self.window.call;
        let (mut labels, timeline) = series.into_timeline(call.function.is_instant());
        self.window.slide(timeline, &mut self.buffer, context)?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        let expects_counter = matches!(call.function, RangeFunction::Rate | RangeFunction::Increase) && !self.buffer.has_histograms();
        if expects_counter && !COUNTER_SUFFIXES.iter().any(|suffix| labels.name.ends_with(suffix)) {
            context.notes.insert(Note::NoCounterName);
        }
        if let Some(aggregator) = &mut self.aggregator {
            if !call.keeps_name {
                labels.drop_name();
            }
            return aggregator.add(&labels, &self.buffer, context);
        }
        let row = Row { labels, points: self.buffer.clone() };
        context.budget.charge(row.bytes())?;
        self.rows.push(row);
        Ok(())
    }

    pub fn finish(self, context: &mut Context) -> Result<Vector> {
        match self.aggregator {
            Some(aggregator) => Ok(aggregator.finish(context)),
            None if self.window.call.keeps_name => Ok(self.rows),
            None => drop_names(self.rows, context),
        }
    }
}
