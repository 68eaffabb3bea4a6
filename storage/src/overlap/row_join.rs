//! Reads given rows from several SSTables, with the versions of all seqs, and joins them by key.

use super::rivals::{Handle, Rivals, SstableHandle};
use crate::raw::{RawRow, Scan};
use crate::sstable::{BlockCursor, Section};
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use std::collections::VecDeque;
use std::sync::Arc;

/// Some rows of one section.
#[derive(Debug)]
pub(super) struct Input<R> {
    cursor: BlockCursor<Handle<R>>,
    next: Option<RawRow>,
}

impl<R: SstableHandle> Input<R> {
    /// `keys` ascend. The columns, direction and cache policy are those of `like`.
    pub(super) fn new(sstable: &Handle<R>, section: Section, keys: &[Bytes], like: &Scan) -> Self {
        let all = Scan::all(keys.iter().map(|key| KeyRange::single(key)).collect(), Seq::MAX);
        let scan = Scan { columns: like.columns.clone(), others: true, reverse: like.reverse, fill_cache: like.fill_cache, ..all };
        Self { cursor: BlockCursor::new(sstable.clone(), section, Arc::new(scan)), next: None }
    }

    /// The row with this key, if the section has it. It is empty if all its versions are above the SSTable's seq cap.
    async fn take(&mut self, key: &[u8]) -> Result<Option<RawRow>> {
        if self.next.is_none() {
            self.next = self.cursor.next().await?;
        }
        let Some(mut row) = self.next.take_if(|row| row.key[..] == *key) else { return Ok(None) };
        let cap = self.cursor.reader().entry().cap_at(key);
        row.cells.retain(|cell| cell.seq <= cap);
        row.deletes.retain(|delete| delete.seq <= cap);
        Ok(Some(row))
    }
}

/// Rows of one block, each with the cells and tombstones that other sections have of it.
#[derive(Debug)]
pub(crate) struct RowJoin<R> {
    /// In scan order.
    keys: VecDeque<Bytes>,
    own: Input<R>,
    others: Vec<Input<R>>,
}

impl<R: SstableHandle> RowJoin<R> {
    /// `keys` ascend, and include those of `others`.
    pub(super) fn new(sstable: &Handle<R>, mut keys: Vec<Bytes>, others: Vec<Input<R>>, like: &Scan) -> Self {
        let own = Input::new(sstable, Section::Cells, &keys, like);
        if like.reverse {
            keys.reverse();
        }
        Self { keys: keys.into(), own, others }
    }

    /// The next row: its cells in the block, and what the other sections have.
    pub(super) async fn next_parts(&mut self) -> Result<Option<(RawRow, RawRow)>> {
        let Some(key) = self.keys.pop_front() else { return Ok(None) };
        let mut rest = RawRow { key: key.clone(), ..RawRow::default() };
        let own = self.own.take(&key).await?.unwrap_or_else(|| rest.clone());
        for input in &mut self.others {
            if let Some(more) = input.take(&key).await? {
                rest.join(more);
            }
        }
        Ok(Some((own, rest)))
    }

    /// The next row, without its range tombstones.
    pub(crate) async fn next(&mut self) -> Result<Option<RawRow>> {
        let Some((mut row, rest)) = self.next_parts().await? else { return Ok(None) };
        row.join(rest);
        Ok(Some(row))
    }
}

impl<R: SstableHandle> Rivals<R> {
    /// Joins a single row of the SSTable with what its rivals have of it. `None` if a newer SSTable owns the row.
    pub(crate) async fn complete(&self, mut row: RawRow, like: &Scan) -> Result<Option<RawRow>> {
        let key = row.key.clone();
        for rival in &self.list {
            if !rival.may_have(&key, &key) {
                continue;
            }
            let mut input = Input::new(&rival.sstable, rival.section, std::slice::from_ref(&key), like);
            match input.take(&key).await? {
                Some(_) if rival.has_newer_cells() => return Ok(None),
                Some(more) => row.join(more),
                None => {}
            }
        }
        Ok(Some(row))
    }
}
