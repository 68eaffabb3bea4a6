//! Compaction rules for metrics tables and roll-ups, in addition to time-window compaction.

use super::{Groups, MAX_INPUTS, MergePlan, PickerInput, Trigger, into_one, keys_meet};
use crate::format::{Slice, SstableRef};
use crate::slice::hours_from;
use common::time::Micros;
use std::collections::BTreeMap;

/// Below this size, a past slice is merged into one SSTable even while it is written.
const SMALL_SLICE_BYTES: u64 = 1 << 20;
/// The days of a past month are merged if together they are smaller than this. A query over a year then reads few SSTables.
const SMALL_MONTH_BYTES: u64 = 64 << 20;
/// A smaller SSTable is not rewritten only to drop its seqs.
const MIN_REWRITE_BYTES: u64 = 256 << 10;

/// Whether a large slice has had recent writes. Merging all of it after each flush of a backfill would multiply the work.
pub(super) fn is_filling(files: &[&SstableRef], at: &PickerInput<'_>) -> bool {
    size(files) >= SMALL_SLICE_BYTES && files.iter().any(|file| file.seqs.1 > at.floor)
}

/// The next merge that saves space or requests, once no slice needs a merge.
pub(super) fn rewrite(groups: &Groups<'_>, at: &PickerInput<'_>, expired_before: Micros) -> Option<MergePlan> {
    small_month(groups, at).or_else(|| {
        let mut free = at.files.iter().filter(|file| !at.busy.contains(&file.slice));
        let file = free.find(|file| is_half_expired(file, expired_before) || has_obsolete_seqs(file, at))?;
        Some(into_one(&[file], Trigger::Age))
    })
}

/// Converts the roll-ups of one month from rows into series.
pub(super) fn convert_rollups(at: &PickerInput<'_>) -> Option<MergePlan> {
    let month = |file: &SstableRef| {
        let is_due = !file.slice.has_rollup_pages() && !at.busy.contains(&file.slice);
        file.event_times.filter(|_| is_due).map(|(first, _)| Slice::month(first))
    };
    let newest = at.files.iter().filter_map(|file| month(file)).max()?;
    let inputs: Vec<_> = at.files.iter().copied().filter(|file| month(file) == Some(newest)).take(MAX_INPUTS).collect();
    Some(into_one(&inputs, Trigger::Join))
}

fn small_month(groups: &Groups<'_>, at: &PickerInput<'_>) -> Option<MergePlan> {
    let mut months: BTreeMap<Slice, Vec<&SstableRef>> = BTreeMap::new();
    for (key, files) in groups {
        if let Some(slice @ (Slice::Day(_) | Slice::Month(_))) = key.slice {
            months.entry(Slice::month(slice.times().start)).or_default().extend(files);
        }
    }
    let is_due = |month: &Slice, files: &[&SstableRef]| {
        month.times().end <= hours_from(at.now, false).times().start
            && files.iter().any(|file| file.slice != files[0].slice)
            && files.iter().all(|file| !at.busy.contains(&file.slice))
            && size(files) < SMALL_MONTH_BYTES
            && !is_filling(files, at)
    };
    let (_, files) = months.iter().find(|(month, files)| is_due(month, files))?;
    Some(into_one(&files[..files.len().min(MAX_INPUTS)], Trigger::Join))
}

fn is_half_expired(file: &SstableRef, expired_before: Micros) -> bool {
    file.event_times.is_some_and(|(first, last)| first.0.midpoint(last.0) < expired_before.0)
}

/// Whether a rewrite would give all samples of a past slice's SSTable the same seq, which then takes no space.
fn has_obsolete_seqs(file: &SstableRef, at: &PickerInput<'_>) -> bool {
    let (lowest, highest) = file.seqs;
    let interleaves =
        |other: &&SstableRef| other.name != file.name && other.seqs.0 <= highest && lowest <= other.seqs.1 && keys_meet(other, file);
    lowest < highest
        && highest <= at.floor
        && file.size >= MIN_REWRITE_BYTES
        && file.slice.slice.is_some_and(|slice| slice.times().end <= at.now)
        && !at.files.iter().any(interleaves)
}

fn size(files: &[&SstableRef]) -> u64 {
    files.iter().map(|file| file.size).sum()
}
