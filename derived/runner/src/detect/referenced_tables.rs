//! Change detection for the tables that `references` tests read: tracks their versions, and notices when a column loses a value.
//!
//! These tables are no inputs, so no cursor is stored. After a restart, any change counts as a loss.

use super::definition_cache::DefinitionCache;
use crate::queries::affected_rows::changed_rows;
use cluster_client::Cluster;
use common::Result;
use common::ids::{Seq, TableId};
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int8Type;
use datafusion::common::ScalarValue;
use protocol::catalog::Catalog;
use protocol::connectors::captured::Versions;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// With more changed rows than this between two polls, a loss is assumed.
const MAX_COMPARED_ROWS: usize = 100_000;

/// A table and its referenced column. A table behind a view has none, because any change of it can remove a value.
type Column = (TableId, Option<String>);

struct Watched {
    table: Arc<Table>,
    /// Empty until the first poll.
    version: VersionMap,
    /// The tables whose tests read it.
    readers: Vec<String>,
}

struct Reader {
    columns: BTreeSet<Column>,
    /// The referenced views. A hash of its fingerprint stands for the version of a view, whose SQL decides its rows.
    views: Vec<(TableId, VersionMap)>,
    /// See [`ReferencedTables::lost_at`].
    lost_at: Micros,
}

/// The referenced columns of all definitions.
#[derive(Default)]
pub struct ReferencedTables {
    watched: BTreeMap<Column, Watched>,
    readers: HashMap<String, Reader>,
}

impl ReferencedTables {
    /// The last polled versions of the tables that the tests of a definition read.
    #[must_use]
    pub fn versions(&self, reader: &str) -> Vec<(TableId, VersionMap)> {
        let Some(reader) = self.readers.get(reader) else { return Vec::new() };
        let tables = reader.columns.iter().filter_map(|column| Some((column.0, self.watched.get(column)?.version.clone())));
        tables.chain(reader.views.iter().cloned()).collect()
    }

    /// The last time at which one of these may have lost a referenced value.
    #[must_use]
    pub fn lost_at(&self, reader: &str) -> Micros {
        self.readers.get(reader).map_or(Micros::MIN, |reader| reader.lost_at)
    }

    /// Takes in other definitions or tables.
    pub fn renew(&mut self, definitions: &DefinitionCache, catalog: &Catalog, now: Micros) {
        let before = std::mem::take(self);
        for (name, compiled) in definitions.compiled.iter().filter(|(_, compiled)| compiled.artifact.referenced().next().is_some()) {
            let (mut columns, mut views) = (BTreeSet::new(), Vec::new());
            for (table, column) in compiled.artifact.referenced() {
                let Some(table) = compiled.artifact.resolve(catalog, table) else { continue };
                let view = catalog.published(table.id).filter(|_| table.spec.is_view());
                columns.extend(view.into_iter().flat_map(|view| &view.inputs).map(|followed| (followed.input, None)));
                let fingerprint = catalog.definition(&table.name).filter(|_| view.is_some()).map(|view| view.fingerprint.as_bytes());
                views.extend(fingerprint.map(|fingerprint| (table.id, VersionMap::whole(Seq(xxh3_64(fingerprint))))));
                columns.insert((table.id, view.is_none().then(|| column.to_owned())));
            }
            for (column, table) in columns.iter().filter_map(|column| Some((column, catalog.table_by_id(column.0)?.clone()))) {
                let version = before.watched.get(column).map(|watched| watched.version.clone()).unwrap_or_default();
                self.watched.entry(column.clone()).or_insert(Watched { table, version, readers: Vec::new() }).readers.push(name.clone());
            }
            let lost_at =
                before.readers.get(name).filter(|old| old.columns == columns && old.views == views).map_or(now, |old| old.lost_at);
            self.readers.insert(name.clone(), Reader { columns, views, lost_at });
        }
    }

    /// Polls the derived tables, and with `raw` all of them. Returns the readers of those that have changed.
    pub async fn poll(&mut self, cluster: &Arc<Cluster>, catalog: &Catalog, raw: bool) -> BTreeSet<String> {
        let mut touched = BTreeSet::new();
        for ((_, column), watched) in &mut self.watched {
            if !raw && watched.table.kind != TableKind::Derived {
                continue;
            }
            let version = match newest(cluster, catalog, &watched.table).await {
                Ok(version) if version == watched.version => continue,
                Ok(version) => version,
                Err(e) => {
                    tracing::warn!(table = %watched.table.name, error = %e, "cannot poll a referenced table");
                    continue;
                }
            };
            let is_intact = match column.as_ref().filter(|_| !watched.version.is_empty()) {
                Some(column) => keeps_values(cluster, watched, column, &version).await == Some(true),
                None => false,
            };
            for name in watched.readers.iter().filter(|_| !is_intact) {
                self.readers.entry(name.clone()).and_modify(|reader| reader.lost_at = cluster.clock().now());
            }
            watched.version = version;
            touched.extend(watched.readers.iter().cloned());
        }
        touched
    }
}

async fn newest(cluster: &Cluster, catalog: &Catalog, table: &Table) -> Result<VersionMap> {
    match Versions::of(catalog, &table.name).published {
        Some(checkpoint) => Ok(checkpoint),
        None if table.kind == TableKind::Derived => {
            Ok(VersionMap::whole(catalog.published(table.id).map(|p| p.version).unwrap_or_default()))
        }
        None => cluster.snapshot(table).await,
    }
}

/// Whether the rows that have changed up to version `to` still have all of their values. `None` if the changes cannot be read.
async fn keeps_values(cluster: &Arc<Cluster>, watched: &Watched, column: &String, to: &VersionMap) -> Option<bool> {
    let changes = changed_rows(cluster, &watched.table, std::slice::from_ref(column), &watched.version, to, MAX_COMPARED_ROWS).await;
    let (mut old, mut new) = (HashSet::new(), HashSet::new());
    for batch in changes.ok()?.ok()? {
        let (images, values) = (batch.column_by_name(IMAGE_COLUMN)?.as_primitive_opt::<Int8Type>()?, batch.column_by_name(column)?);
        for (row, image) in images.iter().enumerate() {
            (if image == Some(OLD_IMAGE) { &mut old } else { &mut new }).insert(ScalarValue::try_from_array(values, row).ok()?);
        }
    }
    Some(old.iter().all(|value| value.is_null() || new.contains(value)))
}
