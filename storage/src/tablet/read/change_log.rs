//! Change log reads: a position goes in, and a page of the following changes comes out.

use crate::change_log::{Records, decode, position_of, read_files, read_memtable};
use crate::tablet::Tablet;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::State;
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use common::version::{ChangePosition, LoggedChange};
use common::{Error, Result};
use futures::{StreamExt, TryStreamExt, stream};

/// The record bytes that one page examines, unless its first record is larger.
const PAGE_BYTES: usize = 1 << 20;
/// The files that one page opens, besides those that begin at or before its start.
const PAGE_FILES: usize = 4;

/// Consecutive changes of a tablet.
#[derive(Debug)]
pub struct ChangePage {
    /// The changes, in commit order.
    pub changes: Vec<LoggedChange>,
    /// The start of the next page.
    pub next: ChangePosition,
    /// Changes from `next` on commit at this time or later.
    pub watermark: Micros,
    /// Changes before this position are lost. The page starts no earlier, so the caller must check it.
    pub complete_from: ChangePosition,
}

impl Tablet {
    /// Reads the change log from a position, or from its end.
    ///
    /// # Errors
    /// `FailedPrecondition` if the table has no change stream, and as for [`Self::read`].
    pub async fn read_change_log(&self, from: Option<ChangePosition>) -> Result<ChangePage> {
        let watermark = self.inner.commit_watermark().await?;
        let state = self.inner.state();
        self.inner.check_serving()?;
        if !state.has_change_stream() {
            return Err(Error::refused(format!("table '{}' has no change stream", state.known.table.name)));
        }
        // In this order, so that `complete_from` covers every gap before `end`.
        let end = log_end(&state);
        let gaps = state.memtables().filter_map(|memtable| memtable.commits().gap_end());
        let complete_from = gaps.fold(state.change_files.complete_from.clone(), Ord::max);
        let next = from.unwrap_or_else(|| end.clone()).max(complete_from.clone());
        let mut page = ChangePage { changes: Vec::new(), next, watermark, complete_from };
        if page.next < end {
            let (records, bound) = records_from(&state, &page.next)?;
            page.fill(records, bound.unwrap_or_else(|| end.clone()), self.range()).await?;
        }
        if page.next < end {
            page.watermark = watermark.min(page.next.time);
        }
        Ok(page)
    }

    /// Waits until the change log extends beyond `position`, or the tablet closes.
    pub async fn wait_for_change(&self, position: &ChangePosition) {
        let mut commits = self.inner.visible.subscribe();
        while log_end(&self.inner.state()) <= *position && self.inner.check_open().is_ok() && commits.changed().await.is_ok() {}
    }
}

impl Inner {
    /// A time such that all earlier commits are visible, and this owner commits nothing earlier.
    async fn commit_watermark(&self) -> Result<Micros> {
        let (time, last) = {
            let mut numbering = self.begin_numbering()?;
            (self.timestamp(&mut numbering), Seq(numbering.next.0 - 1))
        };
        self.wait_visible(last).await?;
        Ok(time)
    }
}

impl ChangePage {
    /// Adds the changes of `rows` before `end` until the page is full, and advances `next`.
    async fn fill(&mut self, mut records: Records, end: ChangePosition, rows: &KeyRange) -> Result<()> {
        let mut bytes = 0;
        self.next = end;
        while let Some(record) = records.try_next().await? {
            let position = position_of(&record.key)?;
            if position >= self.next {
                break;
            }
            if bytes > 0 && bytes + record.bytes() > PAGE_BYTES {
                self.next = position;
                break;
            }
            bytes += record.bytes();
            if rows.contains(&position.key) {
                self.changes.push(decode(&record)?);
            }
        }
        Ok(())
    }
}

fn log_end(state: &State) -> ChangePosition {
    state.memtables().filter_map(|memtable| memtable.commits().end()).max().unwrap_or_else(|| state.change_files.end())
}

/// The records from a position on. If they stop before the end of the log, the second result says where.
fn records_from(state: &State, from: &ChangePosition) -> Result<(Records, Option<ChangePosition>)> {
    let (files, start) = (&state.change_files.files, from.encode());
    let bound = files.iter().filter_map(|file| Some(&file.0.entry.keys.as_ref()?.0)).filter(|first| **first > start).nth(PAGE_FILES);
    let flushed = read_files(files.clone(), KeyRange { start, end: bound.cloned() });
    if let Some(bound) = bound {
        return Ok((flushed, Some(position_of(bound)?)));
    }
    let read = |memtable| read_memtable(memtable, state.sources_of(None), state.known.rules.clone(), from.clone());
    let unflushed: Vec<_> = state.memtables().cloned().map(read).collect();
    Ok((flushed.chain(stream::iter(unflushed).flatten()).boxed(), None))
}
