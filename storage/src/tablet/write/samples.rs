//! Sample writes: a batch of a metrics table gets one seq, and goes into the WAL as its sender encoded it.

use super::commit_apply::{Acknowledge, Numbered};
use crate::format::LogBody;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::request_dedup::single;
use crate::tablet::{RequestId, Tablet};
use crate::wal::EncodedRecords;
use bytes::Bytes;
use common::ids::Seq;
use common::{Error, Result};
use series_model::{KeyBounds, SampleBatch};

/// The samples of a batch that were refused, by position. All others are durable and visible.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SamplesOutcome {
    /// Samples that are older than the table's retention, or in sealed hours.
    pub too_old: Vec<u32>,
    /// Samples of new series that exceed the table's series limit.
    pub over_limit: Vec<u32>,
    /// The tablet's active series after the write.
    pub active_series: u64,
}

impl SamplesOutcome {
    fn accepts(&self, position: u32) -> bool {
        self.too_old.binary_search(&position).is_err() && self.over_limit.binary_search(&position).is_err()
    }
}

impl Tablet {
    /// Writes samples atomically. `encoded` must be the encoding of `batch`, and `series_elsewhere` is the number of active series in
    /// the table's other tablets. Of samples with equal series and time, the last one wins.
    ///
    /// # Errors
    /// `FailedPrecondition` unless this is a metrics table, `NotMine` if a sample is outside the tablet, and as for [`Self::write`].
    pub async fn write_samples(&self, mut batch: SampleBatch, mut encoded: Bytes, series_elsewhere: u64) -> Result<SamplesOutcome> {
        let inner = &self.inner;
        inner.check_open()?;
        if !batch.is_within(&KeyBounds::new(&inner.range.start, inner.range.end.as_deref())) {
            return Err(Error::not_mine(format!("a sample lies outside tablet {}: refresh the tablet map", inner.id)));
        }
        inner.lock_active_series()?.elsewhere = series_elsewhere;
        inner.recount_series_if_needed(batch.len()).await?;
        if batch.is_empty() {
            return inner.admit_samples(&[], &[]);
        }
        let (reserved, weight) = inner.reserve(encoded.len() + batch.memory_bytes()).await?;
        // Nothing waits from here to the seq, so the check uses the current retention.
        let outcome = inner.admit_samples(&batch.series_hashes(), batch.times())?;
        if !outcome.too_old.is_empty() || !outcome.over_limit.is_empty() {
            let history = inner.history_times();
            let is_history = |at: usize| history.contains(&batch.times()[at]) && outcome.too_old.binary_search(&(at as u32)).is_ok();
            batch = batch.filter(|position| outcome.accepts(position as u32) || is_history(position));
            encoded = batch.encode().into();
        }
        let count = batch.len() as u64;
        if count > 0 {
            let numbered = inner.number_samples(batch, encoded, weight)?;
            reserved.keep();
            Acknowledge::new(inner, numbered).done().await?;
            inner.shared.metrics.samples_written.add(count);
        }
        Ok(outcome)
    }

    /// Waits until the writes that are on their way through the WAL are visible.
    ///
    /// # Errors
    /// `NotMine`, `Fenced`, or `Unavailable` if the WAL fails.
    pub async fn wait_for_pending_writes(&self) -> Result<()> {
        let last = Seq(self.inner.numbering.lock().next.0 - 1);
        self.inner.wait_visible(last).await
    }
}

impl Inner {
    /// The expired times that roll-ups still keep. Their samples are stored, invisibly, for the gateway that merges them into roll-ups.
    fn history_times(&self) -> std::ops::Range<i64> {
        let table = self.table();
        table.rollup_boundary().map_or(0..0, |_| table.accepts_samples_from(self.shared.removal_time()).0..table.expired_before().0)
    }

    /// Checks samples against the retention and the series limit, and marks the series of the accepted ones as active.
    pub(super) fn admit_samples(&self, series_hashes: &[u64], times: &[i64]) -> Result<SamplesOutcome> {
        let table = self.table();
        let (oldest, limit) = (table.accepts_samples_from(self.shared.removal_time()), self.series_limit());
        let (mut outcome, mut active) = (SamplesOutcome::default(), self.lock_active_series()?);
        for (position, (hash, time)) in (0..).zip(series_hashes.iter().zip(times)) {
            if *time < oldest.0 {
                outcome.too_old.push(position);
            } else if !active.admit(*hash, limit) {
                outcome.over_limit.push(position);
            } else if *time < table.sealed_before().0 {
                outcome.too_old.push(position);
            }
        }
        outcome.active_series = active.count(self.shared.config.clock.monotonic());
        Ok(outcome)
    }

    fn number_samples(&self, batch: SampleBatch, encoded: Bytes, weight: usize) -> Result<Numbered> {
        let mut numbering = self.begin_numbering()?;
        let (timestamp, seq, count) = (self.timestamp(&mut numbering), numbering.next, batch.len() as u32);
        let record = EncodedRecords::one(&self.record(seq, seq, LogBody::Samples { timestamp, count, batch: encoded }))?;
        numbering.next = seq.next();
        let (ticket, durable) = self.submit(&mut numbering, record, Effect::Samples(seq, Box::new(batch)), weight);
        let mut remembered = single(RequestId::default(), seq, timestamp);
        remembered.rows = count;
        Ok(Numbered { ticket, durable, answer: None, remembered, bytes: weight })
    }
}
