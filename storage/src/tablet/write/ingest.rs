//! Bulk ingest: writes rows directly to SSTables, bypassing the WAL and the memtable, and makes them visible atomically.
//!
//! Other writes continue meanwhile, so the SSTables are written with the placeholder seq [`UNNUMBERED`](crate::sstable::UNNUMBERED).
//! One WAL record then references them and takes the next seq, like a single-row write. The record goes through the normal commit path,
//! which gives an ingest the guarantees of any write:
//!
//! - Earlier writes are ordered below it, and later writes above it.
//! - No reader sees a later seq without it.
//! - A retry is deduplicated.
//! - An ingest by a fenced owner has no effect.
//!
//! Applying the record freezes the memtable, so each memtable is entirely below or entirely above the ingest. The next flush adds the
//! SSTables to the manifest, in the same version as the data below them. Until then the WAL is retained, and recovery adds them from there.
//! No seq is reserved before that record, and no seq is ever inserted below a visible one.

#[cfg(test)]
mod stepwise;

use super::commit_apply::{Acknowledge, Numbered, Step};
use super::external_sstables::ExternalSstables;
use crate::format::{LogBody, SstableRef};
use crate::memtable::Memtable;
use crate::tablet::RequestId;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{Frozen, Ingested, SstHandle};
use crate::tablet::state::request_dedup::{answered, result, single};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::state::sstable_handle::{FreshSstables, Sst};
use crate::wal::EncodedRecords;
use common::ids::Seq;
use common::row::Committed;
use common::time::Micros;
use common::{Error, Result};
use std::sync::Arc;

impl Inner {
    /// Attaches SSTables with one WAL record, if `is_valid` holds under the lock that gives them their seq. Otherwise they are deleted.
    pub(super) async fn land_if(
        self: &Arc<Self>,
        made: ExternalSstables,
        timestamp: Micros,
        request: Option<RequestId>,
        is_valid: impl FnOnce(&Sequencer) -> bool,
    ) -> Result<Option<Committed>> {
        fail::fail_point!("ingest-built", |_| Err(Error::unavailable("failpoint: ingest-built")));
        self.shared.log.ready()?;
        let Some(step) = self.number_ingest(&made, timestamp, request, is_valid)? else { return Ok(None) };
        let landed = match step {
            Step::New(numbered) => result(&*Acknowledge::new(self, numbered).done().await?),
            Step::Repeated(answer) => {
                drop(made);
                result(&*answered(answer).await?)
            }
        };
        fail::fail_point!("ingest-landed");
        landed.map(Some)
    }

    fn number_ingest(
        &self,
        made: &ExternalSstables,
        timestamp: Micros,
        request: Option<RequestId>,
        is_valid: impl FnOnce(&Sequencer) -> bool,
    ) -> Result<Option<Step>> {
        let mut numbering = self.begin_numbering()?;
        if let Some(answer) = request.and_then(|id| numbering.requests.find(&id)) {
            return Ok(Some(Step::Repeated(answer)));
        }
        if !is_valid(&numbering) {
            return Ok(None);
        }
        let seq = numbering.next;
        let files: Vec<_> = made.files.iter().cloned().map(|f| f.numbered(seq)).collect();
        let record = self.record(seq, seq, LogBody::Ingest { request, timestamp, sstables: files.clone() });
        let mut encoded = EncodedRecords::default();
        for record in self.time_record(&mut numbering).into_iter().chain([record]) {
            encoded.push(&record)?;
        }
        made.hand_over();
        numbering.next = seq.next();
        let (ticket, durable) = self.submit(&mut numbering, encoded, Effect::Ingest { seq, files }, 0);
        let answer = request.map(|id| numbering.requests.begin(id, self.shared.config.clock.monotonic()));
        let remembered = single(request.unwrap_or_default(), seq, timestamp);
        Ok(Some(Step::New(Numbered { ticket, durable, answer, remembered, bytes: 0 })))
    }

    /// Lets reads see what was ingested. Under the queue's lock, so that nothing is inserted meanwhile.
    pub(crate) fn show(&self, seq: Seq, files: Vec<SstableRef>, warmth: &FreshSstables, log_from: u64) {
        self.attach(seq, files, warmth, log_from);
        self.visible.set(seq);
    }

    /// [`Self::show`], apart from making the seq visible.
    pub(super) fn attach(&self, seq: Seq, files: Vec<SstableRef>, warmth: &FreshSstables, log_from: u64) {
        let fresh = |file: &SstableRef| warmth.get(&file.name).map(|fresh| fresh.numbered(seq));
        let new: Vec<_> = files.iter().map(|f| SstHandle(Sst::open_fresh(&self.shared, f.clone(), fresh(f).as_ref()))).collect();
        self.shared.metrics.sstables_ingested.add(new.len() as u64);
        let ingested = Some(Ingested { files: files.into(), log_from });
        self.change_state(|state| {
            state.generation += 2;
            let table = std::mem::replace(&mut state.active, Memtable::new());
            state.frozen.push(Frozen { table, upto: seq, ingested });
            state.sstables.extend(new);
        });
        // To be flushed soon, for what compaction may not touch.
        self.shared.wake.notify_one();
    }
}
