//! Finds the rows of erased subjects by scanning a table's subject column, and deletes them from raw tables.

use super::metrics;
use bytes::Bytes;
use cluster_client::Cluster;
use cluster_client::erasure::ErasedRows;
use common::Result;
use common::conditional::{CellTest, CheckAndMutate, Predicate, ValueTest};
use common::ids::FamilyId;
use common::key::KeyRange;
use common::row::{Columns, Mutation, ReadSpec, Row, RowMutation};
use common::schema::{Table, TableKind};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::tablet::Conditional;
use std::sync::Arc;

/// Conditional deletes in flight.
const CONCURRENT_DELETES: usize = 32;

/// The rows of the subjects of all erasures up to `erasure`, in non-empty batches. A row has only the cells that name it.
pub(super) fn scan(cluster: &Arc<Cluster>, table: &Arc<Table>, erasure: u64) -> BoxStream<'static, Result<Vec<Row>>> {
    let erased = ErasedRows::of(&cluster.catalog(), table.id);
    erased.map_or_else(|| stream::empty().boxed(), |erased| scan_for(cluster, table, erased.up_to(erasure)))
}

fn scan_for(cluster: &Arc<Cluster>, table: &Arc<Table>, mut erased: ErasedRows) -> BoxStream<'static, Result<Vec<Row>>> {
    let (columns, cell_limit) = match erased.key_part() {
        Some(_) => (Columns::All, 1),
        None => (Columns::Some(erased.cells().into_iter().map(|(family, qualifier)| (family, Some(qualifier))).collect()), 0),
    };
    let spec = ReadSpec { columns, cell_limit, ..ReadSpec::range(table.key_schema().data_range()) };
    let matching = move |mut rows: Vec<Row>| {
        rows.retain(|row| erased.contains(row));
        std::future::ready(Ok((!rows.is_empty()).then_some(rows)))
    };
    cluster.read_newest(table, spec).chain(super::histogram_rows::scan(cluster, table)).try_filter_map(matching).boxed()
}

/// Whether [`scan`] finds a row. A write that has passed an earlier ledger is either seen, or never stored.
pub(super) async fn has_erased(cluster: &Arc<Cluster>, table: &Arc<Table>, erasure: u64) -> Result<bool> {
    if table.kind == TableKind::Raw {
        cluster.fence_loads(table).await?;
    }
    Ok(scan(cluster, table, erasure).try_next().await?.is_some())
}

/// Deletes the rows that [`scan`] finds in a raw table, and returns their number.
pub(super) async fn delete(cluster: &Arc<Cluster>, table: &Arc<Table>, erasure: u64) -> Result<u64> {
    // The scan and the deletes must use the same declaration.
    let Some(erased) = ErasedRows::of(&cluster.catalog(), table.id) else { return Ok(0) };
    let (key_part, cells) = (erased.key_part(), erased.cells());
    let (mut batches, mut deleted) = (scan_for(cluster, table, erased.up_to(erasure)), 0);
    while let Some(rows) = batches.try_next().await? {
        let count = rows.len() as u64;
        match (table.spec.append_only || table.spec.read_only, key_part) {
            (true, _) => cluster.erase_ranges(table, ranges(table, key_part, &rows)?).await?,
            (false, Some(_)) => {
                let deletes = rows.into_iter().map(|row| RowMutation { key: row.key, mutations: vec![Mutation::DeleteRow] }).collect();
                cluster.erase_rows(table, deletes).await?.into_iter().try_for_each(|outcome| outcome.map(drop))?;
            }
            (false, None) => {
                let deletes = stream::iter(rows).map(|row| delete_if_unchanged(cluster, table, &cells, row));
                deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
            }
        }
        metrics::ROWS_DELETED.inc_by(count);
        deleted += count;
    }
    Ok(deleted)
}

/// Ranges that cover `rows`. All keys that agree up to the subject's key part belong to the same subject.
fn ranges(table: &Table, key_part: Option<usize>, rows: &[Row]) -> Result<Vec<KeyRange>> {
    let schema = table.key_schema();
    let range = |row: &Row| match key_part.filter(|at| at + 1 < table.key.len()) {
        Some(at) => Ok(KeyRange::prefix(&schema.encode_prefix(&schema.decode(&row.key)?[..=at])?)),
        None => Ok(KeyRange::single(&row.key)),
    };
    let mut ranges = rows.iter().map(range).collect::<Result<Vec<_>>>()?;
    ranges.dedup();
    Ok(ranges)
}

/// A write may have given the row to another subject since the scan.
async fn delete_if_unchanged(cluster: &Cluster, table: &Table, cells: &[(FamilyId, Bytes)], row: Row) -> Result<()> {
    let unchanged = |(family, qualifier): &(FamilyId, Bytes)| {
        let test = |value| Predicate::Cell(CellTest::newest(*family, qualifier.clone(), value));
        match row.cells.iter().find(|cell| cell.family == *family && cell.qualifier == *qualifier) {
            Some(cell) => test(ValueTest::equals(cell.value.clone())),
            None => Predicate::Not(Box::new(test(ValueTest::Any))),
        }
    };
    let predicate = Predicate::All(cells.iter().map(unchanged).collect());
    let delete = CheckAndMutate { key: row.key, predicate, then: vec![Mutation::DeleteRow], otherwise: Vec::new() };
    cluster.write_conditionally(table, &Conditional::Check(delete)).await.map(drop)
}
