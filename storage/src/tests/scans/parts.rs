//! Parallel scans: together, the parts of a scan return the rows of the whole scan.

use super::arrow::{Run, lines, op, rising, scan_spec};
use crate::arrow::ScanSpec;
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_select::concat::concat_batches;
use common::ids::Seq;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use futures::TryStreamExt;
use proptest::prelude::*;

const ROWS: i64 = 512;

/// A block for each row, and so 8 index partitions.
async fn with_many_blocks() -> Run {
    let run = Run::tuned(|config| config.block_rows = 1).await;
    run.tablet.write(rising(ROWS), None).await.unwrap();
    run.tablet.flush().await.unwrap();
    // This opens the SSTable.
    run.expected(&ScanSpec::default(), Seq::MAX).await;
    run
}

proptest! {
    #![proptest_config(super::arrow::config())]
    #[test]
    fn parts_add_up_to_the_scan(steps in prop::collection::vec((op(), scan_spec(), 2usize..5), 1..4)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut run = with_many_blocks().await;
            for (op, spec, max_parts) in steps {
                run.step(op).await;
                let spec = ScanSpec { ordered: false, row_limit: 0, ..spec };
                let expected = run.expected(&spec, Seq::MAX).await;
                let mut batches: Vec<RecordBatch> = Vec::new();
                for part in run.tablet.scan_parts(spec.clone(), None, Seq::MAX, max_parts).unwrap() {
                    batches.extend(part.try_collect::<Vec<_>>().await.unwrap());
                }
                assert_eq!(lines(&concat_batches(&expected.schema(), &batches).unwrap()), lines(&expected), "{spec:?}");
            }
        });
    }
}

#[tokio::test]
async fn parts_are_even_and_read_one_snapshot() {
    let run = with_many_blocks().await;
    let parts = run.tablet.scan_parts(ScanSpec::default(), Some(&Grouping::default()), Seq::MAX, 8).unwrap();
    run.tablet.write(rising(ROWS + 100), None).await.unwrap();
    let mut counts = Vec::new();
    for part in parts {
        let groups: Vec<RecordBatch> = part.try_collect().await.unwrap();
        counts.push(groups.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values()).sum::<i64>());
    }
    assert_eq!((counts.len(), counts.iter().sum::<i64>()), (4, ROWS));
    assert!(counts.iter().all(|rows| rows.abs_diff(ROWS / 4) <= 1), "{counts:?}");
}

#[tokio::test]
async fn ordered_limited_and_small_scans_have_one_part() {
    let run = with_many_blocks().await;
    let parts = |spec: ScanSpec| run.tablet.scan_parts(spec, None, Seq::MAX, 2).unwrap().len();
    let unordered = ScanSpec { ordered: false, ..ScanSpec::default() };
    let few = vec![KeyRange::new(rising(10)[0].key.clone(), Some(rising(100)[99].key.clone()))];
    assert_eq!(parts(unordered.clone()), 2);
    assert_eq!(parts(ScanSpec::default()), 1);
    assert_eq!(parts(ScanSpec { row_limit: 400, ..unordered.clone() }), 1);
    assert_eq!(parts(ScanSpec { ranges: few, ..unordered }), 1);
}
