//! Replacement of the state: the new entries go in, in key order, and their differences from the stored rows are staged.

use super::rows::{self, Edits, Entries, Packer, Size};
use crate::table::snapshot::TargetSnapshot;
use cluster_client::WriteToken;
use common::Result;
use common::ids::RunId;
use common::key::KeyRange;
use common::time::Micros;
use delta::StateEntry;
use futures::TryStreamExt;
use protocol::environment;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::Range;

/// Bytes of edits that are staged at a time. A tablet writes that many as SSTables, and keeps them out of its memory.
const STAGE_BYTES: usize = 12 << 20;
/// The part numbers of the state. A run's own rows count from 0, and those of partitions begin at 100,000.
const PARTS: Range<u32> = 20_000..100_000;

/// The outcome of a replacement. Sizes are those of the replaced ranges.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Replaced {
    /// The rows that were written or deleted. If there are any, the run must publish a version.
    pub rows_changed: u64,
    /// The size before.
    pub old: Size,
    /// The size after.
    pub new: Size,
}

impl Replaced {
    /// The outcome of two replacements of different entries.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self { rows_changed: self.rows_changed + other.rows_changed, old: self.old.plus(other.old), new: self.new.plus(other.new) }
    }
}

/// Replaces the state in some key ranges. A run can have one writer, or one for each partition.
pub struct StateWriter<'a> {
    base: &'a TargetSnapshot<'a>,
    run: RunId,
    stored: Option<Entries>,
    /// The stored entries that were read, and not compared yet.
    pending: VecDeque<StateEntry>,
    packer: Packer<'a>,
    edits: Edits,
    parts: Range<u32>,
    replaced: Replaced,
}

impl<'a> StateWriter<'a> {
    /// `ranges` are sorted ranges of entry keys.
    #[must_use]
    pub fn new(base: &'a TargetSnapshot<'a>, ranges: &[KeyRange], run: RunId, timestamp: Micros) -> Self {
        Self { stored: Some(rows::read(base, ranges.to_vec())), ..Self::of_partition(base, run, timestamp, PARTS) }
    }

    /// A writer that reads nothing, and gets the stored entries by [`Self::compare_with`]. `parts` are its own part numbers.
    #[must_use]
    pub fn of_partition(base: &'a TargetSnapshot<'a>, run: RunId, timestamp: Micros, parts: Range<u32>) -> Self {
        let packer = Packer::new(base.table, timestamp);
        Self { base, run, stored: None, pending: VecDeque::new(), packer, edits: Edits::default(), parts, replaced: Replaced::default() }
    }

    /// Takes the next stored entries of a partition, in key order. Earlier ones that got no new entry are deleted.
    ///
    /// # Errors
    /// The errors of staging.
    pub async fn compare_with(&mut self, stored: Vec<StateEntry>) -> Result<()> {
        self.delete_before(None).await?;
        self.pending.extend(stored);
        self.stage(STAGE_BYTES).await
    }

    /// Stages the deletion of all state.
    ///
    /// # Errors
    /// The errors of reads and of staging.
    pub async fn clear(base: &'a TargetSnapshot<'a>, run: RunId, timestamp: Micros) -> Result<Replaced> {
        Self::new(base, &[KeyRange::ALL], run, timestamp).finish().await
    }

    /// Takes the next new entry, which must be in the writer's ranges.
    ///
    /// # Errors
    /// The errors of reads and of staging.
    pub async fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.delete_before(Some(key)).await?;
        let old = self.pending.pop_front_if(|(stored, _)| stored == key).map(|(_, value)| value);
        old.iter().for_each(|old| self.replaced.old.add_entry(key, old));
        self.replaced.new.add_entry(key, value);
        if old.as_deref() != Some(value) {
            self.packer.pack(key, Some(value), old.is_some(), &mut self.edits);
        }
        self.stage(STAGE_BYTES).await
    }

    /// Deletes the stored entries that have no new one, and stages the last edits.
    ///
    /// # Errors
    /// The errors of reads and of staging.
    pub async fn finish(mut self) -> Result<Replaced> {
        self.delete_before(None).await?;
        self.stage(1).await?;
        Ok(self.replaced)
    }

    /// Deletes the stored entries before `end`, or all. Afterwards the next stored entry is pending, if there is one.
    async fn delete_before(&mut self, end: Option<&[u8]>) -> Result<()> {
        loop {
            while let Some((key, value)) = self.pending.pop_front_if(|(key, _)| end.is_none_or(|end| &key[..] < end)) {
                self.replaced.old.add_entry(&key, &value);
                self.packer.pack(&key, None, true, &mut self.edits);
            }
            let Some(stored) = self.stored.as_mut().filter(|_| self.pending.is_empty()) else { return Ok(()) };
            match stored.try_next().await? {
                Some(entries) => self.pending.extend(entries),
                None => self.stored = None,
            }
            self.stage(STAGE_BYTES).await?;
        }
    }

    /// Stages the edits so far, if they have at least `bytes`.
    async fn stage(&mut self, bytes: usize) -> Result<()> {
        if self.edits.packed.len() < bytes {
            return Ok(());
        }
        let (edits, table) = (std::mem::take(&mut self.edits), self.base.table);
        self.replaced.rows_changed += edits.rows;
        let token = WriteToken { run: self.run, environment: environment::of(&table.name) };
        self.base.cluster.stage_parts(table, token, edits.packed.into(), &mut self.parts).await
    }
}
