//! Change scans: the engine's changed rows go in, and Arrow batches of their old and new images come out.
//!
//! A scan proceeds in chunks of consecutive keys. Its first chunks go through the [`ChangeCache`].

use super::change_cache::{Aging, ChangeCache, Chunk, ChunkKey};
use arrow::array::RecordBatch;
use common::key::KeyRange;
use common::row::RowChange;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::stream::try_unfold;
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::tablet::{IMAGE_COLUMN, NEW_IMAGE, OLD_IMAGE};
use std::sync::Arc;
use storage::arrow::{BatchBuilder, Projection};
use storage::{ArrowBatches, ChangeBatches, Tablet};

/// The images at which a chunk is closed: DataFusion's own batch size.
const CHUNK_ROWS: usize = 8192;
/// The bytes at which it is closed earlier, so that wide rows do not pile up.
const CHUNK_BYTES: usize = 4 << 20;
/// The chunks of one scan that are cached. A longer scan would evict its own start.
const MAX_CACHED_CHUNKS: usize = 48;

/// The times of the old and the new images, if the reader names them.
type Ages = Option<(Micros, Micros)>;

/// Readers with different times share their scans until the tablet's oldest cell expires.
pub(super) fn aging(tablet: &Tablet, ages: Ages) -> Aging {
    let table = tablet.table();
    let mut rules = table.families.iter().map(|family| &family.gc);
    let Some((from, to)) = ages else {
        return if rules.any(|rule| rule.looks_at_age()) { Aging::ByClock } else { Aging::Unexpired(Micros::MIN) };
    };
    let oldest = tablet.oldest_cell();
    let has_expired = rules.any(|rule| rule.condemns(0, to.0.saturating_sub(oldest.0)));
    if has_expired { Aging::Between(from, to, table.age_rules()) } else { Aging::Unexpired(oldest) }
}

/// The batches of a change scan. None is empty.
///
/// # Errors
/// Those of [`Tablet::changes_at`], even if the changes are cached.
pub(super) fn batches(tablet: Tablet, cache: Arc<ChangeCache>, rest: ChunkKey, ages: Ages, asked: Arc<Projection>) -> Result<ArrowBatches> {
    let table = asked.table();
    // Series do not come in key order.
    let is_cached = rest.aging != Aging::ByClock && !(table.is_metrics() || table.is_rollup());
    let source = Source::open(&tablet, &rest, ages, asked.clone())?;
    let scan = ChangeScan { tablet, cache, asked, rest: Some(rest), source, cached_chunks: if is_cached { MAX_CACHED_CHUNKS } else { 0 } };
    Ok(try_unfold(scan, |mut scan| async move { Ok(scan.next().await?.map(|batch| (batch, scan))) }).boxed())
}

struct ChangeScan {
    tablet: Tablet,
    cache: Arc<ChangeCache>,
    asked: Arc<Projection>,
    /// `None` at the end.
    rest: Option<ChunkKey>,
    /// It falls behind while chunks come from the cache, and keeps the newer version readable.
    source: Source,
    /// How many more chunks go through the cache.
    cached_chunks: usize,
}

impl ChangeScan {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(key) = self.rest.take() {
            let chunk = self.chunk(&key).await?;
            self.rest = chunk.next.clone().map(|start| ChunkKey { range: KeyRange::new(start, key.range.end.clone()), ..key });
            let batch = chunk.project(self.asked.schema()).map_err(|e| Error::internal(format!("cannot project changed rows: {e}")))?;
            if batch.num_rows() > 0 {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    async fn chunk(&mut self, key: &ChunkKey) -> Result<Arc<Chunk>> {
        if self.cached_chunks > 0 {
            self.cached_chunks -= 1;
            let (source, tablet) = (&mut self.source, &self.tablet);
            match self.cache.get_or_read(key.clone(), &self.asked, move |projection| source.read(tablet, key, projection)).await {
                // The damage may be in the column of another reader.
                Err(e) if e.kind == ErrorKind::Corrupt => self.cached_chunks = 0,
                outcome => return outcome,
            }
        }
        self.source.read(&self.tablet, key, self.asked.clone()).await.map(Arc::new)
    }
}

/// An open change scan of the engine.
struct Source {
    rows: ChangeBatches,
    ages: Ages,
    projection: Arc<Projection>,
    /// The key at which it continues. `None` at its end, and after a failure.
    position: Option<bytes::Bytes>,
}

impl Source {
    fn open(tablet: &Tablet, key: &ChunkKey, ages: Ages, projection: Arc<Projection>) -> Result<Self> {
        let rows = match ages {
            Some(ages) => tablet.aged_changes(key.between, ages, &key.range, projection.columns())?,
            None => tablet.changes_at(key.between, key.range.clone(), key.times, projection.columns())?,
        };
        Ok(Self { rows, ages, projection, position: Some(key.range.start.clone()) })
    }

    /// Reads a chunk. The engine's scan is opened again if it is elsewhere, or has other columns.
    async fn read(&mut self, tablet: &Tablet, key: &ChunkKey, projection: Arc<Projection>) -> Result<Chunk> {
        if self.position.as_ref() != Some(&key.range.start) || !Arc::ptr_eq(&self.projection, &projection) {
            *self = Self::open(tablet, key, self.ages, projection.clone())?;
        }
        self.position = None;
        let (mut images, mut updates, mut next) = (BatchBuilder::with_images(projection.clone(), IMAGE_COLUMN), Vec::new(), None);
        while next.is_none()
            && let Some(changes) = self.rows.try_next().await?
        {
            for change in &changes {
                push_change(&projection, change, &mut images, &mut updates)?;
            }
            let is_full = images.rows() >= CHUNK_ROWS || images.bytes() >= CHUNK_BYTES;
            next = changes.last().filter(|_| is_full).and_then(|last| KeyRange::single(&last.key).end);
            // The engine may have all rows at hand: without a pause here nobody would notice that the reader has gone.
            tokio::task::yield_now().await;
        }
        self.position.clone_from(&next);
        Ok(Chunk { images: images.finish()?, updates, next })
    }
}

fn push_change(projection: &Projection, change: &RowChange, images: &mut BatchBuilder, updates: &mut Vec<usize>) -> Result<()> {
    if let (Some(old), Some(new)) = (&change.old, &change.new) {
        if projection.same(old, new) {
            return Ok(());
        }
        updates.push(images.rows());
    }
    if let Some(old) = &change.old {
        images.push_image(old, OLD_IMAGE)?;
    }
    change.new.as_ref().map_or(Ok(()), |new| images.push_image(new, NEW_IMAGE))
}
