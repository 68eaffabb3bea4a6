//! Compaction chunks: consecutive retained rows, on their way from the merge to the writer.
//!
//! Most rows are in one input only, were written at once, and are kept whole. They are copied from their column pages into one buffer,
//! without an allocation or a reference count for each cell. Any other row goes through [`Retention::apply`].

use super::outputs::Outputs;
use super::retain::Retention;
use crate::format::{CellKind, RowsBuilder};
use crate::memtable::Batch;
use crate::raw::{CELL_OVERHEAD_BYTES, RawCell, RawRow};
use crate::sstable::{ColumnarBlock, PageCell, RowOutput};
use common::Result;
use common::ids::Seq;
use common::time::Micros;

/// A chunk is full at this many rows. Other tasks get their turn between chunks.
const MAX_ROWS: usize = 512;
/// It is also full at this many bytes. The rows of one block may exceed that.
const MAX_BYTES: usize = 1 << 20;

/// Rows in key order.
#[derive(Default)]
pub(super) struct Chunk {
    plain: RowsBuilder,
    /// The seq of each row of `plain`.
    seqs: Vec<Seq>,
    /// The other rows, each with the number of plain rows before it.
    merged: Vec<(usize, RawRow)>,
    rows_read: usize,
    /// The size of the rows before retention.
    pub(super) bytes_read: usize,
}

impl Chunk {
    /// The number of rows that it still takes.
    pub(super) fn room(&self) -> usize {
        if self.bytes_read >= MAX_BYTES { 0 } else { MAX_ROWS.saturating_sub(self.rows_read) }
    }

    /// Adds the retained part of a row that had `bytes`.
    pub(super) fn push(&mut self, kept: RawRow, bytes: usize) {
        self.rows_read += 1;
        self.bytes_read += bytes;
        if !kept.is_empty() {
            self.merged.push((self.seqs.len(), kept));
        }
    }

    pub(super) async fn write(self, outputs: &mut Outputs) -> Result<()> {
        // Each row has its own timestamp, so that of the batch is unused.
        let plain = Batch::new(self.seqs.into_iter(), Micros(0), self.plain.finish(Micros(0)));
        let mut merged = self.merged.into_iter().peekable();
        for (number, entry) in plain.entries.iter().enumerate() {
            while let Some((_, row)) = merged.next_if(|(after, _)| *after == number) {
                outputs.add(row).await?;
            }
            if !outputs.push_plain(entry)? {
                outputs.add(entry.to_raw()).await?;
            }
        }
        for (_, row) in merged {
            outputs.add(row).await?;
        }
        Ok(())
    }
}

/// Fills a chunk with rows that no other input has and no tombstone covers.
pub(super) struct UnmergedRows<'a> {
    pub(super) chunk: &'a mut Chunk,
    pub(super) retention: &'a Retention,
}

impl RowOutput for UnmergedRows<'_> {
    fn append_cells(&mut self, block: &ColumnarBlock, cells: &[PageCell<'_>]) {
        for row in PageCell::rows(cells) {
            let (first, key) = (&row[0], block.key(row[0].row));
            let size = |cell: &PageCell<'_>| CELL_OVERHEAD_BYTES + cell.column.qualifier.len() + cell.value.len();
            let bytes = key.len() + row.iter().map(size).sum::<usize>();
            if !self.is_plain(row) {
                let raw = RawRow { key: block.key_bytes(first.row), cells: row.iter().map(raw_cell).collect(), ..RawRow::default() };
                self.chunk.push(self.retention.apply(raw), bytes);
                continue;
            }
            let values = row.iter().map(|cell| (cell.column.family, &cell.column.qualifier[..], &cell.value));
            self.chunk.plain.push_values(key, first.timestamp, values);
            self.chunk.seqs.push(first.seq);
            self.chunk.rows_read += 1;
            self.chunk.bytes_read += bytes;
        }
    }
}

impl UnmergedRows<'_> {
    /// Whether all cells have one timestamp and seq, and are retained.
    fn is_plain(&self, row: &[PageCell<'_>]) -> bool {
        let (timestamp, seq) = (row[0].timestamp, row[0].seq);
        let mut families = row.chunk_by(|a, b| a.column.family == b.column.family);
        row.iter().all(|cell| (cell.timestamp, cell.seq) == (timestamp, seq))
            && families.all(|cells| self.retention.keeps_only_version(cells[0].column.family, timestamp))
    }
}

fn raw_cell(cell: &PageCell<'_>) -> RawCell {
    let (family, qualifier) = (cell.column.family, cell.column.qualifier.clone());
    RawCell { family, qualifier, timestamp: cell.timestamp, seq: cell.seq, kind: CellKind::Value, value: cell.value.to_bytes() }
}
