//! SSTable metadata: the decoded sections at the end of the object.

use super::Section;
use super::filter::FilterIndex;
use super::footer::Footer;
use super::index::{PARTITION_ENTRIES, PartitionEntry, TopIndex};
use super::properties::{Dictionary, Properties};
use common::ids::Seq;

/// The metadata of an SSTable. The block cache holds it.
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

    /// Bytes in memory, about.
    pub(super) fn weight(&self) -> u64 {
        let index = self.top.cells.iter().chain(&self.top.deletes).map(|p| size_of_val(p) + p.first_key.len());
        let filter = self.filter.partitions.iter().map(|p| size_of_val(p) + p.first.len());
        let columns = self.dictionary.columns.iter().map(|c| size_of_val(c) + c.qualifier.len());
        (size_of::<Self>() + index.chain(filter).chain(columns).sum::<usize>()) as u64
    }

    /// The number of blocks.
    pub(super) fn blocks(&self, section: Section) -> usize {
        let top = self.top(section);
        top.last().map_or(0, |last| (top.len() - 1) * PARTITION_ENTRIES + last.entries as usize)
    }
}
