//! What a reader is told of a table that is incomplete, has stopped, or stands for another moment than the rest of the read.

use common::ids::Seq;
use common::schema::{Table, TableKind};
use protocol::catalog::Catalog;
use protocol::catalog::cuts::Track;
use protocol::catalog::table_state::{self, TableState};
use protocol::connectors::captured::{Behind, Owner, Versions};
use protocol::environment::{NEXT, name_in};

/// Whether the reader may know the name of a table.
pub type Sees<'a> = &'a (dyn Fn(&str) -> bool + Sync);

/// The warning for a read of one table at its newest version. It is cheap while there is none.
#[must_use]
pub fn read_warning(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> Option<String> {
    // Lookups cannot afford to find the owner of every raw table. One that is being copied is behind.
    if table.kind != TableKind::Derived {
        Behind::of(catalog, &table.name)?;
    }
    incomplete(catalog, table).or_else(|| stopped_or_broken(catalog, table, sees)).or_else(|| missed_rows(catalog, table, sees))
}

/// Says so if a table or an ancestor has lifetime totals that fell behind the retention of their input.
pub(super) fn missed_rows(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> Option<String> {
    let ancestors = catalog.cuts.lineage(&[table.id], &|_| true).into_iter().map(|node| node.table);
    std::iter::once(table.id).chain(ancestors).find_map(|totals| {
        let missed = catalog.published(totals)?.missed();
        let (from, to) = (missed.ranges().first()?.0, missed.ranges().last()?.1);
        let (name, cause) = (&table.name, subject(&catalog.table_by_id(totals)?.name, table, sees));
        Some(format!("'{name}' may lack rows from {from} to {to}, which expired before {cause} counted them: see `stele derived status`"))
    })
}

/// Says so if a table lacks rows because its first build or its first snapshot has not ended.
#[must_use]
pub fn incomplete(catalog: &Catalog, table: &Table) -> Option<String> {
    let name = &table.name;
    if table.kind != TableKind::Derived {
        let owner = Owner::of(catalog, name).filter(|_| Versions::of(catalog, name).published.is_none());
        return owner.map(|_| format!("'{name}' is incomplete, because its first snapshot has not ended: see `stele source list`"));
    }
    let published = catalog.published(table.id)?;
    // A table whose inputs give it no window is exact without a version.
    let was_exact = catalog.cuts.node(table.id).is_some_and(|node| node.exact_at.is_some());
    let last = || catalog.cuts.last(Track::Rows(table.id));
    let is_incomplete = match published.version {
        Seq::ZERO => catalog.cuts.at(Track::Rows(table.id), catalog.cuts.newest()).is_none_or(|span| !span.contents.is_exact()),
        _ => !was_exact && last().is_some_and(|span| !span.contents.unsettled.subtract(&published.windows).is_empty()),
    };
    is_incomplete.then(|| format!("'{name}' is incomplete, because its first build has not ended: see `stele derived status {name}`"))
}

/// Says so if a table lacks changes because it or an ancestor is paused or has failed.
pub(super) fn stopped(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> Option<String> {
    let name = &table.name;
    if table.kind != TableKind::Derived {
        let state = if Behind::of(catalog, name)?.is_stopped { "stopped" } else { "being copied" };
        return Some(format!("'{name}' is {state}, so it is behind the other tables of its source: see `stele source list`"));
    }
    catalog.cuts.last(Track::Rows(table.id))?.contents.stalled.keys().find_map(|cause| {
        let definition = catalog.definition(cause)?;
        let has_failed =
            || TableState::of(catalog, definition.table).failures.iter().any(|failure| failure.is_current(definition, catalog));
        let state = if definition.paused { "is paused" } else { has_failed().then_some("has failed")? };
        Some(format!("'{name}' lacks changes, because {} {state}: see `stele derived status {name}`", subject(cause, table, sees)))
    })
}

/// [`stopped`], or else says so if the definition of the table or of an ancestor cannot be run.
pub(super) fn stopped_or_broken(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> Option<String> {
    stopped(catalog, table, sees).or_else(|| {
        catalog.records_under(table_state::PREFIX).next()?;
        let ancestors = catalog.cuts.lineage(&[table.id], &|_| true).into_iter().map(|node| node.table);
        let broken = std::iter::once(table.id).chain(ancestors).find(|id| TableState::of(catalog, *id).broken_since.is_some())?;
        let (name, cause) = (&table.name, subject(&catalog.table_by_id(broken)?.name, table, sees));
        Some(format!("'{name}' lacks changes, because {cause} cannot run: see `stele derived status {name}`"))
    })
}

/// Says so if a table or an ancestor serves its old definition while a replacement is built.
pub(super) fn being_replaced(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> Option<String> {
    catalog.cuts.lineage(&[table.id], &|_| true).into_iter().find_map(|node| {
        let old = catalog.definition(&catalog.table_by_id(node.table)?.name)?;
        catalog.definition(&name_in(NEXT, &old.name)).filter(|new| new.fingerprint != old.fingerprint)?;
        let (name, cause) = (&table.name, subject(&old.name, table, sees));
        Some(format!("'{name}' follows an earlier definition, because {cause} is being rebuilt: see `stele derived status --wait`"))
    })
}

/// Says why a table has no exact version at the cut of a read.
pub(super) fn missed_cut(catalog: &Catalog, table: &Table, sees: Sees<'_>) -> String {
    stopped(catalog, table, sees).unwrap_or_else(|| {
        let stalled = catalog.cuts.last(Track::Rows(table.id)).and_then(|span| span.contents.stalled.keys().next());
        let awaited = catalog.cuts.node(table.id).and_then(|node| catalog.table_by_id(catalog.cuts.awaited(node)?));
        let (name, cause) = (&table.name, subject(stalled.unwrap_or(awaited.map_or(&table.name, |ancestor| &ancestor.name)), table, sees));
        let state = if stalled.is_some() || catalog.cuts.relaxed().contains(&table.id) { "waits for its next run" } else { "is behind" };
        format!("'{name}' does not stand for the cut of this read, because {cause} {state}: see `stele derived status {name}`")
    })
}

fn subject(cause: &str, table: &Table, sees: Sees<'_>) -> String {
    match () {
        () if cause == table.name => "it".to_owned(),
        () if sees(cause) => format!("its ancestor '{cause}'"),
        () => "an ancestor".to_owned(),
    }
}
