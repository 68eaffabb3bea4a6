//! Scans of live tables. Their rows are compared with row reads, and counters show that masks, patches and columnar copies were used.

use super::arrow::{Op, Run, key_of, op, rising, table};
use crate::arrow::{Comparison, Predicate, ScanPosition, ScanSpec, Test};
use crate::tests::harness::{World, family, read};
use crate::{Engine, EngineConfig, Tablet};
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::ids::{RunId, Seq};
use common::key::KeyRange;
use common::row::{Aggregate, Mutation, ReadSpec, RowMutation};
use common::schema::{Table, TableKind};
use common::time::{Micros, TimeRange};
use common::value::Value;
use futures::TryStreamExt;
use proptest::prelude::*;

const ROWS: i64 = 400;
/// Pairs of `ordered` and `reverse`.
const ORDERS: [(bool, bool); 3] = [(false, false), (true, false), (true, true)];

/// What a scan added to the engine's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    merged: u64,
    masked: u64,
    converted: u64,
    skipped: u64,
}

impl Counts {
    async fn of(engine: &Engine, work: impl Future<Output = ()>) -> Self {
        let before = engine.metrics();
        work.await;
        let after = engine.metrics();
        Self {
            merged: after.rows_merged - before.rows_merged,
            masked: after.rows_masked - before.rows_masked,
            converted: after.memtable_rows_converted - before.memtable_rows_converted,
            skipped: after.blocks_skipped - before.blocks_skipped,
        }
    }
}

fn always_masked(config: &mut EngineConfig) {
    (config.block_rows, config.block_bytes, config.scan_merge_steps) = (64, 64 << 10, 0);
}

fn soon_masked(config: &mut EngineConfig) {
    (config.block_rows, config.block_bytes, config.scan_merge_steps) = (64, 64 << 10, 8);
}

/// [`ROWS`] rows in one SSTable.
async fn flushed(tune: fn(&mut EngineConfig)) -> Run {
    let run = Run::tuned(tune).await;
    write(&run, rising(ROWS)).await;
    run.tablet.flush().await.unwrap();
    run
}

async fn write(run: &Run, rows: Vec<RowMutation>) {
    assert!(run.tablet.write(rows, None).await.unwrap().iter().all(Result::is_ok));
}

/// The key of the row of [`rising`] with this number. The keys ascend.
fn key(row: i64) -> Bytes {
    key_of("ann", -row, None)
}

fn set(name: &str, value: i64, timestamp: Option<Micros>) -> Mutation {
    let column = table().column(name).unwrap().clone();
    Mutation::Set { family: column.family, qualifier: column.stored(), timestamp, value: Value::Int64(value).to_cell() }
}

fn set_null(name: &str, timestamps: TimeRange) -> Mutation {
    let column = table().column(name).unwrap().clone();
    Mutation::DeleteColumn { family: column.family, qualifier: column.stored(), timestamps }
}

/// The same mutation of 10 rows, from `first` on.
fn ten_rows(first: i64, mutation: &Mutation) -> Vec<RowMutation> {
    (first..ROWS).step_by(40).map(|row| RowMutation { key: key(row), mutations: vec![mutation.clone()] }).collect()
}

/// Rows with new keys between those of [`rising`].
fn new_rows(count: i64, tie: i64) -> Vec<RowMutation> {
    (0..count).map(|row| RowMutation { key: key_of("ann", -row, Some(tie)), mutations: vec![set("n", 1000 + row, None)] }).collect()
}

fn unordered() -> ScanSpec {
    ScanSpec { ordered: false, ..ScanSpec::columns(["at", "n", "s", "y"]) }
}

async fn counted(run: &Run, spec: ScanSpec, at: Seq) -> Counts {
    Counts::of(&run.engine, run.compare(spec, at)).await
}

/// Checks that scans in every order mask so many rows, and neither merge nor convert any.
async fn assert_only_masks(run: &Run, at: Seq, masked: u64) {
    for (ordered, reverse) in ORDERS {
        let counts = counted(run, ScanSpec { ordered, reverse, ..unordered() }, at).await;
        assert_eq!(Counts { skipped: 0, ..counts }, Counts { masked, ..Counts::default() }, "ordered: {ordered}, reverse: {reverse}");
    }
}

fn numbers(batch: &RecordBatch) -> Vec<Option<i64>> {
    batch["n"].as_primitive::<Int64Type>().iter().collect()
}

#[tokio::test]
async fn unflushed_rows_are_converted_once_and_never_merged() {
    let run = flushed(always_masked).await;
    write(&run, new_rows(300, 1)).await;
    assert_eq!(counted(&run, unordered(), Seq::MAX).await, Counts { converted: 300, ..Counts::default() });
    assert_only_masks(&run, Seq::MAX, 0).await;
    let before = run.tablet.visible();
    write(&run, new_rows(10, 2)).await;
    assert_eq!(counted(&run, unordered(), Seq::MAX).await, Counts { converted: 10, ..Counts::default() });
    for at in [Seq(before.0 - 150), before, Seq(before.0 + 5)] {
        assert_only_masks(&run, at, 0).await;
    }
}

#[tokio::test]
async fn overwritten_rows_are_resolved_once_and_then_masked() {
    let run = flushed(always_masked).await;
    write(&run, rising(ROWS).into_iter().step_by(40).collect()).await;
    for converted in [10, 0] {
        assert_eq!(counted(&run, unordered(), Seq::MAX).await, Counts { merged: 10, masked: 10, converted, skipped: 0 });
        assert_only_masks(&run, Seq::MAX, 10).await;
        run.tablet.flush().await.unwrap();
    }
}

#[tokio::test]
async fn updated_and_deleted_rows_come_from_cached_patches_at_every_snapshot() {
    let run = flushed(always_masked).await;
    let n = table().column("n").unwrap().clone();
    let (timestamp, aggregate) = (Micros(2_000_000_000), Aggregate::Sum);
    let add = Mutation::Combine { family: n.family, qualifier: n.stored(), timestamp, aggregate, value: 7 };
    // An update is masked twice: in the old SSTable, and in the new one, which lacks the other columns.
    let changes = [(set("n", -1, None), 20), (Mutation::DeleteRow, 10), (set_null("s", TimeRange::ALL), 10), (add, 20)];
    let (mut snapshots, mut masked) = (Vec::new(), 0);
    for (first, (mutation, rows)) in (0..).zip(changes) {
        write(&run, ten_rows(first, &mutation)).await;
        run.tablet.flush().await.unwrap();
        masked += rows;
        assert!(counted(&run, unordered(), Seq::MAX).await.merged >= 10);
        snapshots.push((run.tablet.visible(), masked));
    }
    for (at, masked) in snapshots {
        assert_only_masks(&run, at, masked).await;
        run.compare(unordered(), Seq(at.0 - 5)).await;
    }
}

#[tokio::test]
async fn a_patch_stays_valid_while_its_rows_are_written_again() {
    let run = flushed(always_masked).await;
    write(&run, ten_rows(0, &set("n", -1, None))).await;
    run.tablet.flush().await.unwrap();
    assert_eq!(counted(&run, unordered(), Seq::MAX).await.merged, 10);
    write(&run, vec![RowMutation { key: key(40), mutations: vec![Mutation::DeleteRow, set("n", -2, None)] }]).await;
    assert_eq!(counted(&run, unordered(), Seq::MAX).await.merged, 1);
}

#[tokio::test]
async fn a_newer_write_with_an_older_timestamp_shows_only_after_a_tombstone() {
    let run = flushed(always_masked).await;
    write(&run, ten_rows(0, &set("n", -1, Some(Micros(5))))).await;
    run.compare(unordered(), Seq::MAX).await;
    write(&run, ten_rows(0, &set_null("n", TimeRange { start: Micros(6), end: Micros::MAX }))).await;
    let negative = Predicate { column: "n".into(), test: Test::Compare(Comparison::Lt, Value::Int64(0)) };
    let spec = ScanSpec { predicates: vec![negative], ..unordered() };
    assert_eq!(run.expected(&spec, Seq::MAX).await.num_rows(), 10);
    assert!(counted(&run, spec, Seq::MAX).await.skipped > 0);
}

#[tokio::test]
async fn blocks_are_skipped_although_a_newer_source_has_their_rows() {
    let run = flushed(always_masked).await;
    let large = Predicate { column: "n".into(), test: Test::Compare(Comparison::GtEq, Value::Int64(ROWS - 10)) };
    let spec = ScanSpec { predicates: vec![large], ..unordered() };
    let alone = counted(&run, spec.clone(), Seq::MAX).await.skipped;
    assert!(alone > 3, "{alone} blocks");
    // Newer values that pass, in rows of blocks that have none: once from the memtable, once from an SSTable.
    write(&run, ten_rows(1, &set("n", 5000, None))).await;
    for _ in 0..2 {
        assert_eq!(counted(&run, spec.clone(), Seq::MAX).await.skipped, alone);
        run.tablet.flush().await.unwrap();
    }
}

#[tokio::test]
async fn the_tombstones_of_writes_that_replace_absent_rows_cost_nothing() {
    let run = Run::tuned(always_masked).await;
    let mut rows = rising(ROWS);
    rows.iter_mut().for_each(|row| row.mutations.insert(0, Mutation::DeleteRow));
    write(&run, rows).await;
    run.tablet.flush().await.unwrap();
    assert_only_masks(&run, Seq::MAX, 0).await;
}

#[tokio::test]
async fn rows_under_range_tombstones_and_expired_rows_are_not_merged() {
    let mut run = flushed(always_masked).await;
    let young = |row: i64| RowMutation { key: key_of("bob", row, None), mutations: vec![set("y", row, None)] };
    write(&run, (0..100).map(young).collect()).await;
    run.tablet.delete_range(KeyRange::new(key(30), Some(key(300))), None).await.unwrap();
    write(&run, vec![RowMutation { key: key_of("ann", -100, Some(1)), mutations: vec![set("n", -1, None)] }]).await;
    run.tablet.flush().await.unwrap();
    let counts = counted(&run, unordered(), Seq::MAX).await;
    assert!(counts.skipped >= 3 && counts.merged == 0, "{counts:?}");
    run.step(Op::Advance(200)).await;
    assert_eq!(run.expected(&unordered(), Seq::MAX).await.num_rows(), 131);
    assert_only_masks(&run, Seq::MAX, 0).await;
}

#[tokio::test]
async fn a_scan_of_some_cell_timestamps_merges_only_the_contested_rows() {
    let run = flushed(always_masked).await;
    write(&run, ten_rows(0, &set("n", -1, Some(Micros(5))))).await;
    for (ordered, reverse) in ORDERS {
        let timestamps = TimeRange { start: Micros(6), end: Micros::MAX };
        assert_eq!(counted(&run, ScanSpec { timestamps, ordered, reverse, ..unordered() }, Seq::MAX).await.merged, 10);
    }
}

#[tokio::test]
async fn an_often_overwritten_row_is_right_at_a_snapshot_before_its_conversion() {
    let run = flushed(always_masked).await;
    write(&run, (0..100).map(|value| RowMutation { key: key(7), mutations: vec![set("n", -value, None)] }).collect()).await;
    let newest = run.tablet.visible();
    for back in [0, 1, 50, 0] {
        run.compare(unordered(), Seq(newest.0 - back)).await;
    }
}

#[tokio::test]
async fn a_time_range_delete_reveals_a_version_that_a_conversion_had_left_out() {
    let run = flushed(always_masked).await;
    let time = |version: i64| Micros(2_000_000_000 + version);
    // The other rows keep the first run from being converted again.
    write(&run, new_rows(300, 1)).await;
    write(&run, (0..100).map(|n| RowMutation { key: key(7), mutations: vec![set("n", -n, Some(time(n)))] }).collect()).await;
    run.compare(unordered(), Seq::MAX).await;
    let newest = TimeRange { start: time(90), end: Micros::MAX };
    write(&run, vec![RowMutation { key: key(7), mutations: vec![set_null("n", newest)] }]).await;
    assert!(numbers(&run.expected(&unordered(), Seq::MAX).await).contains(&Some(-89)));
    run.compare(unordered(), Seq::MAX).await;
    assert_eq!(counted(&run, unordered(), Seq::MAX).await.converted, 0);
}

#[tokio::test]
async fn masks_patches_and_columnar_copies_are_counted_in_gauges() {
    let run = flushed(always_masked).await;
    write(&run, ten_rows(0, &set("n", -1, None))).await;
    run.compare(unordered(), Seq::MAX).await;
    let metrics = run.engine.metrics();
    assert!(metrics.overlap_cache_bytes > 0 && metrics.memtable_copy_bytes > 0, "{metrics:?}");
    run.tablet.flush().await.unwrap();
    assert_eq!(run.engine.metrics().memtable_copy_bytes, 0);
}

#[tokio::test]
async fn only_a_scan_that_turns_out_long_converts_the_memtable() {
    for (ordered, reverse) in ORDERS {
        let run = flushed(soon_masked).await;
        write(&run, rising(ROWS).into_iter().step_by(10).collect()).await;
        let between = |from, to| ScanSpec { ranges: vec![KeyRange::new(key(from), Some(key(to)))], ordered, reverse, ..unordered() };
        assert_eq!(counted(&run, between(5, 15), Seq::MAX).await, Counts { merged: 1, ..Counts::default() });
        assert_eq!(counted(&run, ScanSpec { row_limit: 3, ..between(0, ROWS) }, Seq::MAX).await.converted, 0);
        assert_eq!(counted(&run, between(5, 395), Seq::MAX).await.converted, 40);
        assert!(counted(&run, between(5, 395), Seq::MAX).await.merged <= 8);
    }
}

#[tokio::test]
async fn a_scan_resumes_at_its_position_among_masked_rows() {
    let run = flushed(always_masked).await;
    write(&run, ten_rows(1, &set("n", -1, None))).await;
    write(&run, ten_rows(2, &Mutation::DeleteRow)).await;
    write(&run, rising(ROWS).into_iter().step_by(5).collect()).await;
    for reverse in [false, true] {
        let spec = ScanSpec { reverse, batch_rows: 4, ..ScanSpec::columns(["n"]) };
        let (mut found, mut rest) = (Vec::new(), KeyRange::ALL);
        loop {
            let position = ScanPosition::default();
            let spec = ScanSpec { ranges: vec![rest.clone()], position: Some(position.clone()), ..spec.clone() };
            let Some(batch) = run.tablet.scan(spec, Seq::MAX).unwrap().try_next().await.unwrap() else { break };
            found.extend(numbers(&batch));
            let KeyRange { start, end } = KeyRange::single(&position.key());
            rest = if reverse { KeyRange::new(Bytes::new(), Some(start)) } else { KeyRange::new(end.unwrap(), None) };
        }
        assert_eq!(found, numbers(&run.expected(&spec, Seq::MAX).await), "reverse: {reverse}");
    }
}

/// Replaces the rows with these numbers, or deletes them if there is no value.
async fn publish(tablet: &Tablet, prefix: &[u8], run: u64, rows: impl Iterator<Item = u8>, value: Option<&[u8]>) {
    let (mut sets, mut packed) = (Vec::new(), Vec::new());
    if let Some(value) = value {
        EditCell { family: family("all"), qualifier: b"q", value }.pack(&mut sets);
    }
    rows.for_each(|row| RowEdit { sets: &sets, ..RowEdit::delete(&[prefix, &[row][..]].concat()) }.pack(&mut packed));
    tablet.stage_edits(RunId(run), 0, packed.into()).await.unwrap();
    tablet.apply(&[(RunId(run), Seq(run))]).await.unwrap();
}

#[tokio::test]
async fn the_runs_of_a_derived_table_are_masked_at_every_version() {
    let mut world = World::of(TableKind::Derived);
    world.tune = |config| (config.staged_sstable_bytes, config.scan_merge_steps) = (200, 0);
    let ((engine, tablet), prefix) = (world.start().await, world.table().key_schema().prefix());
    publish(&tablet, &prefix, 1, 1..200, Some(&b"first"[..])).await;
    publish(&tablet, &prefix, 2, (1..200).step_by(3), Some(&b"second"[..])).await;
    publish(&tablet, &prefix, 3, (1..200).step_by(50), None).await;
    publish(&tablet, &prefix, 4, 51..53, Some(&b"fourth"[..])).await;
    for version in (2..=4).map(Seq) {
        let expected: Vec<Bytes> = read(&tablet, ReadSpec::default(), version).await.into_iter().map(|row| row.key).collect();
        let scan = || async {
            let spec = ScanSpec::columns([Table::ROW_KEY]);
            let batches: Vec<RecordBatch> = tablet.scan(spec, version).unwrap().try_collect().await.unwrap();
            let keys = batches.iter().flat_map(|batch| batch.column(0).as_binary::<i32>().iter().flatten());
            assert_eq!(keys.map(Bytes::copy_from_slice).collect::<Vec<_>>(), expected, "version {version}");
        };
        scan().await;
        let counts = Counts::of(&engine, scan()).await;
        assert!(counts.merged == 0 && counts.masked >= 67, "{counts:?} at version {version}");
    }
}

/// Masked from the start; with rows in keyed blocks; without caches, and masked after a few rows; and never masked.
const TUNINGS: [fn(&mut EngineConfig); 4] = [
    |config| (config.block_rows, config.block_bytes, config.scan_merge_steps) = (16, 64 << 10, 0),
    |config| (config.cell_block_cells, config.block_bytes, config.scan_merge_steps) = (6, 1500, 0),
    |config| (config.cache_bytes, config.block_bytes, config.scan_merge_steps) = (0, 1500, 5),
    |config| (config.block_bytes, config.scan_merge_steps) = (1500, usize::MAX),
];

proptest! {
    #![proptest_config(super::arrow::config())]
    /// A scan after every step finds the masks, patches and columnar copies that earlier states have left.
    #[test]
    fn cached_overlap_stays_right_while_the_table_changes(
        steps in prop::collection::vec((op(), 0..ORDERS.len(), prop_oneof![Just(100u64), 50u64..100]), 4..20),
        tuning in 0..TUNINGS.len(),
    ) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut run = Run::tuned(TUNINGS[tuning]).await;
            for (op, order, percent) in steps {
                run.step(op).await;
                let (ordered, reverse) = ORDERS[order];
                let spec = ScanSpec { ordered, reverse, ..ScanSpec::columns(["user", "at", "tie", "n", "s", "y", "v", "attrs"]) };
                run.step(Op::Scan(Box::new(spec), percent)).await;
            }
        });
    }
}
