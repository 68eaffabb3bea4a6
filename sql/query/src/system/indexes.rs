//! `system.indexes`: the declared and automatic secondary indexes of all tables.

use super::{flags, list, numbers, record_batch, texts, times};
use crate::authorization::Caller;
use cluster_client::{Cluster, IndexStatus};
use common::Result;
use datafusion::arrow::array::RecordBatch;
use futures::future::join_all;
use protocol::catalog::Catalog;

const CONCURRENT_TABLES: usize = 8;

/// The name of a table, and one of its indexes.
type Row = (String, IndexStatus);

/// The size of an index tells the number of rows, so a caller must be able to read all of the table.
pub(super) async fn rows(cluster: &Cluster, catalog: &Catalog, caller: &Caller) -> Vec<Row> {
    let indexed = catalog.tables.by_name().filter(|table| catalog.tables.indexes_of(table.id).next().is_some());
    let tables: Vec<_> = indexed.filter(|table| caller.require_unrestricted(&table.name).is_ok()).collect();
    let mut rows = Vec::new();
    for some in tables.chunks(CONCURRENT_TABLES) {
        let calls: Vec<_> = some.iter().map(|table| cluster.index_statuses(table)).collect();
        let answers = join_all(calls).await;
        for (table, indexes) in some.iter().zip(answers) {
            rows.extend(indexes.into_iter().map(|index| (table.name.clone(), index)));
        }
    }
    rows.iter_mut().for_each(|(_, index)| index.used_by.retain(|name| caller.sees(name)));
    rows
}

pub(super) fn batch(rows: &[Row]) -> Result<RecordBatch> {
    record_batch([
        ("table_name", texts(rows, |(table, _)| Some(table.clone()))),
        ("index_name", texts(rows, |(_, index)| Some(index.name.clone()))),
        ("columns", texts(rows, |(_, index)| list(&index.columns))),
        ("automatic", flags(rows, |(_, index)| Some(index.is_automatic))),
        ("state", texts(rows, |(_, index)| Some(index.state.as_str().to_owned()))),
        ("up_to_date", flags(rows, |(_, index)| index.is_current)),
        ("rebuilding", flags(rows, |(_, index)| Some(index.is_rebuilding))),
        ("used_by", texts(rows, |(_, index)| list(&index.used_by))),
        ("entries", numbers(rows, |(_, index)| index.rows)),
        ("bytes", numbers(rows, |(_, index)| index.bytes)),
        ("built_at", times(rows, |(_, index)| index.built_at)),
        ("error", texts(rows, |(_, index)| index.error.clone())),
    ])
}
