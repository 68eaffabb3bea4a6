//! Promotion policy: decides when tables that were rebuilt alongside production replace the serving ones.
//!
//! Rebuilt tables that read each other are promoted together. A failing table blocks only that group.

use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use derived::due::{Decider, Decision};
use protocol::catalog::{Catalog, Definition, RefreshState};
use protocol::environment::{NEXT, split};

/// The changes under construction that are to go into production now; `None` if there are none, or they have not caught up. Seeds
/// among them are loaded, and wait for the definitions alone.
#[must_use]
pub fn ready(catalog: &Catalog, decisions: &Decider) -> Option<Vec<Definition>> {
    ready_by(catalog, |table| decisions.of(table))
}

fn ready_by<'a>(catalog: &Catalog, decision: impl Fn(&str) -> Option<&'a Decision>) -> Option<Vec<Definition>> {
    let built: Vec<&Definition> = catalog.definitions.values().filter(|d| d.environment() == NEXT).map(AsRef::as_ref).collect();
    let behind: Vec<_> = built.iter().copied().filter(|d| !has_caught_up(catalog, decision(&d.name), d)).collect();
    if catalog.seeds_of(NEXT).next().is_some() {
        return behind.is_empty().then(|| built.into_iter().cloned().collect());
    }
    // What was applied together is taken back together, so it goes together too as long as all of it gets on.
    let gets_on = |d: &Definition| {
        decision(&d.name).is_none_or(|decision| !decision.runs.is_empty() || decision.awaits_cut)
            || catalog.published(d.table).is_some_and(|p| !p.claimed.is_empty())
    };
    let waited_for: Vec<_> = behind.iter().filter(|d| gets_on(d)).map(|d| d.applied_at).collect();
    let (mut held, mut free): (Vec<_>, Vec<_>) = built.into_iter().partition(|d| behind.contains(d) || waited_for.contains(&d.applied_at));
    let reads = |reader: &Definition, input: &Definition| {
        catalog.published(reader.table).is_some_and(|p| p.inputs.iter().any(|f| f.input == input.table))
    };
    while let Some(one) = held.pop() {
        held.extend(free.extract_if(.., |other| reads(one, other) || reads(other, one)));
    }
    (!free.is_empty()).then(|| free.into_iter().cloned().collect())
}

/// Whether one serves all that what it replaces does. What is newly due of it is due of the other too.
fn has_caught_up(catalog: &Catalog, decision: Option<&Decision>, new: &Definition) -> bool {
    let Some(decision) = decision else { return false };
    let plain = split(&new.name).1;
    let serving = catalog.definition(&plain).and_then(|old| catalog.published(old.table)).filter(|old| old.version.0 > 0);
    let Some(serving) = serving else { return true };
    let Some(published) = catalog.published(new.table).filter(|p| p.version.0 > 0) else { return false };
    // Nothing becomes of others, due or not.
    let computed = RangeSet::of(decision.start.unwrap_or(Micros::MIN), Micros::MAX).subtract(&decision.frozen);
    let (missing, stale) = (serving.windows.subtract(&published.windows), published.windows.intersect(&published.forced));
    let awaited = RangeSet::of(Micros::MIN, awaited_until(catalog, decision, serving)).union(&decision.due);
    missing.intersect(&awaited).union(&stale).intersect(&computed).is_empty()
}

/// The end of the windows that a rebuilt table must have. The serving table may always be ahead of it, if it is eager, or has
/// shorter windows or none.
fn awaited_until(catalog: &Catalog, decision: &Decision, serving: &RefreshState) -> Micros {
    let is_excused = |window: &TimeRange| {
        if serving.windows.covers(window.start, Micros::MAX) {
            // A table without windows does not show where the watermark is, so nothing may be holding the inputs back.
            return catalog.ingesting.is_empty() && decision.held_by.is_empty() && decision.awaited.is_empty() && !decision.awaits_cut;
        }
        serving.complete.ranges().last().is_none_or(|complete| complete.1 < window.end)
    };
    let watermark = decision.beyond_watermark.filter(is_excused).map(|window| window.start);
    decision.open.into_iter().chain(watermark).min().unwrap_or(Micros::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{Seq, TableId};
    use std::sync::Arc;

    const OLD: TableId = TableId(1);
    const NEW: TableId = TableId(2);

    fn defining(tables: &[(&str, TableId)]) -> Catalog {
        let (document, applied_at) = (String::new(), Micros(0));
        let definition = |&(name, table): &(&str, TableId)| {
            let (document, fingerprint) = (document.clone(), name.to_owned());
            (name.to_owned(), Arc::new(Definition { name: name.into(), table, document, fingerprint, paused: false, applied_at }))
        };
        Catalog { definitions: tables.iter().map(definition).collect(), ..Catalog::default() }
    }

    fn published(table: TableId, windows: &[(i64, i64)], forced: &[(i64, i64)]) -> RefreshState {
        let ranges = |of: &[(i64, i64)]| of.iter().map(|&(s, e)| (Micros(s), Micros(e))).collect::<RangeSet>();
        RefreshState { table, version: Seq(7), windows: ranges(windows), forced: ranges(forced), ..RefreshState::default() }
    }

    /// Whether `app.a` of `next` would take the place of one that serves 0..10.
    fn is_ready(new: Option<RefreshState>, start: Option<i64>) -> bool {
        let published = [Some(published(OLD, &[(0, 10)], &[])), new].into_iter().flatten().map(|p| (p.table, Arc::new(p))).collect();
        let catalog = Catalog { published, ..defining(&[("app.a", OLD), ("app__next.a", NEW)]) };
        let decision = Decision { table: "app__next.a".into(), start: start.map(Micros), ..Decision::default() };
        ready_by(&catalog, |_| Some(&decision)).inspect(|ready| assert_eq!(ready[0].name, "app__next.a")).is_some()
    }

    #[test]
    fn what_is_built_takes_its_place_once_it_has_every_window_of_what_serves() {
        assert!(!is_ready(None, None), "nothing was built");
        assert!(!is_ready(Some(published(NEW, &[(0, 9)], &[])), None));
        assert!(!is_ready(Some(published(NEW, &[(0, 4), (5, 10)], &[])), None), "a gap");
        assert!(!is_ready(Some(published(NEW, &[(0, 10)], &[(3, 4)])), None), "a window is due by force");
        assert!(is_ready(Some(published(NEW, &[(0, 10)], &[])), None));
        assert!(is_ready(Some(published(NEW, &[(-5, 20)], &[])), None));
    }

    #[test]
    fn windows_that_are_not_computed_are_not_waited_for() {
        assert!(!is_ready(Some(published(NEW, &[(5, 10)], &[])), Some(4)));
        assert!(is_ready(Some(published(NEW, &[(5, 10)], &[])), Some(5)));
        assert!(!is_ready(Some(published(NEW, &[(0, 10)], &[(0, 6)])), Some(5)));
        assert!(is_ready(Some(published(NEW, &[(0, 10)], &[(0, 5)])), Some(5)), "they were due when it began");
        assert!(is_ready(Some(published(NEW, &[(0, 10)], &[(10, 99)])), None), "all are due, those to come too");
    }

    #[test]
    fn nor_is_the_window_that_has_not_ended_unless_it_is_due() {
        let published = [published(OLD, &[(0, 10)], &[]), published(NEW, &[(0, 9)], &[])].map(|p| (p.table, Arc::new(p)));
        let catalog = Catalog { published: published.into_iter().collect(), ..defining(&[("app.a", OLD), ("app__next.a", NEW)]) };
        for (due, is_ready) in [(RangeSet::empty(), true), (RangeSet::of(Micros(9), Micros(10)), false)] {
            let decision = Decision { open: Some(Micros(9)), due, ..Decision::default() };
            assert_eq!(ready_by(&catalog, |_| Some(&decision)).is_some(), is_ready);
        }
    }

    #[test]
    fn windows_beyond_the_watermark_are_awaited_only_if_the_serving_table_has_them_complete() {
        let beyond_watermark = Some(TimeRange { start: Micros(10), end: Micros(20) });
        let decision = Decision { open: Some(Micros(90)), beyond_watermark, ..Decision::default() };
        let until = |decision: &Decision, windows: RangeSet| {
            awaited_until(&Catalog::default(), decision, &RefreshState { complete: windows.clone(), windows, ..RefreshState::default() }).0
        };
        assert_eq!(until(&decision, RangeSet::of(Micros(0), Micros(19))), 10);
        assert_eq!(until(&decision, RangeSet::of(Micros(0), Micros(20))), 90);
        assert_eq!(until(&decision, RangeSet::all()), 10);
        assert_eq!(until(&Decision { awaited: RangeSet::all(), ..decision }, RangeSet::all()), 90, "an input is still being built");
    }

    #[test]
    fn without_changes_under_construction_nothing_is_promoted() {
        assert!(ready(&defining(&[("app.a", OLD), ("app__dev.a", NEW)]), &Decider::default()).is_none());
    }
}
