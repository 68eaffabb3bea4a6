//! Merge-free cursor reads: returns the visible rows of a columnar block in bulk.
//!
//! The caller ensures that no other source has these rows and that no tombstone covers them.

use super::BlockCursor;
use super::position::Position;
use crate::sstable::block::items::CellSelection;
use crate::sstable::block::{RowOutput, RowVisibility, merge_free_rows};
use crate::sstable::properties::ColumnStats;
use crate::sstable::reader::{Need, Reader, Step, Stop};
use common::Result;
use common::time::Micros;
use std::ops::Deref;

/// Rows that are built together and share their memory.
const ROWS_PER_CHUNK: usize = 128;

impl<R: Deref<Target = Reader>> BlockCursor<R> {
    /// Appends what is shown of the next rows of the last [window](Self::window), at most `limit` of them, up to the first
    /// that needs MVCC resolution; how many rows that were. `shows` is asked for each wanted column and timestamp.
    ///
    /// # Errors
    /// `Corrupt` naming object and offset, `NotFound`, `Unavailable`.
    pub(crate) async fn merge_free_rows(
        &mut self,
        limit: usize,
        shows: &(impl Fn(&ColumnStats, Micros) -> bool + Sync),
        out: &mut dyn RowOutput,
    ) -> Result<usize> {
        loop {
            match self.merge_free_rows_now(limit.min(ROWS_PER_CHUNK), shows, out) {
                Ok(rows) => return Ok(rows),
                Err(Stop::Failed(e)) => return Err(e),
                Err(Stop::Need(need)) => self.fetch(need).await?,
            }
        }
    }

    fn merge_free_rows_now(&mut self, limit: usize, shows: &impl Fn(&ColumnStats, Micros) -> bool, out: &mut dyn RowOutput) -> Step<usize> {
        let meta = self.meta()?;
        let reverse = self.scan.reverse;
        let Some(Position::Columnar(at)) = &mut self.position else { return Ok(0) };
        let Some(first) = at.peek(reverse) else { return Ok(0) };
        let wanted = CellSelection::listed(&self.scan, &self.listed);
        let needed = at.wide_needed(first, &meta.dictionary, &wanted, &mut self.pages, &self.reader, reverse);
        if !needed.is_empty() {
            return Err(Stop::Need(Need::Wide(at.block.clone(), needed)));
        }
        let rows = at.merge_free_ahead(limit, reverse)?;
        let wants = |place, _: &ColumnStats| wanted.asks_listed(place, &meta.dictionary);
        let shown = RowVisibility { at: self.scan.at, wants, shows };
        let (block, count) = (&at.block, rows.len());
        if reverse {
            merge_free_rows((block, rows.rev()), &meta.dictionary, &at.wide, &shown, out)?;
        } else {
            merge_free_rows((block, rows), &meta.dictionary, &at.wide, &shown, out)?;
        }
        self.skip(count);
        Ok(count)
    }
}
