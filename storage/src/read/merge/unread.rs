//! The next rows of a forward merge as they lie in their blocks, for a compaction that copies them by column.

use super::{Merge, Next, Source};
use crate::raw::RawRow;
use crate::sstable::{Reader, Window};
use common::Result;
use std::fmt::Debug;
use std::ops::Deref;

/// What one source has of the next key.
pub(crate) enum RowPart<'a> {
    /// The first row of a window of this SSTable.
    Unread(&'a Window, &'a Reader),
    Read(&'a RawRow),
    /// A row-range delete or a cap on seqs may hide its cells.
    Restricted,
}

impl<R: Deref<Target = Reader> + Clone + Debug> Merge<R> {
    /// The window that comes next, the number of its first rows that no other source has, and its SSTable. `None` if there are no such
    /// rows, or if they are [restricted](RowPart::Restricted).
    pub(crate) fn peek_unmerged(&self) -> Option<(&Window, usize, &Reader)> {
        let (head, others) = self.heads.split_last()?;
        let RowPart::Unread(window, reader) = self.part(head) else { return None };
        let rows = window.before(others.last().map(|(next, _)| next.key(false)), false);
        (rows > 0).then_some((window, rows, reader))
    }

    /// Consumes rows of the last [`Self::peek_unmerged`].
    pub(crate) async fn skip_unmerged(&mut self, rows: usize) -> Result<()> {
        if let Some((Next::Rows(window), source)) = self.heads.last_mut() {
            source.skip(rows);
            window.pass(rows, false);
            if window.rows.is_empty() {
                return self.renew().await;
            }
        }
        self.sift();
        Ok(())
    }

    /// The parts of the next row. There are none at the end.
    pub(crate) fn peek_parts(&self) -> Vec<RowPart<'_>> {
        let key = self.heads.last().map(|(next, _)| next.key(false));
        let others = self.heads.iter().rev().skip(1).take_while(move |(next, _)| Some(next.key(false)) == key);
        self.heads.last().into_iter().chain(others).map(|head| self.part(head)).collect()
    }

    /// Consumes one of the last [`Self::peek_parts`], and returns it if it was read.
    pub(crate) async fn skip_part(&mut self) -> Result<Option<RawRow>> {
        match self.heads.last() {
            Some((Next::Rows(_), _)) => self.skip_unmerged(1).await.map(|()| None),
            _ => self.take().await,
        }
    }

    fn part<'a>(&self, (next, source): &'a (Next, Source<R>)) -> RowPart<'a> {
        let whole = source.sstable().filter(|table| self.covers.fragments().is_empty() && table.entry().caps.is_none());
        match (whole, next) {
            (Some(table), Next::Rows(window)) => RowPart::Unread(window, table),
            (Some(_), Next::Row(row)) => RowPart::Read(row),
            (None, _) => RowPart::Restricted,
        }
    }
}
