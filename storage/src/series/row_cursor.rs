//! Row iterator of a roll-up table: its memtables and unconverted SSTables go in, and chunks of series come out.
//!
//! A run writes all cells of a row or deletes the row, so each seq of a row is one version.

use super::File;
use crate::raw::{RawCell, RawRow, Scan, normalize};
use crate::read::{Merge, Sources};
use common::ids::Seq;
use common::key::KeyRange;
use common::{Error, Result};
use series_model::key::{self, ROLLUP_PREFIX};
use series_model::{Composite, InclusiveTimeRange, Rollup, matches_all};
use series_store::{Selection, Versions};
use std::sync::Arc;

/// A chunk ends after this many rows.
const CHUNK_ROWS: usize = 512;

/// An iterator over the selected chunks of all sources that hold rows.
pub(super) struct RowCursor<R> {
    rows: Merge<R>,
    selection: Selection,
    /// The first row of the next chunk.
    ahead: Option<RawRow>,
    pub(super) name: String,
    pub(super) labels: String,
    pub(super) chunk: Versions,
}

impl<R: File> RowCursor<R> {
    /// `range` has the keys of the selection.
    pub(super) fn new(sources: &Sources<R>, selection: &Selection, range: KeyRange, reverse: bool, fill_cache: bool) -> Self {
        let is_selected = |file: &&R| {
            let entry = file.entry();
            let in_time = entry.event_times.is_some_and(|(min, max)| InclusiveTimeRange::new(min.0, max.0).overlaps(selection.times));
            in_time && !entry.slice.has_rollup_pages() && entry.seqs.1.0 >= selection.min_seq
        };
        let sources =
            Sources { memtables: sources.memtables.clone(), sstables: sources.sstables.iter().filter(is_selected).cloned().collect() };
        let ranges = normalize(&[range], &KeyRange::prefix(ROLLUP_PREFIX.as_bytes()));
        let rows = Merge::new(&sources, &Arc::new(Scan { reverse, fill_cache, ..Scan::all(ranges, Seq::MAX) }));
        Self { rows, selection: selection.clone(), ahead: None, name: String::new(), labels: String::new(), chunk: Versions::default() }
    }

    /// Moves to the next chunk. False at the end.
    pub(super) async fn advance(&mut self) -> Result<bool> {
        self.chunk.clear();
        // The previous chunk's series has matched.
        let mut is_wanted = true;
        while self.chunk.len() < CHUNK_ROWS {
            tokio::task::coop::consume_budget().await;
            let next = if self.ahead.is_some() { self.ahead.take() } else { self.rows.next().await? };
            let Some(row) = next else { break };
            let (name, labels, time) = key::parse(&row.key).ok_or_else(|| damaged("key"))?;
            if name != self.name || labels != self.labels {
                if !self.chunk.is_empty() {
                    self.ahead = Some(row);
                    break;
                }
                is_wanted = matches_all(&self.selection.matchers, name, labels);
                name.clone_into(&mut self.name);
                labels.clone_into(&mut self.labels);
            }
            if is_wanted && self.selection.times.contains(time) {
                push_versions(row, time, &mut self.chunk)?;
            }
        }
        self.chunk.sort();
        Ok(!self.chunk.is_empty())
    }
}

fn push_versions(mut row: RawRow, time: i64, out: &mut Versions) -> Result<()> {
    for delete in row.deletes.iter().filter(|delete| row.cells.iter().all(|cell| cell.seq != delete.seq)) {
        out.push(time, None, delete.seq.0);
    }
    row.cells.sort_by_key(|cell| cell.seq);
    // A part that was staged twice is in two SSTables.
    row.cells.dedup();
    for cells in row.cells.chunk_by(|a, b| a.seq == b.seq) {
        if key::is_histogram_time(time) {
            out.push_composite(time, Composite::from_bytes(&cells[0].value).map_err(|_| damaged("histogram"))?, cells[0].seq.0);
        } else {
            out.push_rollup(time, rollup_of(cells).ok_or_else(|| damaged("aggregate"))?, cells[0].seq.0);
        }
    }
    Ok(())
}

fn rollup_of(cells: &[RawCell]) -> Option<Rollup> {
    let mut words = [0; 9];
    for (at, word) in words.iter_mut().enumerate() {
        *word = u64::from_be_bytes(cells.get(at)?.value[..].try_into().ok()?);
    }
    Some(Rollup::from_words(words))
}

fn damaged(part: &str) -> Error {
    Error::corrupt(format!("a row of a roll-up table has a missing or invalid {part}: restore the table from a backup"))
}
