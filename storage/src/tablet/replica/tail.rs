//! Tablet tails, for continuous backup: the list of SSTables, and the unflushed writes after a seq.
//!
//! The owner cuts tails from its read view, without I/O. A restore replays consecutive tails, and flushes the result.

use super::feed::ReplicaFeed;
use super::messages::Change;
use super::tail_samples::SampleWrite;
use crate::EngineConfig;
use crate::compaction::{self, AGE_SLACK, Names, Target};
use crate::format::{Manifest, NO_SEGMENT, SstableName};
use crate::memtable::Memtable;
use crate::slice::Slicer;
use crate::sstable::Layout;
use crate::tablet::Tablet;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::State;
use crate::tablet::state::sstable_handle::reference;
use boxed::boxed;
use bytes::Bytes;
use common::envelope::{self, Magic};
use common::ids::Seq;
use common::schema::Table;
use common::store::SharedStore;
use common::time::{Micros, SystemClock};
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const MAGIC: Magic = *b"STTL";
const FORMAT: u16 = 1;
/// The most bytes of writes in a tail. A tablet with more is flushed instead.
const MAX_BYTES: usize = 32 << 20;
/// The SSTables of a replay are numbered this far above the owner's, whose later SSTables the repository may have too.
const NUMBER_GAP: u64 = 1 << 32;

/// A tablet's state, without the writes that earlier tails have.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tail {
    manifest: Bytes,
    /// It has the unflushed writes above this seq.
    after: Seq,
    /// Oldest first.
    memtables: Vec<MemtableTail>,
}

#[derive(Debug, Serialize, Deserialize)]
struct MemtableTail {
    /// The memtable's first seq, which identifies it.
    first: Seq,
    changes: Vec<Change>,
    samples: Vec<SampleWrite>,
}

impl Tail {
    /// Reads the result of [`ReplicaFeed::tail`].
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        envelope::decode(MAGIC, FORMAT, bytes)
    }

    /// The manifest that a flush would write, without the SSTables of that flush. Its `flushed` is the visible seq.
    pub fn manifest(&self) -> Result<Manifest> {
        Manifest::decode(&self.manifest)
    }

    /// The first seq in a memtable, or `Seq::MAX`. A replay needs no tail that ends before it.
    #[must_use]
    pub fn first_unflushed(&self) -> Seq {
        self.memtables.first().map_or(Seq::MAX, |memtable| memtable.first)
    }
}

impl ReplicaFeed {
    /// The encoded tail of `owner` after a seq. The feed holds its SSTables until the next call.
    ///
    /// # Errors
    /// `NotMine` if the tablet has ended; those of a flush.
    pub async fn tail(self: Arc<Self>, owner: &Tablet, after: Seq) -> Result<Bytes> {
        let inner = owner.inner.clone();
        let work = async move {
            if let Some(tail) = self.try_tail(&inner, after).await? {
                return Ok(tail);
            }
            Box::pin(inner.flush()).await?;
            let tail = self.try_tail(&inner, after).await?;
            tail.ok_or_else(|| Error::unavailable(format!("tablet {} is written faster than it can be archived", inner.id)))
        };
        // A flush must not end with its caller.
        tokio::spawn(work).await.map_err(|e| Error::unavailable(format!("cannot read tablet {}: {e}", owner.id())))?
    }

    /// `None` if it would exceed [`MAX_BYTES`].
    async fn try_tail(&self, inner: &Inner, after: Seq) -> Result<Option<Bytes>> {
        let (manifest, state) = current(inner);
        inner.check_serving()?;
        self.held.lock().clone_from(&state.sstables);
        let encode = async move {
            let Some(memtables) = writes_between(&state, after, manifest.flushed) else { return Ok(None) };
            envelope::encode(MAGIC, FORMAT, &Tail { manifest: manifest.encode()?.into(), after, memtables })
                .map(|bytes| Some(Bytes::from(bytes)))
        };
        inner.shared.load_pool.run(encode).await
    }
}

/// The stored manifest is not used, because its lock is held for as long as the object store hangs.
fn current(inner: &Inner) -> (Manifest, Arc<State>) {
    let (visible, state, applied_runs) = {
        let queue = inner.queue.lock();
        (inner.visible(), inner.state(), queue.staged.applied_up_to(inner.visible()))
    };
    let highest_timestamp = inner.numbering.lock().highest;
    let manifest = Manifest {
        table: state.known.table.id,
        tablet: inner.id,
        range: inner.range.clone(),
        epoch: inner.epoch,
        owner: inner.shared.log.name(),
        log: inner.shared.log.name(),
        log_epoch: inner.epoch,
        log_from: NO_SEGMENT,
        requests_from: Vec::new(),
        flushed: visible,
        floor: state.readable.floor(),
        points: state.readable.kept().to_vec(),
        highest_timestamp,
        schema_version: state.known.table.schema_version,
        applied: if inner.check_kind(true).is_ok() { visible } else { Seq::ZERO },
        applied_runs,
        staged: Vec::new(),
        next_sstable: inner.next_sstable.load(Ordering::Acquire),
        sstables: state.sstables.iter().map(|sstable| sstable.0.entry.clone()).collect(),
        change_log: None,
        history: inner.history_to_store(),
    };
    (manifest, state)
}

fn writes_between(state: &State, after: Seq, upto: Seq) -> Option<Vec<MemtableTail>> {
    let (mut room, mut tails) = (MAX_BYTES, Vec::new());
    for memtable in state.memtables() {
        let Some((first, _)) = memtable.seqs().filter(|(first, _)| *first <= upto) else { continue };
        let mut changes = Vec::new();
        for entry in memtable.journal(after, upto) {
            room = room.checked_sub(entry.bytes())?;
            changes.push(Change::from(entry));
        }
        tails.push(MemtableTail { first, changes, samples: SampleWrite::between(memtable, after, upto, &mut room)? });
    }
    Some(tails)
}

/// Rebuilds the memtables of one tablet from its tails.
#[derive(Debug, Default)]
pub struct TailReplay {
    /// That of the last tail.
    manifest: Option<Manifest>,
    /// By first seq. `None` if no tail has had that seq.
    memtables: BTreeMap<Seq, Option<Arc<Memtable>>>,
}

impl TailReplay {
    /// Applies the next tail.
    ///
    /// # Errors
    /// `Corrupt` if it does not decode, or does not follow the previous one.
    pub fn apply(&mut self, tail: Tail) -> Result<()> {
        if let Some(previous) = self.manifest.replace(tail.manifest()?).filter(|previous| previous.flushed != tail.after) {
            return Err(Error::corrupt(format!("the writes of tablet {} after seq {} are missing", previous.tablet, previous.flushed)));
        }
        let mut earlier = std::mem::take(&mut self.memtables);
        for MemtableTail { first, changes, samples } in tail.memtables {
            let memtable = if first > tail.after { Some(Memtable::new()) } else { earlier.remove(&first).flatten() };
            if let Some(memtable) = &memtable {
                changes.into_iter().try_for_each(|change| change.apply(memtable, |_| {}))?;
                samples.iter().try_for_each(|write| write.apply(memtable))?;
            }
            self.memtables.insert(first, memtable);
        }
        Ok(())
    }

    /// Flushes the memtables to `store`, as the owner would have at the time `at`. Returns the tablet's manifest.
    ///
    /// # Errors
    /// `Corrupt` if a tail was missing; `Unavailable`.
    #[boxed]
    pub async fn flush(self, table: &Arc<Table>, at: Micros, store: &SharedStore) -> Result<Manifest> {
        let incomplete = || Error::corrupt(format!("the first unflushed writes of a tablet of '{}' are missing", table.name));
        let mut manifest = self.manifest.ok_or_else(incomplete)?;
        let (home, epoch, numbers) = (manifest.tablet, manifest.epoch, AtomicU64::new(manifest.next_sstable + NUMBER_GAP));
        let names: Names = Arc::new(move || SstableName { home, epoch, number: numbers.fetch_add(1, Ordering::Relaxed) });
        let defaults =
            EngineConfig::with_object_log(manifest.owner.server, manifest.owner.incarnation, store.clone(), SystemClock::shared());
        let days_from = compaction::months_until(manifest.sstables.iter().map(|sstable| &sstable.slice));
        let slicer = Slicer::new(&table.clone().as_stored(at.before(AGE_SLACK)), at, days_from);
        let target = Target {
            store: store.clone(),
            layout: Arc::new(Layout::new(&defaults, table)),
            names,
            slicer,
            file_bytes: u64::MAX,
            warm: None,
        };
        for memtable in self.memtables.into_values() {
            let outputs = Box::pin(compaction::flush(&memtable.ok_or_else(incomplete)?, target.clone())).await?;
            manifest.sstables.extend(outputs.iter().map(|output| reference(output, 0, &manifest.range)));
        }
        // A repeated restore must write the same manifest.
        manifest.sstables.sort_by_key(|sstable| sstable.name);
        Ok(manifest)
    }
}
