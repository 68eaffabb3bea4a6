//! Change summary: finds the event-time ranges in which rows changed, and estimates their number, without reading any row.
//!
//! Memtables record event times by the minute. An SSTable covers one time slice, and the manifest has its time and seq bounds.

use crate::event_time::{event_time, time_part};
use crate::format::SstableRef;
use crate::memtable::{Batch, Memtable};
use crate::tablet::Tablet;
use crate::tablet::state::inner::Inner;
use common::Result;
use common::ids::Seq;
use common::time::Micros;
use common::version::RangeSet;

impl Tablet {
    /// Estimates the rows in SSTables that were written in `(from, to]`. Hidden rows, deletes and series do not count.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub async fn stored_changes(&self, from: Seq, to: Seq) -> Result<u64> {
        let (to, _guard, state) = self.inner.snapshot_between(from, to, std::slice::from_ref(self.range()))?;
        let (data, mut rows) = (state.known.table.key_schema().data_range(), 0);
        for sstable in &state.sstables {
            let entry = sstable.entry();
            if from < entry.seqs.1 && entry.seqs.0 <= to && !state.known.has_pages(entry) {
                rows += sstable.rows_above(from, &data).await?;
            }
        }
        Ok(rows)
    }
}

impl Inner {
    /// Notes the times of rows that go into a memtable. Keys are looked into only while somebody follows the table.
    pub(crate) fn note_times(&self, memtable: &Memtable, batch: &Batch) {
        let (Some(first), Some(last)) = (batch.entries.first(), batch.last()) else { return };
        let (table, mut times) = (self.table(), memtable.times());
        let Some(part) = time_part(&table).filter(|_| self.snapshots.is_followed()) else { return times.add_untold((first.seq, last)) };
        let data = table.key_schema().data_range();
        for entry in &batch.entries {
            let key = entry.row().key();
            if data.contains(key) {
                times.add(entry.seq, event_time(&table, part, key));
            }
        }
    }

    pub(crate) fn changed_times(&self, from: Seq, to: Seq) -> Result<Option<RangeSet>> {
        let (to, state) = self.state_between(from, to, |_| true)?;
        if from >= to {
            return Ok(Some(RangeSet::empty()));
        }
        if !state.readable.is_readable(from) || time_part(&state.known.table).is_none() {
            return Ok(None);
        }
        let data = state.known.table.key_schema().data_range();
        let counts = |sstable: &&SstableRef| from < sstable.seqs.1 && sstable.seqs.0 <= to && sstable.within(&data).is_some();
        let told = |sstable: &SstableRef| sstable.event_times.filter(|_| sstable.range_deletes.is_none()).map(|times| vec![times]);
        let stored = state.sstables.iter().map(|s| &s.0.entry).filter(counts).map(told);
        let spans: Option<Vec<_>> = stored.chain(state.memtables().map(|memtable| memtable.times().between(from, to))).collect();
        Ok(spans.map(|spans| spans.into_iter().flatten().map(|(first, last)| (first, Micros(last.0.saturating_add(1)))).collect()))
    }
}
