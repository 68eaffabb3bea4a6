//! Stripe encoding: a full stripe goes in, and its wide pages and columnar blocks come out.
//!
//! Encoding is the largest cost of writing an SSTable. A block gives the places of its wide pages as distances, so a stripe needs no
//! offset in the object, and is encoded while the writer gathers the next one.

use super::columnar::{BlockInput, encode_block};
use crate::sstable::block::WideRun;
use crate::sstable::block::cells::PageCoding;
use crate::sstable::index::IndexEntry;
use crate::sstable::layout::Layout;
use crate::sstable::page::PageHead;
use crate::sstable::properties::Dictionary;
use crate::sstable::stripe::{Plan, Stripe};
use common::{Error, Result};
use std::sync::Arc;
use tokio::task::JoinHandle;

/// A stripe with all that its encoding needs.
#[derive(Debug)]
pub(super) struct FullStripe {
    pub(super) stripe: Stripe,
    pub(super) dictionary: Dictionary,
    pub(super) layout: Arc<Layout>,
    /// The place of its first row among all rows of the SSTable.
    pub(super) first_ordinal: u64,
}

/// The stored form of a stripe. Offsets count from its start.
#[derive(Debug)]
pub(super) struct EncodedStripe {
    pub(super) stored: Vec<u8>,
    pub(super) pages: Vec<WideRun>,
    pub(super) blocks: Vec<IndexEntry>,
    /// The stripe without its rows, so that its memory is reused.
    pub(super) emptied: Stripe,
}

impl FullStripe {
    /// Encodes the wide pages, and then the blocks. It takes tens of milliseconds, so other tasks get a turn after each block.
    pub(super) async fn encode(self) -> EncodedStripe {
        let Self { mut stripe, dictionary, layout, first_ordinal } = self;
        let plan = stripe.plan(&dictionary, &layout);
        let (mut stored, mut pages, mut scratch) = (Vec::with_capacity(stripe.bytes() / 2), Vec::new(), Vec::new());
        let mut runs: Vec<Vec<Vec<WideRun>>> = vec![vec![Vec::new(); stripe.columns.len()]; plan.blocks.len()];
        for &column in plan.order.iter().filter(|column| plan.wide[**column]) {
            for (block, runs) in runs.iter_mut().enumerate() {
                runs[column] = encode_wide((&stripe, &plan), (column, block), layout.wide_block_bytes, &mut scratch, &mut stored);
                pages.extend_from_slice(&runs[column]);
                tokio::task::yield_now().await;
            }
        }
        let mut blocks = Vec::with_capacity(plan.blocks.len());
        for (rows, wide) in plan.blocks.iter().zip(&runs) {
            let (rows, first_ordinal, offset) = (rows.clone(), first_ordinal + rows.start as u64, stored.len() as u64);
            let input =
                BlockInput { stripe: &stripe, plan: &plan, dictionary: &dictionary, layout: &layout, rows, first_ordinal, wide, offset };
            blocks.push(encode_block(&input, &mut stored));
            tokio::task::yield_now().await;
        }
        stripe.clear();
        EncodedStripe { stored, pages, blocks, emptied: stripe }
    }

    /// Runs [`Self::encode`] on the caller's runtime.
    pub(super) fn spawn(self) -> PendingStripe {
        PendingStripe { bytes: self.stripe.bytes(), task: tokio::spawn(self.encode()) }
    }
}

/// Appends the rows of one block of a wide column, in pages of about `page_bytes` before compression.
fn encode_wide(
    (stripe, plan): (&Stripe, &Plan),
    (column, block): (usize, usize),
    page_bytes: usize,
    scratch: &mut Vec<u8>,
    stored: &mut Vec<u8>,
) -> Vec<WideRun> {
    let (cells, rows) = (&stripe.columns[column].cells, &plan.blocks[block]);
    let (entries, mut runs) = (cells.entries(rows), Vec::new());
    let (mut first_row, mut first_entry, mut bytes) = (rows.start, entries.start, 0);
    for entry in entries.clone() {
        bytes += cells.values.len_of(entry);
        let is_last = entry + 1 == entries.end;
        if bytes >= page_bytes || is_last {
            let (end_row, offset) = (if is_last { rows.end } else { cells.rows[entry] as usize + 1 }, stored.len() as u64);
            scratch.clear();
            // LZ4 compresses long values better than FSST does.
            let coding = PageCoding { version: plan.version, symbols: None };
            cells.encode(&(first_row..end_row), first_entry..entry + 1, coding, scratch);
            runs.push(WideRun { rows: end_row - first_row, offset, head: PageHead::pack(scratch, stored) });
            (first_row, first_entry, bytes) = (end_row, entry + 1, 0);
        }
    }
    runs
}

/// A stripe that another task encodes.
#[derive(Debug)]
pub(super) struct PendingStripe {
    task: JoinHandle<EncodedStripe>,
    /// See [`Stripe::bytes`].
    pub(super) bytes: usize,
}

impl PendingStripe {
    pub(super) async fn join(self) -> Result<EncodedStripe> {
        self.task.await.map_err(|e| match e.is_cancelled() {
            true => Error::unavailable("the engine is shutting down"),
            false => Error::internal(format!("a stripe was not encoded: {e}")),
        })
    }
}
