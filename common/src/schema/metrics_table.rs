//! The fixed schema of a metrics table, and the time ranges that it reads and writes.

use super::metrics::{MAX_RETENTION, MetricsSpec, Resolution, hour_start};
use super::names::check_table_name;
use super::{ColumnSpec, DATA_FAMILY, KeyPartSpec, PartRole, Table, TableKind, TableSpec};
use crate::ids::{ColumnId, FamilyId};
use crate::time::{Micros, TimeRange};
use crate::value::ValueType;
use std::collections::BTreeMap;
use std::time::Duration;

/// Lets the last samples of an hour arrive before the hour is rolled up.
const DEFAULT_LATENESS: &str = "5m";
/// A query leaves the roll-ups that expire this soon to a coarser resolution.
const EXPIRY_MARGIN: Duration = Duration::from_secs(600);
const KEY: [(&str, ValueType); 3] = [("name", ValueType::String), ("labels", ValueType::Json), ("time", ValueType::Timestamp)];
/// Ends the description of a roll-up. Nothing else in its spec tells it from a user's table with the same columns.
pub const ROLLUP_MARK: &str = "maintained by its retention";
/// The columns of a roll-up after its key. Their ids count from 1.
pub const ROLLUP_COLUMNS: [&str; 9] = ["count", "sum", "min", "max", "first", "last", "first_time", "last_time", "increase"];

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
            self.key = KEY.map(part).into();
        }
        if self.columns.is_empty() {
            self.columns.push(ColumnSpec { name: "value".into(), ty: ValueType::Float64, family: DATA_FAMILY.into(), qualifier: None });
        }
        self.time_column.get_or_insert_with(|| "time".into());
        self.undeclared.get_or_insert_with(|| "none".into());
        self.lateness.get_or_insert_with(|| DEFAULT_LATENESS.into());
        self
    }

    /// See [`MetricsSpec::rollups`].
    #[must_use]
    pub fn rollups(&self) -> BTreeMap<Resolution, Duration> {
        self.metrics.as_ref().map(MetricsSpec::rollups).unwrap_or_default()
    }

    /// The names of the roll-ups of a metrics table, finest first.
    #[must_use]
    pub fn rollup_names(&self) -> Vec<String> {
        self.rollups().into_keys().map(|resolution| resolution.table_name(&self.name)).collect()
    }

    pub(super) fn check_metrics(&self) -> Result<(), String> {
        const FREE_KEYS: [&str; 7] = ["description", "notes", "from", "lateness", "split_at", "subject", "history"];
        let Some(metrics) = &self.metrics else { return Ok(()) };
        metrics.check()?;
        if self.read_replicas.is_some() {
            return Err("a metrics table cannot have `read_replicas`: remove that setting".into());
        }
        for name in self.rollup_names() {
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

    /// Whether the table is a generated roll-up, or a copy of one. Its tablets rely on these key parts and column ids.
    #[must_use]
    pub fn is_rollup(&self) -> bool {
        let type_of = |name| match name {
            "count" => ValueType::Int64,
            "first_time" | "last_time" => ValueType::Timestamp,
            _ => ValueType::Float64,
        };
        let columns = ROLLUP_COLUMNS.into_iter().zip(1..).map(|(name, id)| (name, type_of(name), ColumnId(id), FamilyId(1)));
        self.kind == TableKind::Derived
            && self.families.len() == 1
            && self.key.iter().map(|part| (part.name.as_str(), part.codec.ty)).eq(KEY)
            && self.columns.iter().map(|column| (column.name.as_str(), column.ty, column.id, column.family)).eq(columns)
            && self.key.iter().all(|part| !part.codec.nullable && !part.codec.descending)
            && self.spec.description.as_ref().is_some_and(|text| text.ends_with(ROLLUP_MARK))
    }

    /// For each resolution, the time from which its roll-up is complete at `now`.
    #[must_use]
    pub fn rollup_starts(&self, now: Micros) -> BTreeMap<Resolution, Micros> {
        let added = |resolution: Resolution| self.rollups_from.get(&resolution.to_string()).copied().unwrap_or(Micros::MIN);
        self.spec.rollups().into_iter().map(|(resolution, age)| (resolution, now.before(age).max(added(resolution)))).collect()
    }

    /// Divides the time before the [boundary](Self::rollup_boundary) among the resolutions, oldest part first.
    ///
    /// Each part has the finest resolution that is complete in it, and no interval spans two parts.
    #[must_use]
    pub fn rollup_parts(&self, now: Micros) -> Vec<(Resolution, TimeRange)> {
        let mut starts = Vec::from_iter(self.rollup_starts(now.after(EXPIRY_MARGIN)));
        starts.dedup_by(|coarser, finer| coarser.1 >= finer.1);
        let (Some(boundary), Some(&(coarsest, _))) = (self.rollup_boundary(), starts.last()) else { return Vec::new() };
        let (mut parts, mut end) = (Vec::new(), boundary);
        for (resolution, from) in starts {
            let start = if resolution == coarsest { Micros::MIN } else { coarsest.window().ceil(from) };
            if start < end {
                parts.insert(0, (resolution, TimeRange { start, end }));
                end = start;
            }
        }
        parts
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

    /// The earliest time of a sample that can be written. Earlier hours are beyond the retention of every resolution.
    #[must_use]
    pub fn accepts_samples_from(&self, now: Micros) -> Micros {
        let retention = self.spec.metrics.as_ref().and_then(MetricsSpec::total_retention);
        retention.map_or(Micros::MIN, |age| hour_start(now.before(age)))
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
        assert_eq!((spec.key.len(), spec.rollup_names()), (3, vec!["m.s_hourly".to_owned()]));
        assert_eq!(serde_json::from_value::<TableSpec>(json!(spec)).unwrap(), spec);
        let metrics = spec.metrics.unwrap();
        let days = [metrics.raw_retention(), metrics.total_retention()].map(|age| age.unwrap().as_secs() / 86_400);
        assert_eq!(days, [14, 1825]);
    }

    #[test]
    fn each_time_has_the_finest_resolution_that_keeps_it() {
        let day = |number: i64| Micros(number * Resolution::DAILY.micros());
        let spec = json!({"name": "m.s", "metrics": {"retention": {"raw": "1d", "5m": "10d", "hourly": "10d", "daily": "50d"}}});
        let mut table = Table::create(crate::ids::TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap();
        assert_eq!(table.rollup_parts(day(100)), []);
        let expiry = json!({"first_hour": day(0), "sealed_before": day(99), "expired_before": day(99)});
        table.sample_expiry = serde_json::from_value(expiry).unwrap();
        let ends = |table: &Table| Vec::from_iter(table.rollup_parts(day(100)).iter().map(|(of, times)| (of.to_string(), times.end)));
        assert_eq!(ends(&table), [("daily".to_owned(), day(91)), ("5m".to_owned(), day(99))]);
        table.rollups_from.insert("5m".to_owned(), day(95));
        assert_eq!(ends(&table), [("daily".to_owned(), day(91)), ("hourly".to_owned(), day(95)), ("5m".to_owned(), day(99))]);
    }
}
