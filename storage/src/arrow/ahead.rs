//! Reading ahead of a scan, on other threads: pages are decoded and made into arrays there.

use super::block::Shape;
use super::needs::{Binding, Needs, Output};
use super::page::Column;
use crate::requests::Requests;
use crate::sstable::{Beginning, Partitions, Prefetch, Reader};
use common::{Error, Result};
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::task::JoinSet;

/// SSTables of more bytes than one in so many of the cache's do not fit there once they are decoded.
const FITS: u64 = 2;
/// A scan of such ones leaves one in so many there: it may be of a short range, and come again.
const KEPT: u64 = 64;

/// Stored bytes of blocks that a scan may still leave in memory. One that does not fit there would only displace what others read, and
/// then its own beginning.
#[derive(Clone, Debug)]
pub(super) struct Room(Arc<AtomicU64>);

impl Room {
    /// For a scan of these.
    pub(super) fn of<R: Deref<Target = Reader>>(sstables: &[R]) -> Self {
        let (stored, cache) = (sstables.iter().map(|s| s.entry().size).sum::<u64>(), sstables.first().map_or(0, |s| s.cache_bytes()));
        Self(Arc::new(AtomicU64::new(if stored <= cache / FITS { u64::MAX } else { cache / KEPT })))
    }

    /// Whether there was some left.
    fn take(&self, bytes: u64) -> bool {
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| (left > 0).then(|| left.saturating_sub(bytes))).is_ok()
    }
}

/// Reads the beginning of an SSTable's index on another thread: what lies there is read and decoded beside what others begin with.
///
/// # Errors
/// Those of [`Beginning::read`].
pub(super) async fn begin<R>(reader: R, begins: Beginning) -> Result<Partitions>
where
    R: Deref<Target = Reader> + Send + Sync + 'static,
{
    // A set of one: nobody goes on with it once the scan is dropped.
    let mut tasks = JoinSet::new();
    tasks.spawn(Requests::carry(async move { begins.read(&reader).await }));
    match tasks.join_next().await {
        Some(read) => read.map_err(|e| Error::internal(format!("opening an SSTable: {e}")))?,
        None => Ok(Partitions::new()),
    }
}

/// What reads blocks ahead of a scan: with the columns that its conditions need or, if it has none, those that it shows; and with
/// `keys`, if it needs them in full.
pub(super) fn read_ahead<R>(reader: R, shape: &Arc<Shape>, binding: &Arc<Binding>, (keys, fill): (bool, bool), room: Room) -> Prefetch
where
    R: Deref<Target = Reader> + Clone + Send + Sync + 'static,
{
    let (shape, binding) = (shape.clone(), binding.clone());
    Arc::new(move |entries| {
        let (reader, wanted) = (reader.clone(), wanted(&shape.needs));
        let places: Vec<_> = wanted.iter().map(|at| binding.columns[*at]).collect();
        let types: Vec<_> = wanted.iter().map(|at| shape.needs.columns[*at].ty).collect();
        let keep = room.take(entries.iter().map(|entry| u64::from(entry.length)).sum());
        tokio::spawn(Requests::carry(async move {
            let look = |i: usize, page: &_| drop(Column::keep(page, types[i]));
            reader.read_ahead(&entries, (keys, places.as_slice()), (fill, keep), look).await
        }))
    })
}

fn wanted(needs: &Needs) -> Vec<usize> {
    if !needs.conditions.is_empty() {
        return needs.conditions.clone();
    }
    let shown = needs.outputs.iter().filter_map(|output| match output {
        Output::Column(at) => Some(*at),
        _ => None,
    });
    shown.collect()
}
