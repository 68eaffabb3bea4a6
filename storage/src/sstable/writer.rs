//! Writing an SSTable: rows in, in key order; one object out.
//!
//! What only one row of thousands has to wait for is boxed: else the future of each row has room for it, and is copied whole.

mod columnar;
mod columns;
mod encoded_stripe;
mod end;

use super::filter::FilterBuilder;
use super::index::{BlockKind, Bounds, IndexEntry};
use super::layout::Layout;
use super::names::{ColumnIndexes, Names};
use super::properties::Properties;
use super::section::{FullBlock, SectionWriter};
use super::stripe::Stripe;
use super::upload::Upload;
use super::warm::{Fresh, Warm, Warming};
use crate::format::{RowRef, SstableName, names};
use crate::memtable::Entry;
use crate::range_delete::RangeDelete;
use crate::raw::RawRow;
use bytes::Bytes;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::store::SharedStore;
use encoded_stripe::{EncodedStripe, FullStripe, PendingStripe};
use std::sync::Arc;

/// A finished SSTable.
#[derive(Clone, Debug)]
pub(crate) struct Finished {
    pub(crate) name: SstableName,
    pub(crate) size: u64,
    pub(crate) properties: Properties,
    /// What its reader begins with.
    pub(crate) fresh: Option<Arc<Fresh>>,
}

/// Writes rows in key order to one SSTable.
#[derive(Debug)]
pub(crate) struct Writer {
    name: SstableName,
    upload: Upload,
    layout: Arc<Layout>,
    names: Names,
    /// Of the rows that come encoded.
    places: ColumnIndexes,
    stripe: Stripe,
    /// The stripe before `stripe`, while it is encoded.
    pending: Option<PendingStripe>,
    /// The rows before those of `stripe`.
    ordinal: u64,
    cells: SectionWriter,
    cell_index: Vec<IndexEntry>,
    deletes: SectionWriter,
    delete_index: Vec<IndexEntry>,
    range_deletes: Vec<RangeDelete>,
    filter: FilterBuilder,
    /// Of the rows with cells.
    last_key: Vec<u8>,
    properties: Properties,
    warming: Option<Warming>,
}

impl Writer {
    pub(crate) fn new(store: SharedStore, name: SstableName, layout: Arc<Layout>) -> Self {
        let Bounds { timestamps, seqs } = Bounds::NONE;
        let properties = Properties {
            name,
            puts: 0,
            deletes: 0,
            rows: 0,
            bytes: 0,
            keys: None,
            delete_keys: None,
            range_deletes: None,
            seqs,
            delete_seqs: None,
            timestamps,
            event_times: None,
            families: Vec::new(),
        };
        Self {
            name,
            upload: Upload::new(store, names::sstable(&name)),
            names: Names::new(),
            places: ColumnIndexes::default(),
            stripe: Stripe::default(),
            pending: None,
            ordinal: 0,
            cells: SectionWriter::new(BlockKind::Cells, layout.block_bytes),
            cell_index: Vec::new(),
            deletes: SectionWriter::new(BlockKind::Deletes, layout.block_bytes),
            delete_index: Vec::new(),
            range_deletes: Vec::new(),
            filter: FilterBuilder::default(),
            last_key: Vec::new(),
            properties,
            warming: None,
            layout,
        }
    }

    /// Leaves what it writes in the caches.
    pub(crate) fn warming(self, warm: Option<Warm>) -> Self {
        let warming = warm.map(|warm| Warming::new(warm, self.name));
        Self { warming, ..self }
    }

    /// Bytes written so far; what waits for a stripe to be full counts as it is.
    pub(crate) fn bytes(&self) -> u64 {
        self.upload.offset() + self.stripe_bytes() as u64
    }

    /// Bytes of rows that it holds in memory, about.
    pub(crate) fn held(&self) -> usize {
        self.stripe_bytes() + self.upload.held()
    }

    fn stripe_bytes(&self) -> usize {
        self.stripe.bytes() + self.pending.as_ref().map_or(0, |pending| pending.bytes)
    }

    /// Adds a row; keys must rise, cells be in order.
    pub(crate) async fn add(&mut self, row: &RawRow) -> Result<()> {
        let bytes = row.bytes();
        self.count(row, bytes)?;
        self.add_deletes(row).await?;
        if row.cells.is_empty() {
            return Ok(());
        }
        if !self.layout.is_small(row.cells.len(), bytes) {
            return Box::pin(self.add_cells(row)).await;
        }
        self.end_cells().await?;
        self.stripe.add(row, &mut self.names, &self.layout);
        self.write_full_stripe().await
    }

    /// Whether a row of so many cells and bytes goes into the stripe, and nothing has to be written before or after it.
    pub(crate) fn has_room(&self, cells: usize, bytes: usize) -> bool {
        self.layout.is_small(cells, bytes) && !self.cells.has_block() && self.stripe.bytes() + bytes < self.layout.stripe_bytes
    }

    /// Adds the [plain](RowRef::is_plain) row of an entry, for whose bytes it [has room](Self::has_room); keys must rise.
    pub(crate) fn push_plain(&mut self, entry: &Entry, row: &RowRef<'_>, bytes: usize) -> Result<()> {
        self.count_cells(row.key(), row.cell_count())?;
        self.properties.bytes += bytes as u64;
        self.places.turn(entry.columns());
        self.stripe.add_plain(row, entry.seq, (&mut self.names, &mut self.places), &self.layout);
        Ok(())
    }

    /// Writes what is left of rows too large for columnar blocks.
    async fn end_cells(&mut self) -> Result<()> {
        match self.cells.finish_block() {
            Some(block) => Box::pin(self.write_cells(block)).await,
            None => Ok(()),
        }
    }

    async fn write_full_stripe(&mut self) -> Result<()> {
        if self.stripe.bytes() >= self.layout.stripe_bytes { Box::pin(self.rotate_stripe()).await } else { Ok(()) }
    }

    /// Adds a delete of all rows of a range, in any order.
    pub(crate) fn add_range_delete(&mut self, range: KeyRange, seq: Seq) {
        self.properties.deletes += 1;
        self.properties.bytes += RangeDelete::weight(&range) as u64;
        self.range_deletes.push(RangeDelete { range, seq });
    }

    /// A row too large for a columnar block.
    async fn add_cells(&mut self, row: &RawRow) -> Result<()> {
        self.write_stripes().await?;
        self.names.begin_row();
        let mut before: Option<(usize, Option<u32>)> = None;
        for (i, cell) in row.cells.iter().enumerate() {
            let column = match before {
                Some((b, column)) if row.cells[b].same_column(cell) => column,
                _ => self.names.place(cell.family, &cell.qualifier, &self.layout),
            };
            before = Some((i, column));
            column.into_iter().for_each(|place| self.names.count(place, cell.value.len()));
            if let Some(block) = self.cells.put_cell((&row.key, self.ordinal), i > 0, cell, column) {
                self.write_cells(block).await?;
            }
        }
        self.cells.end_row(&row.key);
        self.ordinal += 1;
        Ok(())
    }

    async fn add_deletes(&mut self, row: &RawRow) -> Result<()> {
        for (i, delete) in row.deletes.iter().enumerate() {
            if let Some(block) = self.deletes.put_delete(&row.key, i > 0, delete) {
                Box::pin(self.write_deletes(block)).await?;
            }
        }
        self.deletes.end_row(&row.key);
        Ok(())
    }

    fn count(&mut self, row: &RawRow, bytes: usize) -> Result<()> {
        if !row.cells.is_empty() {
            self.count_cells(&row.key, row.cells.len())?;
        }
        let p = &mut self.properties;
        if !row.deletes.is_empty() {
            match &mut p.delete_keys {
                Some((_, last)) => *last = row.key.clone(),
                None => p.delete_keys = Some((row.key.clone(), row.key.clone())),
            }
        }
        p.deletes += row.deletes.len() as u64;
        p.bytes += bytes as u64;
        Ok(())
    }

    fn count_cells(&mut self, key: &[u8], cells: usize) -> Result<()> {
        self.filter.add_row(key, self.layout.prefix_len(key))?;
        let p = &mut self.properties;
        p.rows += 1;
        p.puts += cells as u64;
        if p.keys.is_none() {
            let key = Bytes::copy_from_slice(key);
            p.keys = Some((key.clone(), key));
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        Ok(())
    }

    async fn write_cells(&mut self, block: FullBlock) -> Result<()> {
        let entry = self.write_block(block).await?;
        self.cell_index.push(entry);
        Ok(())
    }

    async fn write_deletes(&mut self, block: FullBlock) -> Result<()> {
        let entry = self.write_block(block).await?;
        self.delete_index.push(entry);
        Ok(())
    }

    async fn write_block(&mut self, block: FullBlock) -> Result<IndexEntry> {
        let mut entry = block.entry;
        entry.offset = self.upload.offset();
        self.warming.iter().for_each(|w| w.block(entry.offset, &block.page));
        self.upload.write(&block.page).await?;
        Ok(entry)
    }

    /// Starts to encode the full stripe in the background, and writes the one before it.
    async fn rotate_stripe(&mut self) -> Result<()> {
        let next = self.take_stripe().spawn();
        if let Some(previous) = self.pending.replace(next) {
            self.stripe = self.write_stripe(previous.join().await?).await?;
        }
        Ok(())
    }

    /// Writes all rows that were gathered.
    async fn write_stripes(&mut self) -> Result<()> {
        let last = if self.stripe.rows() > 0 { Some(self.take_stripe().encode().await) } else { None };
        if let Some(previous) = self.pending.take() {
            self.write_stripe(previous.join().await?).await?;
        }
        if let Some(last) = last {
            self.stripe = self.write_stripe(last).await?;
        }
        Ok(())
    }

    fn take_stripe(&mut self) -> FullStripe {
        let (stripe, first_ordinal) = (std::mem::take(&mut self.stripe), self.ordinal);
        self.ordinal += stripe.rows() as u64;
        FullStripe { stripe, dictionary: self.names.dictionary.clone(), layout: self.layout.clone(), first_ordinal }
    }

    /// Returns the emptied stripe.
    async fn write_stripe(&mut self, encoded: EncodedStripe) -> Result<Stripe> {
        let (EncodedStripe { stored, pages, blocks, emptied }, start) = (encoded, self.upload.offset());
        if let Some(warming) = &self.warming {
            let bytes = |offset: u64, length: u32| &stored[offset as usize..][..length as usize];
            pages.iter().for_each(|page| warming.page(start + page.offset, page.head, bytes(page.offset, page.head.stored), page.rows));
            blocks.iter().for_each(|block| warming.block(start + block.offset, bytes(block.offset, block.length)));
        }
        self.upload.write(&stored).await?;
        self.cell_index.extend(blocks.into_iter().map(|block| IndexEntry { offset: start + block.offset, ..block }));
        Ok(emptied)
    }

    /// Gives the object up.
    pub(crate) async fn abort(self) {
        self.upload.abort().await;
    }
}
