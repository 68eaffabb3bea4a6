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

use super::commit_apply::{Acknowledge, Numbered, Step};
use super::external_sstables::{Builder, ExternalSstables};
use crate::format::{LogBody, SstableRef};
use crate::memtable::{Batch, Memtable};
use crate::tablet::RequestId;
use crate::tablet::state::commit_queue::Effect;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{Frozen, Ingested, SstHandle};
use crate::tablet::state::request_dedup::{PendingResult, answered, result, single};
use crate::tablet::state::sequencer::Sequencer;
use crate::tablet::state::sstable_handle::{FreshSstables, Sst};
use crate::tablet::state::validate::check_rising;
use crate::wal::EncodedRecords;
use bytes::Bytes;
use common::ids::Seq;
use common::row::{Committed, RowMutation};
use common::time::Micros;
use common::{Error, Result};
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot};

/// Maximum batches of rows that are queued for the writer.
const MAX_QUEUED_BATCHES: usize = 2;

/// Rows on their way into a tablet, see [`Tablet::ingest`](crate::tablet::Tablet::ingest). Without [`Self::commit`] nothing of it stays.
#[derive(Debug)]
pub struct Ingest {
    inner: Arc<Inner>,
    request: Option<RequestId>,
    /// The answer to an earlier one of this request.
    repeated: Option<PendingResult>,
    timestamp: Micros,
    last: Option<Bytes>,
    work: mpsc::Sender<WriterCommand>,
    failed: Arc<OnceLock<Error>>,
}

/// A command for the writer.
enum WriterCommand {
    Rows(Batch),
    Finish(oneshot::Sender<ExternalSstables>),
}

impl Ingest {
    pub(crate) async fn begin(inner: &Arc<Inner>, request: Option<RequestId>) -> Result<Self> {
        inner.check_open()?;
        inner.check_kind(false)?;
        inner.check_not_metrics("SSTable ingests")?;
        inner.shared.log.ready()?;
        let table = inner.table();
        if table.spec.checks_writes() {
            return Err(Error::refused(format!("table '{}' has constraints or is read-only: use ordinary writes", table.name)));
        }
        if table.spec.append_only {
            let name = &table.name;
            return Err(Error::refused(format!(
                "table '{name}' is append-only: use ordinary writes, which check each row against the existing rows"
            )));
        }
        let repeated = inner.repeated(request);
        if repeated.is_none() {
            inner.apply_write_stall().await?;
        }
        let timestamp = inner.timestamp(&mut inner.numbering.lock());
        let (work, todo) = mpsc::channel(MAX_QUEUED_BATCHES);
        let failed = Arc::default();
        // What is loaded in bulk is not what is read next: it displaces nothing in the caches.
        inner.shared.pool.spawn(build(Builder::new(inner, None), todo, Arc::clone(&failed)));
        Ok(Self { inner: inner.clone(), request, repeated, timestamp, last: None, work, failed })
    }

    /// The timestamp of cells that come without one: as high as every one that the tablet has given before this began. Cells of
    /// writes that came meanwhile may have higher ones, and then lie before these where the newest are asked for.
    #[must_use]
    pub fn timestamp(&self) -> Micros {
        self.timestamp
    }

    /// Adds rows, each with a key above the one before; waits while the store takes them slower than they come.
    ///
    /// # Errors
    /// `InvalidArgument` for a row out of order, one that comes twice and one that a write would be refused for, `NotMine` for
    /// one outside the tablet, `FailedPrecondition` for what an append-only table does not take: nothing of this call is
    /// added, the ingest can go on. `Unavailable`, and `NotMine` and `Fenced` once the tablet has ended here: it has failed.
    pub async fn add(&mut self, rows: Vec<RowMutation>) -> Result<()> {
        if let Some(e) = self.failed.get() {
            return Err(e.clone());
        }
        check_rising(self.last.as_deref(), &rows, &self.inner.range, &self.inner.table())?;
        let last = rows.last().map(|row| row.key.clone());
        if last.is_none() || self.repeated.is_some() {
            return Ok(());
        }
        let batch = self.inner.unnumbered(rows, self.timestamp);
        self.work.send(WriterCommand::Rows(batch)).await.map_err(|_| self.failure())?;
        self.last = last;
        Ok(())
    }

    fn failure(&self) -> Error {
        self.failed.get().cloned().unwrap_or_else(|| Error::unavailable("the engine is shutting down"))
    }

    /// Makes all rows durable and visible, at one seq.
    ///
    /// # Errors
    /// `InvalidArgument` without rows, `Unavailable` when the log fails: outcome unknown; as for [`Self::add`], and as for
    /// [`Tablet::write`](crate::tablet::Tablet::write): nothing is visible then, and its objects are deleted.
    pub async fn commit(self) -> Result<Committed> {
        if let Some(answer) = self.repeated {
            return result(&*answered(answer).await?);
        }
        if self.last.is_none() {
            return Err(Error::invalid("an ingest without rows"));
        }
        let (answer, made) = oneshot::channel();
        self.work.send(WriterCommand::Finish(answer)).await.map_err(|_| self.failure())?;
        let made = made.await.map_err(|_| self.failure())?;
        let _unlocked = self.inner.pass_locks(&|locks| locks.may_meet(&self.inner.range)).await?;
        let landed = self.inner.land_if(made, self.timestamp, self.request, |_| true).await?;
        landed.ok_or_else(|| Error::internal("an unconditional ingest was declined"))
    }
}

/// Writes until it is finished, given up or has failed: then it says why before it lets go of who waits.
async fn build(mut builder: Builder, mut todo: mpsc::Receiver<WriterCommand>, failed: Arc<OnceLock<Error>>) {
    while let Some(next) = todo.recv().await {
        match next {
            WriterCommand::Rows(batch) => {
                if let Err(e) = builder.add(batch).await {
                    let _ = failed.set(e);
                    break;
                }
            }
            WriterCommand::Finish(answer) => {
                match builder.finish().await {
                    // If nobody waits, what comes back is buried.
                    Ok(made) => drop(answer.send(made)),
                    Err(e) => drop(failed.set(e)),
                }
                return;
            }
        }
    }
    builder.abort().await;
}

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
