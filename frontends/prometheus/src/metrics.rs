//! Counters of written and read samples.

use common::metrics::{Counter, Counters, counter, counters};
use std::sync::LazyLock;

static RECEIVED: LazyLock<Counters<2>> =
    LazyLock::new(|| counters("stele_samples_received", "Samples of writes to metrics tables, by protocol and outcome"));
pub static DEDUPLICATED_SAMPLES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_samples_deduplicated", "Samples that were dropped because another replica is elected"));
pub static HISTORY_SAMPLES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_history_samples", "Samples of expired hours that were merged into roll-ups"));
pub static PROMQL_SPLITS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_promql_splits", "Times that an answered range query was divided into shorter pieces to fit in memory"));
pub static REPLICA_ELECTIONS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_replica_elections", "Times that a replica of a Prometheus pair was elected"));
pub static REMOTE_READ_SAMPLES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_remote_read_samples", "Samples that remote reads have selected"));

#[derive(Clone, Copy)]
pub enum Protocol {
    RemoteWrite1,
    RemoteWrite2,
    Otlp,
    Influx,
    Exposition,
}

impl Protocol {
    pub fn count(self, stored: usize, rejected: usize) {
        let protocol = match self {
            Self::RemoteWrite1 => "remote_write_1",
            Self::RemoteWrite2 => "remote_write_2",
            Self::Otlp => "otlp",
            Self::Influx => "influx",
            Self::Exposition => "exposition",
        };
        for (outcome, samples) in [("stored", stored), ("rejected", rejected)] {
            RECEIVED.get_or_create_owned(&[("protocol", protocol), ("outcome", outcome)]).inc_by(samples as u64);
        }
    }
}

/// Creates all series, so that the first rejection shows as an increase.
pub fn register() {
    for counter in [&DEDUPLICATED_SAMPLES, &HISTORY_SAMPLES, &PROMQL_SPLITS, &REPLICA_ELECTIONS, &REMOTE_READ_SAMPLES] {
        LazyLock::force(counter);
    }
    for protocol in [Protocol::RemoteWrite1, Protocol::RemoteWrite2, Protocol::Otlp, Protocol::Influx, Protocol::Exposition] {
        protocol.count(0, 0);
    }
}
