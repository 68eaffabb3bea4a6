//! The state that all operations of a query share: its memory budget and its annotations.

use crate::budget::Budget;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(crate) struct Context {
    pub budget: Budget,
    pub notes: Notes,
}

pub(crate) type Notes = BTreeSet<Note>;

/// An annotation of a result, which the response lists in `warnings` or `infos`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    /// Has the name of the function.
    Estimate(&'static str),
    ThinnedSamples,
    MixedTypes,
    MixedBuckets,
    ClassicAndNative,
    NotCounter,
    NotGauge,
    BadQuantile,
    BadBucketLabel,
    UselessSort,
    WrongOperands,
    IgnoredHistograms,
    MergedBounds,
    NanObservations,
    FallingBuckets,
    NoCounterName,
    DroppedName,
    DroppedType,
}

impl Note {
    pub fn is_info(self) -> bool {
        use Note::*;
        matches!(
            self,
            WrongOperands | IgnoredHistograms | MergedBounds | NanObservations | FallingBuckets | NoCounterName | DroppedName | DroppedType
        )
    }

    pub fn message(self) -> String {
        let text = match self {
            Self::Estimate(name) => {
                return format!(
                    "the result of {name} is approximate where only roll-ups remain: for exact results, use rate, increase or an \
                     _over_time function on whole roll-up intervals"
                );
            }
            Self::ThinnedSamples => return "where only roll-ups remain, a range selector returns the first and last sample of each".into(),
            Self::MixedTypes => "a range or group has both floats and native histograms, so it has no result",
            Self::MixedBuckets => "native histograms with exponential and with custom buckets cannot be combined, so they have no result",
            Self::ClassicAndNative => "a classic and a native histogram have the same labels, so they have no result",
            Self::NotCounter => "rate, irate or increase got a gauge histogram: use delta or idelta",
            Self::NotGauge => "delta or idelta got a counter histogram: use rate, irate or increase",
            Self::BadQuantile => "a quantile is not between 0 and 1",
            Self::BadBucketLabel => "a float series without a numeric label \"le\" is not a histogram bucket, and was skipped",
            Self::UselessSort => "sorting has no effect in a range query, whose series are in label order",
            Self::WrongOperands => "a binary operator skipped a combination of floats and native histograms that it is not defined for",
            Self::IgnoredHistograms => "a function or aggregation that takes only floats skipped native histograms",
            Self::MergedBounds => "native histograms have different custom buckets, so the result has only their common bounds",
            Self::NanObservations => "a native histogram has NaN observations, which count as above all buckets",
            Self::FallingBuckets => "a bucket of a classic histogram had a lower count than the one below it, and was raised",
            Self::NoCounterName => "rate or increase got a metric that may be a gauge: counters end in _total, _sum, _count or _bucket",
            Self::DroppedType => "only one side of a match has __type__ or __unit__, which are dropped with the name: use ignoring()",
            Self::DroppedName => "the query uses __name__ after an operation that drops it: copy the name to another label first",
        };
        format!("PromQL {}: {text}", if self.is_info() { "info" } else { "warning" })
    }
}

/// Annotates the quantiles that are out of range.
pub(crate) fn check_quantiles(quantiles: &[f64], notes: &mut Notes) {
    notes.extend(quantiles.iter().any(|q| !(0.0..=1.0).contains(q)).then_some(Note::BadQuantile));
}
