//! The request of a select.

use crate::matcher::Matcher;
use crate::time::InclusiveTimeRange;
use serde::{Deserialize, Serialize};

/// Selects the series that satisfy all matchers and have a sample in a time range.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Select {
    /// Without matchers, every series is selected.
    pub matchers: Vec<Matcher>,
    /// The times of the samples.
    pub times: InclusiveTimeRange,
    /// The part of the selected series that is returned.
    pub output: SelectOutput,
}

/// The result of a [`Select`]. A roll-up table returns roll-ups in the place of samples.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SelectOutput {
    /// All series with their samples.
    Samples,
    /// All series.
    Series,
    /// At least one series for each label name.
    LabelNames,
    /// At least one series for each value of this label.
    LabelValues(String),
    /// Only the samples that are native histograms.
    Histograms,
    /// As [`Self::Samples`], with the expired samples that compaction has not removed yet.
    StoredSamples,
}

impl SelectOutput {
    /// Whether series come with samples.
    pub fn has_samples(&self) -> bool {
        matches!(self, Self::Samples | Self::Histograms | Self::StoredSamples)
    }
}
