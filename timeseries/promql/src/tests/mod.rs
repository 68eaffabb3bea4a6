//! Tests that need no server. `tests/clients/metrics` compares the rest of the language with Prometheus.

mod histograms;
mod language;
mod memory;
mod rollups;

use crate::time::{MINUTE, SECOND};
use crate::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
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
        histogram_hours: Vec::new(),
    }
}

/// The response, and the number of splits.
fn run(plan: Plan, data: &[StoredSeries], budget: Budget) -> Result<(Document, usize)> {
    let mut evaluation = Evaluation::new(plan, budget);
    while let Some(Selection { matchers, .. }) = evaluation.advance()? {
        evaluation.push(data.iter().filter(|series| matches_all(&matchers, &series.raw.name, &series.raw.labels)).cloned().collect())?;
    }
    let splits = evaluation.splits();
    Ok((evaluation.finish(usize::MAX, Default::default())?, splits))
}

fn query(text: &str, time: i64, data: &[StoredSeries]) -> Result<Value> {
    let (document, _) = run(Plan::instant(text, time, DEFAULT_LOOKBACK)?, data, Budget::new(&MemoryPool::new(64 << 20)))?;
    Ok(serde_json::from_slice(document.as_ref()).unwrap())
}

/// The first value, and whether the response has a warning.
fn value(text: &str, time: i64, data: &[StoredSeries]) -> (Option<f64>, bool) {
    let response = query(text, time, data).unwrap();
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
