//! The decoded result of a select on a roll-up table.

use crate::error::{Error, Result};
use crate::histogram_rollup::HistogramRollup;
use crate::rollup::Rollup;
use crate::series::Series;

/// The roll-ups of one series.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RollupSeries {
    /// The metric name.
    pub name: String,
    /// The canonical labels.
    pub labels: String,
    /// One roll-up for each interval that has floats, in time order.
    pub floats: Vec<Rollup>,
    /// The same for native histograms.
    pub histograms: Vec<HistogramRollup>,
}

impl TryFrom<Series> for RollupSeries {
    type Error = Error;

    fn try_from(series: Series) -> Result<Self> {
        let histograms = series.composites.iter().map(|(at, value)| HistogramRollup::from_composite(*at, value)).collect::<Result<_>>()?;
        Ok(Self { name: series.name, labels: series.labels, floats: series.rollups, histograms })
    }
}
