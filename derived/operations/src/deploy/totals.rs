//! Notices about lifetime totals, which are the only record of the expired rows that they have counted.

use super::readers;
use common::schema::Table;
use common::time::Micros;
use derived::definition::Expired;
use derived::{Artifact, due};
use protocol::catalog::Catalog;
use query::authorization::Caller;

/// Whether a definition is of lifetime totals, and has published a window that is now frozen.
fn may_count_expired_rows(artifact: &Artifact, catalog: &Catalog, now: Micros) -> bool {
    artifact.expired == Some(Expired::Keep)
        && catalog
            .table(&artifact.name)
            .and_then(|table| catalog.published(table.id))
            .is_some_and(|published| !due::frozen(artifact, catalog, now).intersect(&published.windows).is_empty())
}

/// The notices for a `DELETE` or `TRUNCATE` of `table`.
#[must_use]
pub fn deletion_notices(catalog: &Catalog, table: &Table, caller: &Caller, now: Micros) -> Vec<String> {
    if table.max_age().is_none() {
        return Vec::new();
    }
    let totals = readers::of(catalog, &table.name).into_iter().filter(|(_, reader)| may_count_expired_rows(reader, catalog, now));
    let notice = |(name, reader): (String, Artifact)| {
        let who = readers::describe(&name, &reader, caller);
        format!("{who} keeps the totals of expired rows, which this statement does not reach: an erasure removes those of a subject")
    };
    totals.map(notice).collect()
}

/// The notice for a drop of the definition `name`, which `catalog` still has.
#[must_use]
pub fn drop_notice(catalog: &Catalog, name: &str, caller: &Caller, now: Micros) -> Option<String> {
    let artifact = Artifact::from_document(&catalog.definition(name)?.document).ok().filter(|artifact| artifact.name == name)?;
    may_count_expired_rows(&artifact, catalog, now).then(|| {
        let who = readers::describe(name, &artifact, caller);
        format!("{who} had the only totals of expired rows: unless it was purged, `stele derived rollback` brings it back")
    })
}
