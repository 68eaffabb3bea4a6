//! Runtime filters: a scan keeps every row that can match, and drops the other rows of blocks.

use super::arrow::{Run, lines, op, rising, scan_spec};
use crate::arrow::{RuntimeFilter, ScanSpec};
use arrow_array::{ArrayRef, Int64Array, RecordBatch, TimestampMicrosecondArray};
use arrow_select::concat::concat_batches;
use arrow_select::filter::filter_record_batch;
use common::ids::Seq;
use common::metrics::Counter;
use common::predicate::KeySet;
use futures::TryStreamExt;
use proptest::prelude::*;
use std::sync::Arc;

fn filter_of(column: &str, keys: ArrayRef, has_null: bool) -> Option<RuntimeFilter> {
    let (encoded, _) = KeySet::encode(&[keys], has_null)?;
    Some(RuntimeFilter { column: column.into(), keys: Arc::new(KeySet::decode(&encoded).unwrap()?), dropped: Counter::default() })
}

async fn scanned(run: &Run, spec: &ScanSpec, filter: &RuntimeFilter) -> Vec<RecordBatch> {
    let spec = ScanSpec { runtime_filters: vec![filter.clone()], ..spec.clone() };
    run.tablet.scan(spec, Seq::MAX).unwrap().try_collect().await.unwrap()
}

proptest! {
    #![proptest_config(super::arrow::config())]
    #[test]
    fn no_matching_row_is_dropped(steps in prop::collection::vec((op(), scan_spec(), any::<prop::sample::Index>(), any::<bool>()), 1..20)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut run = Run::new().await;
            for (op, spec, choice, has_null) in steps {
                run.step(op).await;
                let spec = ScanSpec { row_limit: 0, ..spec };
                let all = run.expected(&spec, Seq::MAX).await;
                if all.num_columns() == 0 {
                    continue;
                }
                let at = choice.index(all.num_columns());
                let keys = all.column(at).slice(0, all.num_rows().min(3));
                let Some(filter) = filter_of(&spec.columns[at], keys, has_null) else { continue };
                let got = concat_batches(&all.schema(), &scanned(&run, &spec, &filter).await).unwrap();
                let mask = |rows: &RecordBatch| filter.keys.mask(rows.column(at).as_ref()).unwrap();
                let matching = |rows: &RecordBatch| filter_record_batch(rows, &mask(rows)).unwrap();
                assert!(got.num_rows() <= all.num_rows(), "{spec:?}");
                assert_eq!(lines(&matching(&got)), lines(&matching(&all)), "column {at} of {spec:?}");
            }
        });
    }
}

#[tokio::test]
async fn rows_of_blocks_are_dropped_by_columns_and_by_key_parts() {
    let run = Run::new().await;
    run.tablet.write(rising(1000), None).await.unwrap();
    run.tablet.flush().await.unwrap();
    let numbers: ArrayRef = Arc::new(Int64Array::from(vec![3, 500, 999]));
    let times: ArrayRef = Arc::new(TimestampMicrosecondArray::from(vec![-3, -500, -999]));
    let rows = |batches: Vec<RecordBatch>| batches.iter().map(RecordBatch::num_rows).sum::<usize>();
    for (column, keys) in [("n", numbers), ("at", times)] {
        let (spec, filter) = (ScanSpec::columns(["at", "n", "s"]), filter_of(column, keys, false).unwrap());
        assert_eq!(rows(scanned(&run, &spec, &filter).await), 3, "{column}");
        // The index has no bounds of key parts, and the rows of skipped blocks are not counted.
        assert!(if column == "at" { filter.dropped.get() == 997 } else { (1..997).contains(&filter.dropped.get()) }, "{column}");
        assert_eq!(rows(scanned(&run, &ScanSpec { row_limit: 10, ..spec }, &filter).await), 10, "a limit counts unfiltered rows");
    }
}

#[tokio::test]
async fn a_long_scan_that_drops_all_rows_still_returns_batches() {
    let run = Run::tuned(|config| config.block_rows = 1).await;
    run.tablet.write(rising(4200), None).await.unwrap();
    run.tablet.flush().await.unwrap();
    let filter = filter_of("n", Arc::new(Int64Array::from(vec![-1])), true).unwrap();
    let batches = scanned(&run, &ScanSpec::columns(["n"]), &filter).await;
    assert_eq!(batches.iter().map(RecordBatch::num_rows).collect::<Vec<_>>(), [0]);
}
