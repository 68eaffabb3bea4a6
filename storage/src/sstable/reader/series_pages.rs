//! Page reads in a file of a metrics table. Each page is the only cell of a row, in a cell block.

use super::lookup::FoundEntry;
use super::{PinnedReads, Reader, Stop};
use crate::codec::Damaged;
use crate::raw::Scan;
use crate::sstable::block::Block;
use crate::sstable::block::items::{CellSelection, read_cells};
use crate::sstable::cache::Partition;
use crate::sstable::{Meta, Section};
use bytes::Bytes;
use common::ids::Seq;
use common::{Error, Result};
use series_store::{Directory, PageId};
use std::sync::Arc;

/// Stands for the offset of the decoded directory in the cache.
pub(super) const DIRECTORY: u64 = u64::MAX;
const MISSING_PAGE: &str = "a series page is missing";

impl Reader {
    /// The block directory, if it is in the cache.
    pub(crate) fn cached_directory(&self) -> Option<Arc<Directory>> {
        match self.context.cache.partition((self.number, DIRECTORY))? {
            Partition::Directory(directory) => Some(directory),
            _ => None,
        }
    }

    /// The block directory. A file with only range deletes has none.
    pub(crate) async fn directory(&self) -> Result<Arc<Directory>> {
        if let Some(directory) = self.cached_directory() {
            return Ok(directory);
        }
        let page = Box::pin(self.series_pages(&[PageId::Directory], false)).await?.pop().unwrap_or_default();
        let directory = Arc::new(Directory::decode(&page).map_err(|e| self.damaged_page(&e))?);
        self.keep_partition(DIRECTORY, Partition::Directory(directory.clone()));
        Ok(directory)
    }

    /// Reads pages with ascending ids. Nearby pages share a request, and the requests run concurrently.
    pub(crate) async fn series_pages(&self, ids: &[PageId], fill_cache: bool) -> Result<Vec<Bytes>> {
        let meta = &self.meta().await?;
        let (mut held, mut found) = (PinnedReads::default(), Vec::with_capacity(ids.len()));
        while let Some(id) = ids.get(found.len()) {
            match self.last_block(meta, Section::Cells, &id.key(), &held) {
                Ok(place) => {
                    let place = place.ok_or_else(|| self.damaged(0, MISSING_PAGE))?;
                    found.push((self.block_now(place.entry()), place));
                }
                Err(Stop::Need(need)) => Box::pin(self.fetch(need, fill_cache, &mut held)).await?,
                Err(Stop::Failed(e)) => return Err(e),
            }
        }
        let missing: Vec<_> = found.iter().filter(|(block, _)| block.is_none()).map(|(_, place)| place.entry()).collect();
        let mut loaded = if missing.is_empty() { Vec::new() } else { Box::pin(self.load_blocks(&missing, fill_cache)).await? }.into_iter();
        let page = |((block, place), id): ((Option<Block>, FoundEntry), &PageId)| {
            page_in(block.or_else(|| loaded.next()), &id.key(), meta).map_err(|d| self.damaged(place.entry().offset, d.0))
        };
        found.into_iter().zip(ids).map(page).collect()
    }

    /// The error for a page that has a valid checksum and does not decode.
    pub(crate) fn damaged_page(&self, cause: &series_model::Error) -> Error {
        self.damaged(0, &cause.to_string())
    }
}

fn page_in(block: Option<Block>, key: &[u8], meta: &Meta) -> Result<Bytes, Damaged> {
    let Some(Block::Keyed(block)) = block else { return Err(Damaged(MISSING_PAGE)) };
    let row = block.seek(key)?.next(&block)?.filter(|row| row.key == key).ok_or(Damaged(MISSING_PAGE))?;
    let mut cells = Vec::with_capacity(1);
    read_cells(&block, row.body, &meta.dictionary, &CellSelection::new(&Scan::all(Vec::new(), Seq::MAX)), &mut cells)?;
    cells.pop().map(|cell| cell.value).ok_or(Damaged(MISSING_PAGE))
}
