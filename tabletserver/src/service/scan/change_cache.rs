//! The change cache: the latest chunks of change scans, for the other readers of the same versions.
//!
//! Change detection, each delta and each index of a table mostly read the same changes. Two versions of a tablet never change, so an entry
//! is never stale. The readers of a chunk follow each other closely, so the oldest entry is evicted first.

use arrow::array::{BooleanArray, RecordBatch, make_comparator};
use arrow::compute::{SortOptions, filter_record_batch};
use arrow::datatypes::Schema;
use arrow::error::ArrowError;
use bytes::Bytes;
use common::Result;
use common::ids::{Epoch, Seq, TabletId};
use common::key::KeyRange;
use common::metrics::{Counter, counter};
use common::time::{Micros, TimeRange};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};
use storage::arrow::Projection;
use tokio::sync::OnceCell;

/// The limits of one server's cache.
const MAX_BYTES: usize = 64 << 20;
const MAX_ENTRIES: usize = 256;
/// A scan reads the columns of other readers only up to this total.
const MAX_SHARED_COLUMNS: usize = 64;

static HITS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_change_cache_hits", "Chunks of change scans that another reader had read already"));

/// The changes of consecutive keys.
#[derive(Debug)]
pub(super) struct Chunk {
    /// The last column tells old images from new ones.
    pub(super) images: RecordBatch,
    /// The positions of the old images that the new image of the same row follows.
    pub(super) updates: Vec<usize>,
    /// The key at which the next chunk starts. `None` for the last one.
    pub(super) next: Option<Bytes>,
}

impl Chunk {
    /// These of its columns and the last one, without the updates that change none of them.
    pub(super) fn project(&self, columns: &Schema) -> Result<RecordBatch, ArrowError> {
        let (schema, last) = (self.images.schema(), self.images.num_columns() - 1);
        let positions = columns.fields().iter().map(|field| schema.index_of(field.name())).chain([Ok(last)]);
        let images = self.images.project(&positions.collect::<Result<Vec<_>, _>>()?)?;
        if images.num_columns() == self.images.num_columns() {
            return Ok(images);
        }
        let mut unchanged = self.updates.clone();
        for column in &images.columns()[..columns.fields().len()] {
            let compare = make_comparator(column.as_ref(), column.as_ref(), SortOptions::default())?;
            unchanged.retain(|&old| compare(old, old + 1).is_eq());
        }
        let mut is_kept = vec![true; images.num_rows()];
        unchanged.into_iter().for_each(|old| is_kept[old..=old + 1].fill(false));
        filter_record_batch(&images, &BooleanArray::from(is_kept))
    }

    fn bytes(&self) -> usize {
        self.images.get_array_memory_size() + size_of_val(self.updates.as_slice())
    }
}

/// The rest of a change scan, which identifies its next chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChunkKey {
    pub(super) tablet: (TabletId, Epoch),
    pub(super) between: (Seq, Seq),
    pub(super) range: KeyRange,
    pub(super) times: Option<TimeRange>,
    pub(super) aging: Aging,
}

/// How the images of a scan depend on the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aging {
    /// No cell has expired. The timestamp of the oldest one tells apart the scans before and after a removal.
    Unexpired(Micros),
    /// Ages are judged at these times, under these rules.
    Between(Micros, Micros, u64),
    /// Ages are judged at the present, so the images are not cached.
    ByClock,
}

#[derive(Debug)]
struct Entry {
    key: ChunkKey,
    projection: Arc<Projection>,
    /// With its bytes. Concurrent readers wait for the first one.
    chunk: OnceCell<(Arc<Chunk>, usize)>,
}

/// The change cache of one server. The newest entry is last, and the lock is never held across an await.
#[derive(Debug, Default)]
pub struct ChangeCache(Mutex<VecDeque<Arc<Entry>>>);

impl ChangeCache {
    /// The cached chunk with at least the `asked` columns, or the one that `read` gives for some columns that include them.
    pub(super) async fn get_or_read<F: Future<Output = Result<Chunk>>>(
        &self,
        key: ChunkKey,
        asked: &Arc<Projection>,
        read: impl FnOnce(Arc<Projection>) -> F,
    ) -> Result<Arc<Chunk>> {
        let entry = self.entry(key, asked)?;
        let mut is_hit = true;
        let sized = async {
            is_hit = false;
            let chunk = read(entry.projection.clone()).await?;
            let bytes = chunk.bytes();
            Result::<_>::Ok((Arc::new(chunk), bytes))
        };
        let chunk = entry.chunk.get_or_try_init(|| sized).await.map(|(chunk, _)| chunk.clone());
        if is_hit {
            HITS.inc();
        } else {
            self.evict();
        }
        chunk
    }

    /// Drops all rows, so that none outlives a purge.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn entry(&self, key: ChunkKey, asked: &Arc<Projection>) -> Result<Arc<Entry>> {
        let mut entries = self.0.lock();
        let of_table = || entries.iter().rev().filter(|entry| entry.projection.table() == asked.table());
        if let Some(found) = of_table().find(|entry| entry.key == key && names(asked).is_subset(&names(&entry.projection))) {
            return Ok(found.clone());
        }
        // Earlier readers of the table are likely to ask for these changes too.
        let projection = of_table().next().map_or_else(|| Ok(asked.clone()), |latest| union(&latest.projection, asked))?;
        let entry = Arc::new(Entry { key, projection, chunk: OnceCell::new() });
        if entries.len() == MAX_ENTRIES {
            entries.pop_front();
        }
        entries.push_back(entry.clone());
        Ok(entry)
    }

    fn evict(&self) {
        let size = |entry: &Arc<Entry>| entry.chunk.get().map_or(0, |(_, bytes)| *bytes);
        let mut entries = self.0.lock();
        let mut bytes: usize = entries.iter().map(size).sum();
        while bytes > MAX_BYTES
            && let Some(oldest) = entries.pop_front()
        {
            bytes = bytes.saturating_sub(size(&oldest));
        }
    }
}

fn names(projection: &Projection) -> BTreeSet<&String> {
    projection.schema().fields().iter().map(|field| field.name()).collect()
}

/// The columns of both, or only the `asked` ones if those would be too many.
fn union(earlier: &Arc<Projection>, asked: &Arc<Projection>) -> Result<Arc<Projection>> {
    let both = &names(earlier) | &names(asked);
    Ok(match both.len() {
        count if count > MAX_SHARED_COLUMNS => asked.clone(),
        count if count == earlier.schema().fields().len() => earlier.clone(),
        _ => Arc::new(Projection::new(asked.table().clone(), &both.into_iter().cloned().collect::<Vec<_>>())?),
    })
}
