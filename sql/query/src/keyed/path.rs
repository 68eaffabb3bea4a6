//! Access paths: chooses between the row key and the indexes for some columns, and turns their values into key ranges.

use crate::row_predicates::type_of;
use cluster_client::{Cluster, IndexReader};
use common::key::KeyRange;
use common::schema::{IndexLayout, Table};
use common::time::Micros;
use common::value::{Value, value_at};
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::{Array, ArrayRef};
use std::sync::Arc;

/// Up to this many seeks are always cheap enough.
pub(super) const MIN_SEEK_LIMIT: u64 = 1024;
/// The most key ranges of one read, which are held in memory. With more, the table is scanned.
const MAX_RANGES: u64 = 1 << 20;

/// The most rows that are worth seeking, if a seek costs as much as scanning `rows_per_seek` rows.
pub(super) fn seek_limit(table_rows: u64, rows_per_seek: u64) -> u64 {
    (table_rows / rows_per_seek).clamp(MIN_SEEK_LIMIT, MAX_RANGES)
}

/// How rows are found by the values of some columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// By a prefix of the row key.
    Key,
    /// Through a secondary index.
    Index,
    /// By reading the whole table.
    Scan,
}

/// The access path for one list of columns.
#[derive(Debug)]
pub(super) struct Route<'a> {
    /// `None` for the row key.
    pub(super) index: Option<&'a IndexReader>,
    /// Where the leading columns of the key or the index are in the list. Empty for a scan.
    pub(super) positions: Vec<usize>,
    /// Whether they are the whole row key.
    pub(super) is_unique: bool,
}

impl Route<'_> {
    pub(super) fn path(&self) -> Path {
        match self.index {
            Some(_) => Path::Index,
            None if self.positions.is_empty() => Path::Scan,
            None => Path::Key,
        }
    }

    /// Those of the listed columns that it uses.
    pub(super) fn columns<'c>(&self, listed: &'c [String]) -> Vec<&'c String> {
        self.positions.iter().map(|at| &listed[*at]).collect()
    }
}

/// The row key and the indexes of one version of a table.
#[derive(Debug)]
pub(super) struct Paths {
    pub(super) cluster: Arc<Cluster>,
    pub(super) table: Arc<Table>,
    pub(super) version: VersionMap,
    indexes: Vec<IndexReader>,
}

impl Paths {
    pub(super) fn new(cluster: Arc<Cluster>, table: Arc<Table>, version: VersionMap, aged_at: Option<Micros>) -> Self {
        let open = |index| IndexReader::new(cluster.clone(), table.clone(), index, version.clone()).aged_at(aged_at);
        let indexes = cluster.indexes(&table).into_iter().filter_map(open).collect();
        Self { cluster, table, version, indexes }
    }

    pub(super) fn index_rows_read(&self) -> u64 {
        self.indexes.iter().map(IndexReader::rows_read).sum()
    }

    /// The path that uses the most columns. Of two that use as many, an index wins if its columns are others than those of the key.
    pub(super) fn route(&self, columns: &[String]) -> Route<'_> {
        let by_key = self.key_route(columns);
        if by_key.is_unique {
            return by_key;
        }
        let by_index = self.indexes.iter().map(|reader| {
            let positions = leading(reader.index().columns.iter().map(String::as_str), columns);
            Route { index: Some(reader), positions, is_unique: false }
        });
        let is_better = |route: &Route<'_>| {
            route.positions.len() >= by_key.positions.len() && route.positions.iter().any(|at| !by_key.positions.contains(at))
        };
        let best = by_index.filter(is_better).max_by_key(|route| route.positions.len());
        best.unwrap_or(by_key)
    }

    pub(super) fn key_route(&self, columns: &[String]) -> Route<'_> {
        let parts = self.table.key_schema().unsalted();
        let names = parts.iter().map(|part| part.name.as_str()).chain(self.table.key.is_empty().then_some(Table::ROW_KEY));
        let positions = leading(names, columns);
        Route { index: None, is_unique: positions.len() == parts.len().max(1), positions }
    }

    /// Key ranges that hold all rows with one of the keys. `None` if the table must be scanned. An index may list `limit` rows.
    pub(super) async fn ranges(&self, columns: &[String], keys: &[ArrayRef], limit: u64) -> Result<Option<Vec<KeyRange>>> {
        let route = self.route(columns);
        if let Some(reader) = route.index
            && let Some(entries) = self.entries(reader, &route, columns, keys)?
            && let Ok(ranges) = reader.candidates(entries, limit).await
        {
            return Ok(Some(ranges));
        }
        self.key_ranges(&self.key_route(columns), columns, keys)
    }

    /// The key ranges of a few rows for each key. There are none without an index.
    pub(super) async fn some_ranges(&self, columns: &[String], keys: &[ArrayRef]) -> Result<Vec<KeyRange>> {
        let route = self.route(columns);
        let Some(reader) = route.index else { return Ok(Vec::new()) };
        let entries = self.entries(reader, &route, columns, keys)?.unwrap_or_default();
        Ok(reader.first_candidates(entries, route.positions.len()).await.unwrap_or_default())
    }

    /// The ranges of the index that hold the keys. `None` if it cannot find all of them.
    fn entries(&self, reader: &IndexReader, route: &Route<'_>, columns: &[String], keys: &[ArrayRef]) -> Result<Option<Vec<KeyRange>>> {
        let (layout, count) = (IndexLayout::of(&reader.index().table)?, key_count(keys));
        if count as u64 > MAX_RANGES || (!layout.finds_nulls() && route.positions.iter().any(|at| keys[*at].null_count() > 0)) {
            return Ok(None);
        }
        let mut entries = Vec::with_capacity(count);
        for row in 0..count {
            entries.extend(self.values(route, columns, keys, row)?.map(|values| layout.prefix(&values)).transpose()?);
        }
        Ok(Some(entries))
    }

    fn key_ranges(&self, route: &Route<'_>, columns: &[String], keys: &[ArrayRef]) -> Result<Option<Vec<KeyRange>>> {
        if route.positions.is_empty() {
            return Ok(None);
        }
        let (schema, mut ranges) = (self.table.key_schema(), Vec::new());
        // Bloom filters answer for single keys only.
        let range = |key: &[u8]| if route.is_unique { KeyRange::single(key) } else { KeyRange::prefix(key) };
        for row in 0..key_count(keys) {
            let Some(values) = self.values(route, columns, keys, row)? else { continue };
            if self.table.key.is_empty() {
                ranges.extend(if let [Some(Value::Bytes(key))] = values.as_slice() { Some(range(key)) } else { None });
            } else if values.iter().zip(schema.unsalted()).all(|(value, part)| value.is_some() || part.codec.nullable) {
                ranges.extend(schema.prefixes(&values)?.iter().map(|prefix| range(prefix)));
            }
            if ranges.len() as u64 > MAX_RANGES {
                return Ok(None);
            }
        }
        Ok(Some(ranges))
    }

    /// The values of one key in the route's order. `None` if a column cannot hold its value, so that no row matches.
    pub(super) fn values(
        &self,
        route: &Route<'_>,
        columns: &[String],
        keys: &[ArrayRef],
        row: usize,
    ) -> Result<Option<Vec<Option<Value>>>> {
        let value = |at: &usize| {
            let found = type_of(&self.table, &columns[*at]).zip(keys.get(*at));
            let (ty, keys) = found.ok_or_else(|| Error::internal(format!("a lookup has no keys of column '{}'", columns[*at])))?;
            value_at(ty, keys.as_ref(), row)
        };
        match route.positions.iter().map(value).collect::<Result<Vec<_>>>() {
            Err(error) if error.kind == ErrorKind::InvalidArgument => Ok(None),
            values => values.map(Some),
        }
    }
}

fn key_count(keys: &[ArrayRef]) -> usize {
    keys.first().map_or(0, |keys| keys.len())
}

/// The positions in `columns` of the leading names that are all among them.
fn leading<'n>(names: impl Iterator<Item = &'n str>, columns: &[String]) -> Vec<usize> {
    names.map_while(|name| columns.iter().position(|column| column == name)).collect()
}
