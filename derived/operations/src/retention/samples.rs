//! Probes of a metrics table by time range. Each stops at the first sample that it finds.

use cluster_client::Cluster;
use common::row::ReadSpec;
use common::schema::{Resolution, Table};
use common::time::{Micros, TimeRange};
use common::version::VersionMap;
use common::{ErrorKind, Result};
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::TimestampMicrosecondType;
use futures::TryStreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use std::sync::Arc;
use std::time::Duration;

const TIME: &str = "time";
/// How often tablets are asked for their schema version.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until all tablets have this version of the table, or a later one.
pub(super) async fn until_known_to_tablets(cluster: &Cluster, table: &Table) -> Result<()> {
    loop {
        let tablets = cluster.status(table).await?;
        if tablets.iter().all(|(_, status)| status.schema_version >= Some(table.schema_version.0)) {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The samples of one table. All time ranges are half-open.
pub(super) struct Samples<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub table: &'a Arc<Table>,
}

impl Samples<'_> {
    /// Whether the range has a sample or a stale marker.
    pub(super) async fn exist(&self, start: Micros, end: Micros) -> Result<bool> {
        if start >= end {
            return Ok(false);
        }
        let times = TimeRange { start, end };
        let spec = ReadSpec { event_time: Some(times), ..ReadSpec::range(self.table.key_schema().data_range()) };
        has_time_in(self.cluster.scan(self.table, vec![TIME.into()], spec, None), times).await
    }

    /// The end of the last hour of the range that has a sample, by exponential search back from `end`, which is a whole hour.
    pub(super) async fn end_of_last_hour(&self, start: Micros, mut end: Micros) -> Result<Option<Micros>> {
        if !self.exist(start, end).await? {
            return Ok(None);
        }
        let mut hours = 1_i64;
        while start < end {
            let from = Micros(end.0.saturating_sub(hours.saturating_mul(Resolution::HOURLY.micros()))).max(start);
            match self.exist(from, end).await? {
                true if hours == 1 => return Ok(Some(end)),
                true => hours /= 2,
                false => (end, hours) = (from, hours * 2),
            }
        }
        Ok(None)
    }

    /// Whether a sample of the range may have been written or deleted after `version`.
    pub(super) async fn changed_since(&self, version: &VersionMap, start: Micros, end: Micros) -> Result<bool> {
        let (now, times) = (self.cluster.snapshot(self.table).await?, TimeRange { start, end });
        if start >= end || self.cluster.changed_times(self.table, version, &now).await?.is_some_and(|times| !times.meets(start, end)) {
            return Ok(false);
        }
        let changes = self.cluster.changes_at(self.table, vec![TIME.into(), "value".into()], Some(times), version, &now);
        has_time_in(changes, times).await.or_else(|e| if e.kind == ErrorKind::ChangesLost { Ok(true) } else { Err(e) })
    }
}

/// Scans may also return rows outside their time range.
async fn has_time_in(batches: BoxStream<'static, Result<RecordBatch>>, range: TimeRange) -> Result<bool> {
    let is_hit = move |batch: RecordBatch| {
        let times = batch.column_by_name(TIME).and_then(|column| column.as_primitive_opt::<TimestampMicrosecondType>());
        ready(times.is_none_or(|times| times.values().iter().any(|time| (range.start.0..range.end.0).contains(time))))
    };
    batches.try_any(is_hit).await
}
