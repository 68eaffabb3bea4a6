//! Range deletes: writes one range tombstone to the WAL, regardless of the number of rows that it covers.

use super::commit_apply::{Acknowledge, Numbered, Step};
use crate::format::LogBody;
use crate::range_delete::RangeDelete;
use crate::tablet::RequestId;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::memory_reservation::MemoryReservation;
use crate::tablet::state::request_dedup::{answered, result, single};
use crate::wal::EncodedRecords;
use common::key::KeyRange;
use common::row::Committed;
use common::{Error, Result, limits};
use std::sync::Arc;

impl Inner {
    pub(crate) async fn delete_range(self: &Arc<Self>, range: KeyRange, request: Option<RequestId>, erasure: bool) -> Result<Committed> {
        self.check_open()?;
        self.check_kind(false)?;
        if let Some(answer) = self.repeated(request) {
            return result(&*answered(answer).await?);
        }
        self.check_range(&range, erasure)?;
        let weight = RangeDelete::weight(&range);
        self.admit(weight).await?;
        let reserved = MemoryReservation::new(self.memory(), weight);
        let unlocked = self.pass_locks(&|locks| locks.may_meet(&range)).await?;
        let existence = self.share_existence().await;
        let step = self.number_range(range, request, weight)?;
        drop((existence, unlocked));
        match step {
            Step::New(numbered) => {
                reserved.keep();
                result(&*Acknowledge::new(self, numbered).done().await?)
            }
            Step::Repeated(answer) => result(&*answered(answer).await?),
        }
    }

    fn check_range(&self, range: &KeyRange, erasure: bool) -> Result<()> {
        let table = self.table();
        if table.spec.append_only && !erasure {
            return Err(Error::refused(format!("table '{}' is append-only: it takes no deletes", table.name)));
        }
        if !erasure {
            table.check_writable()?;
        }
        if range.is_empty() {
            return Err(Error::invalid(format!("a delete of an empty row range: {range:?}")));
        }
        let longest = range.start.len().max(range.end.as_ref().map_or(0, |end| end.len()));
        // The end of a single row's range is its key and a zero.
        if longest > limits::MAX_KEY_BYTES + 1 {
            return Err(Error::invalid(format!(
                "a row range with a key of {longest} bytes; at most {} are allowed",
                limits::MAX_KEY_BYTES
            )));
        }
        if !self.range.covers(range) {
            return Err(Error::not_mine(format!("row range {range:?} does not lie in the tablet: refresh the tablet map")));
        }
        Ok(())
    }

    fn number_range(&self, range: KeyRange, request: Option<RequestId>, weight: usize) -> Result<Step> {
        let clock = &self.shared.config.clock;
        let mut numbering = self.begin_numbering()?;
        if let Some(answer) = request.and_then(|id| numbering.requests.find(&id)) {
            return Ok(Step::Repeated(answer));
        }
        let timestamp = numbering.timestamp(clock.now());
        let seq = numbering.next;
        let record = self.record(seq, seq, LogBody::DeleteRange { request, timestamp, range: range.clone() });
        let encoded = EncodedRecords::one(&record)?;
        numbering.next = seq.next();
        let (ticket, durable) = self.submit(&mut numbering, encoded, Effect::DeleteRange(RangeDelete { range, seq }), weight);
        let answer = request.map(|id| numbering.requests.begin(id, clock.monotonic()));
        let remembered = single(request.unwrap_or_default(), seq, timestamp);
        Ok(Step::New(Numbered { ticket, durable, answer, remembered, bytes: weight }))
    }
}
