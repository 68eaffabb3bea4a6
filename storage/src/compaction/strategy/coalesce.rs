//! Time-slice coalescing: merges hourly slices into days as they age, and the oldest days into months if a tablet has too many slices.

use super::{Groups, MAX_INPUTS, MergePlan, PickerInput, Trigger, into_one};
use crate::format::{Slice, SliceKey, SstableRef};
use crate::slice::hours_from;
use common::time::Micros;
use std::collections::{BTreeMap, BTreeSet};

/// Slices of a tablet above which its oldest days are joined into months: each is an object to know, and to open.
pub(crate) const MAX_SLICES: usize = 1000;

/// The same for the days of a table by entity, whose tablets all have every day. More than a year of days always stays.
const MAX_ENTITY_DAYS: usize = 400;
/// Days with a shorter retention, in seconds, do not count towards that limit: they are soon dropped whole, without a rewrite.
const MIN_MONTH_RETENTION: u64 = 2 * 365 * 86_400;

/// A coalescing merge includes the rest of the target slice if that is at most this many times as large.
const MAX_ABSORB_RATIO: u64 = 4;

/// Times before this belong to months already.
pub(crate) fn months_until<'a>(slices: impl IntoIterator<Item = &'a SliceKey>) -> Micros {
    let month = |key: &SliceKey| match key.slice {
        Some(month @ Slice::Month(_)) => Some(month.times().end),
        _ => None,
    };
    slices.into_iter().filter_map(month).max().unwrap_or(Micros::MIN)
}

pub(super) fn join(groups: &Groups<'_>, at: &PickerInput<'_>, by_entity: bool) -> Option<MergePlan> {
    let from = hours_from(at.now, by_entity);
    hours_of_old_days(groups, at, from).or_else(|| oldest_month(groups, at, from.times().start, by_entity))
}

fn hours_of_old_days(groups: &Groups<'_>, at: &PickerInput<'_>, from: Slice) -> Option<MergePlan> {
    let day = |key: &SliceKey| match key.slice {
        Some(hour @ Slice::Hour(_)) => Some(Slice::day(hour.times().start)).filter(|day| *day < from),
        _ => None,
    };
    wider(groups, at, day).next()
}

fn oldest_month(groups: &Groups<'_>, at: &PickerInput<'_>, hours_start: Micros, by_entity: bool) -> Option<MergePlan> {
    let is_crowded = groups.keys().filter(|key| key.slice.is_some()).count() > MAX_SLICES;
    let day = |key: &SliceKey| {
        let is_kept_long = key.max_age == 0 || key.max_age >= MIN_MONTH_RETENTION;
        key.slice.filter(|slice| matches!(slice, Slice::Day(_)) && (is_crowded || (by_entity && is_kept_long)))
    };
    let month_of = |day: Slice| Slice::month(day.times().start);
    // Limited to the surplus, or newer months would be joined while the oldest is busy.
    let days: BTreeSet<Slice> = groups.keys().filter_map(day).collect();
    let newest = month_of(*days.iter().nth_back(if is_crowded { 0 } else { MAX_ENTITY_DAYS })?);
    wider(groups, at, |key| day(key).map(month_of).filter(|month| *month <= newest && month.times().end <= hours_start)).next()
}

/// Merges of all slices that `wide` gives one and the same wider slice, oldest first.
fn wider<'g>(
    groups: &'g Groups<'_>,
    at: &'g PickerInput<'_>,
    wide: impl Fn(&SliceKey) -> Option<Slice>,
) -> impl Iterator<Item = MergePlan> + 'g {
    let mut joined: BTreeMap<SliceKey, Vec<SliceKey>> = BTreeMap::new();
    for key in groups.keys() {
        if let Some(slice) = wide(key) {
            joined.entry(SliceKey { slice: Some(slice), ..*key }).or_default().push(*key);
        }
    }
    let mut oldest: Vec<_> = joined.into_iter().collect();
    oldest.sort_by_key(|(key, _)| key.slice.map(|s| s.times().start));
    let free = |(into, from): &(SliceKey, Vec<SliceKey>)| from.iter().chain([into]).all(|key| !at.busy.contains(key));
    oldest.into_iter().filter(free).map(move |(into, from)| {
        let mut inputs: Vec<&SstableRef> = from.iter().filter_map(|key| groups.get(key)).flatten().copied().take(MAX_INPUTS).collect();
        let (bytes, rest) = (size(&inputs), groups.get(&into).map_or(&[][..], Vec::as_slice));
        if size(rest) <= bytes.saturating_mul(MAX_ABSORB_RATIO) && rest.len() + inputs.len() <= MAX_INPUTS {
            inputs.extend(rest);
        }
        MergePlan { months_until: months_until([&into]), ..into_one(&inputs, Trigger::Join) }
    })
}

fn size(files: &[&SstableRef]) -> u64 {
    files.iter().map(|f| f.size).sum()
}
