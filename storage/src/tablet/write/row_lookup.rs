//! Row lookups of the write path, which see every write that has a seq.
//!
//! A plain write reads the SSTable data of its rows before it takes any lock, so that a slow store delays no other write. Under its
//! locks, it only overlays the memtables and the writes in flight.

use super::conditional::RetryReason;
use crate::event_time::EventTimes;
use crate::raw::{RawRow, Scan};
use crate::read::{View, stored};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::State;
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::row::{ReadSpec, Row, RowMutation};
use common::schema::WriteRules;
use futures::future::try_join_all;
use std::collections::HashMap;
use std::sync::Arc;

/// Rows that are looked up concurrently.
pub(super) const CONCURRENT_LOOKUPS: usize = 16;
/// The cells that one write keeps. Further rows are read again under its locks, usually from the cache.
const MAX_PREFETCHED_BYTES: usize = 8 << 20;

/// What the SSTables of one read view hold of some rows.
#[derive(Default)]
pub(super) struct Prefetched(Option<(Arc<State>, HashMap<Bytes, RawRow>)>);

impl Inner {
    /// Reads the rows that the checks of a plain write will need.
    pub(super) async fn prefetch(&self, rows: &[RowMutation]) -> Result<Prefetched> {
        let table = self.table();
        if table.is_metrics() || (!table.spec.append_only && !table.spec.checks_writes()) {
            return Ok(Prefetched::default());
        }
        let rules = WriteRules::of(&table);
        let is_needed = |row: &&RowMutation| (table.spec.append_only || rules.is_partial(row)) && self.range.contains(&row.key);
        let keys: Vec<Bytes> = rows.iter().filter(is_needed).map(|row| row.key.clone()).collect();
        if keys.is_empty() { Ok(Prefetched::default()) } else { Box::pin(self.prefetch_keys(&keys)).await }
    }

    async fn prefetch_keys(&self, keys: &[Bytes]) -> Result<Prefetched> {
        let (held, mut found, mut bytes) = (self.state(), HashMap::with_capacity(keys.len()), 0);
        for some in keys.chunks(CONCURRENT_LOOKUPS) {
            let lookups: Vec<_> = some.iter().map(|key| stored_row(&held, key)).collect();
            for (key, row) in some.iter().zip(try_join_all(lookups).await?) {
                bytes += row.cells.iter().map(|cell| size_of_val(cell) + cell.qualifier.len() + cell.value.len()).sum::<usize>();
                if bytes <= MAX_PREFETCHED_BYTES || row.cells.is_empty() {
                    found.insert(key.clone(), detached(key, row));
                }
            }
        }
        Ok(Prefetched(Some((held, found))))
    }

    /// A row after all writes that have a seq. `None` also for a key of another tablet.
    pub(super) async fn row_so_far_numbered(&self, key: &Bytes, prefetched: &Prefetched) -> Result<Option<Row>> {
        if let Some((held, rows)) = &prefetched.0
            && let Some(found) = rows.get(key)
            && let Ok(row) = self.overlaid(held, key, found.clone())
        {
            return Ok(self.visible_row(held, key, row));
        }
        self.row_so_far_with(key, RawRow::default()).await
    }

    /// The same, with `later` changes on top of it.
    pub(super) async fn row_so_far_with(&self, key: &Bytes, later: RawRow) -> Result<Option<Row>> {
        if !self.range.contains(key) {
            return Ok(None);
        }
        loop {
            let held = self.state();
            match self.overlaid(&held, key, stored_row(&held, key).await?) {
                Ok(mut row) => {
                    row.join(later);
                    return Ok(self.visible_row(&held, key, row));
                }
                Err(RetryReason::Stale) => {}
                Err(RetryReason::After(seq)) => self.wait_visible(seq).await?,
            }
        }
    }

    fn overlaid(&self, held: &State, key: &Bytes, found: RawRow) -> Result<RawRow, RetryReason> {
        self.row_so_far(held, (found, false), (key, None), &Scan::all(Vec::new(), Seq::MAX))
    }

    fn visible_row(&self, held: &State, key: &Bytes, row: RawRow) -> Option<Row> {
        View::new(self.rules(), &ReadSpec::default(), self.now_for(held)).resolve(RawRow { key: key.clone(), ..row }, Seq::MAX)
    }
}

async fn stored_row(held: &State, key: &Bytes) -> Result<RawRow> {
    let time = EventTimes::of(&held.known.table, &[], None).and_then(|times| times.time(key));
    stored(&held.sstables_at(time), key, &Scan::all(Vec::new(), Seq::MAX)).await
}

/// Copies the cells, which would otherwise keep their pages in memory.
fn detached(key: &Bytes, mut row: RawRow) -> RawRow {
    for cell in &mut row.cells {
        (cell.qualifier, cell.value) = (Bytes::copy_from_slice(&cell.qualifier), Bytes::copy_from_slice(&cell.value));
    }
    RawRow { key: key.clone(), ..row }
}
