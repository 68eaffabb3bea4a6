//! The samples in a tail. A memtable has no journal of samples, so they are read back from its head.

use crate::format::NO_SEGMENT;
use crate::memtable::Memtable;
use bytes::Bytes;
use common::ids::Seq;
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use series_model::{BatchBuilder, InclusiveTimeRange, SampleBatch};
use series_store::{Selection, Versions};
use std::collections::BTreeMap;

/// The name, labels and time of a deleted sample.
type Tombstone = (String, String, i64);

/// The samples and tombstones of one seq.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SampleWrite {
    seq: Seq,
    /// An encoded [`SampleBatch`].
    batch: Bytes,
    tombstones: Vec<Tombstone>,
}

impl SampleWrite {
    /// The writes in `(after, upto]`. It takes their memory from `room`, and returns `None` if they do not fit.
    pub(super) fn between(memtable: &Memtable, after: Seq, upto: Seq, room: &mut usize) -> Option<Vec<Self>> {
        let Some(head) = memtable.head() else { return Some(Vec::new()) };
        let minutes = memtable.times().between(after, upto);
        let earliest = minutes.and_then(|minutes| Some(minutes.first()?.0.0)).unwrap_or(i64::MIN);
        let selection = Selection { times: InclusiveTimeRange::new(earliest, i64::MAX), min_seq: after.0 + 1, ..Selection::default() };
        let (mut cursor, mut versions) = (head.cursor(selection, false), Versions::default());
        let mut writes = BTreeMap::<u64, (BatchBuilder, Vec<Tombstone>)>::new();
        while cursor.advance_chunk() {
            versions.clear();
            cursor.read(&mut versions);
            versions.retain(|_, seq| after.0 < seq && seq <= upto.0);
            let (name, labels) = (cursor.name(), cursor.labels());
            for (at, (&seq, &time)) in versions.seqs.iter().zip(&versions.times).enumerate() {
                let (batch, tombstones) = writes.entry(seq).or_default();
                if versions.deleted[at] {
                    *room = room.checked_sub(size_of::<Tombstone>() + name.len() + labels.len())?;
                    tombstones.push((name.to_owned(), labels.to_owned(), time));
                    continue;
                }
                let before = batch.memory_bytes();
                let (name, labels) = (batch.name(name.as_bytes()).ok()?, batch.canonical_label_set(labels).ok()?);
                match versions.composite(at) {
                    Some(composite) => batch.push_composite(name, labels, time, composite.clone()).ok()?,
                    None => batch.push(name, labels, time, versions.values[at]).ok()?,
                }
                *room = room.checked_sub(batch.memory_bytes().saturating_sub(before))?;
            }
        }
        Some(
            writes
                .into_iter()
                .map(|(seq, (batch, tombstones))| Self { seq: Seq(seq), batch: batch.finish().encode().into(), tombstones })
                .collect(),
        )
    }

    pub(super) fn apply(&self, memtable: &Memtable) -> Result<()> {
        let batch = SampleBatch::decode(&self.batch).map_err(|e| Error::corrupt(format!("copied samples: {e}")))?;
        if !batch.is_empty() {
            memtable.insert_samples(&batch, self.seq, NO_SEGMENT);
        }
        for (name, labels, time) in &self.tombstones {
            memtable.insert_sample_tombstone(name, labels, *time, self.seq);
        }
        Ok(())
    }
}
