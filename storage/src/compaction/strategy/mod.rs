//! Compaction picker: pure functions from the manifest, the settings and the time to the SSTables to merge, drop or move.
//!
//! SSTables are grouped by [`SliceKey`]. A group with a running compaction is skipped. Two rules apply to all tables:
//!
//! - `obsolete`: drops expired SSTables and rewrites those that are mostly obsolete.
//! - `coalesce`: merges hours into days and days into months.
//!
//! The table's strategy picks the remaining compactions within each group:
//!
//! - `leveled`: leveled compaction.
//! - `size_tiered`: size-tiered compaction.
//! - `windowed`: time-window compaction.
//!
//! `series` has the rules that differ for metrics tables. `purge` divides the rewrite of a whole tablet into steps.
//! `base` picks the merges that only reads of new versions use.

mod base;
mod coalesce;
#[cfg(test)]
mod growth;
mod leveled;
mod obsolete;
mod purge;
mod series;
#[cfg(test)]
mod simulation;
mod size_tiered;
mod windowed;

use crate::format::{SliceKey, SstableName, SstableRef};
use crate::slice::{is_by_entity, max_age};
use common::ids::{FamilyId, Seq};
use common::schema::{CompactionKind, Table};
use common::time::Micros;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};

pub(crate) use base::{beside_base, next_base};
pub(crate) use coalesce::{MAX_SLICES, months_until};
pub(crate) use leveled::Leveled;
pub(crate) use obsolete::keys_meet;
pub(crate) use purge::purge_step;
pub(crate) use size_tiered::SizeTiered;

/// SSTables merged at once at most: each takes a request and a read-ahead buffer.
const MAX_INPUTS: usize = 64;
/// A merge closes an SSTable at this size, because an upload has at most 160 GiB.
const MAX_FILE_BYTES: u64 = 128 << 30;
/// An SSTable of this size is not merged for size again, because the result would be no fewer SSTables.
const FULL_FILE_BYTES: u64 = MAX_FILE_BYTES / 4 * 3;

/// Why something is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// The strategy's sizes and levels.
    Size,
    /// Slices that have become old are joined.
    Join,
    /// Much of it is deletes, which hide what lies below.
    Tombstones,
    /// Much of it is too old, or of dropped families.
    Age,
    /// Someone asked for it.
    Full,
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// Nothing.
    Nothing,
    /// Leave these out: no reader can see anything of them.
    Drop(Vec<SstableName>),
    /// Put these on another level as they are.
    Move(Vec<SstableName>, u32),
    /// Merge.
    Merge(MergePlan),
}

/// A merge that the picker chose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MergePlan {
    pub(crate) inputs: Vec<SstableName>,
    /// Where the outputs go.
    pub(crate) level: u32,
    /// Bytes at which an output is closed and the next begun.
    pub(crate) file_bytes: u64,
    pub(crate) trigger: Trigger,
    /// Rows before this time go to months, also if the tablet has no such month yet.
    pub(crate) months_until: Micros,
    /// The range tombstones below this seq are known to hide nothing outside the inputs.
    pub(crate) applied_below: Seq,
}

impl MergePlan {
    /// A merge into one SSTable.
    pub(crate) fn of(inputs: Vec<SstableName>, level: u32, trigger: Trigger) -> Self {
        Self { inputs, level, file_bytes: MAX_FILE_BYTES, trigger, months_until: Micros::MIN, applied_below: Seq::ZERO }
    }
}

/// The state from which a compaction is picked.
#[derive(Clone, Debug)]
pub(crate) struct PickerInput<'a> {
    pub(crate) files: &'a [&'a SstableRef],
    /// Groups with a compaction under way.
    pub(crate) busy: &'a HashSet<SliceKey>,
    /// The lowest seq that can be read: up to here nothing need be told apart.
    pub(crate) floor: Seq,
    /// Ages are as of this: earlier than any reader's time.
    pub(crate) removal: Micros,
    /// The time, for widths of slices.
    pub(crate) now: Micros,
}

/// The settings of a table's compaction.
#[derive(Clone, Debug)]
pub(crate) struct Strategy {
    pub(crate) kind: CompactionKind,
    /// By family, the age at which each of its cells is condemned.
    pub(crate) ages: Vec<(FamilyId, Option<u64>)>,
    pub(crate) size_tiered: SizeTiered,
    pub(crate) leveled: Leveled,
    /// Present for a metrics table: its earlier samples have expired.
    expired_before: Option<Micros>,
    by_entity: bool,
    /// Whether merges turn the rows of a roll-up table into series.
    pub(crate) converts_rollups: bool,
}

impl Strategy {
    /// As the table says; by default [`CompactionKind::TimeWindowed`] where there are slices, else
    /// [`CompactionKind::SizeTiered`], which alone writes each byte less than 8 times at 100 times a memtable's size.
    ///
    /// `memtable_bytes`: what a flush may write at most; `file_bytes`: what an SSTable of leveled compaction has.
    pub(crate) fn of(table: &Table, memtable_bytes: u64, file_bytes: u64) -> Self {
        let ages: Vec<_> = table.families.iter().map(|f| (f.id, max_age(&f.gc))).collect();
        let sliced = table.key_schema().has_time() || ages.iter().any(|(_, age)| age.is_some());
        let default = if sliced { CompactionKind::TimeWindowed } else { CompactionKind::SizeTiered };
        Self {
            kind: table.spec.compaction.filter(|_| !table.is_metrics()).unwrap_or(default),
            ages,
            size_tiered: SizeTiered::default(),
            leveled: Leveled::of(memtable_bytes, file_bytes),
            expired_before: table.is_metrics().then(|| table.expired_before()),
            by_entity: is_by_entity(table),
            converts_rollups: false,
        }
    }

    /// The next thing to do.
    pub(crate) fn choose(&self, at: &PickerInput<'_>) -> Choice {
        let expired = obsolete::expired(self, at);
        if !expired.is_empty() {
            return Choice::Drop(expired);
        }
        if self.converts_rollups
            && let Some(merging) = series::convert_rollups(at)
        {
            return Choice::Merge(merging);
        }
        let groups = groups(at);
        let within = groups.iter().filter(|(key, _)| !at.busy.contains(*key)).map(|(key, files)| self.within(*key, files, at));
        if let Some(choice) = within.into_iter().find(|choice| *choice != Choice::Nothing) {
            return choice;
        }
        let rest = coalesce::join(&groups, at, self.by_entity).or_else(|| obsolete::tombstones(at)).or_else(|| obsolete::aged(self, at));
        match rest.or_else(|| series::rewrite(&groups, at, self.expired_before?)) {
            // Its outputs need not fit between the others of a level.
            Some(merging) if self.kind == CompactionKind::Leveled && merging.trigger == Trigger::Tombstones => {
                Choice::Merge(MergePlan { level: 0, ..merging })
            }
            rest => rest.map_or(Choice::Nothing, Choice::Merge),
        }
    }

    /// Compaction debt: bytes of the SSTables that the next merge of each group would read. Drops and moves rewrite nothing.
    pub(crate) fn debt(&self, at: &PickerInput<'_>) -> u64 {
        let groups = groups(at);
        let mut inputs: HashSet<SstableName> = HashSet::new();
        for (key, files) in &groups {
            if let Choice::Merge(merging) = self.within(*key, files, at) {
                inputs.extend(merging.inputs);
            }
        }
        let others = [coalesce::join(&groups, at, self.by_entity), obsolete::tombstones(at), obsolete::aged(self, at)];
        inputs.extend(others.into_iter().flatten().flat_map(|merging| merging.inputs));
        for name in obsolete::expired(self, at) {
            inputs.remove(&name);
        }
        at.files.iter().filter(|f| inputs.contains(&f.name)).map(|f| f.size).sum()
    }

    fn within(&self, key: SliceKey, files: &[&SstableRef], at: &PickerInput<'_>) -> Choice {
        let mut files = Cow::Borrowed(files);
        if self.kind != CompactionKind::Leveled && files.iter().any(|file| file.size >= FULL_FILE_BYTES) {
            files.to_mut().retain(|file| file.size < FULL_FILE_BYTES);
        }
        let files = &files[..];
        match self.kind {
            _ if self.expired_before.is_some() && series::is_filling(files, at) => self.size_tiered.choose(files),
            CompactionKind::SizeTiered => self.size_tiered.choose(files),
            CompactionKind::Leveled => self.leveled.choose(files),
            CompactionKind::TimeWindowed => windowed::choose(&self.size_tiered, key, files, at.now),
        }
    }

    /// Merges all of `inputs`.
    pub(crate) fn full(&self, inputs: &[&SstableRef]) -> MergePlan {
        let bytes = inputs.iter().map(|f| f.size).sum();
        let highest = inputs.iter().map(|f| f.level).max().unwrap_or(0);
        let (level, file_bytes) = match self.kind {
            CompactionKind::Leveled => (self.leveled.depth(bytes).max(highest).max(1), self.leveled.file_bytes),
            _ => (highest + 1, MAX_FILE_BYTES),
        };
        MergePlan { level, file_bytes, ..into_one(inputs, Trigger::Full) }
    }
}

type Groups<'a> = BTreeMap<SliceKey, Vec<&'a SstableRef>>;

fn groups<'a>(at: &PickerInput<'a>) -> Groups<'a> {
    let mut groups = Groups::new();
    for file in at.files {
        groups.entry(file.slice).or_default().push(file);
    }
    groups
}

fn names(files: &[&SstableRef]) -> Vec<SstableName> {
    files.iter().map(|f| f.name).collect()
}

/// One SSTable of everything: what strategies without levels make.
fn into_one(files: &[&SstableRef], trigger: Trigger) -> MergePlan {
    let level = files.iter().map(|f| f.level).max().unwrap_or(0) + 1;
    MergePlan::of(names(files), level, trigger)
}
