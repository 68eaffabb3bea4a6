//! The result of a sample write: the samples that were refused, by reason.

use crate::erasure::ErasedRows;
use common::schema::{MetricsSpec, Table};
use common::time::Micros;
use series_model::{Sample, SampleBatch, key};

/// Why a sample was not stored. Sending it again does not help.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Refusal {
    /// It is beyond the table's longest retention. Or its hour is sealed, and the caller must merge it into the roll-ups.
    TooOld,
    /// Its series is new, and the table has reached its series limit.
    SeriesLimit,
    /// It belongs to an erased subject.
    Erased,
    /// It lies among the samples of a roll-up, which have expired, so it may be one of them.
    Overlap,
}

/// The samples of a batch that were refused for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedSamples {
    /// Why.
    pub reason: Refusal,
    /// Their positions in the batch, ascending.
    pub samples: Vec<u32>,
    /// The explanation for the first of them.
    pub message: String,
}

/// The result of [`Cluster::write_samples`](crate::Cluster::write_samples).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SamplesWritten {
    /// The number of durable samples.
    pub written: usize,
    /// The other samples, with one entry for each reason.
    pub refused: Vec<RefusedSamples>,
}

impl Refusal {
    /// The message for a sample that was refused.
    #[must_use]
    pub fn explain(self, table: &Table, sample: &Sample<'_>) -> String {
        let limit = table.spec.metrics.as_ref().map_or(0, MetricsSpec::series_limit);
        let (table, Sample { name, labels, time, .. }) = (&table.name, sample);
        match self {
            Self::TooOld => format!(
                "the sample of {name}{labels} at {} is too old for table '{table}', whose retention has closed that hour: \
                 see `raw_samples_from` and `metrics.retention` in `stele table get {table}`",
                Micros(*time).to_rfc3339()
            ),
            Self::SeriesLimit => format!(
                "the new series {name}{labels} exceeds the limit of {limit} active series of table '{table}': \
                 drop labels that have many values, or raise `metrics.max_series`"
            ),
            Self::Overlap => format!(
                "the sample of {name}{labels} at {} overlaps a roll-up of table '{table}', which may have it already: \
                 send all samples of that interval, or add `overlap=skip` to the URL",
                Micros(*time).to_rfc3339()
            ),
            // Senders log this message, so it must not name the subject.
            Self::Erased => format!("table '{table}': the sample's subject was erased, so the sample is not stored"),
        }
    }
}

impl SamplesWritten {
    pub(super) fn new(table: &Table, batch: &SampleBatch, mut refused: Vec<(Refusal, u32)>) -> Self {
        refused.sort_unstable();
        let group = |samples: &[(Refusal, u32)]| {
            let (reason, first) = samples[0];
            let message = reason.explain(table, &batch.get(first as usize));
            RefusedSamples { reason, samples: samples.iter().map(|(_, position)| *position).collect(), message }
        };
        Self { written: batch.len().saturating_sub(refused.len()), refused: refused.chunk_by(|a, b| a.0 == b.0).map(group).collect() }
    }
}

/// Removes the samples of erased subjects from `samples`, and returns them.
pub(super) fn take_erased(mut erased: ErasedRows, batch: &SampleBatch, samples: &mut Vec<u32>) -> Vec<(Refusal, u32)> {
    let mut row_key = Vec::new();
    let is_erased = |position: &mut u32| {
        let sample = batch.get(*position as usize);
        row_key.clear();
        key::write_row_key(sample.name, sample.labels, sample.time, &mut row_key);
        erased.contains_key(&row_key)
    };
    samples.extract_if(.., is_erased).map(|position| (Refusal::Erased, position)).collect()
}
