//! Sample expiry in two phases, so that no acknowledged sample expires before it is rolled up.
//!
//! 1. Hours beyond the raw retention are *sealed* once they are rolled up, and no longer written. Tablets then refuse samples for them,
//!    and queries read their roll-ups.
//! 2. They *expire* once all tablets know the seal, and the roll-up has the samples that arrived until then.
//!
//! The seal ends after the last hour that has samples, so that history loads into an empty table as plain samples.

use super::histograms;
use super::samples::{Samples, until_known_to_tablets};
use cluster_client::Cluster;
use common::Result;
use common::ids::TableId;
use common::schema::{MetricsSpec, Resolution, Table, TableSpec};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, ExpiryStep};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How long each phase waits for writes and queries in flight, and the pause between two checks. A shorter raw retention replaces it.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// How long old hours must be without writes before they are sealed, so that a load of history can pause. Likewise replaced.
const QUIET_PERIOD: Duration = Duration::from_secs(300);
/// How long the copy of a table keeps its samples while the copy of its roll-up is missing.
const ROLLUP_COPY_WAIT: Duration = Duration::from_secs(24 * 3600);

/// Expires the samples of a table for as long as it has this spec. Its roll-up must be deployed.
pub(super) async fn run(cluster: &Arc<Cluster>, id: TableId, spec: &TableSpec, is_new: bool) -> Result<()> {
    let retention = spec.metrics.as_ref().and_then(MetricsSpec::raw_retention);
    let grace = retention.map_or(GRACE_PERIOD, |age| age.min(GRACE_PERIOD));
    let full = retention.map_or(QUIET_PERIOD, |age| age.min(QUIET_PERIOD));
    // A new retention applies sooner to the samples that are there already.
    let mut quiet = if is_new { grace } else { full };
    loop {
        if let Some(table) = cluster.catalog().table_by_id(id).filter(|table| table.spec == *spec).cloned() {
            let cutoff = retention.map_or(Micros::MIN, |age| window(spec).floor(cluster.clock().now().before(age.max(table.lateness()))));
            let step = Step { cluster, table: &table, samples: Samples { cluster, table: &table }, grace, quiet };
            quiet = full;
            if let Some((sealed_before, expired_before)) = step.next(cutoff).await? {
                let base = (id, table.schema_version);
                cluster.submit(Command::ExpireSamples(ExpiryStep { base, sealed_before, expired_before })).await?;
                continue;
            }
        }
        sleep(grace).await;
    }
}

/// The unit in which samples expire. No roll-up may be left with a part of its samples.
fn window(spec: &TableSpec) -> Resolution {
    spec.rollups().into_keys().max().map_or(Resolution::HOURLY, Resolution::window)
}

/// One decision on one version of a table.
struct Step<'a> {
    cluster: &'a Cluster,
    table: &'a Table,
    samples: Samples<'a>,
    grace: Duration,
    quiet: Duration,
}

impl Step<'_> {
    /// The next times before which samples are sealed and expired, if those before `cutoff` may go.
    async fn next(&self, cutoff: Micros) -> Result<Option<(Micros, Micros)>> {
        let (sealed, expired) = (self.table.sealed_before(), self.table.expired_before());
        if self.table.sample_expiry.is_some_and(|expiry| expiry.restoring) {
            until_known_to_tablets(self.cluster, self.table).await?;
            return Ok(Some((expired, expired)));
        }
        let window = window(&self.table.spec);
        if sealed > expired && (sealed > cutoff || window.floor(sealed) != sealed) {
            // The retention was extended in time, or has got a coarser resolution.
            return Ok(Some((expired, expired)));
        }
        if self.is_held(&self.cluster.catalog()) {
            return Ok(None);
        }
        if sealed > expired {
            return Ok(self.may_expire(sealed).await?.then_some((sealed, sealed)));
        }
        let Some(end) = self.samples.end_of_last_hour(expired, cutoff).await? else { return Ok(None) };
        let end = window.ceil(end);
        if self.table.spec.rollups().is_empty() {
            return Ok(Some((end, end)));
        }
        Ok(self.may_seal(end, cutoff).await?.then_some((end, expired)))
    }

    /// Whether a bulk ingest is open, or the table is a recent copy whose roll-up lacks the expired hours.
    fn is_held(&self, catalog: &Catalog) -> bool {
        let (expired, now) = (self.table.expired_before(), self.cluster.clock().now());
        let lacks_hours = |(resolution, from): (Resolution, Micros)| {
            let definition = catalog.definition(&resolution.table_name(&self.table.name));
            let recent = definition.filter(|definition| from < expired && now < definition.applied_at.after(ROLLUP_COPY_WAIT));
            recent.and_then(|d| catalog.published(d.table)).is_some_and(|state| !state.windows.meets(Micros::MIN, expired))
        };
        let is_copy = !self.table.origins.is_empty();
        catalog.ingesting.contains(&self.table.id) || (is_copy && self.table.rollup_starts(now).into_iter().any(lacks_hours))
    }

    /// Waits for the quiet period and for the roll-up. False if hours before `cutoff` are written, or the table changes.
    async fn may_seal(&self, end: Micros, cutoff: Micros) -> Result<bool> {
        let mut version = self.cluster.snapshot(self.table).await?;
        let mut waited = Duration::ZERO;
        // In steps, because tablets keep old versions only briefly.
        while waited < self.quiet || !self.is_rolled_up(end).await? {
            sleep(self.grace).await;
            waited += self.grace;
            let earlier = std::mem::replace(&mut version, self.cluster.snapshot(self.table).await?);
            let is_current = self.cluster.catalog().table_by_id(self.table.id).is_some_and(|table| **table == *self.table);
            if !is_current || self.samples.changed_since(&earlier, self.table.expired_before(), cutoff).await? {
                return Ok(false);
            }
        }
        Box::pin(histograms::roll_up(&self.samples, end)).await?;
        Ok(!self.is_held(&self.cluster.catalog()))
    }

    async fn may_expire(&self, end: Micros) -> Result<bool> {
        until_known_to_tablets(self.cluster, self.table).await?;
        sleep(self.grace).await;
        if !self.is_rolled_up(end).await? {
            return Ok(false);
        }
        Box::pin(histograms::roll_up(&self.samples, end)).await.map(|()| true)
    }

    async fn is_rolled_up(&self, end: Micros) -> Result<bool> {
        for resolution in self.table.spec.rollups().into_keys() {
            if !self.has_samples(resolution, end).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a published roll-up has every sample before `end` that its own retention keeps.
    async fn has_samples(&self, resolution: Resolution, end: Micros) -> Result<bool> {
        let (name, catalog) = (resolution.table_name(&self.table.name), self.cluster.catalog());
        let Some(definition) = catalog.definition(&name) else { return Ok(false) };
        let Some((artifact, state)) = derived::rollup::deployed(definition).zip(catalog.published(definition.table)) else {
            return Ok(false);
        };
        let start = resolution.window().ceil(self.table.expired_before()).max(artifact.lowest_start(self.cluster.clock().now()));
        let mut pending = RangeSet::of(start, end);
        if let Some(input) = state.inputs.iter().find(|input| input.input == self.table.id && !input.cursor.is_empty()) {
            let stale = state.forced.union(&input.dirty).intersect(&state.windows);
            // An amendment claims all windows, and computes none.
            let stale = if state.claimed == RangeSet::all() { stale } else { stale.union(&state.claimed) };
            if !stale.intersect(&pending).is_empty() || self.samples.changed_since(&input.cursor, start, end).await? {
                return Ok(false);
            }
            pending = pending.subtract(&state.complete);
        }
        // The hours before the first sample are never computed.
        for &(start, end) in pending.ranges() {
            if self.samples.exist(start, end).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
