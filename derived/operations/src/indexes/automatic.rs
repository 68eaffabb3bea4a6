//! Automatic indexes: the lookups that delta runs have published go in, and records of [`IndexUse`] come out.
//!
//! The master creates the indexes of these records, shares them, and drops each with its last use. A small input gets none.

use cluster_client::Cluster;
use common::Result;
use common::ids::{Seq, TableId};
use common::schema::{MAX_INDEX_COLUMNS, Table};
use common::time::Timing;
use protocol::catalog::indexes::{IndexUse, uses_key};
use protocol::catalog::{Catalog, Definition, InputLookup, RecordWrite, RefreshState};
use protocol::environment::{NEXT, split};
use protocol::rpc::master::Command;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// An input with fewer rows is scanned. One that has an index keeps it when it shrinks.
const MIN_INDEXED_ROWS: u64 = 5_000;

/// An index on an input with more rows costs so much that its owner must declare it.
const MAX_INDEXED_ROWS: u64 = delta::MAX_COPIED_ROWS;
/// The time between two looks at a catalog that keeps changing.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// Keeps the records of all definitions current, until it is dropped.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let mut sizes = Sizes::default();
    loop {
        let catalog = cluster.catalog();
        if let Err(e) = reconcile(&cluster, &catalog, &mut sizes).await {
            tracing::debug!(error = %e, "cannot record the automatic indexes; will retry");
            tokio::time::sleep(Timing::current().index_check_interval).await;
        }
        let _ = tokio::time::timeout(Timing::current().index_check_interval, cluster.catalog_after(catalog.version)).await;
        tokio::time::sleep(MIN_INTERVAL).await;
    }
}

async fn reconcile(cluster: &Cluster, catalog: &Catalog, sizes: &mut Sizes) -> Result<()> {
    let now = cluster.clock().monotonic();
    sizes.0.retain(|_, (_, measured_at)| now.saturating_sub(*measured_at) < Timing::current().index_check_interval);
    let mut writes = Vec::new();
    let is_stored = |table: TableId| catalog.table_by_id(table).is_none_or(|table| !table.spec.is_view());
    for definition in catalog.definitions.values().filter(|definition| is_stored(definition.table)) {
        let Some(candidates) = candidates(catalog, definition) else { continue };
        let (known, mut wanted) = (recorded(catalog, definition.table), Vec::new());
        for candidate in candidates {
            // An index outlasts its limits for a while, so that a table near one does not lose and regain it.
            let allowed = if known.contains(&candidate) { 0..=2 * MAX_INDEXED_ROWS } else { MIN_INDEXED_ROWS..=MAX_INDEXED_ROWS };
            if allowed.contains(&sizes.rows(cluster, catalog, candidate.table).await) {
                wanted.push(candidate);
            }
        }
        if wanted != known {
            let key = uses_key(definition.table);
            let version = catalog.record(&key).map_or(0, |record| record.version);
            writes.push(if wanted.is_empty() { RecordWrite::delete(key) } else { RecordWrite::put(key, &wanted)? }.if_version(version));
        }
    }
    if writes.is_empty() { Ok(()) } else { cluster.submit(Command::write_records(writes)).await.map(drop) }
}

fn recorded(catalog: &Catalog, reader: TableId) -> Vec<IndexUse> {
    catalog.record(&uses_key(reader)).and_then(|record| record.parse().ok()).unwrap_or_default()
}

/// The lookups of a definition that its inputs' row keys do not serve. `None` until a run has said them again, after a rename.
fn candidates(catalog: &Catalog, definition: &Definition) -> Option<BTreeSet<IndexUse>> {
    let state = catalog.published(definition.table)?;
    if state.version == Seq::ZERO && definition.environment() == NEXT {
        // It replaces production's table as soon as it is built, so it holds that table's indexes until then.
        return Some(recorded(catalog, catalog.definition(&split(&definition.name).1)?.table).into_iter().collect());
    }
    let mut found = BTreeSet::new();
    for lookup in state.delta.iter().flat_map(|delta| &delta.lookups) {
        found.extend(index_use(input(catalog, state, lookup)?, &lookup.columns));
    }
    Some(found)
}

/// The input of a lookup. It may have been promoted since.
fn input<'a>(catalog: &'a Catalog, state: &RefreshState, lookup: &InputLookup) -> Option<&'a Table> {
    let (name, inputs) = (split(&lookup.table).1, state.inputs.iter().filter_map(|followed| catalog.table_by_id(followed.input)));
    inputs.map(Arc::as_ref).find(|table| split(&table.name).1 == name)
}

fn index_use(table: &Table, columns: &[String]) -> Option<IndexUse> {
    if table.key_schema().unsalted().first().is_some_and(|first| columns.contains(&first.name)) {
        return None;
    }
    // Sorted, so that lookups of the same columns share an index.
    let columns: BTreeSet<_> = columns.iter().filter(|name| table.spec.check_index_columns(std::slice::from_ref(name)).is_ok()).collect();
    (!columns.is_empty()).then(|| IndexUse { table: table.id, columns: columns.into_iter().take(MAX_INDEX_COLUMNS).cloned().collect() })
}

/// The rows of inputs, and when they were measured, by the monotonic clock.
#[derive(Default)]
struct Sizes(BTreeMap<TableId, (u64, Duration)>);

impl Sizes {
    /// An input that cannot be reached counts as small until it is measured again.
    async fn rows(&mut self, cluster: &Cluster, catalog: &Catalog, id: TableId) -> u64 {
        if let Some((rows, _)) = self.0.get(&id) {
            return *rows;
        }
        let Some(table) = catalog.table_by_id(id) else { return 0 };
        let rows: u64 = cluster.status(table).await.unwrap_or_default().iter().map(|(_, status)| status.row_estimate).sum();
        self.0.insert(id, (rows, cluster.clock().monotonic()));
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::TableKind;
    use serde_json::json;

    #[test]
    fn an_index_has_the_sorted_scalar_columns_of_a_lookup_that_the_row_key_does_not_serve() {
        let key = json!(["salt(id, 4)", {"id": "int64"}, {"line": "int64"}]);
        let spec = serde_json::from_value(json!({"name": "raw.a", "key": key, "columns": {"b": "string", "doc": "json"}})).unwrap();
        let table = Table::create(TableId(1), TableKind::Raw, spec).unwrap();
        let indexed = |columns: &str| {
            let columns: Vec<_> = columns.split(' ').map(str::to_owned).collect();
            index_use(&table, &columns).map(|found| found.columns.join(" "))
        };
        assert_eq!(indexed("line doc b").as_deref(), Some("b line"));
        assert_eq!((indexed("b id"), indexed("doc")), (None, None));
    }
}
