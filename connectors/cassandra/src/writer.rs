//! Timestamped inserts and deletes.

use crate::keyspace::{Keyspace, quote};
use crate::options::Options;
use crate::types::Mapping;
use common::value::Value;
use connector_api::export::{RowChange, TargetConfig, Values};
use connector_api::{Failure, Result};
use futures::{StreamExt, TryStreamExt, stream};
use scylla::statement::batch::{Batch, BatchType};
use scylla::statement::prepared::PreparedStatement;
use scylla::value::{CqlValue, MaybeUnset, Row};

type Parameter = MaybeUnset<Option<CqlValue>>;

pub struct Writer {
    insert: PreparedStatement,
    delete: PreparedStatement,
    /// `delete` and `insert` as one atomic write.
    replace: Batch,
    list_partitions: PreparedStatement,
    delete_partition: PreparedStatement,
    key_len: usize,
    mapping: Mapping,
    concurrency: usize,
}

impl Writer {
    pub async fn prepare(keyspace: &Keyspace, config: &TargetConfig, options: &Options, partition: &[usize]) -> Result<Self> {
        let (table, key_len) = (keyspace.qualify(&config.name), config.schema.key_len);
        let names: Vec<_> = config.schema.columns.iter().map(|(name, _)| quote(name)).collect();
        let partition: Vec<_> = partition.iter().map(|&i| names[i].clone()).collect();
        let delete_by = |columns: &[String]| format!("DELETE FROM {table} USING TIMESTAMP ? WHERE {} = ?", columns.join(" = ? AND "));
        let (columns, parameters) = (names.join(", "), vec!["?"; names.len()].join(", "));
        let insert = keyspace.prepare(format!("INSERT INTO {table} ({columns}) VALUES ({parameters}) USING TIMESTAMP ?")).await?;
        let delete = keyspace.prepare(delete_by(&names[..key_len])).await?;
        Ok(Self {
            replace: Batch::new_with_statements(BatchType::Unlogged, vec![delete.clone().into(), insert.clone().into()]),
            insert,
            delete,
            list_partitions: keyspace.prepare(format!("SELECT DISTINCT {} FROM {table}", partition.join(", "))).await?,
            delete_partition: keyspace.prepare(delete_by(&partition)).await?,
            key_len,
            mapping: options.mapping,
            concurrency: options.concurrency,
        })
    }

    /// With `overwrites`, the table may have rows of unknown content under the same keys.
    pub async fn write(&self, keyspace: &Keyspace, changes: &[RowChange], stamp: i64, overwrites: bool) -> Result<()> {
        let write = |i: usize| self.write_row(keyspace, &changes[i], stamp, overwrites);
        stream::iter(0..changes.len()).map(Ok).try_for_each_concurrent(self.concurrency, write).await
    }

    /// Deletes all cells from before `stamp`, with one tombstone for each partition. Later writes are not affected.
    pub async fn sweep(&self, keyspace: &Keyspace, stamp: i64) -> Result<()> {
        let pages = Box::pin(keyspace.session.execute_iter(self.list_partitions.clone(), ())).await.map_err(Failure::transient)?;
        let partitions = pages.rows_stream::<Row>().map_err(Failure::transient)?.map_err(Failure::transient);
        let delete = |partition: Row| async move {
            let mut values = vec![timestamp(stamp - 1)];
            values.extend(partition.columns.into_iter().map(MaybeUnset::Set));
            keyspace.execute(&self.delete_partition, values).await.map(drop)
        };
        partitions.try_for_each_concurrent(self.concurrency, delete).await
    }

    async fn write_row(&self, keyspace: &Keyspace, change: &RowChange, stamp: i64, overwrites: bool) -> Result<()> {
        let written = match change {
            RowChange::Delete(key) => keyspace.execute(&self.delete, self.delete_values(key, stamp)).await,
            RowChange::Upsert { row, .. } if overwrites && row.contains(&None) => {
                // At equal timestamps the delete would win.
                let values = vec![self.delete_values(row, stamp - 1), self.insert_values(row, None, stamp)];
                Box::pin(keyspace.session.batch(&self.replace, values)).await.map_err(Failure::transient)
            }
            RowChange::Upsert { row, previous } => keyspace.execute(&self.insert, self.insert_values(row, previous.as_ref(), stamp)).await,
        };
        written.map(drop)
    }

    fn delete_values(&self, row: &Values, stamp: i64) -> Vec<Parameter> {
        std::iter::once(timestamp(stamp)).chain(row[..self.key_len].iter().map(|value| self.bind(value.as_ref()))).collect()
    }

    /// Leaves unchanged columns unset. A bound null is a tombstone, so only a cleared column gets one.
    fn insert_values(&self, row: &Values, previous: Option<&Values>, stamp: i64) -> Vec<Parameter> {
        let parameter = |i: usize| match (row[i].as_ref(), previous.and_then(|old| old[i].as_ref())) {
            (None, None) => MaybeUnset::Unset,
            // Unlike values, cells tell 0.0 from -0.0.
            (Some(new), Some(old)) if i >= self.key_len && new.to_cell() == old.to_cell() => MaybeUnset::Unset,
            (new, _) => self.bind(new),
        };
        (0..row.len()).map(parameter).chain([timestamp(stamp)]).collect()
    }

    fn bind(&self, value: Option<&Value>) -> Parameter {
        MaybeUnset::Set(value.map(|value| self.mapping.value(value)))
    }
}

fn timestamp(stamp: i64) -> Parameter {
    MaybeUnset::Set(Some(CqlValue::BigInt(stamp)))
}
