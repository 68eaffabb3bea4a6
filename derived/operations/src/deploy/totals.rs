//! Notices about lifetime totals, which are the only record of the expired rows that they have counted.

use super::readers;
use common::schema::Table;
use common::time::Micros;
use common::version::RangeSet;
use derived::compile::MIN_TOTALS_WINDOW;
use derived::definition::Expired;
use derived::{Artifact, due};
use protocol::catalog::Catalog;
use protocol::environment::{self, UNDO};
use protocol::rpc::master::DdlChange;
use query::authorization::Caller;
use std::sync::Arc;
use std::time::Duration;

/// An event time that is further in the future indicates a wrong clock or time unit.
pub const MAX_TIME_AHEAD: Duration = Duration::from_secs(600);

/// The published windows of lifetime totals that are now frozen. Other definitions have none.
fn frozen_totals(artifact: &Artifact, catalog: &Catalog, now: Micros) -> RangeSet {
    let table = catalog.table(&artifact.name).filter(|_| artifact.expired == Some(Expired::Keep));
    let published = table.and_then(|table| catalog.published(table.id));
    published.map(|published| due::frozen(artifact, catalog, now).intersect(&published.windows)).unwrap_or_default()
}

fn may_count_expired_rows(artifact: &Artifact, catalog: &Catalog, now: Micros) -> bool {
    !frozen_totals(artifact, catalog, now).is_empty()
}

/// The time by which lifetime totals have counted a row that is written now, or else warn their readers that they may lack it.
fn next_run(artifact: &Artifact, catalog: &Catalog, now: Micros) -> Micros {
    let keeps_up = catalog.definition(&artifact.name).is_some_and(|definition| {
        !definition.paused && catalog.cuts.stands_for(definition.table, now).is_none_or(|time| time.after(due::NORMAL_LAG) >= now)
    });
    // Reads do not warn of a window that freezes during the window of the last run.
    let next_window = artifact.window.as_ref().filter(|_| !keeps_up).map(|window| window.windows.next(now));
    next_window.unwrap_or(now).max(now.after(due::NORMAL_LAG))
}

/// The notices for a write to `table` that its totals in production do not count, or not yet. `times` are the event times of its rows.
#[must_use]
pub fn write_notices(catalog: &Catalog, table: &Table, times: impl IntoIterator<Item = Micros>, now: Micros) -> Vec<String> {
    let (earliest, latest) = times.into_iter().fold((now, now), |(earliest, latest), time| (earliest.min(time), latest.max(time)));
    let (is_late, is_ahead) = (earliest < now.before(MIN_TOTALS_WINDOW), latest > now.after(MAX_TIME_AHEAD));
    if !is_late && !is_ahead {
        return Vec::new();
    }
    let mut totals = readers::totals_of(catalog, &table.name);
    totals.retain(|(name, _)| environment::of(name).is_empty());
    let reaches =
        |windows: &dyn Fn(&Artifact) -> RangeSet| is_late && totals.iter().any(|(_, reader)| windows(reader).meets(earliest, Micros::MAX));
    let ignore = reaches(&|reader| frozen_totals(reader, catalog, now));
    // A row is also lost if its window freezes before the next run. A frozen window without results gets one run, which may be under way.
    let may_ignore = !ignore && reaches(&|reader| due::frozen(reader, catalog, next_run(reader, catalog, now)));
    let defer = is_ahead && totals.iter().filter_map(|(_, reader)| reader.window.as_ref()).any(|window| window.windows.next(now) <= latest);
    let effects = [
        ignore.then_some("ignore a written row, because a retention has frozen its window"),
        may_ignore.then_some("may ignore a written row, because its window may be frozen before a run counts it"),
        defer.then_some("do not count a written row yet, because its window is in the future"),
    ];
    effects.into_iter().flatten().map(|effect| format!("the lifetime totals of {} {effect}: check its time", table.name)).collect()
}

/// The notices for a delete from `table`.
#[must_use]
pub fn deletion_notices(catalog: &Catalog, table: &Table, caller: &Caller, now: Micros) -> Vec<String> {
    if table.max_age().is_none() {
        return Vec::new();
    }
    let totals = readers::totals_of(catalog, &table.name).into_iter().filter(|(_, reader)| may_count_expired_rows(reader, catalog, now));
    let notice = |(name, reader): (String, Arc<Artifact>)| {
        let who = readers::describe(&name, &reader, caller);
        format!(
            "{who} keeps the totals of expired rows, which no delete reaches: to remove a user's, declare a subject and erase that user"
        )
    };
    totals.map(notice).collect()
}

/// The notices for the definitions that `change` removes. `catalog` still has them.
#[must_use]
pub fn drop_notices(catalog: &Catalog, change: &DdlChange, caller: &Caller, now: Micros) -> Vec<String> {
    let undrop = if change.drop.is_empty() { "" } else { "`stele admin undrop` for its table, and then " };
    let notice = |name: &String| {
        let artifact = Artifact::from_document(&catalog.definition(name)?.document).ok().filter(|artifact| artifact.name == *name)?;
        may_count_expired_rows(&artifact, catalog, now).then(|| {
            let (who, undo) = (readers::describe(name, &artifact, caller), change.base + 1);
            format!("{who} had the only totals of expired rows: to get it back, run {undrop}`stele derived rollback {UNDO}{undo}`")
        })
    };
    change.remove.iter().filter_map(notice).collect()
}
