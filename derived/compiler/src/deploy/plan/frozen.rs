//! Frozen windows and forward-only changes: decides which windows a changed definition does not recompute.
//!
//! A window is frozen when an input no longer holds the rows that it reads. The author must choose to keep or drop such windows.
//! A forward-only change keeps all windows before a given time.

use super::{Change, Entry, Plan, PlanBuilder};
use crate::artifact::Strategy;
use crate::artifact::retained_history::{Frozen, RetainedHistory};
use crate::artifact::{Artifact, OutputWindow};
use crate::definition::Expired;
use crate::definition::problem::Problem;
use crate::due;
use common::schema::{Table, TableSpec};
use common::time::Micros;
use common::version::RangeSet;
use protocol::catalog::{Catalog, Definition, RefreshState};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// What happens to the existing windows of one changed definition.
#[derive(Default)]
pub(super) struct Retention {
    /// Windows that keep their rows.
    pub earlier: Option<RetainedHistory>,
    /// The table is built beside the one that serves, where windows lose their rows.
    pub dropped: bool,
}

impl PlanBuilder<'_> {
    /// Decides which windows of the serving table are retained. A choice that the author has yet to make is a problem of `plan`.
    pub(super) fn retention(
        &self,
        artifact: &Artifact,
        (serving, built): (Option<&Definition>, Option<&Definition>),
        entry: &mut Entry,
        plan: &mut Plan,
    ) -> Retention {
        let mut refuse = |why: String| {
            plan.irreplaceable.insert(artifact.file.clone());
            plan.problems.push(Problem::in_file(&artifact.file, format!("{}: {why}", artifact.name)));
            Retention::default()
        };
        // What was once decided for a definition stays so.
        let same = |d: &&Definition| d.fingerprint == artifact.fingerprint;
        // The same SQL also needs a new table for other SQL types or indexes, and that table cannot compute all rows.
        let is_rebuilt = matches!(entry.change, Change::Additive | Change::Breaking);
        let loses_rows =
            |serving: &Definition| !self.left(artifact, serving).0.is_empty() || self.lost_results(artifact, serving).is_some();
        if let Some(serving) = serving.filter(same).filter(|serving| !(is_rebuilt && loses_rows(serving))) {
            if let Some(input) = artifact.inputs.iter().find(|input| self.beside.contains(&input.name))
                && self.options.environment.is_empty()
                && artifact.follows_rows()
                && let Some(why) = self.lost_results(artifact, serving)
            {
                return refuse(format!("the rebuild of {} recomputes it, but {why}", input.name));
            }
            return Retention { earlier: earlier_of(serving), dropped: false };
        }
        // An environment asks nobody before it is promoted, so it may be told later.
        let is_dev = !self.options.environment.is_empty();
        let before_totals =
            serving.filter(|_| artifact.expired == Some(Expired::Keep)).and_then(|old| Artifact::from_document(&old.document).ok());
        let continues_totals = before_totals.as_ref().is_some_and(|old| old.window == artifact.window);
        let choice = self.options.frozen.or((continues_totals || serving.as_ref().is_some_and(same)).then_some(Frozen::Keep));
        let keeps = choice == Some(Frozen::Keep);
        if let Some(built) = built.filter(same).filter(|_| !(is_dev && keeps)) {
            return Retention { earlier: earlier_of(built), dropped: true };
        }
        let is_other = matches!(entry.change, Change::Changed | Change::Additive | Change::Breaking);
        let (Some(serving), true, true) = (serving, is_other, !is_dev || keeps) else { return Retention::default() };
        let drops = self.options.frozen == Some(Frozen::Drop);
        if let Some(old) = before_totals.filter(Artifact::follows_expiry) {
            return match due::TableClock::of(&old, self.catalog).is_undecided() && !drops {
                true => refuse(TOTALS_START_OVER.into()),
                false => Retention { earlier: None, dropped: true },
            };
        }
        if let Some(why) = self.lost_results(artifact, serving) {
            return refuse(why);
        }
        let Some(window) = &artifact.window else {
            entry.frozen = lost_without_windows(&self.expiring, serving, artifact, self.options.now);
            return match entry.frozen > 0 && !drops {
                true => refuse(NEEDS_WINDOWS.into()),
                false => Retention { earlier: None, dropped: entry.frozen > 0 },
            };
        };
        let Some(published) = self.catalog.published(serving.table) else { return Retention::default() };
        let (frozen, later) = self.left(artifact, serving);
        let retained = Some(serving).filter(same).filter(|_| keeps).and_then(earlier_of);
        let later = retained.map_or_else(RangeSet::empty, |earlier| earlier.windows).union(&later);
        entry.frozen = count(artifact, &frozen);
        let undecided = frozen.subtract(&later);
        if !undecided.is_empty() && choice.is_none() {
            let n = if has_no_start(&undecided) { "the oldest".to_owned() } else { count(artifact, &undecided).to_string() };
            return refuse(format!(
                "{n} windows cannot be recomputed, because an input no longer holds all the rows that they read: choose --keep-frozen (their rows stay, new columns are null) or --drop-frozen"
            ));
        }
        let kept = if keeps { frozen.union(&later) } else { later };
        if !kept.is_empty() && Artifact::from_document(&serving.document).is_ok_and(|old| !folds_alike(&old, artifact)) {
            return refuse("the stored totals of earlier windows fit only their own aggregates and window size: keep those, or discard the totals with --drop-frozen".into());
        }
        let is_cut_off = !before_start(window, published, self.options.now).subtract(&kept).is_empty();
        let dropped = drops && (is_cut_off || !undecided.is_empty());
        // An environment's table of the same form begins as a clone, with all rows.
        let beside = if is_dev { entry.change != Change::Changed } else { self.is_beside(artifact, entry, dropped) };
        if beside && has_no_start(&kept) {
            return refuse(
                "cannot keep the rows of earlier windows: the serving table has no windows, so set `start` to the first one".into(),
            );
        }
        let served = self.served(artifact, published);
        let copyable_until = self.copyable_until(artifact, window, &served);
        if beside && kept.meets(copyable_until, Micros::MAX) {
            return refuse(format!(
                "cannot keep the rows of the window from {copyable_until}, which is frozen before it is complete: use shorter windows, or choose --drop-frozen"
            ));
        }
        // In place, nothing is copied, so a window must be published as a whole.
        let kept = if beside { kept } else { window.windows.align_in(&kept.intersect(&served)) };
        let table = self.catalog.table_by_id(serving.table).filter(|_| !kept.is_empty());
        let columns: Vec<&str> = artifact.columns.iter().map(|c| c.name.as_str()).collect();
        // The author of an outdated definition has not asked for its new types.
        let converts = Artifact::from_document(&serving.document).is_ok_and(|old| old.is_outdated());
        match table.map(|old| RetainedHistory::of(&artifact.spec, &columns, old, kept, beside, converts)).transpose() {
            Ok(earlier) => Retention { earlier, dropped },
            Err(_) if continues_totals => refuse("the lifetime totals of expired rows cannot move to a table with other columns, types or keys: define a second table, or discard them with --drop-frozen".into()),
            Err(why) => refuse(format!("cannot keep the rows of earlier windows: {why}")),
        }
    }

    /// Why the serving table is not recomputed, unless the author has agreed to lose its results of expired rows.
    fn lost_results(&self, artifact: &Artifact, serving: &Definition) -> Option<String> {
        let agrees = self.options.frozen == Some(Frozen::Drop) || artifact.expired == Some(Expired::Drop);
        due::expired_results(serving, self.catalog).filter(|_| !agrees).map(|why| format!("{why} apply with --drop-frozen"))
    }

    /// Whether only the metadata changes of a table with frozen windows. A replacement would lack their rows.
    pub(super) fn must_stay(&self, artifact: &Artifact, entry: &Entry) -> bool {
        let has_frozen = |serving: &Definition| !self.left(artifact, serving).0.is_empty();
        entry.change == Change::Metadata && self.catalog.definition(&artifact.name).is_some_and(has_frozen)
    }

    /// What the author of a new table should know of windows that it never gets, although it is to begin with them.
    pub(super) fn never_built(&self, artifact: &Artifact) -> Vec<String> {
        let start = artifact.window.as_ref().and_then(|w| Some(w.windows.floor(w.start?)));
        let declared = start.map_or_else(RangeSet::empty, |start| RangeSet::of(start, self.options.now));
        let never = due::why_frozen(artifact, &self.expiring, self.options.now, &declared);
        never.iter().filter_map(|(why, windows)| Some(format!("windows before {}: {why}", windows.ranges().last()?.1))).collect()
    }

    /// The new windows that cannot be recomputed, and those that a forward-only change leaves alone. The serving table has at
    /// least a part of each.
    pub(super) fn left(&self, artifact: &Artifact, serving: &Definition) -> (RangeSet, RangeSet) {
        let (Some(window), Some(published)) = (&artifact.window, self.catalog.published(serving.table)) else { return Default::default() };
        let served = self.served(artifact, published);
        let before = |at: Micros| RangeSet::of(Micros::MIN, window.windows.floor(at).min(self.copyable_until(artifact, window, &served)));
        let frozen = due::frozen(artifact, &self.expiring, self.options.now).union(&self.frozen_by_former_inputs(artifact, serving));
        let frozen = frozen.intersect(&served);
        let later = self.options.forward_only.map_or_else(RangeSet::empty, before).intersect(&served);
        (window.windows.align_out(&frozen), window.windows.align_out(&later))
    }

    /// The windows that hold results of the expired rows of an input that `artifact` no longer reads. Its successor may lack those rows.
    fn frozen_by_former_inputs(&self, artifact: &Artifact, serving: &Definition) -> RangeSet {
        let Ok(mut old) = Artifact::from_document(&serving.document) else { return RangeSet::empty() };
        old.inputs.retain(|input| artifact.input(&input.name).is_none() && !self.moved.contains(&input.name));
        due::frozen(&old, self.catalog, self.options.now)
    }

    /// The end of the new windows that a replacement can copy. It could be promoted before a later one runs.
    fn copyable_until(&self, artifact: &Artifact, window: &OutputWindow, served: &RangeSet) -> Micros {
        let open = if artifact.timing.eager { window.windows.next(self.options.now) } else { self.options.now };
        window.windows.floor(served.ranges().last().map_or(open, |last| last.1.min(open)))
    }

    /// Warns of rows that a table keeps when it is changed in place or cloned, although its new definition does not compute them.
    pub(super) fn stale_rows(&self, artifact: &Artifact, serving: &Definition) -> Vec<String> {
        let (Some(window), Some(published)) = (&artifact.window, self.catalog.published(serving.table)) else { return Vec::new() };
        let mut warnings = Vec::new();
        let cut_off = before_start(window, published, self.options.now);
        if let Some((_, start)) = cut_off.ranges().last().filter(|_| serving.fingerprint != artifact.fingerprint) {
            warnings.push(format!(
                "its rows before {start} stay, and are no longer updated: to remove them and all frozen windows, apply this change to production with --drop-frozen"
            ));
        }
        let is_delayed = |old: Artifact| old.timing.eager || old.window.is_some_and(|old| old.windows != window.windows);
        let complete_until = published.complete.ranges().last().map(|last| last.1).or(published.windows.ranges().first().map(|r| r.0));
        let from = complete_until.filter(|_| !artifact.timing.eager).map(|at| window.windows.floor(at.min(self.options.now)));
        if let Some(from) = from.filter(|from| published.windows.meets(*from, Micros::MAX))
            && Artifact::from_document(&serving.document).is_ok_and(is_delayed)
        {
            warnings.push(format!("its rows from {from} on are not updated until their window is complete, unless you set `eager: true`"));
        }
        warnings
    }

    /// The times that the serving table has. One without windows has all, of which those from the new `start` until now count.
    pub(super) fn served(&self, artifact: &Artifact, published: &RefreshState) -> RangeSet {
        let Some(window) = artifact.window.as_ref().filter(|_| has_no_start(&published.windows)) else { return published.windows.clone() };
        RangeSet::of(window.start.map_or(Micros::MIN, |start| window.windows.floor(start)), window.windows.next(self.options.now))
    }
}

/// The catalog with those of the new `specs` that shorten a retention. A longer one brings no rows back.
pub(super) fn with_shorter_retentions<'a, 'b>(catalog: &'a Catalog, specs: impl Iterator<Item = &'b TableSpec>) -> Cow<'a, Catalog> {
    let shortened = |spec: &TableSpec| {
        let old = catalog.table(&spec.name).filter(|old| !old.is_metrics() && old.spec != *spec)?;
        let new = Table::create(old.id, old.kind, spec.clone()).ok()?;
        let only_shortens = new.max_age_below(old).is_some() && old.max_age_below(&new).is_none();
        (only_shortens || new.max_age()? < old.max_age().unwrap_or(Duration::MAX)).then(|| (old.id, Arc::new(new)))
    };
    let shortened: BTreeMap<_, _> = specs.filter_map(shortened).collect();
    if shortened.is_empty() {
        return Cow::Borrowed(catalog);
    }
    let tables = catalog.tables.iter().map(|table| shortened.get(&table.id).unwrap_or(table).clone()).collect();
    Cow::Owned(Catalog { tables, ..catalog.clone() })
}

/// Warns if `spec` hides rows before new lifetime totals can count them.
pub(super) fn new_totals_warning<'a>(
    mut artifacts: impl Iterator<Item = &'a Artifact>,
    catalog: &Catalog,
    spec: &TableSpec,
) -> Option<String> {
    let old = catalog.table(&spec.name)?;
    Table::create(old.id, old.kind, spec.clone()).ok()?.max_age_below(old)?;
    let is_deployed = |totals: &Artifact| {
        let deployed = catalog.definition(&totals.name).and_then(|definition| Artifact::from_document(&definition.document).ok());
        deployed.is_some_and(|deployed| deployed.expired == Some(Expired::Keep))
    };
    let totals = artifacts.find(|new| new.expired == Some(Expired::Keep) && new.input(&spec.name).is_some() && !is_deployed(new))?;
    Some(format!("the new lifetime totals {} will lack the rows that this retention hides: apply them before the retention", totals.name))
}

/// Warns if `spec` lengthens the retention of a table whose readers have frozen windows.
pub(super) fn longer_retention_warning(catalog: &Catalog, spec: &TableSpec, now: Micros) -> Option<String> {
    let old = catalog.table(&spec.name).filter(|old| !old.is_metrics() && old.spec != *spec)?;
    old.max_age_below(&Table::create(old.id, old.kind, spec.clone()).ok()?)?;
    if old.can_return_to(spec, now) {
        return None;
    }
    catalog.definitions.values().filter(|reader| reader.environment().is_empty()).find_map(|reader| {
        let published = catalog.published(reader.table).filter(|p| p.inputs.iter().any(|followed| followed.input == old.id))?;
        let frozen = due::frozen(&Artifact::from_document(&reader.document).ok()?, catalog, now).intersect(&published.windows);
        let (name, until) = (&reader.name, frozen.ranges().last()?.1);
        Some(format!(
            "the frozen windows of its readers stay frozen, such as those of {name} before {until}: to recompute them, load the expired rows again, then run `stele derived backfill --unfreeze`"
        ))
    })
}

/// Why a change is refused that would lose windows as [`lost_without_windows`] counts them.
pub(in crate::deploy) const NEEDS_WINDOWS: &str =
    "a table without windows cannot keep the rows of frozen windows: keep its `window` or `expired: keep`, or apply it with --drop-frozen";

const TOTALS_START_OVER: &str = "lifetime totals start from the rows that remain, so any results of expired rows in the table would be lost: \
    copy the table if you need them, then apply with --drop-frozen, or set `expired: drop` first";

/// The number of frozen windows that the serving table loses, if `new` has no windows.
pub(in crate::deploy) fn lost_without_windows(catalog: &Catalog, serving: &Definition, new: &Artifact, now: Micros) -> u64 {
    let Some(published) = catalog.published(serving.table).filter(|_| new.window.is_none()) else { return 0 };
    // Without its definition, any window may be frozen.
    let Ok(old) = Artifact::from_document(&serving.document) else {
        return u64::from(!published.windows.is_empty() && !has_no_start(&published.windows));
    };
    let stored = published.windows.intersect(&RangeSet::of(old.lowest_start(now), Micros::MAX));
    count(&old, &due::frozen(&old, catalog, now).intersect(&stored))
}

/// The published times before a declared `start`, as far as `keep` retains them.
fn before_start(window: &OutputWindow, published: &RefreshState, now: Micros) -> RangeSet {
    let start = window.start.map_or(Micros::MIN, |start| window.windows.floor(start));
    published.windows.intersect(&RangeSet::of(window.kept_from(now).unwrap_or(Micros::MIN), start))
}

/// Whether the stored parts of a merge mean the same to its new definition.
fn folds_alike(old: &Artifact, new: &Artifact) -> bool {
    let (Strategy::Merge(before), Strategy::Merge(after)) = (&old.strategy, &new.strategy) else { return true };
    let counts_alike = old.counts == new.counts || old.expired != new.expired;
    let [old, new] = [old, new].map(|artifact| artifact.window.as_ref().map(|window| &window.windows));
    before.columns == after.columns && old == new && counts_alike
}

fn has_no_start(windows: &RangeSet) -> bool {
    windows.ranges().first().is_some_and(|range| range.0 == Micros::MIN)
}

fn earlier_of(definition: &Definition) -> Option<RetainedHistory> {
    // Few have any, and reading a document takes its time.
    if !definition.document.contains("\"earlier\":") {
        return None;
    }
    Artifact::from_document(&definition.document).ok()?.earlier
}

/// A range without a start counts as one window, like the table without windows that it comes from.
pub(super) fn count(artifact: &Artifact, windows: &RangeSet) -> u64 {
    let Some(window) = &artifact.window else { return 0 };
    windows.ranges().iter().map(|&(start, end)| if start == Micros::MIN { 1 } else { window.windows.count(start, end) }).sum()
}
