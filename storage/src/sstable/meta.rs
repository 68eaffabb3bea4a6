//! What stays in memory of an SSTable's end.

use super::Section;
use super::filter::FilterIndex;
use super::footer::Footer;
use super::index::{PARTITION_ENTRIES, PartitionEntry, TopIndex};
use super::properties::{Dictionary, Properties};
use common::ids::Seq;

/// The metadata of an SSTable that stays in memory.
#[derive(Clone, Debug)]
pub(crate) struct Meta {
    pub(crate) dictionary: Dictionary,
    pub(crate) properties: Properties,
    pub(super) filter: FilterIndex,
    pub(super) top: TopIndex,
    pub(super) footer: Footer,
}

impl Meta {
    /// As [`super::index::Bounds::number`].
    pub(super) fn number(&mut self, given: Option<Seq>) {
        self.top.cells.iter_mut().chain(&mut self.top.deletes).for_each(|p| p.bounds.number(given));
    }

    pub(super) fn top(&self, section: Section) -> &[PartitionEntry] {
        match section {
            Section::Cells => &self.top.cells,
            Section::Deletes => &self.top.deletes,
        }
    }

    /// Where the partitions of index and filter begin.
    pub(super) fn partitions(&self) -> impl Iterator<Item = u64> {
        let index = self.top.cells.iter().chain(&self.top.deletes).map(|p| p.offset);
        index.chain(self.filter.partitions.iter().map(|p| p.offset))
    }

    /// The number of blocks.
    pub(super) fn blocks(&self, section: Section) -> usize {
        let top = self.top(section);
        top.last().map_or(0, |last| (top.len() - 1) * PARTITION_ENTRIES + last.entries as usize)
    }
}
