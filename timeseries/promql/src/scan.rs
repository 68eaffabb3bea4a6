//! The scan of a selector: each stored series is reduced to one row, or folded into its group, and then dropped.

use crate::budget::Budget;
use crate::error::Result;
use crate::labels::Labels;
use crate::operators::aggregate::Aggregator;
use crate::range::SlidingWindow;
use crate::time::MILLISECOND;
use crate::vector::{ABSENT, Row, Vector, drop_names, is_present, points};
use series_model::{InclusiveTimeRange, Rollup, Series};

/// All data of one series in a selection.
#[derive(Clone, Debug, Default)]
pub struct StoredSeries {
    /// The name, the labels and any raw samples.
    pub raw: Series,
    /// The roll-ups of the hours before the raw samples, in time order.
    pub hours: Vec<Rollup>,
}

impl StoredSeries {
    pub(crate) fn len(&self) -> usize {
        self.raw.times.len() + self.hours.len()
    }

    /// The value of a range selector. A roll-up contributes its first and last sample.
    pub(crate) fn into_samples(self, times: InclusiveTimeRange) -> (Labels, Vec<(i64, f64)>) {
        let kept = self.hours.iter().flat_map(|hour| [(hour.first_time, hour.first), (hour.last_time, hour.last)]);
        let all = kept.chain(self.raw.times.into_iter().zip(self.raw.values));
        let mut samples: Vec<_> = all.filter(|(time, value)| times.contains(*time) && is_present(*value)).collect();
        // The response has milliseconds. The last sample of each stays, as in remote read.
        samples.reverse();
        samples.dedup_by_key(|(time, _)| time.div_euclid(MILLISECOND));
        samples.reverse();
        (Labels { name: self.raw.name, json: self.raw.labels }, samples)
    }
}

#[derive(Debug)]
pub(crate) struct Scan {
    pub window: SlidingWindow,
    aggregator: Option<Aggregator>,
    rows: Vector,
    buffer: Vec<f64>,
}

impl Scan {
    pub fn new(window: SlidingWindow, aggregator: Option<Aggregator>, budget: &mut Budget) -> Result<Self> {
        Ok(Self { buffer: budget.filled(ABSENT, window.grid.len)?, window, aggregator, rows: Vec::new() })
    }

    pub fn add(&mut self, series: StoredSeries, budget: &mut Budget) -> Result<()> {
        let StoredSeries { raw: Series { name, labels, mut times, mut values, .. }, hours } = series;
        if !self.window.call.function.is_instant() && values.iter().any(|value| !is_present(*value)) {
            (times, values) = points(&values).map(|(index, value)| (times[index], value)).unzip();
        }
        self.window.slide(&hours, &times, &values, &mut self.buffer, budget)?;
        if points(&self.buffer).next().is_none() {
            return Ok(());
        }
        let mut labels = Labels { name, json: labels };
        if let Some(aggregator) = &mut self.aggregator {
            if !self.window.call.keeps_name {
                labels.name.clear();
            }
            return aggregator.add(&labels, &self.buffer, budget);
        }
        let row = Row { labels, values: self.buffer.clone() };
        budget.charge(row.bytes())?;
        self.rows.push(row);
        Ok(())
    }

    pub fn finish(self, budget: &mut Budget) -> Result<Vector> {
        match self.aggregator {
            Some(aggregator) => Ok(aggregator.finish()),
            None if self.window.call.keeps_name => Ok(self.rows),
            None => drop_names(self.rows, budget),
        }
    }
}
