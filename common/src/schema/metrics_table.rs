//! The fixed schema of a metrics table, and the time ranges that it reads and writes.

use super::metrics::{MAX_RETENTION, MetricsSpec, ROLLUP_SUFFIX, hour_start};
use super::names::check_table_name;
use super::{ColumnSpec, DATA_FAMILY, KeyPartSpec, PartRole, Table, TableSpec};
use crate::time::Micros;
use crate::value::ValueType;
use std::time::Duration;

/// Lets the last samples of an hour arrive before the hour is rolled up.
const DEFAULT_LATENESS: &str = "5m";

impl TableSpec {
    /// The spec of a metrics table.
    pub fn of_metrics(name: impl Into<String>, metrics: MetricsSpec) -> Self {
        Self { metrics: Some(metrics), ..Self::named(name) }.with_metrics_schema()
    }

    /// Fills in the parts of a metrics table's fixed schema that the spec leaves out. Other specs are unchanged.
    #[must_use]
    pub fn with_metrics_schema(mut self) -> Self {
        if self.metrics.is_none() {
            return self;
        }
        if self.key.is_empty() {
            let part = |(name, ty): (&str, ValueType)| KeyPartSpec {
                name: name.into(),
                ty,
                descending: false,
                nullable: false,
                hidden: false,
                role: PartRole::Declared,
            };
            self.key = [("name", ValueType::String), ("labels", ValueType::Json), ("time", ValueType::Timestamp)].map(part).into();
        }
        if self.columns.is_empty() {
            self.columns.push(ColumnSpec { name: "value".into(), ty: ValueType::Float64, family: DATA_FAMILY.into(), qualifier: None });
        }
        self.time_column.get_or_insert_with(|| "time".into());
        self.undeclared.get_or_insert_with(|| "none".into());
        self.lateness.get_or_insert_with(|| DEFAULT_LATENESS.into());
        self
    }

    /// The name of the roll-up, if this is a metrics table with hourly retention.
    #[must_use]
    pub fn rollup_name(&self) -> Option<String> {
        self.metrics.as_ref()?.has_rollup().then(|| format!("{}{ROLLUP_SUFFIX}", self.name))
    }

    pub(super) fn check_metrics(&self) -> Result<(), String> {
        const FREE_KEYS: [&str; 7] = ["description", "notes", "from", "lateness", "split_at", "subject", "history"];
        let Some(metrics) = &self.metrics else { return Ok(()) };
        metrics.check()?;
        if let Some(name) = self.rollup_name() {
            check_table_name(&name).map_err(|e| format!("the roll-up '{name}' would have {e}"))?;
        }
        match self.differences(&Self::of_metrics(&self.name, metrics.clone())).iter().find(|key| !FREE_KEYS.contains(&key.as_str())) {
            Some(key) => Err(format!("`{key}` is fixed in a metrics table, whose columns are name, labels, time and value: remove it")),
            None => Ok(()),
        }
    }
}

impl Table {
    /// Whether this is a metrics table.
    #[must_use]
    pub fn is_metrics(&self) -> bool {
        self.spec.metrics.is_some()
    }

    /// See [`super::SampleExpiry::expired_before`]; [`Micros::MIN`] if no sample has expired.
    #[must_use]
    pub fn expired_before(&self) -> Micros {
        self.sample_expiry.map_or(Micros::MIN, |expiry| expiry.expired_before)
    }

    /// See [`super::SampleExpiry::sealed_before`]; [`Micros::MIN`] if no hour is sealed.
    #[must_use]
    pub fn sealed_before(&self) -> Micros {
        self.sample_expiry.map_or(Micros::MIN, |expiry| expiry.sealed_before)
    }

    /// The age from which samples may be missing. Those that expired under an earlier retention stay expired.
    pub(super) fn sample_max_age(&self) -> Option<Duration> {
        self.spec.metrics.as_ref()?.raw_retention().or(self.sample_expiry.map(|_| MAX_RETENTION))
    }

    /// The earliest time of a sample that can be written. Earlier hours are sealed, or beyond the retention of every resolution.
    #[must_use]
    pub fn accepts_samples_from(&self, now: Micros) -> Micros {
        let retention = self.spec.metrics.as_ref().and_then(MetricsSpec::total_retention);
        retention.map_or(Micros::MIN, |age| hour_start(now.before(age))).max(self.sealed_before())
    }

    /// The whole hour before which queries read the roll-up instead of samples; `None` if they read only samples.
    #[must_use]
    pub fn rollup_boundary(&self) -> Option<Micros> {
        self.spec.metrics.as_ref()?.has_rollup().then_some(self.sample_expiry?.sealed_before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_short_form_expands_and_round_trips() {
        let short = json!({"name": "m.s", "metrics": {"retention": {"raw": "2w", "hourly": "5y"}}});
        let spec: TableSpec = serde_json::from_value(short).unwrap();
        spec.check().unwrap();
        assert_eq!((spec.key.len(), spec.rollup_name().as_deref()), (3, Some("m.s_hourly")));
        assert_eq!(serde_json::from_value::<TableSpec>(json!(spec)).unwrap(), spec);
        let metrics = spec.metrics.unwrap();
        let days = [metrics.raw_retention(), metrics.total_retention()].map(|age| age.unwrap().as_secs() / 86_400);
        assert_eq!(days, [14, 1825]);
    }
}
