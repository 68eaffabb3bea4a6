//! Writes of history: samples of expired hours are merged into every roll-up before they are acknowledged.
//!
//! A sample before or after those of a stored roll-up extends it. One among them may be a duplicate. Its interval is recomputed if
//! all samples of the roll-up are at hand, in the request or invisibly in the tablets. Otherwise it is left out as an *overlap*.

use super::amendment::{BATCH_ROWS, RollupTable, through};
use super::summary::{Rows, Summary};
use cluster_client::{Cluster, Refusal, RefusedSamples, SamplesWritten};
use common::key::KeyRange;
use common::schema::{Resolution, Table};
use common::time::{DAY_MICROS, Micros};
use common::{Error, ErrorKind, Result};
use futures::TryStreamExt;
use futures::future::try_join_all;
use protocol::rpc::master::ExpiryStep;
use series_model::key::{rollup_key, row_key};
use series_model::{InclusiveTimeRange, SampleBatch, Select, SelectOutput, Series};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long a write waits for sealed hours to expire, which normally takes 30 s.
const SEAL_TIMEOUT: Duration = Duration::from_secs(70);
/// A series is merged in pieces of this length. At the finest resolution, one has less than [`BATCH_ROWS`] intervals.
const PIECE_MICROS: i64 = 16 * DAY_MICROS;
const CONCURRENT_PIECES: usize = 8;

/// Merges the samples that `written` refuses as too old into the roll-ups that keep their time, and updates `written`.
///
/// # Errors
/// `Unavailable` if a roll-up is paused or busy. Some samples may have been merged, and the batch can be sent again.
pub async fn write(cluster: &Arc<Cluster>, table: &Table, batch: &SampleBatch, written: &mut SamplesWritten) -> Result<()> {
    let Some(at) = written.refused.iter().position(|refused| refused.reason == Refusal::TooOld) else { return Ok(()) };
    let now = cluster.clock().now();
    let oldest = table.spec.rollups().into_iter().map(|(resolution, age)| resolution.ceil(now.before(age))).min().unwrap_or(Micros::MAX);
    let time = |position: &u32| Micros(batch.times()[*position as usize]);
    let (history, too_old): (Vec<u32>, Vec<u32>) = written.refused[at].samples.iter().copied().partition(|sample| time(sample) >= oldest);
    let Some(newest) = history.iter().map(time).max() else { return Ok(()) };
    if table.spec.subject.as_ref().is_some_and(|subject| subject.opt_out.is_some()) {
        written.refused[at].message += "; the roll-ups of a table with `opt_out` take no history";
        return Ok(());
    }
    let table = until_expired(cluster, table, newest, batch, &history).await?;
    let count = history.len();
    let retry = |e: Error| if e.kind == ErrorKind::FailedPrecondition { Error::unavailable(e.message) } else { e };
    let overlaps = merge(cluster, &table, &pieces(batch, history)).await.map_err(retry)?;
    written.written += count - overlaps.len();
    written.refused.remove(at);
    for (reason, samples) in [(Refusal::TooOld, too_old), (Refusal::Overlap, Vec::from_iter(overlaps))] {
        if let Some(&first) = samples.first() {
            written.refused.push(RefusedSamples { reason, message: reason.explain(&table, &batch.get(first as usize)), samples });
        }
    }
    Ok(())
}

/// Returns the table once `newest` has expired. Until then, a recomputation could undo the merge.
async fn until_expired(cluster: &Cluster, table: &Table, newest: Micros, batch: &SampleBatch, samples: &[u32]) -> Result<Arc<Table>> {
    let expired = async {
        let mut catalog = cluster.catalog();
        while catalog.table_by_id(table.id)?.expired_before() <= newest {
            catalog = cluster.catalog_after(catalog.version).await;
        }
        catalog.table_by_id(table.id).cloned()
    };
    let late = || Error::unavailable(format!("the hour of {newest} in table '{}' is about to expire: retry", table.name));
    let current = tokio::time::timeout(SEAL_TIMEOUT, expired).await.ok().flatten().ok_or_else(late)?;
    if table.expired_before() <= newest {
        // Tablets store no sample of an hour that is only sealed.
        tokio::time::timeout(SEAL_TIMEOUT, super::samples::until_known_to_tablets(cluster, &current)).await.map_err(|_| late())??;
        cluster.write_samples(&current, &batch.take(samples)).await?;
    }
    Ok(current)
}

/// Samples of one series, and their positions in the batch.
struct Piece {
    series: Series,
    positions: Vec<u32>,
}

/// Groups samples in key order. Of those with equal series and time, the last one stays.
fn pieces(batch: &SampleBatch, mut positions: Vec<u32>) -> Vec<Piece> {
    let key = |position: u32, unit: i64| {
        let sample = batch.get(position as usize);
        (sample.name, sample.labels, sample.time.div_euclid(unit))
    };
    positions.reverse();
    positions.sort_by_key(|position| key(*position, 1));
    positions.dedup_by_key(|position| key(*position, 1));
    let piece = |positions: &[u32]| {
        let ((name, labels, _), time) = (key(positions[0], 1), |at: u32| batch.times()[at as usize]);
        let (times, values) = positions.iter().map(|at| (time(*at), batch.values()[*at as usize])).unzip();
        let composites = positions.iter().filter_map(|at| Some((time(*at), batch.composite(*at)?.clone()))).collect();
        let series = Series { name: name.into(), labels: labels.into(), times, values, composites, rollups: Vec::new() };
        Piece { series, positions: positions.to_vec() }
    };
    positions.chunk_by(|a, b| key(*a, PIECE_MICROS) == key(*b, PIECE_MICROS)).map(piece).collect()
}

/// Returns the positions of the overlaps.
async fn merge(cluster: &Arc<Cluster>, table: &Arc<Table>, pieces: &[Piece]) -> Result<BTreeSet<u32>> {
    let mut overlaps = BTreeSet::new();
    for rollup in RollupTable::all(cluster, table)? {
        let (mut batch, mut rows, kept_from) = (Vec::new(), 0, rollup.kept_from());
        for (number, piece) in pieces.iter().enumerate() {
            let times = piece.intervals(rollup.resolution);
            if times.max >= kept_from.0 {
                rows += 1 + ((times.max - times.min) / rollup.resolution.micros()) as usize + piece.series.composites.len();
                batch.push(piece);
            }
            if rows >= BATCH_ROWS || (rows > 0 && number + 1 == pieces.len()) {
                overlaps.extend(amend(table, &rollup, &std::mem::take(&mut batch)).await?);
                rows = 0;
            }
        }
    }
    Ok(overlaps)
}

async fn amend(table: &Arc<Table>, rollup: &RollupTable, pieces: &[&Piece]) -> Result<Vec<u32>> {
    let ranges: Vec<_> = pieces.iter().map(|piece| piece.keys(rollup.resolution, rollup_key)).collect();
    let amendment = rollup.begin(ExpiryStep::HISTORY_RUNNER).await?;
    let stored = amendment.read(&ranges).await?;
    let (mut rows, mut overlaps) = (Rows::new(), Vec::new());
    for group in pieces.chunks(CONCURRENT_PIECES) {
        let merges: Vec<_> = group.iter().map(|piece| piece.merge(table, rollup, &stored)).collect();
        for (merged, left_out) in try_join_all(merges).await? {
            rows.extend(merged);
            overlaps.extend(left_out);
        }
        tokio::task::yield_now().await;
    }
    amendment.publish(&stored, rows).await.map(|()| overlaps)
}

impl Piece {
    /// The times from the start of its first interval to the end of its last.
    fn intervals(&self, resolution: Resolution) -> InclusiveTimeRange {
        let [first, last] = [0, self.positions.len() - 1].map(|at| resolution.floor(Micros(self.series.times[at])).0);
        InclusiveTimeRange::new(first, last + resolution.micros() - 1)
    }

    fn keys(&self, resolution: Resolution, key: fn(&str, &str, i64) -> Vec<u8>) -> KeyRange {
        let (times, Series { name, labels, .. }) = (self.intervals(resolution), &self.series);
        through(&key(name, labels, times.min), &key(name, labels, times.max))
    }

    /// The new rows, and the positions of the overlaps.
    async fn merge(&self, table: &Arc<Table>, rollup: &RollupTable, stored: &Rows<Summary>) -> Result<(Rows<Option<Summary>>, Vec<u32>)> {
        let (mut rows, mut overlaps, mut earlier) = (Rows::new(), Vec::new(), None);
        let kept = rollup_key(&self.series.name, &self.series.labels, rollup.kept_from().0);
        for (key, samples) in Summary::of_samples(&self.series, rollup.resolution)?.split_off(&kept) {
            let Some(old) = stored.get(&key) else {
                rows.insert(key, Summary::concatenate(&samples));
                continue;
            };
            let [before, among, after] = old.split(&samples);
            if !among.is_empty() && earlier.is_none() {
                earlier = Some(self.stored_samples(table, rollup).await?);
            }
            let mut all = samples.clone();
            all.extend(earlier.as_mut().and_then(|rows| rows.remove(&key)).unwrap_or_default());
            all.sort_by_key(|sample| sample.times().min);
            all.dedup_by_key(|sample| sample.times().min);
            if old.is_part_of(&all) {
                rows.insert(key, Summary::concatenate(&all));
            } else {
                overlaps.extend(among.iter().map(|sample| self.positions[sample.times().positions(&self.series.times).start]));
                rows.insert(key, Summary::concatenate(before.iter().chain([old]).chain(after)));
            }
        }
        Ok((rows, overlaps))
    }

    /// The samples of its intervals that the tablets still have.
    async fn stored_samples(&self, table: &Arc<Table>, rollup: &RollupTable) -> Result<Rows<Vec<Summary>>> {
        let select = Select { matchers: Vec::new(), times: self.intervals(rollup.resolution), output: SelectOutput::StoredSamples };
        let mut pages = rollup.cluster.select_series(table, &[self.keys(rollup.resolution, row_key)], &select);
        let mut rows = Rows::<Vec<Summary>>::new();
        while let Some(page) = pages.try_next().await? {
            for part in &page {
                for (key, samples) in Summary::of_samples(part, rollup.resolution)? {
                    rows.entry(key).or_default().extend(samples);
                }
            }
        }
        Ok(rows)
    }
}
