//! First half of the commit path: validates rows, assigns seqs and appends to the WAL.
//!
//! The second half, `commit_apply`, is shared by all kinds of WAL record.

use super::append_only::CheckedRows;
use super::commit_apply::{Acknowledge, Numbered, Step};
use crate::format::{DedupEntry, LogBody, Outcome, RowsBuilder};
use crate::memtable;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use crate::tablet::state::request_dedup::{Results, answered, results};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::state::validate::check_row;
use crate::tablet::{RequestId, Tablet};
use crate::wal::EncodedRecords;
use common::envelope::AsJson;
use common::ids::Seq;
use common::row::RowMutation;
use common::row::packed::PackedRows;
use common::time::Micros;
use common::transaction::TransactionId;
use common::{Error, Result, limits};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A request after validation.
struct Batch {
    rows: RowsBuilder,
    /// Rows that were refused, by position among all.
    refused: Vec<(u32, AsJson<Error>)>,
    /// Bytes of the accepted mutations.
    bytes: usize,
}

impl Inner {
    pub(crate) async fn write(self: &Arc<Self>, mut rows: Vec<RowMutation>, request: Option<RequestId>) -> Result<Results> {
        self.check_open()?;
        self.check_kind(false)?;
        if let Some(answer) = self.repeated(request) {
            return results(&*answered(answer).await?);
        }
        let prefetched = self.prefetch(&rows).await?;
        let unlocked = self.pass_locks(&|locks| rows.iter().any(|row| locks.covers(&row.key))).await?;
        let CheckedRows { mut refused, reserved, alone } =
            if self.is_metrics() { self.check_sample_rows(&rows).await? } else { self.hold(&rows, &prefetched).await? };
        let existence = self.constrain(&mut rows, &mut refused, prefetched).await?;
        let batch = self.validate(&rows, refused)?;
        if batch.rows.is_empty() {
            // What they were held against may still be on its way to the log.
            if let Some(seen) = alone.map(|_| Seq(self.numbering.lock().next.0 - 1)) {
                self.wait_visible(seen).await?;
            }
            return Ok(batch.refused.into_iter().map(|(_, AsJson(e))| Err(e)).collect());
        }
        let (reserved, weight) = match reserved {
            Some(reserved) => reserved,
            None => self.reserve(batch.rows.weight()).await?,
        };
        let step = self.number(batch, request, weight)?;
        drop((alone, existence, unlocked));
        // The WAL is being written now, so freeing the rows adds no latency.
        drop(rows);
        self.conclude(step, reserved).await
    }

    /// Writes rows that have passed all checks, to a table that is not append-only.
    pub(crate) async fn write_valid(self: &Arc<Self>, packed: &PackedRows, request: Option<RequestId>) -> Result<Results> {
        self.check_open()?;
        self.check_kind(false)?;
        if let Some(answer) = self.repeated(request) {
            return results(&*answered(answer).await?);
        }
        let rows = RowsBuilder::of_packed(packed, &self.shapes);
        let (reserved, weight) = self.reserve(rows.weight()).await?;
        let unlocked = self.pass_locks(&|locks| packed.iter().any(|row| locks.covers(row.head.key))).await?;
        let step = self.number(Batch { rows, refused: Vec::new(), bytes: packed.weight() }, request, weight)?;
        drop(unlocked);
        self.conclude(step, reserved).await
    }

    /// Writes the rows of a transaction, which has locked and checked them. The locks of `unlocked` end once the rows have their seqs.
    pub(super) async fn write_locked(
        self: &Arc<Self>,
        rows: &[RowMutation],
        unlocked: Option<TransactionId>,
        request: RequestId,
    ) -> Result<()> {
        let bytes = rows.iter().map(RowMutation::weight).sum();
        let mut batch = Batch { rows: RowsBuilder::for_rows(rows, &self.shapes), refused: Vec::new(), bytes };
        rows.iter().for_each(|row| batch.rows.push_borrowed(row));
        let (reserved, weight) = self.reserve(batch.rows.weight()).await?;
        let step = self.number(batch, Some(request), weight)?;
        unlocked.into_iter().for_each(|id| self.unlock(id));
        self.conclude(step, reserved).await.map(drop)
    }

    /// Waits for the result of a write that has its seqs.
    async fn conclude(self: &Arc<Self>, step: Step, reserved: MemoryReservation<'_>) -> Result<Results> {
        match step {
            Step::New(numbered) => {
                reserved.keep();
                let acknowledge = Acknowledge::new(self, numbered);
                // The previous batch is indexed while the WAL is being written.
                self.state().active.index();
                results(&*acknowledge.done().await?)
            }
            Step::Repeated(answer) => {
                drop(reserved);
                results(&*answered(answer).await?)
            }
        }
    }

    /// `held`: rows that are refused as they are, by position.
    fn validate(&self, rows: &[RowMutation], mut held: BTreeMap<usize, Error>) -> Result<Batch> {
        let mutations: usize = rows.iter().map(|r| r.mutations.len()).sum();
        if mutations > limits::MAX_MUTATIONS_PER_REQUEST {
            let most = limits::MAX_MUTATIONS_PER_REQUEST;
            return Err(Error::invalid(format!("a request with {mutations} changes; at most {most} are allowed")));
        }
        let table = self.table();
        let mut batch = Batch { rows: RowsBuilder::for_rows(rows, &self.shapes), refused: Vec::new(), bytes: 0 };
        for (i, row) in rows.iter().enumerate() {
            match check_row(row, &self.range, &table).and_then(|()| held.remove(&i).map_or(Ok(()), Err)) {
                Ok(()) => {
                    batch.bytes += row.weight();
                    batch.rows.push_borrowed(row);
                }
                Err(e) => batch.refused.push((i as u32, AsJson(e))),
            }
        }
        Ok(batch)
    }

    /// Room in memory for so many bytes, once there is some.
    pub(crate) async fn reserve(&self, weight: usize) -> Result<(MemoryReservation<'_>, usize)> {
        self.admit(weight).await?;
        Ok((MemoryReservation::new(self.memory(), weight), weight))
    }

    pub(crate) async fn admit(&self, weight: usize) -> Result<()> {
        self.shared.log.ready().inspect_err(|_| self.shared.metrics.writes_refused.add(1))?;
        let memory = self.memory();
        if memory.used() >= memory.limit() / 2 {
            self.shared.wake.notify_one();
        }
        self.apply_write_stall().await?;
        if let Some(pause) = memory.throttle_delay() {
            self.shared.metrics.writes_delayed.add(1);
            tokio::time::sleep(pause).await;
        }
        memory.admit(weight, self.shared.config.write_stall_timeout).await.inspect_err(|_| self.shared.metrics.writes_refused.add(1))
    }

    fn number(&self, batch: Batch, request: Option<RequestId>, weight: usize) -> Result<Step> {
        let clock = &self.shared.config.clock;
        let mut numbering = self.begin_numbering()?;
        if let Some(answer) = request.and_then(|id| numbering.requests.find(&id)) {
            return Ok(Step::Repeated(answer));
        }
        let timestamp = numbering.timestamp(clock.now());
        let first = numbering.next;
        let count = batch.rows.len() as u64;
        let rows = batch.rows.finish(timestamp);
        rows.hand_on(&self.shapes);
        let total = (count + batch.refused.len() as u64) as u32;
        let (refused, outcome) = (batch.refused.clone(), Outcome::Written);
        let remembered = DedupEntry { request: request.unwrap_or_default(), first, rows: total, timestamp, refused, outcome };
        let body = LogBody::Write { request, timestamp, refused: batch.refused, rows };
        let record = self.record(first, Seq(first.0 + count - 1), body);
        let encoded = EncodedRecords::one(&record)?;
        let LogBody::Write { rows, .. } = record.body else { return Err(Error::internal("the WAL record of a write has another kind")) };
        numbering.next = Seq(first.0 + count);
        let effect = Effect::Write(memtable::Batch::rising(first, timestamp, rows));
        let (ticket, durable) = self.submit(&mut numbering, encoded, effect, weight);
        let answer = request.map(|id| numbering.requests.begin(id, clock.monotonic()));
        Ok(Step::New(Numbered { ticket, durable, answer, remembered, bytes: batch.bytes }))
    }

    /// The timestamp given to what begins now.
    pub(crate) fn timestamp(&self, numbering: &mut Sequencer) -> Micros {
        numbering.timestamp(self.shared.config.clock.now())
    }
}

impl Tablet {
    /// The timestamp that writes get, if a clock that was fast has left it over a minute ahead. A heartbeat may call it: it does not block.
    #[must_use]
    pub fn future_timestamp(&self) -> Option<Micros> {
        let highest = self.inner.numbering.try_lock()?.highest;
        (highest > self.inner.shared.config.clock.now().after(Duration::from_secs(60))).then_some(highest)
    }
}
