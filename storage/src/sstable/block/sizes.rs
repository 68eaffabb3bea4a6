//! Space accounting: adds up the stored bytes of blocks by their content.

use super::Block;
use super::columnar::Pages;
use std::collections::BTreeMap;

/// The stored bytes of an SSTable's blocks and wide pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBytes {
    /// Row keys and the headers of columnar blocks.
    pub keys: u64,
    /// The timestamps and seqs of rows.
    pub versions: u64,
    /// The pages of each column, by its position in the dictionary.
    pub columns: BTreeMap<u32, u64>,
    /// Overflow pages.
    pub overflow: u64,
    /// Blocks of deletes, and of large rows.
    pub keyed: u64,
}

impl StoredBytes {
    /// Adds a block that has `length` bytes without its wide pages.
    pub(in crate::sstable) fn add(&mut self, block: &Block, length: u32) {
        let Block::Columnar(block) = block else {
            self.keyed += u64::from(length);
            return;
        };
        let versions = u64::from(block.versions.timestamps.head.stored) + u64::from(block.versions.seqs.head.stored);
        let overflow = block.overflow.as_ref().map_or(0, |slot| u64::from(slot.raw.head.stored));
        let mut rest = u64::from(length).saturating_sub(versions + overflow);
        for slot in &block.columns {
            let column = self.columns.entry(slot.info.place).or_default();
            match &slot.pages {
                Pages::Narrow { raw, .. } => {
                    *column += u64::from(raw.head.stored);
                    rest = rest.saturating_sub(u64::from(raw.head.stored));
                }
                Pages::Wide(pages) => *column += pages.iter().map(|page| u64::from(page.head.stored)).sum::<u64>(),
            }
        }
        self.keys += rest;
        self.versions += versions;
        self.overflow += overflow;
    }
}
