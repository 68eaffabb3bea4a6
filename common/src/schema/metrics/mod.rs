//! Metrics tables: their settings, and how far their samples have expired.
//!
//! Samples do not expire by a GC rule, because they must be rolled up first. The runner advances [`SampleExpiry`] instead.

mod resolution;
mod senders;

pub use resolution::Resolution;
pub use senders::{DeduplicateSpec, OtlpSpec};

use super::grace::TAKE_BACK;
use crate::time::{Micros, parse_duration};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const FOREVER: &str = "forever";
const DAY_SECONDS: u64 = 86_400;
/// The major version of Prometheus whose PromQL results all tables give.
pub const PROMQL_VERSION: u8 = 3;
/// The longest retention. Roll-ups that are kept `forever` have it too.
pub const MAX_RETENTION: Duration = Duration::from_secs(200 * 365 * DAY_SECONDS);

/// The settings of a metrics table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "{} or settings such as {retention: {raw: 90d, hourly: 5y}}")]
pub struct MetricsSpec {
    /// How long samples and roll-ups are kept. By default, samples never expire and are not rolled up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// The limit on active series. Default: 10,000,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_series: Option<u64>,
    /// The major version of Prometheus whose PromQL results the table gives. The only value is 3, so the key has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promql_version: Option<u8>,
    /// Deduplication of Prometheus replicas. By default, the samples of all senders are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deduplicate: Option<DeduplicateSpec>,
    /// How OTLP metrics become series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub otlp: Option<OtlpSpec>,
}

/// Retention and downsampling. Each value is an age, such as `36h`, `90d`, `2w` or `5y`, or `forever`.
/// Further keys, such as `5m`, `6h` or `daily`, add roll-ups of those resolutions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(expecting = "a retention such as {raw: 90d, hourly: 5y}")]
pub struct RetentionSpec {
    /// How long raw samples are kept. Default: `forever`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raw: Option<String>,
    /// How long hourly roll-ups are kept in the derived table `<table>_hourly`. By default, there are no roll-ups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hourly: Option<String>,
    /// The other resolutions.
    #[serde(flatten)]
    pub others: BTreeMap<String, String>,
}

impl RetentionSpec {
    /// The key and the age of each roll-up, as they are written.
    fn rollups(&self) -> impl Iterator<Item = (&str, &str)> {
        let others = self.others.iter().map(|(key, age)| (key.as_str(), age.as_str()));
        others.chain(self.hourly.as_deref().map(|age| ("hourly", age)))
    }

    fn check(&self) -> Result<(), String> {
        let age = |key: &str, text| parse_age(text).map(|age| age.unwrap_or(Duration::MAX)).map_err(|e| format!("retention.{key}: {e}"));
        let mut by_resolution = BTreeMap::new();
        for (key, text) in self.rollups() {
            let resolution: Resolution = key.parse().map_err(|e| format!("retention: {e}"))?;
            if age(key, text)? < Duration::from_secs(DAY_SECONDS) {
                return Err(format!("retention.{key} ({text}) must be at least 1d: m means minutes, so write months in days, as in 180d"));
            }
            if let Some((same, _)) = by_resolution.insert(resolution, (key, text)) {
                return Err(format!("retention.{key} and retention.{same} are the same resolution: remove one"));
            }
        }
        let (mut finer, mut shorter) = ("raw", self.raw.as_deref().unwrap_or(FOREVER));
        age(finer, shorter)?;
        for (key, text) in by_resolution.into_values() {
            if age(finer, shorter)? > age(key, text)? {
                return Err(format!(
                    "retention.{key} ({text}) is shorter than retention.{finer} ({shorter}): raise {key}, or lower {finer}"
                ));
            }
            (finer, shorter) = (key, text);
        }
        Ok(())
    }
}

/// How far the samples of a metrics table have expired. All times are whole hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleExpiry {
    /// No roll-up of an expired hour is earlier.
    pub first_hour: Micros,
    /// Earlier samples go straight into the roll-ups, from which queries read those times.
    pub sealed_before: Micros,
    /// Earlier samples are invisible, and compaction removes them. It is never after `sealed_before`, and goes back only within a
    /// [grace period](super::Grace).
    pub expired_before: Micros,
    /// Whether `expired_before` went back, and tablets may not know that yet. The roll-ups of sealed hours must not be recomputed then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
    /// Until then, compaction keeps expired samples, so that a load of history can complete their intervals in any order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loading_until: Option<Micros>,
}

/// The start of the hour that contains `time`.
#[must_use]
pub fn hour_start(time: Micros) -> Micros {
    Resolution::HOURLY.floor(time)
}

impl MetricsSpec {
    /// The limit on active series of a table that sets none.
    pub const DEFAULT_MAX_SERIES: u64 = 10_000_000;

    /// The limit on active series.
    #[must_use]
    pub fn series_limit(&self) -> u64 {
        self.max_series.unwrap_or(Self::DEFAULT_MAX_SERIES)
    }

    /// Reads the key `metrics` of a spec.
    ///
    /// # Errors
    /// Also for null, as in a bare `metrics:`, which would otherwise make an ordinary table.
    pub fn deserialize_key<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Self>, D::Error> {
        let empty = || serde::de::Error::custom("`metrics` has no value: write `metrics: {}` for the defaults, or remove it");
        Option::deserialize(deserializer)?.map(Some).ok_or_else(empty)
    }

    /// Whether samples are rolled up.
    #[must_use]
    pub fn has_rollup(&self) -> bool {
        self.retention.as_ref().is_some_and(|retention| retention.rollups().next().is_some())
    }

    /// How long the roll-ups of each resolution are kept. Coarser ones are kept at least as long as finer ones.
    #[must_use]
    pub fn rollups(&self) -> BTreeMap<Resolution, Duration> {
        let parsed = |(key, age): (&str, &str)| Some((key.parse().ok()?, parse_age(age).ok()?.unwrap_or(MAX_RETENTION)));
        self.retention.iter().flat_map(RetentionSpec::rollups).filter_map(parsed).collect()
    }

    /// How long raw samples are kept at least; `None` is forever.
    #[must_use]
    pub fn raw_retention(&self) -> Option<Duration> {
        parse_age(self.retention.as_ref()?.raw.as_ref()?).ok()?
    }

    /// How long data is kept at any resolution; `None` is forever.
    #[must_use]
    pub fn total_retention(&self) -> Option<Duration> {
        self.rollups().into_values().max().or_else(|| self.raw_retention())
    }

    /// The warnings for a change to `new` that deletes data.
    pub(super) fn change_warnings(&self, new: &Self) -> Vec<String> {
        let is_shorter = |age: fn(&Self) -> Option<Duration>| age(new).unwrap_or(MAX_RETENTION) < age(self).unwrap_or(MAX_RETENTION);
        let (mut warnings, kept, is_all_shorter) = (Vec::new(), new.rollups(), is_shorter(Self::total_retention));
        if is_all_shorter {
            warnings.push(format!("the retention gets shorter: older data is deleted at every resolution{TAKE_BACK}"));
        } else if is_shorter(Self::raw_retention) {
            warnings.push(format!("retention.raw gets shorter: older samples are deleted once they are rolled up{TAKE_BACK}"));
        }
        for (resolution, was) in self.rollups() {
            if !kept.is_empty() && !kept.contains_key(&resolution) {
                warnings.push(format!("retention.{resolution} is removed: its roll-ups are deleted at once, and for good"));
            } else if !is_all_shorter && kept.get(&resolution).is_some_and(|age| *age < was) {
                warnings.push(format!("retention.{resolution} gets shorter: its older roll-ups are deleted{TAKE_BACK}"));
            }
        }
        warnings
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.max_series == Some(0) {
            return Err("max_series must be at least 1".into());
        }
        self.deduplicate.iter().try_for_each(DeduplicateSpec::check)?;
        self.retention.iter().try_for_each(RetentionSpec::check)
    }
}

/// Parses a retention; `None` is forever. A year has 365 days, as in Prometheus.
fn parse_age(text: &str) -> Result<Option<Duration>, String> {
    if text == FOREVER {
        return Ok(None);
    }
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(0));
    let days = |per_unit: u64| number.parse::<u32>().ok().map(|n| Duration::from_secs(u64::from(n) * per_unit * DAY_SECONDS));
    let age = match unit.trim() {
        "w" | "week" | "weeks" => days(7),
        "y" | "year" | "years" => days(365),
        _ => parse_duration(text).ok(),
    };
    let age = age.filter(|age| (Duration::from_secs(1)..=MAX_RETENTION).contains(age));
    age.map(Some).ok_or_else(|| format!("'{text}' is not an age from 1s to 200y: write 36h, 90d, 2w, 5y or forever"))
}
