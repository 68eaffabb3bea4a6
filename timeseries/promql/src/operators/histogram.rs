//! `histogram_quantile` over classic histograms, whose cumulative buckets are series with an `le` label.

use crate::budget::Budget;
use crate::error::Result;
use crate::statistics::out_of_range_quantile;
use crate::vector::{ABSENT, Groups, Row, Vector, drop_names, is_present};

#[derive(Clone, Copy)]
struct Bucket {
    bound: f64,
    count: f64,
}

pub(crate) fn quantile(vector: Vector, quantiles: &[f64], budget: &mut Budget) -> Result<Vector> {
    let mut histograms = Groups::new();
    for Row { mut labels, values } in vector {
        let Ok(bound) = labels.get("le").parse::<f64>() else { continue };
        labels.set("le", "");
        histograms.entry(&labels, budget, |_| Ok(Vec::new()))?.push((bound, values));
    }
    let (mut result, mut buckets) = (Vec::new(), Vec::new());
    for (labels, mut series) in histograms.entries {
        budget.check()?;
        series.sort_by(|a, b| a.0.total_cmp(&b.0));
        let values = quantiles.iter().enumerate().map(|(step, q)| {
            collect_buckets(&series, step, &mut buckets);
            if buckets.is_empty() { ABSENT } else { out_of_range_quantile(*q).unwrap_or_else(|| interpolate(*q, &buckets)) }
        });
        result.push(Row { labels, values: values.collect() });
    }
    drop_names(result, budget)
}

/// Adds up buckets with equal bounds, such as `1` and `1.0`, and raises counts that are below an earlier one.
fn collect_buckets(series: &[(f64, Vec<f64>)], step: usize, buckets: &mut Vec<Bucket>) {
    buckets.clear();
    let mut highest = f64::NEG_INFINITY;
    for equal in series.chunk_by(|a, b| a.0 == b.0) {
        if let Some(count) = equal.iter().map(|(_, counts)| counts[step]).filter(|count| is_present(*count)).reduce(|a, b| a + b) {
            highest = highest.max(count);
            buckets.push(Bucket { bound: equal[0].0, count: if count.is_nan() { count } else { highest } });
        }
    }
}

fn interpolate(q: f64, buckets: &[Bucket]) -> f64 {
    let [.., largest, total] = buckets else { return f64::NAN };
    if total.bound != f64::INFINITY || total.count == 0.0 {
        return f64::NAN;
    }
    let rank = q * total.count;
    let (lower, upper) = match buckets[..buckets.len() - 1].iter().position(|bucket| bucket.count >= rank) {
        None => return largest.bound,
        Some(0) if buckets[0].bound <= 0.0 => return buckets[0].bound,
        Some(0) => (Bucket { bound: 0.0, count: 0.0 }, buckets[0]),
        Some(index) => (buckets[index - 1], buckets[index]),
    };
    lower.bound + (upper.bound - lower.bound) * ((rank - lower.count) / (upper.count - lower.count))
}
