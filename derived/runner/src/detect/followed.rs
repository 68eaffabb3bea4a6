//! What the catalog says of how a derived table follows its inputs.

use common::ids::TableId;
use common::schema::Table;
use common::schema::TableKind;
use derived::Artifact;
use derived::definition::OnChange;
use derived::due::TableClock;
use protocol::catalog::cuts::Dependencies;
use protocol::catalog::{Catalog, FollowedInput};
use protocol::environment;

/// How far a derived table has followed an input; `None` if it has not begun to.
pub(super) fn cursor<'a>(catalog: &'a Catalog, name: &str, input: TableId) -> Option<&'a FollowedInput> {
    let published = catalog.published(catalog.definition(name)?.table)?;
    published.inputs.iter().find(|f| f.input == input && !f.cursor.is_empty())
}

/// Whether a reader still has results of rows that the input no longer shows. A change scan at the present would miss their changes.
pub(super) fn sees_expired_rows(catalog: &Catalog, reader: TableId, input: &Table) -> bool {
    input.max_age().is_some() && catalog.published(reader).and_then(|published| published.times()?.aged_at).is_some()
}

/// What a table's result depends on.
#[must_use]
pub fn dependencies(artifact: &Artifact, catalog: &Catalog) -> Dependencies {
    let followed = artifact.inputs.iter().filter(|input| input.on_change == OnChange::Exact && input.name != artifact.name);
    let tables = followed.filter_map(|input| catalog.table(&input.name)).filter(|table| artifact.fixed(table.id).is_none());
    let moving = tables.filter(|table| table.kind != TableKind::Derived || catalog.definition(&table.name).is_some());
    let clock = TableClock::of(artifact, catalog);
    // A new definition must catch up before it can take its place.
    let target_lag = artifact.timing.target_lag.filter(|_| environment::of(&artifact.name) != environment::NEXT);
    Dependencies {
        target_lag,
        inputs: moving.map(|table| table.id).collect(),
        expiring: clock.followed_ages(),
        has_clock: clock.follows_clock(),
    }
}
