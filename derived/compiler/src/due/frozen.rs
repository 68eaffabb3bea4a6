//! Windows that no run computes, as an input has dropped rows that they read.

use super::TableClock;
use crate::artifact::durations::retention;
use crate::artifact::{Artifact, Input};
use crate::definition::OnChange;
use common::schema::{Table, TableSpec};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{is_user_defined, split};
use std::sync::Arc;

/// Why a table without windows must not be recomputed without consent. The text ends where the caller names its flag.
///
/// Such a table appends rows, or has [not chosen](TableClock::is_undecided) what expiry means for them.
#[must_use]
pub fn expired_results(definition: &Definition, catalog: &Catalog) -> Option<String> {
    catalog.published(definition.table).filter(|published| published.version.0 > 0 && published.times().is_none())?;
    let artifact = Artifact::from_document(&definition.document).ok()?;
    let choice = match &artifact.driver {
        Some(driver) => artifact.resolve(catalog, driver)?.max_age_of(columns_read(&artifact, driver)).map(|_| "")?,
        None => TableClock::of(&artifact, catalog).is_undecided().then_some(" set `expired: drop`, or")?,
    };
    Some(format!("it may hold results of expired rows, which cannot be recomputed: copy the table if you need them, then{choice}"))
}

/// Warns of the readers that are not recomputed when `spec` brings hidden rows back, because they have [`expired_results`].
#[must_use]
pub fn returning_rows_warning(catalog: &Catalog, spec: &TableSpec, now: Micros) -> Option<String> {
    let old = catalog.table(&spec.name).filter(|old| old.grace_at(now).is_some())?;
    Table::create(old.id, old.kind, spec.clone()).ok().filter(|new| old.max_age() < new.max_age())?;
    let reads =
        |reader: &Definition| catalog.published(reader.table).is_some_and(|p| p.inputs.iter().any(|followed| followed.input == old.id));
    let readers = catalog.definitions.values().filter(|reader| reads(reader) && expired_results(reader, catalog).is_some());
    let names = readers.map(|reader| reader.name.clone()).reduce(|all, name| format!("{all}, {name}"))?;
    Some(format!(
        "runs of {names} may have missed the rows that return: `stele derived backfill --unfreeze` adds them, but drops results of expired rows"
    ))
}

fn columns_read<'a>(reader: &'a Artifact, input: &str) -> Option<&'a [String]> {
    reader.input(input)?.columns.as_deref()
}

/// Windows that read what an input no longer holds, by its GC rule or by an earlier, shorter one.
///
/// Where no time says from when on a window reads an input, every window might, and none would ever run. There the complete ones are
/// frozen that begin before the input's oldest row: computed anew, they would lose the rows of their own time.
#[must_use]
pub fn frozen(artifact: &Artifact, catalog: &Catalog, now: Micros) -> RangeSet {
    by_input(artifact, catalog, now)
        .chain(by_earlier_retention(artifact, catalog))
        .fold(RangeSet::empty(), |all, (_, windows)| all.union(&windows))
}

/// The time before which all windows that have rows are [`frozen`]; [`Micros::MIN`] if there is none.
#[must_use]
pub fn frozen_until(artifact: &Artifact, catalog: &Catalog, now: Micros) -> Micros {
    let frozen = frozen(artifact, catalog, now);
    let published = catalog.table(&artifact.name).and_then(|table| catalog.published(table.id));
    let first = published.and_then(|published| published.windows.ranges().first()).map(|range| range.0);
    frozen.ranges().first().filter(|range| Some(range.0) <= first).map_or(Micros::MIN, |range| range.1)
}

/// Why some of `windows` are [`frozen`], for people: each reason names the setting that drops the rows, and comes with its windows.
#[must_use]
pub fn why_frozen(artifact: &Artifact, catalog: &Catalog, now: Micros, windows: &RangeSet) -> Vec<(String, RangeSet)> {
    if windows.is_empty() {
        return Vec::new();
    }
    let (mut reasons, mut unexplained) = (Vec::new(), windows.clone());
    for (table, frozen) in by_input(artifact, catalog, now) {
        let setting = retention(table, columns_read(artifact, &table.name)).unwrap_or_default();
        reasons.push((format!("no run computes them, as they read more than {} keeps ({setting})", table.name), frozen.intersect(windows)));
        unexplained = unexplained.subtract(&frozen);
    }
    for (table, frozen) in by_earlier_retention(artifact, catalog) {
        let reason = format!("frozen by an earlier retention of {} (see `backfill --unfreeze`)", table.name);
        reasons.push((reason, frozen.intersect(&unexplained)));
    }
    reasons.retain(|(_, frozen)| !frozen.is_empty());
    reasons
}

/// Inputs that have dropped rows, and the windows that read such.
pub(super) fn by_input<'a>(artifact: &'a Artifact, catalog: &'a Catalog, now: Micros) -> impl Iterator<Item = (&'a Arc<Table>, RangeSet)> {
    artifact.inputs.iter().filter_map(move |input| {
        let table = catalog.table(&input.name)?;
        Some((table, reading_before(artifact, catalog, input, oldest_row(artifact, table, now)?)?))
    })
}

/// Inputs whose retention has become longer, and the published windows that were frozen by then.
fn by_earlier_retention<'a>(artifact: &'a Artifact, catalog: &'a Catalog) -> impl Iterator<Item = (&'a Arc<Table>, RangeSet)> {
    let published = catalog.table(&artifact.name).and_then(|table| catalog.published(table.id));
    artifact.inputs.iter().filter_map(move |input| {
        let entries = published?.expired.iter().filter(|entry| entry.input == split(&input.name).1);
        let frozen = entries.filter_map(|entry| Some(reading_before(artifact, catalog, input, entry.before)?.intersect(&entry.windows)));
        let frozen = frozen.reduce(|all, windows| all.union(&windows))?;
        Some((catalog.table(&input.name)?, artifact.window.as_ref()?.windows.align_out(&frozen)))
    })
}

/// The windows that are frozen if an input has no rows before `oldest`.
fn reading_before(artifact: &Artifact, catalog: &Catalog, input: &Input, oldest: Micros) -> Option<RangeSet> {
    let window = artifact.window.as_ref()?;
    let gone = RangeSet::of(Micros::MIN, input.time.as_ref()?.value(oldest));
    let windows = input.reach.dirty(&window.windows, &gone);
    if windows.ranges().last().is_none_or(|r| r.1 != Micros::MAX) {
        return Some(windows);
    }
    let complete = (input.on_change == OnChange::Exact).then(|| complete(artifact, catalog))?;
    Some(complete.intersect(&RangeSet::of(Micros::MIN, window.windows.ceil(oldest))))
}

/// The time from which an input has all its rows; `None` if none expire.
pub(super) fn oldest_row(reader: &Artifact, input: &Table, now: Micros) -> Option<Micros> {
    if !input.is_metrics() {
        return Some(now.before(input.max_age_of(columns_read(reader, &input.name))?));
    }
    // Sealed hours are about to expire, and only the roll-up holds them back.
    let expiry = input.sample_expiry?;
    let reads_sealed = crate::rollup::is_generated(&reader.file) && !expiry.restoring;
    Some(if reads_sealed { expiry.expired_before } else { expiry.sealed_before }).filter(|t| *t != Micros::MIN)
}

/// The complete windows of a table. On trial in an environment it counts production's too: it could only publish them empty.
fn complete(artifact: &Artifact, catalog: &Catalog) -> RangeSet {
    let (environment, serving) = split(&artifact.name);
    let names = [&artifact.name].into_iter().chain(is_user_defined(environment).then_some(&serving));
    let refresh_states = names.filter_map(|name| catalog.published(catalog.table(name)?.id));
    refresh_states.fold(RangeSet::empty(), |all, published| all.union(&published.complete))
}
