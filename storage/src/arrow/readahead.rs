//! Readahead for columnar scans: decodes pages and converts them to Arrow arrays on other threads.

use super::block::Shape;
use super::page::Column;
use super::required_columns::Binding;
use crate::sstable::{CacheAdmission, Partitions, Prefetch, Reader, ScanStart};
use crate::store_requests::Requests;
use common::{Error, Result};
use std::ops::Deref;
use std::sync::Arc;
use tokio::task::JoinSet;

/// Reads the beginning of an SSTable's index on another thread: what lies there is read and decoded beside what others begin with.
///
/// # Errors
/// Those of [`ScanStart::read`].
pub(super) async fn begin<R>(reader: R, begins: ScanStart) -> Result<Partitions>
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

/// The readahead of a scan: blocks with the columns that it [reads first](Shape::columns_read_first), and their full `keys`.
pub(super) fn read_ahead<R>(
    reader: R,
    shape: &Arc<Shape>,
    binding: &Arc<Binding>,
    (keys, fill): (bool, bool),
    room: CacheAdmission,
) -> Prefetch
where
    R: Deref<Target = Reader> + Clone + Send + Sync + 'static,
{
    let (shape, binding) = (shape.clone(), binding.clone());
    let start = Arc::new(move |entries: Vec<_>, room: CacheAdmission| {
        let (reader, wanted) = (reader.clone(), shape.columns_read_first());
        let places: Vec<_> = wanted.iter().map(|at| binding.columns[*at]).collect();
        let types: Vec<_> = wanted.iter().map(|at| shape.needs.columns[*at].ty).collect();
        tokio::spawn(Requests::carry(async move {
            let look = |i: usize, page: &_| Column::keep_ahead(page, types[i]);
            reader.read_ahead(&entries, (keys, places.as_slice()), (fill, &room), look).await
        }))
    });
    Prefetch { start, room }
}
