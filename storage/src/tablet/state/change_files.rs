//! The flushed part of a tablet's change log, as readers see it.

use super::sstable_handle::{Sst, SstHandle};
use crate::change_log::end_of;
use crate::format::{ChangeLogRef, SstableRef};
use crate::shared::Shared;
use common::version::ChangePosition;
use std::collections::BTreeMap;

/// The open files of a [`ChangeLogRef`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeFiles {
    pub(crate) complete_from: ChangePosition,
    /// Sorted by their first position.
    pub(crate) files: Vec<SstHandle>,
}

impl ChangeFiles {
    /// Takes the files of a new manifest, and returns those that it no longer lists.
    pub(crate) fn update(&mut self, shared: &Shared, log: &ChangeLogRef) -> Vec<SstHandle> {
        let mut old: BTreeMap<_, _> = self.files.drain(..).map(|file| (file.0.entry.name, file)).collect();
        let open = |entry: &SstableRef| old.remove(&entry.name).unwrap_or_else(|| SstHandle(Sst::open(shared, entry.clone())));
        self.files = log.files.iter().map(open).collect();
        self.files.sort_by(|a, b| a.0.entry.keys.cmp(&b.0.entry.keys));
        self.complete_from = log.complete_from.clone();
        old.into_values().collect()
    }

    /// The position after the last flushed commit.
    pub(crate) fn end(&self) -> ChangePosition {
        self.files.iter().filter_map(|file| end_of(&file.0.entry)).fold(self.complete_from.clone(), Ord::max)
    }
}
