//! Results from the roll-ups of floats.

use super::*;

#[test]
fn results_from_rollups_are_exact_on_whole_hours_and_otherwise_exact_or_flagged() {
    let mut random = StdRng::seed_from_u64(1);
    let over_time = ["sum", "count", "avg", "min", "max", "first", "last", "present", "absent", "ts_of_first", "ts_of_last"];
    let mut functions = over_time.map(|name| format!("{name}_over_time")).to_vec();
    functions.extend(["rate", "increase", "delta"].map(String::from));
    for _ in 0..200 {
        let delay = *[0, SECOND].choose(&mut random).unwrap();
        let (samples, boundary) = (random_counter(&mut random), random.random_range(1..7) * HOUR);
        let samples: Vec<_> = samples.into_iter().map(|(time, value)| (time + delay, value)).collect();
        // A left-open range cuts off a sample that lies on the hour.
        let survives_cut = |name: &str| ["sum", "count", "avg", "last"].iter().any(|prefix| name.starts_with(prefix));
        let is_whole = |name: &str| delay > 0 || survives_cut(name);
        let unit = *[1, 3, 60].choose(&mut random).unwrap();
        let (time, range) = (random.random_range(0..=360 / unit) * unit * MINUTE, random.random_range(1..=180 / unit) * unit);
        let others = ["x".to_owned(), "timestamp(x)".to_owned(), format!("irate(x[{range}m])")].map(|text| (text, false));
        for (text, must_be_exact) in
            functions.iter().map(|name| (format!("{name}(x[{range}m])"), unit == 60 && is_whole(name))).chain(others)
        {
            let [(expected, _), (actual, has_warning)] = [0, boundary].map(|at| value(&text, time, &[stored("a", &samples, at)]));
            assert!(if has_warning { !must_be_exact } else { is_close(expected, actual) }, "{text} at {time}: {expected:?}, {actual:?}");
        }
    }
}

#[test]
fn estimates_within_an_hour_have_the_scale_of_the_raw_result() {
    let samples = |slope: f64| (0..720).map(|index| (index * 15 * SECOND, 7.0 + index as f64 * slope)).collect::<Vec<_>>();
    let cases = [("rate", 3.0), ("increase", 3.0), ("irate", 3.0), ("delta", -1.0), ("count_over_time", 1.0), ("sum_over_time", 0.0)];
    for (function, slope) in cases {
        for (range, time) in [(5, 20), (5, 62), (90, 100), (30, 130)] {
            let at =
                |boundary| value(&format!("{function}(x[{range}m])"), time * MINUTE + SECOND, &[stored("a", &samples(slope), boundary)]);
            assert!(is_close(at(0).0, at(2 * HOUR).0), "{function} over {range}m at {time}m");
            assert!(at(3 * HOUR).1);
        }
    }
}

#[test]
fn a_function_that_needs_samples_fails_only_where_they_are_gone() {
    let data = [stored("a", &[(0, 1.0), (MINUTE, 2.0), (HOUR, 4.0)], HOUR)];
    assert!(query("stddev_over_time(x[1h])", HOUR, &data).unwrap_err().to_string().contains("stddev_over_time needs raw samples"));
    assert_eq!(query("stddev_over_time(x[30m])", HOUR, &data).unwrap()["data"]["result"][0]["value"], json!([3600, "0"]));
}
