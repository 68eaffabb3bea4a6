//! Secondary indexes in the catalog: finds those of a table, and defines the records about them.
//!
//! An index is a hidden derived table without a definition; see [`common::schema::IndexLayout`]. The master creates one for each entry
//! of a spec's `indexes` and for each [`IndexUse`], and drops it with the last of these. Its refresh state has one input, the base table.

use super::Catalog;
use common::ids::{Seq, TableId};
use common::schema::{IndexOf, IndexSpec, Table};
use common::time::Micros;
use common::version::VersionMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The key prefix of all records about indexes. Writing one needs log format 6.
pub const RECORDS: &str = "indexes/";
/// The key prefix of the lists of [`IndexUse`]. The id of the derived table that looks rows up follows.
pub const USES: &str = "indexes/uses/";
/// The key prefix of the messages of failed updates. The id of the index follows.
pub const ERRORS: &str = "indexes/errors/";

/// The key of the record with the automatic indexes that a derived table needs.
#[must_use]
pub fn uses_key(reader: TableId) -> String {
    format!("{USES}{reader}")
}

/// The key of the record that says why an index cannot be updated.
#[must_use]
pub fn error_key(index: TableId) -> String {
    format!("{ERRORS}{index}")
}

/// The table in a key that begins with `prefix`.
#[must_use]
pub fn table_of(key: &str, prefix: &str) -> Option<TableId> {
    key.strip_prefix(prefix)?.parse().ok().map(TableId)
}

/// A lookup that the runs of a derived table make in an input.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexUse {
    /// The input.
    pub table: TableId,
    /// The columns whose values the runs know.
    pub columns: Vec<String>,
}

/// An index that can be read. At `version`, it has an entry for each row that the base table has at `cursor`, and possibly more.
///
/// It can be dropped at any moment. A reader scans the base table if a read of the index fails.
#[derive(Clone, Debug)]
pub struct ReadyIndex {
    /// The table of its entries.
    pub table: Arc<Table>,
    /// The declared name, or one that is made of the columns.
    pub name: String,
    /// The indexed columns of the base table.
    pub columns: Vec<String>,
    /// The published version of `table`.
    pub version: Seq,
    /// A version of the base table. It may be earlier or later than that of a read.
    pub cursor: VersionMap,
    /// It lacks the rows that had expired by this time. `None` if no row expires, or the time is not known.
    pub aged_at: Option<Micros>,
}

impl Catalog {
    /// The indexes of a table that can be read.
    pub fn indexes_of(&self, base: TableId) -> impl Iterator<Item = ReadyIndex> {
        self.tables.indexes_of(base).filter_map(|table| self.ready_index(table))
    }

    /// An index as readers see it; `None` until it is built.
    #[must_use]
    pub fn ready_index(&self, table: &Arc<Table>) -> Option<ReadyIndex> {
        let (of, state) = (table.index.as_deref()?, self.published(table.id)?);
        let cursor = state.inputs.first().filter(|_| state.version > Seq::ZERO && !state.resyncing)?.cursor.clone();
        let (name, aged_at) = (self.index_name(of), state.times().and_then(|times| times.aged_at));
        Some(ReadyIndex { table: table.clone(), name, columns: of.columns.clone(), version: state.version, cursor, aged_at })
    }

    /// When the build of an index began. The build publishes the time before as its window.
    #[must_use]
    pub fn index_built_at(&self, index: TableId) -> Option<Micros> {
        self.published(index)?.windows.ranges().last().map(|(_, end)| *end)
    }

    /// The declaration of an index; `None` for an automatic one.
    #[must_use]
    pub fn index_declaration(&self, index: &IndexOf) -> Option<&IndexSpec> {
        self.table_by_id(index.base)?.spec.indexes.iter().find(|declared| declared.columns == index.columns)
    }

    /// The name under which an index is shown.
    #[must_use]
    pub fn index_name(&self, index: &IndexOf) -> String {
        let automatic = || format!("auto_{}", IndexSpec::on(index.columns.clone()).name);
        self.index_declaration(index).map_or_else(automatic, |declared| declared.name.clone())
    }

    /// The derived tables whose runs need an index.
    #[must_use]
    pub fn index_users(&self, index: &IndexOf) -> Vec<&Arc<Table>> {
        let is_served = |wanted: &IndexUse| wanted.table == index.base && IndexOf::serves(&index.columns, &wanted.columns);
        let records = self.records_under(USES).filter(|record| record.parse::<Vec<IndexUse>>().is_ok_and(|all| all.iter().any(is_served)));
        records.filter_map(|record| self.table_by_id(table_of(&record.key, USES)?)).collect()
    }
}
