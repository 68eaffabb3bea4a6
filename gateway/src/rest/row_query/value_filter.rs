//! Value filters of row reads: the `where.NAME=value` parameters, their test on rows, and their lookup in a secondary index.

use bytes::Bytes;
use cluster_client::rows::ranges::intersection;
use cluster_client::{Cluster, IndexProbe, IndexReader};
use common::Result;
use common::ids::FamilyId;
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test};
use common::row::Row;
use common::schema::Table;
use common::value::Value;
use common::version::VersionMap;
use std::sync::Arc;

/// The most rows that an index may list for one request. With more, matches are dense enough for a scan to fill a page.
const MAX_CANDIDATES: u64 = 1 << 16;

/// Key parts and declared columns, each with the value that it must have.
#[derive(Debug, Default)]
pub struct ValueFilter(pub(super) Vec<(String, Value)>);

impl ValueFilter {
    /// Whether every row passes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The stored columns that the test needs.
    pub(super) fn columns(&self, table: &Table) -> Vec<(FamilyId, Option<Bytes>)> {
        self.0.iter().filter_map(|(name, _)| table.column(name)).map(|column| (column.family, Some(column.stored()))).collect()
    }

    /// Whether a row has all the values. The row has its masks already, so a filter cannot reveal a masked value.
    pub(super) fn passes(&self, table: &Table, row: &Row) -> Result<bool> {
        for (name, wanted) in &self.0 {
            if value_of(table, row, name)?.as_ref() != Some(wanted) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The parts of `ranges` that can hold passing rows at version `at`: all of them, unless an index lists few rows.
    ///
    /// An index has stored values, so it is searched only by the columns that `is_clear` accepts.
    pub async fn narrow(
        &self,
        cluster: &Arc<Cluster>,
        table: &Arc<Table>,
        at: &VersionMap,
        ranges: Vec<KeyRange>,
        is_clear: impl Fn(&str) -> bool,
    ) -> Vec<KeyRange> {
        let Some(IndexProbe { index, entries, .. }) = cluster.index_probe(table, &self.predicates(is_clear)) else { return ranges };
        match IndexReader::new(cluster.clone(), table.clone(), index, at.clone()).candidates(entries, MAX_CANDIDATES).await {
            Ok(candidates) => intersection(candidates, ranges),
            Err(_) => ranges,
        }
    }

    fn predicates(&self, is_clear: impl Fn(&str) -> bool) -> Vec<Predicate> {
        let equals =
            |(name, value): &(String, Value)| Predicate { column: name.clone(), test: Test::Compare(Comparison::Eq, value.clone()) };
        self.0.iter().filter(|(name, _)| is_clear(name)).map(equals).collect()
    }
}

/// The newest value of a key part or a declared column.
fn value_of(table: &Table, row: &Row, name: &str) -> Result<Option<Value>> {
    if let Some((at, _)) = table.key_part(name) {
        return Ok(table.key_schema().decode(&row.key)?.swap_remove(at));
    }
    let Some(column) = table.column(name) else { return Ok(None) };
    let stored = column.stored();
    let cell = row.cells.iter().find(|cell| cell.family == column.family && cell.qualifier == stored);
    cell.map(|cell| Value::from_cell(column.ty, &cell.value)).transpose()
}
