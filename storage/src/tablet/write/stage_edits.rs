//! Staging of a run's edits. Small sets become WAL records. Large sets become SSTables, so that server memory does not limit a run's size.

mod columns;
mod rollups;

use super::external_sstables::{Builder, ExternalSstables};
use crate::format::{RowsBuilder, SliceKey};
use crate::memtable::Batch;
use crate::sstable::{Layout, UNNUMBERED, Warm};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::staging::Part;
use crate::tablet::state::validate::{check_rising, is_plain, is_whole_row};
use bytes::Bytes;
use columns::EditColumns;
use common::Result;
use common::edit::{EditCell, RowEdit, mutations};
use common::ids::RunId;
use common::time::Micros;
use rollups::RollupEdits;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Edits that are enough for the SSTables of so many slices become SSTables, in however many they lie: a flush would make no fewer.
const ANY_SLICES: usize = 32;
/// One row of so many is asked for its slice.
const SAMPLE: usize = 16;
/// Rows that are unpacked at a time.
const BATCH_ROWS: usize = 1024;

impl Inner {
    pub(crate) async fn stage_edits(self: &Arc<Self>, run: RunId, part: u32, edits: Bytes) -> Result<()> {
        if !self.fill_sstables(&edits) {
            return self.stage(run, part, mutations(&edits).collect::<Result<_>>()?).await;
        }
        self.check_open()?;
        self.check_kind(true)?;
        self.shared.log.ready()?;
        if self.queue.lock().knows(run, part) {
            return Ok(());
        }
        let made = self.shared.pool.run(self.clone().write_edits(edits)).await;
        let made = made.map_err(|e| e.context(format!("run {run}, part {part}")))?;
        let Some((ticket, durable)) = self.submit_stage(run, part, |_| Part::Sstables(made.files.clone(), made.warmth.clone()))? else {
            return Ok(());
        };
        made.hand_over();
        self.apply_in_task(ticket, durable).await
    }

    /// Whether they are worth an object for each slice that they lie in.
    fn fill_sstables(&self, edits: &[u8]) -> bool {
        let filled = edits.len() / self.shared.config.staged_sstable_bytes.max(1);
        if filled == 0 || filled >= ANY_SLICES || self.converts_rollups() {
            return filled > 0;
        }
        let slicer = self.slicer();
        let times = RowEdit::unpack(edits).flatten().step_by(SAMPLE).filter_map(|edit| slicer.event_time(edit.key));
        times.map(|time| slicer.slice(time)).collect::<BTreeSet<_>>().len() <= filled
    }

    async fn write_edits(self: Arc<Self>, edits: Bytes) -> Result<ExternalSstables> {
        // As after a flush: the tables downstream read it next.
        let warm = Warm { cache: self.shared.reader.cache.clone(), rows: true, partitions: true };
        let mut builder = Builder::new(&self, Some(warm));
        match self.add_edits(&mut builder, &edits).await {
            Ok(()) => builder.finish().await,
            Err(e) => {
                builder.abort().await;
                Err(e)
            }
        }
    }

    async fn add_edits(&self, builder: &mut Builder, packed: &Bytes) -> Result<()> {
        if !self.converts_rollups() {
            return self.add_row_edits(builder, packed).await;
        }
        let RollupEdits { series, others } = RollupEdits::of(packed, &self.range)?;
        builder.add_rollups(&series).await?;
        self.add_row_edits(builder, &others).await
    }

    async fn add_row_edits(&self, builder: &mut Builder, packed: &Bytes) -> Result<()> {
        let (mut rest, mut before) = (RowEdit::unpack(packed), None);
        let slicer = &builder.target().slicer;
        let is_unsliced = !slicer.is_by_key() && slicer.shared_age(slicer.table().families.iter().map(|family| family.id)) == Some(0);
        loop {
            let edits = rest.by_ref().take(BATCH_ROWS).collect::<Result<Vec<_>>>()?;
            let Some(last) = edits.last() else { return Ok(()) };
            let columns = if is_unsliced { self.columns_of(&edits, before, &builder.target().layout) } else { None };
            match columns {
                Some(mut columns) => {
                    let cleared = edits.iter().filter(|edit| edit.clears).map(|edit| packed.slice_ref(edit.key));
                    builder.add_row_deletes(cleared.collect()).await?;
                    builder.add_columns(SliceKey::default(), &columns.run()).await?;
                }
                None => builder.add(self.batch_of(&edits, before, packed)?).await?,
            }
            before = Some(last.key);
        }
    }

    /// The cells of the edits behind the one with the key `before`, if all are valid and only clear a row or set the cells of a small one.
    fn columns_of<'a>(&self, edits: &[RowEdit<'a>], mut before: Option<&'a [u8]>, layout: &Layout) -> Option<EditColumns<'a>> {
        let (table, mut columns, mut sets) = (self.table(), EditColumns::default(), Vec::new());
        for edit in edits {
            sets.clear();
            EditCell::unpack(edit.sets).try_for_each(|cell| cell.map(|cell| sets.push(cell))).ok()?;
            let is_small = layout.is_small(sets.len(), edit.key.len() + edit.sets.len());
            let is_valid = before < Some(edit.key) && is_whole_row(edit, &sets, &self.range, &table);
            if !(is_small && is_valid && (sets.is_empty() || columns.push(edit, &sets))) {
                return None;
            }
            before = Some(edit.key);
        }
        Some(columns)
    }

    /// Checks and encodes edits that lie in `packed`, behind the one with the key `before`. Most are new rows, and need not become mutations.
    fn batch_of<'a>(&self, edits: &[RowEdit<'a>], mut before: Option<&'a [u8]>, packed: &Bytes) -> Result<Batch> {
        let bytes = edits.iter().map(|edit| edit.key.len() + edit.sets.len() + size_of::<Micros>()).sum();
        let (table, mut draft, mut sets) = (self.table(), RowsBuilder::with_capacity(edits.len(), bytes, &self.shapes), Vec::new());
        for edit in edits {
            sets.clear();
            EditCell::unpack(edit.sets).try_for_each(|cell| cell.map(|cell| sets.push(cell)))?;
            if before < Some(edit.key) && is_plain(edit, &sets, &self.range, &table) {
                draft.push_cells(edit.key, edit.timestamp, &sets);
            } else {
                let row = edit.mutation(packed)?;
                check_rising(before, std::slice::from_ref(&row), &self.range, &table)?;
                draft.push(row);
            }
            before = Some(edit.key);
        }
        // Edits bring their timestamps.
        Ok(Batch::of(UNNUMBERED, Micros::default(), draft.finish(Micros::default())))
    }
}
