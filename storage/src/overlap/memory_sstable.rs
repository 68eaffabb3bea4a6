//! In-memory SSTables. They have the stored format, so a scan reads them like any other and their decoded blocks share the block cache.

use super::cache::OverlapCache;
use crate::event_time::{event_time, time_part};
use crate::format::{SliceKey, SstableRef};
use crate::memtable::Entry;
use crate::raw::RawRow;
use crate::sstable::{IN_MEMORY, Layout, Reader, ReaderContext, Warm, Writer};
use common::key::KeyRange;
use common::schema::Table;
use common::store::SharedStore;
use common::time::Micros;
use common::{Error, Result};
use object_store::memory::InMemory;
use std::sync::Arc;

/// Writes rows in key order to an SSTable that lives as long as its reader.
pub(super) struct MemoryWriter {
    writer: Box<Writer>,
    context: ReaderContext,
    table: Arc<Table>,
    time_part: Option<usize>,
    /// The lowest and highest event time. `None` once a row had none.
    times: Option<(Micros, Micros)>,
    is_empty: bool,
}

impl MemoryWriter {
    pub(super) fn new(cache: &OverlapCache, table: &Arc<Table>) -> Self {
        let store: SharedStore = Arc::new(InMemory::new());
        let warm = Warm { cache: cache.readers.cache.clone(), rows: false, partitions: true };
        let writer = Writer::new(store.clone(), IN_MEMORY, Arc::new(Layout::new(&cache.config, table))).warming(Some(warm));
        Self {
            writer: Box::new(writer),
            context: ReaderContext { store, ..cache.readers.clone() },
            table: table.clone(),
            time_part: time_part(table),
            times: Some((Micros::MAX, Micros::MIN)),
            is_empty: true,
        }
    }

    pub(super) async fn add(&mut self, row: &RawRow) -> Result<()> {
        self.note_key(&row.key);
        self.writer.add(row).await
    }

    /// Adds a [plain](crate::format::RowRef::is_plain) row without decoding it. Returns false if the caller must [add](Self::add) it.
    pub(super) fn push_plain(&mut self, entry: &Entry) -> Result<bool> {
        let row = entry.row();
        let bytes = row.plain_bytes();
        if !self.writer.has_room(row.cell_count(), bytes) {
            return Ok(false);
        }
        self.note_key(row.key());
        self.writer.push_plain(entry, &row, bytes).map(|()| true)
    }

    fn note_key(&mut self, key: &[u8]) {
        let time = self.time_part.and_then(|part| event_time(&self.table, part, key));
        self.times = self.times.zip(time).map(|((low, high), time)| (low.min(time), high.max(time)));
        self.is_empty = false;
    }

    /// The open SSTable. `None` if it has no rows.
    pub(super) async fn finish(self) -> Result<Option<Arc<Reader>>> {
        if self.is_empty {
            return Ok(None);
        }
        let finished = Box::pin(self.writer.finish()).await?;
        let fresh = finished.fresh.ok_or_else(|| Error::internal("an in-memory SSTable has no metadata"))?;
        let properties = finished.properties;
        let entry = SstableRef {
            name: IN_MEMORY,
            level: 0,
            slice: SliceKey::default(),
            families: properties.families,
            range: KeyRange::ALL,
            keys: properties.keys,
            delete_keys: properties.delete_keys,
            range_deletes: None,
            seqs: properties.seqs,
            delete_seqs: properties.delete_seqs,
            given: None,
            caps: None,
            timestamps: properties.timestamps,
            event_times: self.times,
            size: finished.size,
            rows: properties.rows,
            puts: properties.puts,
            deletes: properties.deletes,
        };
        Ok(Some(Arc::new(Reader::fresh(self.context, entry, &fresh))))
    }
}
