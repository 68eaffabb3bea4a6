//! Functions of histograms. A classic histogram is a set of float series with an `le` label, whose counts are cumulative.

use crate::context::{Context, Note, Notes, check_quantiles};
use crate::error::Result;
use crate::histograms::bins::{Bin, Kind};
use crate::histograms::estimates;
use crate::statistics::out_of_range_quantile;
use crate::vector::{ABSENT, Arguments, Groups, Points, Row, Sweep, Value, Vector, drop_names};
use series_model::Histogram;

/// Neighbouring counts with a smaller relative difference are equal but for rounding.
const COUNT_TOLERANCE: f64 = 1e-12;

/// A function of one native histogram.
pub(crate) type Statistic = fn(&Histogram) -> f64;

pub(crate) fn statistic(name: &str) -> Option<Statistic> {
    Some(match name {
        "histogram_count" => |histogram| histogram.count,
        "histogram_sum" => |histogram| histogram.sum,
        "histogram_avg" => |histogram| histogram.sum / histogram.count,
        "histogram_stdvar" => estimates::variance,
        "histogram_stddev" => |histogram| estimates::variance(histogram).sqrt(),
        _ => return None,
    })
}

/// A function of a classic or native histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Estimator {
    Quantile,
    Fraction,
}

#[derive(Clone, Copy)]
struct Bucket {
    bound: f64,
    count: f64,
}

/// A bucket of a classic histogram with its bound, or the finished results of a native histogram.
type Member = (Option<f64>, Points);

impl Estimator {
    pub fn apply(self, vector: Vector, arguments: &Arguments, context: &mut Context) -> Result<Vector> {
        if self == Self::Quantile {
            check_quantiles(&arguments.0[0], &mut context.notes);
        }
        let (mut result, mut buckets) = (Vec::new(), Vec::new());
        for (labels, mut members) in self.group(vector, arguments, context)?.entries {
            context.budget.check()?;
            members.sort_by(|a, b| a.0.unwrap_or(0.0).total_cmp(&b.0.unwrap_or(0.0)));
            let (mut sweep, mut points) = (Sweep::new(members.iter().map(|member| &member.1)), Points::default());
            while let Some((step, column)) = sweep.advance() {
                let value = match collect_buckets(column, &members, &mut buckets) {
                    native if buckets.is_empty() => native.unwrap_or(ABSENT),
                    None => self.of_classic(&mut buckets, arguments.at(step), context),
                    Some(_) => {
                        context.notes.insert(Note::ClassicAndNative);
                        ABSENT
                    }
                };
                points.push_float(step, value);
            }
            result.push(Row { labels, points });
        }
        drop_names(result, context)
    }

    fn group(self, vector: Vector, arguments: &Arguments, context: &mut Context) -> Result<Groups<Vec<Member>>> {
        let mut groups = Groups::<Vec<Member>>::default();
        for Row { mut labels, points } in vector {
            if points.has_histograms() {
                let notes = &mut context.notes;
                let results =
                    points.iter().filter_map(|(at, value)| Some((at, self.of_native(value.histogram()?, arguments.at(at), notes))));
                groups.push(&labels, (None, results.collect()), &mut context.budget)?;
            }
            if points.floats().next().is_none() {
                continue;
            }
            let Ok(bound) = labels.get("le").parse::<f64>() else {
                context.notes.insert(Note::BadBucketLabel);
                continue;
            };
            labels.set("le", "");
            groups.push(&labels, (Some(bound), points), &mut context.budget)?;
        }
        Ok(groups)
    }

    fn of_native(self, histogram: &Histogram, arguments: [f64; 2], notes: &mut Notes) -> f64 {
        if estimates::ordered_count(histogram) < histogram.count {
            notes.insert(Note::NanObservations);
        }
        match self {
            Self::Quantile => estimates::quantile(histogram, arguments[0]),
            Self::Fraction => estimates::fraction(histogram, arguments),
        }
    }

    fn of_classic(self, buckets: &mut [Bucket], arguments: [f64; 2], context: &mut Context) -> f64 {
        match self {
            Self::Quantile => out_of_range_quantile(arguments[0]).unwrap_or_else(|| {
                make_monotonic(buckets, context);
                interpolate(arguments[0], buckets)
            }),
            Self::Fraction => fraction(buckets, arguments),
        }
    }
}

/// Fills `buckets`, and adds up those with equal bounds, such as `1` and `1.0`. Returns the result of any native histogram.
fn collect_buckets(column: &[(usize, Value)], members: &[Member], buckets: &mut Vec<Bucket>) -> Option<f64> {
    buckets.clear();
    let mut native = None;
    for (bound, count) in column.iter().filter_map(|(member, value)| Some((members[*member].0, value.float()?))) {
        match (bound, buckets.last_mut()) {
            (None, _) => native = Some(count),
            (Some(bound), Some(last)) if last.bound == bound => last.count += count,
            (Some(bound), _) => buckets.push(Bucket { bound, count }),
        }
    }
    native
}

/// Raises the counts that are below an earlier one.
fn make_monotonic(buckets: &mut [Bucket], context: &mut Context) {
    let mut highest = f64::NEG_INFINITY;
    for Bucket { count, .. } in buckets.iter_mut().filter(|bucket| !bucket.count.is_nan()) {
        let is_rounding = (*count - highest).abs() < COUNT_TOLERANCE * (count.abs() + highest.abs());
        if !is_rounding {
            context.notes.extend((*count < highest).then_some(Note::FallingBuckets));
            highest = highest.max(*count);
        }
        *count = highest;
    }
}

fn fraction(buckets: &[Bucket], range: [f64; 2]) -> f64 {
    let Some(total) = buckets.last().filter(|last| last.bound == f64::INFINITY) else { return f64::NAN };
    let origin = Bucket { bound: if buckets[0].bound > 0.0 { 0.0 } else { f64::NEG_INFINITY }, count: 0.0 };
    let pairs = std::iter::once(&origin).chain(buckets).zip(buckets);
    let bins = pairs.map(|(below, own)| Bin { kind: Kind::Custom, lower: below.bound, upper: own.bound, count: own.count - below.count });
    estimates::count_between(bins, total.count, range) / total.count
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
