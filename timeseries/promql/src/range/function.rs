//! The functions that reduce a window of samples to one value.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeFunction {
    /// An instant selector, whose window is the lookback.
    Latest,
    /// `timestamp` of an instant selector.
    LatestTime,
    Rate,
    Increase,
    Delta,
    Irate,
    Idelta,
    Sum,
    Count,
    Avg,
    Min,
    Max,
    First,
    Last,
    Present,
    Stddev,
    Stdvar,
    Quantile,
    Mad,
    Changes,
    Resets,
    Deriv,
    PredictLinear,
    Smoothing,
    TimeOfFirst,
    TimeOfLast,
    TimeOfMin,
    TimeOfMax,
}

impl RangeFunction {
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "rate" => Self::Rate,
            "increase" => Self::Increase,
            "delta" => Self::Delta,
            "irate" => Self::Irate,
            "idelta" => Self::Idelta,
            "sum_over_time" => Self::Sum,
            "count_over_time" => Self::Count,
            "avg_over_time" => Self::Avg,
            "min_over_time" => Self::Min,
            "max_over_time" => Self::Max,
            "first_over_time" => Self::First,
            "last_over_time" => Self::Last,
            "present_over_time" => Self::Present,
            "stddev_over_time" => Self::Stddev,
            "stdvar_over_time" => Self::Stdvar,
            "quantile_over_time" => Self::Quantile,
            "mad_over_time" => Self::Mad,
            "changes" => Self::Changes,
            "resets" => Self::Resets,
            "deriv" => Self::Deriv,
            "predict_linear" => Self::PredictLinear,
            "holt_winters" | "double_exponential_smoothing" => Self::Smoothing,
            "ts_of_first_over_time" => Self::TimeOfFirst,
            "ts_of_last_over_time" => Self::TimeOfLast,
            "ts_of_min_over_time" => Self::TimeOfMin,
            "ts_of_max_over_time" => Self::TimeOfMax,
            _ => return None,
        })
    }

    pub fn keeps_name(self) -> bool {
        matches!(self, Self::Latest | Self::First | Self::Last)
    }

    /// Whether a stale marker ends the series. The other functions skip the markers.
    pub fn is_instant(self) -> bool {
        matches!(self, Self::Latest | Self::LatestTime)
    }

    /// The other functions skip native histograms.
    pub fn takes_histograms(self) -> bool {
        use RangeFunction::*;
        !matches!(self, Min | Max | TimeOfMin | TimeOfMax | Stddev | Stdvar | Quantile | Mad | Deriv | PredictLinear | Smoothing)
    }

    pub fn needs_two_samples(self) -> bool {
        use RangeFunction::*;
        matches!(self, Rate | Increase | Delta | Irate | Idelta | Deriv | PredictLinear | Smoothing)
    }

    /// The number of last samples that decide the result, if earlier ones do not matter.
    pub fn deciding_samples(self) -> Option<usize> {
        match self {
            Self::Latest | Self::LatestTime | Self::Last | Self::TimeOfLast | Self::Present => Some(1),
            Self::Irate | Self::Idelta => Some(2),
            _ => None,
        }
    }
}
