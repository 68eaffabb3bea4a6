//! A captured table under a writer epoch: packed writes, row lookups, truncation and rollback.
//!
//! A *stored row* is a [`Row`] with a cell or null for each of [`stored_columns`].

use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::row::packed::{PackedBuilder, PackedColumn, RowHead};
use common::schema::{Column, ROW_MARKER, Table};
use common::value::value_at;
use common::version::VersionMap;
use common::{Error, Result};
use connector_api::{Datum, Row};
use futures::TryStreamExt;
use protocol::rpc::tablet::OLD_IMAGE;
use std::sync::Arc;

/// The size at which a rollback sends its rows.
const ROLLBACK_BATCH_BYTES: usize = 4 << 20;

/// The columns of a table in the order of their cells.
pub(super) fn stored_columns(table: &Table) -> Vec<&Column> {
    let mut columns: Vec<_> = table.columns.iter().collect();
    columns.sort_by_cached_key(|column| (column.family, column.stored()));
    columns
}

#[derive(Clone)]
pub(super) struct Target {
    pub cluster: Arc<Cluster>,
    pub table: Arc<Table>,
    pub epoch: u64,
}

/// Writes to distinct keys of one table.
pub(super) struct Batch<'a> {
    target: &'a Target,
    puts: PackedBuilder,
    deletes: Vec<Bytes>,
    /// Whether stored rows may have cells of a column's earlier type.
    has_former_columns: bool,
}

impl Batch<'_> {
    /// Adds a stored row. A row that is known to be new, or that overwrites every column, needs no tombstone.
    pub fn put(&mut self, key: &[u8], row: &Row, is_new: bool) {
        let table = &self.target.table;
        let cells = || row.iter().enumerate().filter_map(|(at, datum)| if let Datum::Cell(cell) = datum { Some((at, cell)) } else { None });
        let count = cells().count();
        let replaces = !is_new && (count < table.columns.len() || self.has_former_columns);
        let head = RowHead { key, timestamp: table.key_schema().event_time(key), replaces };
        if count > 0 {
            return self.puts.push_row(head, count, cells());
        }
        let marker = self.puts.column(&(table.marker_family(), Bytes::from_static(ROW_MARKER)));
        self.puts.push_row(head, 1, std::iter::once((marker, b"")));
    }

    pub fn delete(&mut self, key: Bytes) {
        self.deletes.push(key);
    }

    /// Returns once the writes are durable.
    pub async fn send(self) -> Result<()> {
        let Target { cluster, table, epoch } = self.target;
        cluster.write_fenced(table, *epoch, self.puts.finish(), self.deletes).await
    }
}

impl Target {
    fn packed_columns(&self) -> Vec<PackedColumn> {
        stored_columns(&self.table).into_iter().map(|column| (column.family, column.stored())).collect()
    }

    pub fn batch(&self) -> Batch<'_> {
        let mut puts = PackedBuilder::default();
        self.packed_columns().iter().for_each(|column| _ = puts.column(column));
        Batch { target: self, puts, deletes: Vec::new(), has_former_columns: self.table.retypings() > 0 }
    }

    pub async fn truncate(&self) -> Result<()> {
        self.cluster.truncate_fenced(&self.table, self.epoch).await
    }

    pub async fn version(&self) -> Result<VersionMap> {
        self.cluster.latest_version(&self.table).await
    }

    /// The newest stored rows of these keys.
    pub async fn read(&self, keys: &[Bytes]) -> Result<Vec<(Bytes, Row)>> {
        let spec = ReadSpec { ranges: keys.iter().map(|key| KeyRange::single(key)).collect(), ..ReadSpec::default() };
        let (rows, columns) = (self.cluster.read_newest(&self.table, spec).try_concat().await?, self.packed_columns());
        let convert = |found: common::row::Row| {
            let mut row = Row::with_capacity(columns.len(), found.bytes());
            for (family, qualifier) in &columns {
                let at = found.cells.binary_search_by(|cell| (cell.family, &cell.qualifier).cmp(&(*family, qualifier)));
                row.push(at.map_or(Datum::Null, |at| Datum::Cell(&found.cells[at].value)));
            }
            (found.key, row)
        };
        Ok(rows.into_iter().map(convert).collect())
    }

    /// Restores every row that has changed since `checkpoint`. The change scan gives a row's old image directly before its new one.
    pub async fn roll_back(&self, checkpoint: &VersionMap) -> Result<()> {
        let keys = self.table.key_schema();
        let mut fields: Vec<_> = keys.unsalted().iter().map(|part| (part.name.clone(), part.codec.ty)).collect();
        fields.extend(stored_columns(&self.table).into_iter().map(|column| (column.name.clone(), column.ty)));
        let (names, types): (Vec<_>, Vec<_>) = fields.into_iter().unzip();
        let mut changes = self.cluster.changes(&self.table, names, checkpoint, &self.version().await?);
        let (mut batch, mut bytes, mut restored) = (self.batch(), 0, Bytes::new());
        while let Some(images) = changes.try_next().await? {
            let kinds = images.columns().last().ok_or_else(|| Error::internal("a change scan has no columns"))?.to_data();
            for (at, kind) in kinds.buffer::<i8>(0).iter().take(images.num_rows()).enumerate() {
                let mut values = types.iter().zip(images.columns()).map(|(ty, array)| value_at(*ty, array, at));
                let key = keys.encode_unsalted(&values.by_ref().take(keys.unsalted().len()).collect::<Result<Vec<_>>>()?)?;
                if *kind == OLD_IMAGE {
                    batch.put(&key, &row_of(values)?, false);
                    restored = key;
                } else if key != restored {
                    batch.delete(key);
                }
            }
            bytes += images.get_array_memory_size();
            if bytes >= ROLLBACK_BATCH_BYTES {
                std::mem::replace(&mut batch, self.batch()).send().await?;
                bytes = 0;
            }
        }
        batch.send().await
    }
}

fn row_of(values: impl Iterator<Item = Result<Option<common::value::Value>>>) -> Result<Row> {
    let mut row = Row::default();
    for value in values {
        match value? {
            Some(value) => row.push_value(&value),
            None => row.push(Datum::Null),
        }
    }
    Ok(row)
}
