//! Parallel scans: together, the parts of a scan return the rows of the whole scan.

use super::arrow::{Run, key_of, lines, op, rising, scan_spec};
use crate::arrow::ScanSpec;
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_select::concat::concat_batches;
use common::ids::Seq;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::row::RowMutation;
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

#[tokio::test]
async fn a_tablet_with_one_index_partition_is_divided_at_blocks() {
    let run = Run::tuned(|config| config.block_bytes = 128 << 10).await;
    let cells = rising(1).remove(0).mutations[..1].to_vec();
    let row = |at: i64| RowMutation { key: key_of("ann", at, None), mutations: cells.clone() };
    for from in (0..66_000).step_by(11_000) {
        run.tablet.write((from..from + 11_000).map(row).collect(), None).await.unwrap();
    }
    run.tablet.flush().await.unwrap();
    let count = async |max_parts: usize| {
        let mut counts = Vec::new();
        for part in run.tablet.scan_parts(ScanSpec::default(), Some(&Grouping::default()), Seq::MAX, max_parts).unwrap() {
            let groups: Vec<RecordBatch> = part.try_collect().await.unwrap();
            counts.push(groups.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values()).sum::<i64>());
        }
        counts
    };
    // This loads the index.
    assert_eq!(count(1).await, [66_000]);
    let counts = count(8).await;
    assert!(counts.len() == 2 && counts[0] + counts[1] == 66_000 && counts[0].abs_diff(counts[1]) < 10_000, "{counts:?}");
}
