//! Statistics of the observations in a histogram, which are interpolated within its buckets.

use super::bins::{Bin, Kind, bins};
use crate::statistics::{out_of_range_quantile, sum};
use series_model::Histogram;

/// The number of observations that are not NaN.
pub(crate) fn ordered_count(histogram: &Histogram) -> f64 {
    if histogram.sum.is_nan() { bins(histogram).map(|bin| bin.count).sum() } else { histogram.count }
}

pub(crate) fn quantile(histogram: &Histogram, q: f64) -> f64 {
    if let Some(result) = out_of_range_quantile(q).or((histogram.count == 0.0).then_some(f64::NAN)) {
        return result;
    }
    // Counting from the nearer end loses less precision. NaN observations are in no bin, so they allow only counting upwards.
    let (bins, has_nan) = (bins(histogram).map(|bin| bin.one_sided(histogram)), histogram.sum.is_nan());
    let found = if q < 0.5 || has_nan {
        locate(bins, q, histogram.count)
    } else {
        locate(bins.rev(), 1.0 - q, histogram.count).map(|(bin, share)| (bin, 1.0 - share))
    };
    match found {
        Ok((_, share)) if histogram.is_custom() && histogram.custom_bounds.is_empty() => share * f64::INFINITY,
        Ok((bin, share)) => bin.value_at(share),
        Err(_) if has_nan => f64::NAN,
        Err(last) => last.map_or(0.0, |bin| bin.value_at(1.0)),
    }
}

/// The bin in which the running count reaches `share` of `total`, and the share of the bin that this takes.
/// If the counts are negative or do not add up, the error has the bin where the search ended.
fn locate(bins: impl Iterator<Item = Bin>, share: f64, total: f64) -> Result<(Bin, f64), Option<Bin>> {
    let (rank, mut passed, mut last) = (share * total, 0.0, None);
    for bin in bins {
        passed += bin.count;
        if passed >= rank {
            return if total < rank { Err(Some(bin)) } else { Ok((bin, 1.0 - (total.min(passed) - rank) / bin.count)) };
        }
        last = Some(bin);
    }
    Err(last)
}

pub(crate) fn fraction(histogram: &Histogram, range: [f64; 2]) -> f64 {
    // Here Prometheus starts every custom bucket that contains zero at zero.
    let bins = bins(histogram).map(|bin| match bin.kind {
        Kind::Custom if (bin.lower..=bin.upper).contains(&0.0) => Bin { lower: 0.0, ..bin },
        _ => bin.one_sided(histogram),
    });
    count_between(bins, ordered_count(histogram), range) / histogram.count
}

/// How many of the `total` observations lie between two values.
pub(crate) fn count_between(bins: impl Iterator<Item = Bin> + Clone, total: f64, [from, to]: [f64; 2]) -> f64 {
    let below = |value: f64| {
        let is_above_all = bins.clone().all(|bin| bin.lower < value && bin.upper <= value);
        if is_above_all { total } else { bins.clone().fold(0.0, |count, bin| count + bin.count * bin.share_below(value)).min(total) }
    };
    match from.partial_cmp(&to) {
        None => f64::NAN,
        Some(order) if order.is_lt() => below(to) - below(from),
        Some(_) => 0.0,
    }
}

/// Places all observations at the middle of their bucket.
pub(crate) fn variance(histogram: &Histogram) -> f64 {
    let mean = histogram.sum / histogram.count;
    let middle = |bin: Bin| if bin.kind == Kind::Exponential { bin.value_at(0.5) } else { (bin.lower + bin.upper) / 2.0 };
    sum(bins(histogram).map(|bin| bin.count * (middle(bin) - mean).powi(2))) / histogram.count
}

/// The observations below `limit`, or those above it. If any are removed, the sum is estimated from the remaining buckets.
pub(crate) fn trim(histogram: &Histogram, limit: f64, keeps_below: bool) -> Histogram {
    let (mut result, mut count, mut total) = (histogram.clone(), 0.0, 0.0);
    let mut cut = |whole: Bin| {
        let bin = whole.one_sided(histogram);
        // Nothing is known about either side of such a cut.
        let is_unknown = whole.lower.is_infinite() && limit.is_finite() && (limit < bin.lower || bin.upper.is_infinite());
        let part = if keeps_below {
            Bin { upper: bin.upper.min(limit), count: bin.count * bin.share_below(limit), ..bin }
        } else {
            Bin { lower: bin.lower.max(limit), count: bin.count * (1.0 - bin.share_below(limit)), ..bin }
        };
        if is_unknown || limit.is_nan() || part.count == 0.0 {
            return 0.0;
        }
        count += part.count;
        total += part.count * part.value_at(0.5);
        part.count
    };
    result.positive.iter_mut().for_each(|bucket| bucket.count = cut(Bin::positive(histogram, bucket)));
    result.negative.iter_mut().for_each(|bucket| bucket.count = cut(Bin::negative(histogram, bucket)));
    result.zero_count = cut(Bin::zero(histogram));
    if result.has_values_of(histogram) { result } else { Histogram { count, sum: total, ..result } }
}
