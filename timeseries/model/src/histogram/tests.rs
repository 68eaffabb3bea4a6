use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

fn exponential(schema: i32, zero_threshold: f64) -> Histogram {
    Histogram { schema, zero_threshold, ..Histogram::default() }
}

fn custom(bounds: &[f64]) -> Histogram {
    Histogram { schema: CUSTOM_SCHEMA, custom_bounds: bounds.to_vec(), ..Histogram::default() }
}

/// Counts `values` in the layout of `model`, by the bucket bounds alone.
fn observe(model: &Histogram, values: &[f64]) -> Histogram {
    let count = |from: f64, to: f64, sign: f64| values.iter().filter(|value| from < sign * **value && sign * **value <= to).count() as f64;
    let floor = if model.is_custom() { f64::NEG_INFINITY } else { model.zero_threshold };
    let side = |sign: f64| {
        let bucket = |index| Bucket { index, count: count(model.bounds(index).0.max(floor), model.bounds(index).1, sign) };
        (-40..40).map(bucket).filter(|bucket| bucket.count > 0.0).collect()
    };
    Histogram {
        count: values.len() as f64,
        sum: values.iter().sum(),
        zero_count: values.iter().filter(|value| value.abs() <= floor).count() as f64,
        positive: side(1.0),
        negative: if model.is_custom() { Vec::new() } else { side(-1.0) },
        ..model.clone()
    }
}

#[test]
fn a_sum_is_the_histogram_of_all_observations() {
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..400 {
        let [(mut total, first), (other, second)] = [(); 2].map(|()| {
            let values: Vec<f64> = (0..8).map(|_| f64::from(random.random_range(-99..99)) / 8.0).collect();
            let layout = match round % 2 {
                0 => exponential(random.random_range(-2..3), f64::from(random.random_range(0..8)) * 0.25),
                _ => custom(&(-5..5).filter(|_| random.random()).map(f64::from).collect::<Vec<_>>()),
            };
            (observe(&layout, &values), values)
        });
        total.add(&other).unwrap();
        total.validate().unwrap();
        assert_eq!(total, observe(&total, &[first, second].concat()));
    }
}

#[test]
fn a_counter_may_grow_and_get_coarser() {
    let before = observe(&exponential(1, 0.5), &[0.75, 3.0]);
    for (layout, values, is_reset) in [
        (exponential(1, 0.5), [0.75, 3.0, -9.0], false),
        (exponential(0, 1.0), [0.75, 3.0, 9.0], false),
        (exponential(1, 0.5), [0.75, 9.0, 9.0], true),
        (exponential(2, 0.5), [0.75, 3.0, 9.0], true),
        (exponential(1, 0.25), [0.75, 3.0, 9.0], true),
        (exponential(1, 0.8), [0.75, 3.0, 9.0], true),
        (custom(&[1.0]), [0.75, 3.0, 9.0], true),
    ] {
        let expected = observe(&layout, if is_reset { &values } else { &values[2..] });
        assert_eq!(observe(&layout, &values).increase_since(&before), expected);
    }
}

#[test]
fn malformed_histograms_are_refused() {
    let bucket = |index, count| Bucket { index, count };
    for (histogram, message) in [
        (exponential(9, 0.0), "schema is 9"),
        (exponential(0, f64::NAN), "zero threshold"),
        (custom(&[2.0, 2.0]), "ascend strictly"),
        (custom(&[f64::NAN]), "ascend strictly"),
        (Histogram { schema: 0, ..custom(&[1.0]) }, "custom bounds in schema 0"),
        (Histogram { zero_count: 1.0, ..custom(&[1.0]) }, "no zero bucket"),
        (Histogram { positive: vec![bucket(2, 1.0)], ..custom(&[1.0]) }, "only buckets 0 to 1"),
        (Histogram { negative: vec![bucket(2, -1.0)], ..Histogram::default() }, "count -1"),
        (Histogram { positive: vec![bucket(2, 1.0); 2], ..Histogram::default() }, "must ascend"),
    ] {
        assert!(histogram.validate().unwrap_err().to_string().contains(message), "{message}");
    }
}
