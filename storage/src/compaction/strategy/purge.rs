//! Purge steps: divides the rewrite of all SSTables into merges of a few time slices, newest first.
//!
//! A merge buffers data for each slice that it reads and writes, so one merge of a large tablet would not fit in memory.

use crate::format::SstableRef;
use common::time::Micros;
use std::cmp::Reverse;

/// A step takes at least this many SSTables with rows.
const MIN_STEP_FILES: usize = 8;

/// The inputs of the next step, and the time from which all rows are rewritten after it. That time is `None` in the last step.
///
/// `done_from` is the time that the previous step returned. A step has at least `min_bytes`, all range tombstones, and every SSTable
/// that may share a row with its other inputs.
pub(crate) fn purge_step(files: &[SstableRef], done_from: Option<Micros>, min_bytes: u64) -> (Vec<&SstableRef>, Option<Micros>) {
    let (with_rows, mut inputs): (Vec<_>, Vec<_>) = files.iter().partition(|file| file.has_rows());
    let Some(groups) = disjoint_groups(with_rows) else { return (files.iter().collect(), None) };
    let (mut count, mut bytes, mut reached) = (0, 0, None);
    for (from, group) in groups.into_iter().filter(|(from, _)| done_from.is_none_or(|done| *from < done)) {
        if count >= MIN_STEP_FILES && bytes >= min_bytes {
            return (inputs, reached);
        }
        count += group.len();
        bytes += group.iter().map(|file| file.size).sum::<u64>();
        reached = Some(from);
        inputs.extend(group);
    }
    (inputs, None)
}

/// Groups whose slices do not overlap, newest first, with their start times. `None` if the key of some row does not give its slice.
fn disjoint_groups(files: Vec<&SstableRef>) -> Option<Vec<(Micros, Vec<&SstableRef>)>> {
    let mut timed = Vec::new();
    for file in files {
        let (slice, (first, last)) = (file.slice.slice?.times(), file.event_times.filter(|_| file.range_deletes.is_none())?);
        timed.push((first.min(slice.start), last.max(Micros(slice.end.0.saturating_sub(1))), file));
    }
    timed.sort_by_key(|(_, last, _)| Reverse(*last));
    let mut groups: Vec<(Micros, Vec<&SstableRef>)> = Vec::new();
    for (first, last, file) in timed {
        match groups.last_mut() {
            Some((from, group)) if *from <= last => {
                *from = first.min(*from);
                group.push(file);
            }
            _ => groups.push((first, vec![file])),
        }
    }
    Some(groups)
}
