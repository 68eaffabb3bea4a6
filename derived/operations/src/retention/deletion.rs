//! Deletes series from the roll-ups of sealed and expired hours. Later hours are recomputed from their remaining samples.

use super::amendment::{BATCH_ROWS, RollupTable};
use super::summary::{Rows, Summary};
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use series_model::{InclusiveTimeRange, Matcher, Select, SelectOutput, Series};
use std::sync::Arc;

/// The reason and the runner in `system.runs`.
const RUNNER: &str = "delete_series";

/// The part of one roll-up that one selector deletes.
pub struct RollupDeletion {
    rollup: RollupTable,
    matchers: Vec<Matcher>,
    times: InclusiveTimeRange,
    boundary: Micros,
}

impl RollupDeletion {
    /// One for each roll-up of a table, if `times` reach before its boundary.
    ///
    /// # Errors
    /// `Unavailable` if a roll-up is not deployed.
    pub fn all(cluster: &Arc<Cluster>, table: &Table, matchers: &[Matcher], times: InclusiveTimeRange) -> Result<Vec<Self>> {
        let Some(boundary) = table.rollup_boundary().filter(|boundary| times.min < boundary.0) else { return Ok(Vec::new()) };
        Ok(RollupTable::all(cluster, table)?
            .into_iter()
            .map(|rollup| Self { rollup, matchers: matchers.to_vec(), times, boundary })
            .collect())
    }

    /// [`Self::all`] for every series and time.
    ///
    /// # Errors
    /// As there.
    pub fn whole(cluster: &Arc<Cluster>, table: &Table) -> Result<Vec<Self>> {
        Self::all(cluster, table, &[], InclusiveTimeRange::ALL)
    }

    /// The matching series in the intervals that overlap `times`.
    pub fn select(&self, times: InclusiveTimeRange, output: SelectOutput) -> BoxStream<'static, Result<Vec<Series>>> {
        let RollupTable { cluster, table, resolution, .. } = &self.rollup;
        let [first, last] = [times.min, times.max].map(|time| resolution.floor(Micros(time)).0);
        let times = InclusiveTimeRange::new(first, last.saturating_add(resolution.micros()).min(self.boundary.0) - 1);
        cluster.select_series(table, &[KeyRange::ALL], &Select { matchers: self.matchers.clone(), times, output })
    }

    /// Checks that [`Self::run`] can delete exactly the selected samples.
    ///
    /// # Errors
    /// `InvalidArgument` if a bound lies among the samples of a roll-up; `Unavailable` if the roll-up is paused.
    pub async fn check(&self) -> Result<()> {
        self.rollup.check_running()?;
        check_not_hidden(&self.rollup.table, self.times, self.rollup.cluster.clock().now())?;
        for bound in [self.times.min, self.times.max] {
            let mut pages = self.select(InclusiveTimeRange::new(bound, bound), SelectOutput::Samples);
            while let Some(page) = pages.try_next().await? {
                self.collect(&page, &mut Rows::new())?;
            }
        }
        Ok(())
    }

    /// Deletes the roll-ups, in one or more runs.
    ///
    /// # Errors
    /// As [`Self::check`]. It can be repeated after any error.
    pub async fn run(&self) -> Result<()> {
        let (mut pages, mut rows) = (self.select(self.times, SelectOutput::Samples), Rows::new());
        while let Some(page) = pages.try_next().await? {
            self.collect(&page, &mut rows)?;
            if rows.len() >= BATCH_ROWS || page.iter().any(|series| !series.composites.is_empty()) {
                self.rollup.replace(RUNNER, std::mem::take(&mut rows)).await?;
            }
        }
        self.rollup.replace(RUNNER, rows).await
    }

    fn collect(&self, page: &[Series], rows: &mut Rows<Option<Summary>>) -> Result<()> {
        for series in page {
            for (key, summary) in Summary::stored(series)?.into_iter().filter(|(_, summary)| summary.times().overlaps(self.times)) {
                if summary.times().intersect(self.times) != summary.times() {
                    let (name, resolution) = (&self.rollup.table.name, self.rollup.resolution);
                    let start = resolution.floor(Micros(summary.times().min));
                    return Err(Error::invalid(format!(
                        "the range has only some of the samples that '{name}' keeps as one roll-up, from {start} to just before {}: \
                         move start or end to include all or none of that interval",
                        Micros(start.0 + resolution.micros())
                    )));
                }
                rows.insert(key, None);
            }
        }
        Ok(())
    }
}

/// Checks that a deletion finds all series in `times`. It cannot find those that a shorter retention hides, and an undo would return them.
///
/// # Errors
/// `FailedPrecondition` during such a grace period.
pub fn check_not_hidden(table: &Arc<Table>, times: InclusiveTimeRange, now: Micros) -> Result<()> {
    let Some(grace) = table.grace_at(now) else { return Ok(()) };
    let stored = table.clone().as_stored(now);
    let visible_from = if stored.expired_before() < table.expired_before() {
        // The roll-ups name the series of hidden samples.
        table.rollup_boundary().is_none().then(|| table.expired_before())
    } else {
        table.max_age().filter(|age| stored.max_age() != Some(*age)).map(|age| now.before(age))
    };
    let (Some(from), name) = (visible_from.filter(|from| times.min < from.0), &table.name) else { return Ok(()) };
    Err(Error::refused(format!(
        "a shorter retention hides the data of '{name}' before {from}, and it can return until {}: set a later start, or first remove \
         it with `stele admin compact {name}`",
        grace.until
    )))
}
