//! Prometheus metrics: the registry of this process, which every role serves at `/metrics`.
//!
//! A crate declares its metrics in one `metrics` module, in one of two ways:
//!
//! - Events are counted as they happen, with [`counter`], [`histogram`] and their labelled forms. Label values are `&'static str`,
//!   so the number of series is bounded by the code.
//! - State that the process already keeps is read at each scrape, with [`collect`]. It costs nothing between scrapes.

mod collected;
pub mod resources;

pub use collected::{Collector, Samples, collect};
pub use prometheus_client::metrics::counter::Counter;
pub use prometheus_client::metrics::gauge::Gauge;
pub use prometheus_client::metrics::histogram::Histogram;

use parking_lot::RwLock;
use prometheus_client::metrics::family::{Family, MetricConstructor};
use prometheus_client::registry::{Metric, Registry};
use std::sync::LazyLock;

/// The media type of [`encode`].
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Histogram buckets for requests, in seconds.
pub const LATENCY_BUCKETS: Buckets = Buckets(&[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0]);
/// Histogram buckets for background work, in seconds.
pub const JOB_BUCKETS: Buckets = Buckets(&[0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0]);

/// The names and values of `N` labels.
pub type Labels<const N: usize> = [(&'static str, &'static str); N];
/// Counters that differ in `N` labels.
pub type Counters<const N: usize> = Family<Labels<N>, Counter>;
/// Histograms that differ in `N` labels.
pub type Histograms<const N: usize> = Family<Labels<N>, Histogram, Buckets>;

/// The upper bounds of a histogram's buckets.
#[derive(Clone, Copy, Debug)]
pub struct Buckets(&'static [f64]);

impl MetricConstructor<Histogram> for Buckets {
    fn new_metric(&self) -> Histogram {
        Histogram::new(self.0.iter().copied())
    }
}

static REGISTRY: LazyLock<RwLock<Registry>> = LazyLock::new(RwLock::default);

/// Each name must be registered once, so callers keep the result in a static. The library adds the full stop to `help`.
fn register<M: Metric + Clone>(name: &'static str, help: &'static str, metric: M) -> M {
    REGISTRY.write().register(name, help, metric.clone());
    metric
}

/// Registers a counter. `name` excludes the `_total` suffix.
#[must_use]
pub fn counter(name: &'static str, help: &'static str) -> Counter {
    register(name, help, Counter::default())
}

/// Registers counters with labels. `name` excludes the `_total` suffix.
#[must_use]
pub fn counters<const N: usize>(name: &'static str, help: &'static str) -> Counters<N> {
    register(name, help, Family::default())
}

/// Registers a gauge.
#[must_use]
pub fn gauge(name: &'static str, help: &'static str) -> Gauge {
    register(name, help, Gauge::default())
}

/// Registers a histogram.
#[must_use]
pub fn histogram(name: &'static str, help: &'static str, buckets: Buckets) -> Histogram {
    register(name, help, buckets.new_metric())
}

/// Registers histograms with labels.
#[must_use]
pub fn histograms<const N: usize>(name: &'static str, help: &'static str, buckets: Buckets) -> Histograms<N> {
    register(name, help, Family::new_with_constructor(buckets))
}

/// All metrics of this process in the OpenMetrics text format.
#[must_use]
pub fn encode() -> String {
    use prometheus_client::encoding::text::{encode_eof, encode_registry};
    // Collectors run before the registry is locked, because they may register a metric on first use.
    let mut collected = Registry::default();
    collected.register_collector(Box::new(collected::sample()));
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = encode_registry(&mut text, &REGISTRY.read());
    let _ = encode_registry(&mut text, &collected);
    let _ = encode_eof(&mut text);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_and_histograms_are_encoded_with_their_labels() {
        counters::<1>("test_requests", "Requests").get_or_create(&[("method", "get")]).inc_by(3);
        histogram("test_seconds", "Latency", LATENCY_BUCKETS).observe(0.02);
        let text = encode();
        for line in ["test_requests_total{method=\"get\"} 3", "test_seconds_bucket{le=\"0.01\"} 0", "test_seconds_bucket{le=\"0.025\"} 1"] {
            assert!(text.lines().any(|found| found == line), "{line} is missing from:\n{text}");
        }
        assert!(text.ends_with("# EOF\n"));
    }

    #[test]
    fn collectors_are_summed_and_end_with_their_guards() {
        let bytes = |value| collect(move |samples| samples.gauge("test_bytes", "Bytes", &[], value));
        let (first, second) = (bytes(1.0), bytes(2.0));
        assert!(encode().contains("\ntest_bytes 3.0\n"), "{}", encode());
        drop((first, second));
        assert!(!encode().contains("test_bytes"));
    }

    #[test]
    fn a_label_value_cannot_forge_a_sample() {
        let _guard = collect(|samples| samples.counter("test_runs", "Runs", &[("table", "a\"} 1\n\\")], 2.0));
        assert!(encode().contains(r#"test_runs_total{table="a\"} 1\n\\"} 2.0"#), "{}", encode());
    }
}
