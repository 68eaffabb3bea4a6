//! Native histograms, as samples and as roll-ups.

use super::*;
use series_model::{Bucket, Histogram, HistogramRollup};

/// The series `x`. Each value is the count of a histogram that has half of it in (1, 2], and half in (2, 4].
fn histograms(samples: &[(i64, f64)], boundary: i64) -> StoredSeries {
    let mut series = stored("a", &[], 0);
    for &(time, count) in samples {
        let positive = [1, 2].map(|index| Bucket { index, count: count / 2.0 }).to_vec();
        let histogram = Histogram { count, sum: 2.0 * count, positive, ..Histogram::default() };
        match series.histogram_hours.last_mut() {
            _ if time >= boundary => series.raw.push_histogram(time, &histogram).unwrap(),
            Some(last) if hour_start(last.first_time) == hour_start(time) => last.append(&HistogramRollup::new(time, histogram)),
            _ => series.histogram_hours.push(HistogramRollup::new(time, histogram)),
        }
    }
    series
}

#[test]
fn the_count_of_a_histogram_behaves_like_a_float() {
    let mut random = StdRng::seed_from_u64(5);
    for _ in 0..100 {
        let samples: Vec<_> = random_counter(&mut random).into_iter().filter(|sample| !sample.1.is_nan()).collect();
        let (boundary, unit) = (random.random_range(0..7) * HOUR, *[1, 3, 60].choose(&mut random).unwrap());
        let (time, range) = (random.random_range(0..=360 / unit) * unit * MINUTE, random.random_range(1..=180 / unit) * unit);
        let (floats, histograms) = ([stored("a", &samples, boundary)], [histograms(&samples, boundary)]);
        for name in "rate increase irate delta sum_over_time avg_over_time first_over_time last_over_time count_over_time".split(' ') {
            let (text, outer) = (format!("{name}(x[{range}m])"), if name == "count_over_time" { "" } else { "histogram_count" });
            let (expected, actual) = (value(&text, time, &floats), value(&format!("{outer}({text})"), time, &histograms));
            assert!(is_close(expected.0, actual.0), "{text} at {time}: {expected:?}, {actual:?}");
            assert!(expected.1 == actual.1 || name == "delta", "{text} at {time}");
        }
    }
}

#[test]
fn estimates_interpolate_on_a_logarithmic_scale() {
    let data = [histograms(&[(0, 8.0)], 0)];
    for (text, expected) in [
        ("histogram_quantile(0.25, x)", 2_f64.sqrt()),
        ("histogram_quantile(0.75, sum(x + x))", 8_f64.sqrt()),
        ("histogram_fraction(2 ^ 0.5, Inf, x)", 0.75),
        ("histogram_count(x >/ 8 ^ 0.5)", 2.0),
        ("histogram_avg(x </ 2)", 2_f64.sqrt()),
        ("histogram_sum(-x / 4)", -4.0),
        ("histogram_stdvar(x)", 9.0 - 6.0 * 2_f64.sqrt()),
    ] {
        assert!(is_close(value(text, 0, &data).0, Some(expected)), "{text}");
    }
}

#[test]
fn a_series_can_change_its_type() {
    let mut data = [histograms(&[(0, 2.0)], 0)];
    data[0].raw.times.extend([SECOND, 2 * SECOND]);
    data[0].raw.values.extend([5.0, STALE_NAN]);
    let histogram = json!([0, {"count": "2", "sum": "4", "buckets": [[0, "1", "2", "1"], [0, "2", "4", "1"]]}]);
    assert_eq!(query("x", 0, &data).unwrap()["data"]["result"][0]["histogram"], histogram);
    for text in ["x[1m]", "x[1m:1s]"] {
        let series = &query(text, 9 * SECOND, &data).unwrap()["data"]["result"][0];
        assert_eq!((&series["histograms"], &series["values"]), (&json!([histogram]), &json!([[1, "5"]])));
    }
    for (name, expected) in [("rate", None), ("resets", Some(1.0)), ("count_over_time", Some(2.0)), ("min_over_time", Some(5.0))] {
        assert_eq!(value(&format!("{name}(x[1m])"), 9 * SECOND, &data), (expected, expected.is_none()), "{name}");
    }
}
