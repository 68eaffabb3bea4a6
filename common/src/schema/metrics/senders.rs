//! Settings for the senders of a metrics table: deduplication of Prometheus replicas, and the translation of OTLP.

use crate::time::parse_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;
use std::time::Duration;

const DEFAULT_FAILOVER: Duration = Duration::from_secs(30);
const FAILOVERS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);

/// Stores the samples of only one of several Prometheus servers that scrape the same targets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "{} or settings such as {replica_label: prometheus_replica}")]
pub struct DeduplicateSpec {
    /// The label that names a group of replicas. Default: `cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_label: Option<String>,
    /// The label that tells the replicas of a group apart. Default: `__replica__`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica_label: Option<String>,
    /// How long the chosen replica may be silent before another takes over, from `1s` to `1h`. Default: `30s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<String>,
}

/// How OTLP metrics become series.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "settings such as {promote_resource_attributes: [k8s.pod.name]}")]
pub struct OtlpSpec {
    /// The resource attributes that become labels of every series.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promote_resource_attributes: Vec<String>,
    /// Whether names stay as they are sent, without underscores for dots and without suffixes. Default: `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_names: bool,
}

impl DeduplicateSpec {
    /// The label that names a group of replicas.
    #[must_use]
    pub fn cluster_label(&self) -> &str {
        self.cluster_label.as_deref().unwrap_or("cluster")
    }

    /// The label that tells replicas apart.
    #[must_use]
    pub fn replica_label(&self) -> &str {
        self.replica_label.as_deref().unwrap_or("__replica__")
    }

    /// How long the chosen replica may be silent.
    #[must_use]
    pub fn failover(&self) -> Duration {
        self.failover.as_deref().and_then(|text| parse_duration(text).ok()).unwrap_or(DEFAULT_FAILOVER)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let (cluster, replica) = (self.cluster_label(), self.replica_label());
        if cluster == replica || [cluster, replica].iter().any(|label| ["", "__name__"].contains(label)) {
            return Err(format!("deduplicate has the labels '{cluster}' and '{replica}': name two different labels, other than __name__"));
        }
        match self.failover.as_deref().filter(|text| !parse_duration(text).is_ok_and(|failover| FAILOVERS.contains(&failover))) {
            Some(text) => Err(format!("deduplicate.failover: '{text}' is not a duration from 1s to 1h: write 30s, for example")),
            None => Ok(()),
        }
    }
}
