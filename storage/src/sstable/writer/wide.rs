//! Wide page encoding: a full stripe goes in, and the compressed pages of its wide columns come out.
//!
//! Compression is the largest cost of writing wide rows. It needs nothing but the stripe, so it can run beside the writer.

use crate::sstable::block::cells::PageCoding;
use crate::sstable::page::PageHead;
use crate::sstable::stripe::{Plan, Stripe};
use common::{Error, Result};
use std::ops::Range;
use tokio::task::JoinHandle;

/// A page of a wide column that is not written yet.
#[derive(Debug)]
pub(super) struct EncodedPage {
    /// The position of its column in the stripe, and of its block in the plan.
    pub(super) column: usize,
    pub(super) block: usize,
    pub(super) rows: usize,
    pub(super) head: PageHead,
    /// Its bytes in [`EncodedStripe::stored`].
    pub(super) bytes: Range<usize>,
}

/// A stripe with its wide pages, in the order of the object.
#[derive(Debug)]
pub(super) struct EncodedStripe {
    pub(super) stripe: Stripe,
    pub(super) plan: Plan,
    pub(super) pages: Vec<EncodedPage>,
    pub(super) stored: Vec<u8>,
}

impl EncodedStripe {
    /// Cuts each wide column into pages of about `page_bytes` before compression. No page spans two blocks.
    pub(super) async fn new(stripe: Stripe, plan: Plan, page_bytes: usize) -> Self {
        let columns: Vec<usize> = plan.order.iter().copied().filter(|column| plan.wide[*column]).collect();
        let stored = Vec::with_capacity(if columns.is_empty() { 0 } else { stripe.bytes() / 2 });
        let (mut this, mut scratch) = (Self { stripe, plan, pages: Vec::new(), stored }, Vec::new());
        for column in columns {
            for block in 0..this.plan.blocks.len() {
                this.encode(column, block, page_bytes, &mut scratch);
                tokio::task::yield_now().await;
            }
        }
        this
    }

    fn encode(&mut self, column: usize, block: usize, page_bytes: usize, scratch: &mut Vec<u8>) {
        let (cells, rows) = (&self.stripe.columns[column].cells, &self.plan.blocks[block]);
        let entries = cells.entries(rows);
        let (mut first_row, mut first_entry, mut bytes) = (rows.start, entries.start, 0);
        for entry in entries.clone() {
            bytes += cells.values.len_of(entry);
            let is_last = entry + 1 == entries.end;
            if bytes >= page_bytes || is_last {
                let (end_row, start) = (if is_last { rows.end } else { cells.rows[entry] as usize + 1 }, self.stored.len());
                scratch.clear();
                // LZ4 compresses long values better than FSST does.
                let coding = PageCoding { version: self.plan.version, symbols: None };
                cells.encode(&(first_row..end_row), first_entry..entry + 1, coding, scratch);
                let head = PageHead::pack(scratch, &mut self.stored);
                self.pages.push(EncodedPage { column, block, rows: end_row - first_row, head, bytes: start..self.stored.len() });
                (first_row, first_entry, bytes) = (end_row, entry + 1, 0);
            }
        }
    }
}

/// A stripe that another task encodes.
#[derive(Debug)]
pub(super) struct PendingStripe {
    task: JoinHandle<EncodedStripe>,
    /// See [`Stripe::bytes`].
    pub(super) bytes: usize,
}

impl PendingStripe {
    /// Runs [`EncodedStripe::new`] on the caller's runtime.
    pub(super) fn spawn(stripe: Stripe, plan: Plan, page_bytes: usize) -> Self {
        Self { bytes: stripe.bytes(), task: tokio::spawn(EncodedStripe::new(stripe, plan, page_bytes)) }
    }

    pub(super) async fn join(self) -> Result<EncodedStripe> {
        self.task.await.map_err(|e| match e.is_cancelled() {
            true => Error::unavailable("the engine is shutting down"),
            false => Error::internal(format!("a stripe was not encoded: {e}")),
        })
    }
}
