//! A block of a scan, with the reader of its wide columns.

use crate::arrow::block::{BlockState, ReadWide};
use crate::overlap::Handle;
use crate::sstable::{ColumnPage, Reader, WidePage};
use common::Result;
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

/// Reads the wide columns of a block.
#[derive(Clone, Debug)]
pub(in crate::arrow) struct Wide<R> {
    reader: Handle<R>,
    fill_cache: bool,
    /// Pages that were read ahead, by offset.
    ahead: Arc<HashMap<u64, Arc<ColumnPage>>>,
}

impl<R> Wide<R> {
    pub(super) fn new(reader: Handle<R>, fill_cache: bool, ahead: HashMap<u64, Arc<ColumnPage>>) -> Self {
        Self { reader, fill_cache, ahead: Arc::new(ahead) }
    }
}

impl<R: Deref<Target = Reader> + Sync> ReadWide for Wide<R> {
    async fn wide_pages(&self, pages: &[&WidePage]) -> Result<Vec<Arc<ColumnPage>>> {
        let ahead = pages.iter().map(|page| self.ahead.get(&page.offset).cloned()).collect();
        match ahead {
            Some(pages) => Ok(pages),
            None => self.reader.wide_pages(pages, self.fill_cache).await,
        }
    }
}

/// A block and the reader of its wide columns.
#[derive(Clone, Debug)]
pub(in crate::arrow) struct CurrentBlock<R> {
    pub(in crate::arrow) state: Arc<BlockState>,
    pub(in crate::arrow) wide: Wide<R>,
}
