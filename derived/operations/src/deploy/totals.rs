//! Notices about lifetime totals, which are the only record of the expired rows that they have counted.

use super::readers;
use common::schema::Table;
use common::time::Micros;
use derived::definition::Expired;
use derived::{Artifact, due};
use protocol::catalog::Catalog;
use protocol::environment::UNDO;
use protocol::rpc::master::DdlChange;
use query::authorization::Caller;

/// Whether a definition is of lifetime totals, and has published a window that is now frozen.
fn may_count_expired_rows(artifact: &Artifact, catalog: &Catalog, now: Micros) -> bool {
    artifact.expired == Some(Expired::Keep)
        && catalog
            .table(&artifact.name)
            .and_then(|table| catalog.published(table.id))
            .is_some_and(|published| !due::frozen(artifact, catalog, now).intersect(&published.windows).is_empty())
}

/// The notices for a delete from `table`.
#[must_use]
pub fn deletion_notices(catalog: &Catalog, table: &Table, caller: &Caller, now: Micros) -> Vec<String> {
    if table.max_age().is_none() {
        return Vec::new();
    }
    let totals = readers::totals_of(catalog, &table.name).into_iter().filter(|(_, reader)| may_count_expired_rows(reader, catalog, now));
    let notice = |(name, reader): (String, Artifact)| {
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
