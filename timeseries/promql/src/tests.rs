//! Tests of roll-ups, limits and additions. `tests/clients/metrics` compares the rest of the language with Prometheus.

use crate::time::{MINUTE, SECOND};
use crate::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use series_model::{HOUR, Rollup, STALE_NAN, Series, hour_start, labels, matches_all};

/// The series `x{host=...}`, rolled up before `boundary`.
fn stored(host: &str, samples: &[(i64, f64)], boundary: i64) -> StoredSeries {
    let (old, recent) = samples.split_at(samples.partition_point(|sample| sample.0 < boundary));
    let columns = |samples: &[(i64, f64)]| samples.iter().copied().unzip::<_, _, Vec<_>, Vec<_>>();
    let hours = old.chunk_by(|a, b| hour_start(a.0) == hour_start(b.0)).map(columns).filter_map(|hour| Rollup::of(&hour.0, &hour.1));
    let (times, values) = columns(recent);
    StoredSeries {
        raw: Series { name: "x".into(), labels: labels::to_json([("host", host)]), times, values, ..Series::default() },
        hours: hours.collect(),
    }
}

fn run(plan: Plan, data: &[StoredSeries], budget: Budget) -> Result<Document> {
    let mut evaluation = Evaluation::new(plan, budget);
    while let Some(Selection { matchers, .. }) = evaluation.advance()? {
        evaluation.push(data.iter().filter(|series| matches_all(&matchers, &series.raw.name, &series.raw.labels)).cloned().collect())?;
    }
    evaluation.finish(usize::MAX)
}

fn query(text: &str, time: i64, data: &[StoredSeries]) -> Result<Value> {
    let document = run(Plan::instant(text, time, DEFAULT_LOOKBACK)?, data, Budget::new(&MemoryPool::new(64 << 20)))?;
    Ok(serde_json::from_slice(document.as_ref()).unwrap())
}

/// The value, and whether it has a warning.
fn value(text: &str, time: i64, samples: &[(i64, f64)], boundary: i64) -> (Option<f64>, bool) {
    let response = query(text, time, &[stored("a", samples, boundary)]).unwrap();
    (response["data"]["result"][0]["value"][1].as_str().map(|text| text.parse().unwrap()), response.get("warnings").is_some())
}

fn is_close(a: Option<f64>, b: Option<f64>) -> bool {
    a == b || a.zip(b).is_some_and(|(a, b)| (a - b).abs() <= 1e-9 * a.abs())
}

fn random_counter(random: &mut StdRng) -> Vec<(i64, f64)> {
    let (density, mut total) = (*[0.1, 0.4, 1.0].choose(random).unwrap(), 0.0);
    let sample = |index: i64| {
        total = if random.random_bool(0.1) { 0.0 } else { total } + f64::from(random.random_range(0..20));
        random.random_bool(density).then(|| (index * 3 * MINUTE, if random.random_bool(0.1) { STALE_NAN } else { total }))
    };
    (0..120).filter_map(sample).collect()
}

#[test]
fn results_from_rollups_are_exact_on_whole_hours_and_otherwise_exact_or_flagged() {
    let mut random = StdRng::seed_from_u64(1);
    let over_time = ["sum", "count", "avg", "min", "max", "first", "last", "present", "absent", "ts_of_first", "ts_of_last"];
    let mut functions = over_time.map(|name| format!("{name}_over_time")).to_vec();
    functions.extend(["rate", "increase", "delta"].map(String::from));
    for _ in 0..150 {
        let (samples, boundary) = (random_counter(&mut random), random.random_range(1..7) * HOUR);
        let unit = *[1, 3, 60].choose(&mut random).unwrap();
        let (time, range) = (random.random_range(0..=360 / unit) * unit * MINUTE, random.random_range(1..=180 / unit) * unit);
        let others = ["x".to_owned(), "timestamp(x)".to_owned(), format!("irate(x[{range}m])")].map(|text| (text, false));
        for (text, must_be_exact) in functions.iter().map(|name| (format!("{name}(x[{range}m])"), unit == 60)).chain(others) {
            let ((expected, _), (actual, has_warning)) = (value(&text, time, &samples, 0), value(&text, time, &samples, boundary));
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
            let at = |boundary| value(&format!("{function}(x[{range}m])"), time * MINUTE + SECOND, &samples(slope), boundary);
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

#[test]
fn additions_of_prometheus_3() {
    let samples = [(10 * SECOND, 4.0), (20 * SECOND, 9.0), (30 * SECOND, 1.0), (40 * SECOND, 9.0), (50 * SECOND, 2.0)];
    for (text, expected) in [
        ("first_over_time(x[60])", 4.0),
        ("mad_over_time(x[1m])", 3.0),
        ("ts_of_max_over_time(x[1m])", 40.0),
        ("ts_of_min_over_time(x[1m])", 30.0),
        ("double_exponential_smoothing(x[30s], 0.5, 0.5)", 9.5),
        (r#"{"x", "host"=~"\\Qa\\E"} offset 0s * 1m"#, 120.0),
        ("count_over_time(x[5000000000ms])", 5.0),
    ] {
        assert_eq!(value(text, MINUTE, &samples, 0), (Some(expected), false), "{text}");
    }
    let data = ["n10", "n9", "o"].map(|host| stored(host, &samples, 0));
    for (text, host) in [("limitk(1, sort_by_label(x, 'host'))", "n9"), ("limitk(1, sort_by_label_desc(x, 'host'))", "o")] {
        let expected = json!([{"metric": {"__name__": "x", "host": host}, "value": [60, "2"]}]);
        assert_eq!(query(text, MINUTE, &data).unwrap()["data"]["result"], expected);
    }
}

#[test]
fn raw_strings_keep_their_backslashes() {
    for (text, expected) in [("`\\d\"\n#\\`", "\\d\"\n#\\"), ("# it's `\n`\\.`", "\\."), (r#""\"`""#, "\"`")] {
        assert_eq!(query(text, 0, &[]).unwrap()["data"]["result"][1], expected);
    }
}

#[test]
fn the_deepest_queries_fit_a_small_stack_and_deeper_ones_are_refused() {
    let nested = |open: &str, close: &str, depth: usize| format!("{}x{}", open.repeat(depth), close.repeat(depth));
    let subquery = ("last_over_time(", "[1s:290y] offset 290y)", 128);
    for (open, close, limit) in [("(", ")", 128), ("sum(", ")", 128), subquery, ("-", "", 255), ("x+", "", 255), ("x^", "", 255)] {
        assert!(query(&nested(open, close, limit), 0, &[]).is_ok(), "{open}");
        for depth in [limit + 1, 999, 20_000] {
            assert!(matches!(query(&format!("sum({})", nested(open, close, depth)), 0, &[]), Err(Error::Invalid(_))), "{open}");
        }
    }
}

#[test]
fn random_text_gives_a_result_or_an_error() {
    let words = r#"x x{ } a=~ a!~ a= "é" '\xff' `.*` " \ é # , ( ) [ ] : [5m] [1h:] [1e30] [0] [1m:0] offset @ - + ^ > bool or on() group_left
        Inf NaN 1e300 0x1f 5m 999y 1.5h start() sum( topk( limitk( rate( ln( scalar( 0 1"#;
    let (words, mut random) = (words.split_whitespace().collect::<Vec<_>>(), StdRng::seed_from_u64(2));
    let data = [stored("a", &[(0, 1.0)], 0)];
    let is_valid = |_: &i32| {
        let parts: Vec<_> = (0..random.random_range(1..6)).map(|_| *words.choose(&mut random).unwrap()).collect();
        let start = ["", "x ", "x offset ", "x @ ", "x{"].choose(&mut random).unwrap();
        query(&format!("{start}{}", parts.join(["", " "].choose(&mut random).unwrap())), 0, &data).is_ok()
    };
    assert!((0..20_000).filter(is_valid).count() > 100);
}

#[test]
fn queries_share_memory_until_their_responses_are_dropped() {
    let data: Vec<_> = (0..200).map(|host| stored(&host.to_string(), &[(0, 1.0)], 0)).collect();
    let pool = MemoryPool::new(1 << 20);
    let range = |text, data| run(Plan::range(text, 0, 1000 * SECOND, SECOND, HOUR).unwrap(), data, Budget::new(&pool));
    assert!(range("x", &data[..]).unwrap_err().to_string().contains("more than 1 MiB"));
    assert!(range("avg(max_over_time(x[1h]))", &data[..]).is_ok(), "an aggregation does not retain its input");
    let response = range("x", &data[..50]).unwrap();
    assert_eq!(range("x", &data[..50]).unwrap_err(), Error::Busy);
    drop(response);
    assert!(range("x", &data[..50]).is_ok());
}

#[test]
fn a_cancelled_query_stops() {
    let budget = Budget::new(&MemoryPool::new(1 << 20));
    drop(budget.cancel_on_drop());
    assert_eq!(run(Plan::instant("x", 0, MINUTE).unwrap(), &[], budget).unwrap_err(), Error::Cancelled);
}

#[test]
fn labels_sort_by_their_pairs() {
    let (texts, mut random) = (["a", "a b", "ab", "a\n", "a\t", "a\"", "Z", "1", "_", "é"], StdRng::seed_from_u64(3));
    let mut series = || {
        let mut pick = || *texts.choose(&mut random).unwrap();
        let pairs = std::collections::BTreeMap::from([("__name__", "x"), (pick(), pick()), (pick(), pick())]);
        let mut labels = Labels::default();
        pairs.iter().for_each(|(name, value)| labels.set(name, value));
        (labels, pairs)
    };
    for _ in 0..3000 {
        let (a, b) = (series(), series());
        assert_eq!(a.0.cmp(&b.0), a.1.cmp(&b.1), "{a:?} {b:?}");
    }
}
