//! Sample writes: routes a batch to the tablets of a metrics table, and retries until each sample is durable or refused.
//!
//! Writing a sample again changes nothing, so a piece with an unknown outcome is simply routed again.
//!
//! - `pieces`: cuts a batch by tablet and size.
//! - `refusals`: the result.
//! - `series_counts`: the active series of each tablet, for the series limit.

mod pieces;
mod refusals;
mod series_counts;

pub use refusals::{Refusal, RefusedSamples, SamplesWritten};
pub(crate) use series_counts::SeriesCounts;

use crate::Cluster;
use crate::call::{RETRY_TIMEOUT, is_transient};
use crate::erasure::ErasedRows;
use crate::router::{MAX_CONCURRENT_WRITES, OVERLOAD_RETRY_TIMEOUT};
use common::backoff::Backoff;
use common::ids::TabletId;
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::rpc::tablet::{Target, WriteSamplesRequest, WriteSamplesResponse};
use series_model::SampleBatch;
use std::time::Duration;

/// How long a write waits for the series counts of other tablets. It then uses the last known ones.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// What became of the samples that were sent to one tablet, by their positions in the batch.
#[derive(Default)]
struct Delivery {
    refused: Vec<(Refusal, u32)>,
    /// The samples that may not have been written, and why.
    failed: Option<(Vec<u32>, Error)>,
}

impl Cluster {
    /// Writes samples to a metrics table. Every sample that is not refused is durable and visible.
    /// Of samples with equal series and time, the last one wins. Tablet moves are waited out for about ten seconds.
    ///
    /// # Errors
    /// `InvalidArgument` for another kind of table, `NotFound` if the table is gone, `ResourceExhausted` or `Unavailable`.
    /// Some samples may have been written then, and the batch can be sent again.
    pub async fn write_samples(&self, table: &Table, batch: &SampleBatch) -> Result<SamplesWritten> {
        let settings =
            table.spec.metrics.as_ref().ok_or_else(|| Error::invalid(format!("table '{}' is not a metrics table", table.name)))?;
        let (mut backoff, mut busy) = (Backoff::with_timeout(RETRY_TIMEOUT), Backoff::with_timeout(OVERLOAD_RETRY_TIMEOUT));
        let (mut pending, mut refused): (Vec<u32>, _) = ((0..batch.len() as u32).collect(), Vec::new());
        loop {
            self.refresh_series_counts(table).await?;
            let checked = self.catalog();
            if let Some(erased) = ErasedRows::of(&checked, table.id) {
                refused.extend(refusals::take_erased(erased, batch, &mut pending));
            }
            let mut error = None;
            for delivery in self.deliver_all(table, batch, std::mem::take(&mut pending), settings.series_limit(), checked.version).await? {
                refused.extend(delivery.refused);
                let Some((samples, e)) = delivery.failed else { continue };
                if !is_transient(&e) && e.kind != ErrorKind::DeadlineExceeded {
                    return Err(e);
                }
                pending.extend(samples);
                error = Some(e);
            }
            let Some(error) = error else { return Ok(SamplesWritten::new(table, batch, refused)) };
            let is_overload = error.kind == ErrorKind::ResourceExhausted;
            if !self.wait(if is_overload { &mut busy } else { &mut backoff }, &error).await {
                return Err(if is_overload { error } else { Error::unavailable(error.message) });
            }
            pending.sort_unstable();
        }
    }

    async fn deliver_all(
        &self,
        table: &Table,
        batch: &SampleBatch,
        samples: Vec<u32>,
        series_limit: u64,
        checked: u64,
    ) -> Result<Vec<Delivery>> {
        // Near the limit, each tablet must know how many series the one before it has added.
        let may_reach_limit = self.series_counts.total(table.id, None) + samples.len() as u64 > series_limit;
        let concurrency = if may_reach_limit { 1 } else { MAX_CONCURRENT_WRITES };
        let routed = pieces::by_tablet(batch, samples, self.view().tablets(table)?)?;
        let deliveries = stream::iter(routed).map(|(tablet, samples)| self.deliver(table, tablet, batch, samples, checked));
        Ok(deliveries.buffer_unordered(concurrency).collect().await)
    }

    /// Sends the pieces of one tablet in order, up to the first failure.
    async fn deliver(&self, table: &Table, tablet: TabletId, batch: &SampleBatch, samples: Vec<u32>, checked: u64) -> Delivery {
        let (mut delivery, mut unsent) = (Delivery::default(), samples.as_slice());
        while !unsent.is_empty() {
            let (piece, rest) = unsent.split_at(pieces::first_length(batch, unsent));
            let encoded = if piece.len() == batch.len() { batch.encode() } else { batch.take(piece).encode() };
            let response = match self.send_samples(table, tablet, encoded, checked).await {
                Ok(response) => response,
                Err(e) => return Delivery { failed: Some((unsent.to_vec(), e)), ..delivery },
            };
            for (reason, positions) in [(Refusal::TooOld, response.too_old), (Refusal::SeriesLimit, response.over_limit)] {
                delivery.refused.extend(positions.iter().filter_map(|at| Some((reason, *piece.get(*at as usize)?))));
            }
            unsent = rest;
        }
        delivery
    }

    async fn send_samples(&self, table: &Table, tablet: TabletId, encoded: Vec<u8>, checked_version: u64) -> Result<WriteSamplesResponse> {
        let series_elsewhere = self.series_counts.total(table.id, Some(tablet));
        let request =
            WriteSamplesRequest { target: Some(Target::new(table.id, tablet)), batch: encoded.into(), series_elsewhere, checked_version };
        let (mut client, route) = self.client(table.id, tablet)?;
        let response = self.answered(route, client.write_samples(request)).await?.into_inner();
        self.series_counts.set(table.id, tablet, response.active_series, self.clock.monotonic());
        Ok(response)
    }

    /// The series of a metrics table that count towards its limit.
    ///
    /// # Errors
    /// `Unavailable` if a tablet does not answer for about ten seconds.
    pub async fn active_series(&self, table: &Table) -> Result<u64> {
        let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
        loop {
            self.refresh_series_counts(table).await?;
            let tablets: Vec<TabletId> = self.view().tablets(table)?.iter().map(|tablet| tablet.id).collect();
            let responses = stream::iter(tablets).map(|tablet| self.send_samples(table, tablet, SampleBatch::default().encode(), 0));
            let error = match responses.buffer_unordered(MAX_CONCURRENT_WRITES).try_collect::<Vec<_>>().await {
                Ok(responses) => return Ok(responses.iter().map(|response| response.active_series).sum()),
                Err(error) => error,
            };
            if !is_transient(&error) || !self.wait(&mut backoff, &error).await {
                return Err(error);
            }
        }
    }

    /// Asks the tablets whose series counts are stale. One that does not answer keeps its last count.
    pub(crate) async fn refresh_series_counts(&self, table: &Table) -> Result<()> {
        let stale = self.series_counts.claim_stale(table.id, self.view().tablets(table)?, self.clock.monotonic());
        if !stale.is_empty() {
            let ask = |tablet| async move { _ = self.send_samples(table, tablet, SampleBatch::default().encode(), 0).await };
            let _ = tokio::time::timeout(COUNT_TIMEOUT, stream::iter(stale).for_each_concurrent(MAX_CONCURRENT_WRITES, ask)).await;
        }
        Ok(())
    }
}
