//! Metrics that are read from a role's own state at each scrape.

use parking_lot::Mutex;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

type Source = dyn Fn(&mut Samples) + Send + Sync;

static SOURCES: Mutex<Vec<Weak<Source>>> = Mutex::new(Vec::new());

/// Keeps a source of samples registered until it is dropped.
#[must_use = "the metrics disappear when this is dropped"]
pub struct Collector {
    _source: Arc<Source>,
}

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Collector")
    }
}

/// Calls `source` at each scrape. It runs on a request thread, so it must not block, and it must bound its label values.
pub fn collect(source: impl Fn(&mut Samples) + Send + Sync + 'static) -> Collector {
    let source: Arc<Source> = Arc::new(source);
    let mut sources = SOURCES.lock();
    sources.retain(|source| source.strong_count() > 0);
    sources.push(Arc::downgrade(&source));
    Collector { _source: source }
}

/// Calls all live sources.
pub(super) fn sample() -> Samples {
    let sources: Vec<_> = SOURCES.lock().iter().filter_map(Weak::upgrade).collect();
    let mut samples = Samples::default();
    for source in sources {
        source(&mut samples);
    }
    samples
}

/// The values of one scrape. Values with the same name and labels are summed.
#[derive(Debug, Default)]
pub struct Samples {
    families: BTreeMap<&'static str, SampledFamily>,
}

#[derive(Debug)]
struct SampledFamily {
    help: &'static str,
    kind: MetricType,
    values: BTreeMap<Vec<(&'static str, String)>, f64>,
}

impl Samples {
    /// Adds a value that can go up and down. `help` excludes the full stop.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: f64) {
        self.add(MetricType::Gauge, name, help, labels, value);
    }

    /// Adds a value that only grows. `name` excludes the `_total` suffix.
    pub fn counter(&mut self, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: f64) {
        self.add(MetricType::Counter, name, help, labels, value);
    }

    fn add(&mut self, kind: MetricType, name: &'static str, help: &'static str, labels: &[(&'static str, &str)], value: f64) {
        let family = self.families.entry(name).or_insert_with(|| SampledFamily { help, kind, values: BTreeMap::new() });
        let labels = labels.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        *family.values.entry(labels).or_default() += value;
    }
}

impl prometheus_client::collector::Collector for Samples {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for (name, family) in &self.families {
            let mut metric = encoder.encode_descriptor(name, &format!("{}.", family.help), None, family.kind)?;
            let encode = |value: f64, to: MetricEncoder| match family.kind {
                MetricType::Counter => ConstCounter::new(value).encode(to),
                _ => ConstGauge::new(value).encode(to),
            };
            match family.values.get(&Vec::new()) {
                Some(value) => encode(*value, metric)?,
                None => family.values.iter().try_for_each(|(labels, value)| encode(*value, metric.encode_family(labels)?))?,
            }
        }
        Ok(())
    }
}
