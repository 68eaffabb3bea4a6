//! Queries whose scans are interrupted by a failover, against the fake cluster of `cluster-client`.

// These tests use only a part of the fake.
#[allow(dead_code)]
#[path = "../../../libs/cluster-client/src/tests/fake/mod.rs"]
mod fake;

use crate::Sql;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int64Type;
use fake::Fault;
use fake::scans::{ROWS, TABLET, setup_scans};
use futures::TryStreamExt;

#[tokio::test]
async fn an_aggregate_over_an_interrupted_scan_is_restarted() {
    let (setup, _) = setup_scans(&[Fault::BrokenLate]).await;
    let sql = Sql::new(setup.cluster.clone()).unwrap();
    let result = sql.query("select sum(k), count(*), bit_or(k) from raw.n", Vec::new()).await.unwrap();
    let batches: Vec<_> = result.try_collect().await.unwrap();
    let value = |column: usize| batches[0].column(column).as_primitive::<Int64Type>().value(0);
    assert_eq!((value(0), value(1)), ((0..ROWS).sum::<i64>(), ROWS));
    assert_eq!(setup.fake.state.lock().scans, [TABLET * 10; 2]);
}
