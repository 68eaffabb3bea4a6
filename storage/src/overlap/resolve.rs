//! Computes the mask and the patch of a block from the rows that it shares with its rivals.
//!
//! A row is *contested* if an older SSTable has cells of it, or if a tombstone may hide one of its cells. A patch ignores newer cells, so
//! that it stays valid while the table is written. Its rows are masked by the newer SSTables, like those of any other block.

use super::bitmap::{difference, non_empty, of_rows, union};
use super::cache::{BlockId, OverlapCache, Patch, PatchKey};
use super::memory_sstable::MemoryWriter;
use super::rivals::{Handle, Rival, Rivals, SstableHandle};
use super::row_join::{Input, RowJoin};
use super::shared_rows::{Intersector, key_span};
use crate::raw::{RawRow, Scan};
use crate::read::{FragmentedTombstones, newest_cells};
use crate::sstable::{CacheAdmission, ColumnarBlock, Section};
use arrow_buffer::BooleanBuffer;
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::schema::Table;
use std::ops::Range;
use std::sync::Arc;

/// Maximum bytes of the rows of one patch, before encoding.
const MAX_PATCH_BYTES: usize = 16 << 20;
/// Rows after which the resolution of a patch yields to other tasks.
const YIELD_ROWS: usize = 256;

/// How a scan reads a block whose rows other sources have too.
#[derive(Debug)]
pub(crate) struct BlockOverlap<R> {
    /// The rows that must not be read from the block.
    pub(crate) masked: Option<BooleanBuffer>,
    /// The source of those of them that the block owns.
    pub(crate) replacement: Option<Replacement<R>>,
}

#[derive(Debug)]
pub(crate) enum Replacement<R> {
    /// An in-memory SSTable, with the newer SSTables that mask it.
    Patch(Arc<Rivals<R>>),
    /// The rows are merged one by one.
    Join(Contested<R>),
}

/// The contested rows of a block.
#[derive(Debug)]
pub(crate) struct Contested<R> {
    rows: BooleanBuffer,
    /// The sections that have some of them, each with those rows.
    inputs: Vec<(Rival<R>, BooleanBuffer)>,
}

impl<R: SstableHandle> Contested<R> {
    /// Reads those within `rows`, with the columns and in the direction of `like`.
    pub(crate) fn join(&self, sstable: &Handle<R>, block: &ColumnarBlock, rows: &Range<usize>, like: &Scan) -> RowJoin<R> {
        let keys = |bits: &BooleanBuffer| -> Vec<Bytes> {
            let wanted = bits.set_indices().filter(|row| rows.contains(row) && self.rows.value(*row));
            wanted.map(|row| block.key_bytes(row)).collect()
        };
        let others = self.inputs.iter().map(|(rival, bits)| Input::new(&rival.sstable, rival.section, &keys(bits), like)).collect();
        RowJoin::new(sstable, keys(&self.rows), others, like)
    }
}

/// The rows that a block shares, by their effect.
struct Shares<R> {
    /// The rows that newer SSTables own, and those SSTables.
    lost: Option<BooleanBuffer>,
    owners: Vec<Rival<R>>,
    contested: Option<Contested<R>>,
}

/// Resolves the overlap of blocks for one scan.
#[derive(Debug)]
pub(crate) struct Resolver {
    cache: Arc<OverlapCache>,
    table: Arc<Table>,
    intersector: Intersector,
    at: Seq,
    /// A patch has only the newest version of each column, so it does not serve a scan of some cell timestamps.
    uses_patches: bool,
}

impl Resolver {
    pub(crate) fn new(cache: &Arc<OverlapCache>, table: &Arc<Table>, scan: &Scan, uses_patches: bool, room: CacheAdmission) -> Self {
        let intersector = Intersector::new(cache.clone(), table.clone(), scan.fill_cache, room);
        Self { cache: cache.clone(), table: table.clone(), intersector, at: scan.at, uses_patches }
    }

    /// Records the block that the scan has reached in an SSTable, so that it is not loaded again. `None`: the scan holds none.
    pub(crate) fn set_current<R: SstableHandle>(&mut self, rivals: &Rivals<R>, block: Option<Arc<ColumnarBlock>>) {
        self.intersector.set_current(rivals.own.id(), block);
    }

    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn resolve<R: SstableHandle>(
        &mut self,
        rivals: &Rivals<R>,
        block: &ColumnarBlock,
        covers: &FragmentedTombstones,
    ) -> Result<BlockOverlap<R>> {
        let Shares { lost, owners, contested } = self.shares(rivals, block).await?;
        let Some(contested) = contested else { return Ok(BlockOverlap { masked: lost, replacement: None }) };
        if difference(Some(contested.rows.clone()), lost.as_ref()).is_none() {
            return Ok(BlockOverlap { masked: lost, replacement: None });
        }
        let patch = if self.uses_patches { self.patch(&rivals.own, block, &contested, covers).await? } else { Patch::TooLarge };
        Ok(match patch {
            Patch::Built { replaced, sstable } => {
                let patch = sstable.map(|sstable| Replacement::Patch(Arc::new(Rivals { own: Handle::InMemory(sstable), list: owners })));
                BlockOverlap { masked: union(lost, replaced.as_ref()), replacement: patch }
            }
            Patch::TooLarge => {
                let Contested { rows, inputs } = contested;
                let masked = union(lost.clone(), Some(&rows));
                let replacement = difference(Some(rows), lost.as_ref()).map(|rows| Replacement::Join(Contested { rows, inputs }));
                BlockOverlap { masked, replacement }
            }
        })
    }

    async fn shares<R: SstableHandle>(&mut self, rivals: &Rivals<R>, block: &ColumnarBlock) -> Result<Shares<R>> {
        let (id, mut span) = (BlockId::of(&rivals.own, block), None);
        let (mut lost, mut owners, mut contested, mut inputs) = (None, Vec::new(), None, Vec::new());
        // The rows that the last newer SSTable owns. Its tombstones follow its cells in the list.
        let mut owned: Option<(u64, BooleanBuffer)> = None;
        for rival in &rivals.list {
            // A repeated scan finds all results in the cache, and then decodes no key.
            let cached = if span.is_none() { self.cache.shared_rows(id, rival.id()) } else { None };
            let shared = if let Some(shared) = cached {
                shared
            } else {
                let (first, last) = &*span.get_or_insert_with(|| key_span(block));
                if !rival.may_have(first, last) {
                    continue;
                }
                self.intersector.shared_rows((&rivals.own, block), (&first[..], &last[..]), rival).await?
            };
            let Some(rows) = shared.rows else { continue };
            if rival.has_newer_cells() {
                lost = union(lost, Some(&rows));
                owners.push(rival.clone());
                owned = Some((rival.sstable.id(), rows));
            } else if rival.section == Section::Cells {
                contested = union(contested, Some(&rows));
                inputs.push((rival.clone(), rows));
            } else {
                // The newer SSTable resolves the rows that it owns, with these tombstones.
                let owned = owned.as_ref().filter(|(id, _)| *id == rival.sstable.id()).map(|(_, rows)| rows);
                contested = union(contested, difference(shared.affected, owned).as_ref());
                inputs.extend(difference(Some(rows), owned).map(|rows| (rival.clone(), rows)));
            }
        }
        let contested = contested.map(|rows: BooleanBuffer| {
            let inputs = inputs.into_iter().filter_map(|(rival, bits)| Some((rival, non_empty(&bits & &rows)?))).collect();
            Contested { rows, inputs }
        });
        Ok(Shares { lost, owners, contested })
    }

    async fn patch<R: SstableHandle>(
        &self,
        sstable: &Handle<R>,
        block: &ColumnarBlock,
        contested: &Contested<R>,
        covers: &FragmentedTombstones,
    ) -> Result<Patch> {
        let (first, last) = key_span(block);
        let highest = contested.inputs.iter().map(|(rival, _)| rival.sstable.entry().seqs.1).fold(sstable.entry().seqs.1, Seq::max);
        let key = PatchKey {
            block: BlockId::of(sstable, block),
            inputs: contested.inputs.iter().map(|(rival, _)| rival.id()).collect(),
            at: self.at.min(highest),
            covers: covers.between(&first, &last).to_vec(),
        };
        if let Some(patch) = self.cache.patch(&key) {
            return Ok(patch);
        }
        let patch = Box::pin(self.build_patch(sstable, block, contested, covers)).await?;
        self.cache.keep_patch(key, patch.clone());
        Ok(patch)
    }

    /// Resolves all columns of the contested rows. A row that a write has replaced whole is already right in the block.
    async fn build_patch<R: SstableHandle>(
        &self,
        sstable: &Handle<R>,
        block: &ColumnarBlock,
        contested: &Contested<R>,
        covers: &FragmentedTombstones,
    ) -> Result<Patch> {
        let all_columns = Scan { fill_cache: false, ..Scan::all(Vec::new(), Seq::MAX) };
        let mut join = contested.join(sstable, block, &(0..block.rows()), &all_columns);
        let mut writer = MemoryWriter::new(&self.cache, &self.table);
        let (rows, mut replaced, mut bytes) = (Vec::from_iter(contested.rows.set_indices()), Vec::new(), 0);
        for (done, row) in rows.into_iter().enumerate() {
            let Some((mut joined, rest)) = join.next_parts().await? else { break };
            self.cache.metrics.rows_merged.add(1);
            joined.covers = covers.of(&joined.key).to_vec();
            let alone = newest_cells(&joined, self.at);
            joined.join(rest);
            let resolved = RawRow { cells: newest_cells(&joined, self.at), key: joined.key, ..RawRow::default() };
            if resolved.cells != alone {
                replaced.push(row);
                bytes += resolved.bytes();
                if bytes > MAX_PATCH_BYTES {
                    return Ok(Patch::TooLarge);
                }
                if !resolved.cells.is_empty() {
                    writer.add(&resolved).await?;
                }
            }
            if done % YIELD_ROWS == YIELD_ROWS - 1 {
                tokio::task::yield_now().await;
            }
        }
        Ok(Patch::Built { replaced: of_rows(replaced, block.rows()), sstable: writer.finish().await? })
    }
}
