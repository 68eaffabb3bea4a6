//! A bulk load has the effect of one write with the same rows, or is declined without any effect.

use crate::tests::harness::{World, changes, object_log, read};
use crate::{Tablet, TabletOpen};
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::columnar::{CellColumn, ColumnarRows, Form, NewColumn};
use common::row::{Committed, Mutation, ReadSpec, Row, RowMutation};
use common::schema::Table;
use common::threads::Threads;
use common::time::Micros;
use common::value::Value;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use std::time::Duration;

const DAY: i64 = 86_400_000_000;

fn world(extra: &serde_json::Value) -> World {
    let columns = json!({"n": "int64", "d": "decimal(38,2)", "ok": "bool", "text": "string"});
    let mut spec = json!({"name": "test.rows", "key": [{"id": "int64"}, {"at": "timestamp desc"}], "columns": columns});
    spec.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    let mut world = World::new();
    (world.spec, world.tune) = (serde_json::from_value(spec).unwrap(), object_log);
    world
}

fn key(table: &Table, id: i64, day: i64) -> Bytes {
    table.key_schema().encode(&[Some(Value::Int64(id)), Some(Value::Timestamp(Micros(-day * DAY)))]).unwrap()
}

/// How the rows of a batch are made.
#[derive(Clone, Copy)]
struct Shape {
    rows: usize,
    ids: i64,
    days: i64,
    replaces: bool,
    clears: bool,
}

const PLAIN: Shape = Shape { rows: 60, ids: 100, days: 1, replaces: false, clears: false };

/// Unsorted rows with nulls and repeated keys. A few cells are long, too large for 64 bits, or not of their column's type.
fn batch(rng: &mut StdRng, table: &Table, shape: Shape) -> ColumnarRows {
    let mut keys = CellColumn::default();
    let mut columns: Vec<_> = table.columns.iter().map(|c| ((c.family, c.stored()), CellColumn::new(Form::of(c.ty)))).collect();
    let absent = rng.random_range(0..8);
    for _ in 0..shape.rows {
        keys.push(&key(table, rng.random_range(0..shape.ids), 3 + rng.random_range(0..shape.days)));
        for (at, (column, (_, cells))) in table.columns.iter().zip(&mut columns).enumerate() {
            let (number, is_odd) = (rng.random_range(-500..500_i64), rng.random_bool(0.005));
            match column.name.as_str() {
                "ok" => cells.push(&[u8::from(number > 0) + 2 * u8::from(is_odd)]),
                _ if at == absent || rng.random_bool(0.2) => cells.push_null(),
                "n" => cells.push(&number.to_be_bytes()[usize::from(is_odd)..]),
                "d" => cells.push(&Value::decimal_cell(i128::from(number) << if is_odd { 80 } else { 0 })),
                _ => cells.push(number.to_string().repeat(if is_odd { 300 } else { 1 }).as_bytes()),
            }
        }
    }
    let columns = columns.iter().map(|(name, cells)| NewColumn { name, cells, clears: shape.clears });
    ColumnarRows::encode(&keys, columns.collect(), shape.replaces).unwrap()
}

async fn write(tablet: &Tablet, batches: &[ColumnarRows]) {
    let table = tablet.table();
    let keys = table.key_schema();
    let rows = batches.iter().flat_map(|batch| (0..batch.rows()).map(move |row| batch.mutation(row, &keys)));
    assert!(tablet.write(rows.collect(), None).await.unwrap().iter().all(Result::is_ok));
}

async fn all(tablet: &Tablet) -> Vec<Row> {
    read(tablet, ReadSpec { cells_per_column: 0, ..ReadSpec::default() }, Seq::MAX).await
}

#[tokio::test]
async fn a_load_equals_a_write_of_its_rows() {
    let aged = json!({"families": {"data": {"gc": {"max_age_seconds": 86_400_000}}}});
    for (seed, extra) in [json!({}), json!({"time_column": "at"}), aged].iter().enumerate() {
        let (mut ours, mut theirs, rng) = (world(extra), world(extra), &mut StdRng::seed_from_u64(seed as u64));
        let ((_ours, loaded), (_theirs, written), table) = (ours.start().await, theirs.start().await, ours.table());
        for round in 0..crate::tests::sized(6, 200) {
            let shape =
                Shape { replaces: round % 6 == 2, clears: round % 6 == 4, ids: if round % 4 == 3 { 1 << 40 } else { 100 }, ..PLAIN };
            let batches: Vec<_> = (0..3).map(|_| batch(rng, &table, shape)).collect();
            let before = (loaded.visible(), written.visible());
            write(&written, &batches).await;
            assert_eq!(loaded.load(batches, 1, None).await.unwrap().unwrap().seq, before.0.next());
            assert_eq!(all(&loaded).await, all(&written).await, "table {seed}, round {round}");
            assert_eq!(changes(&loaded, before.0, loaded.visible()).await, changes(&written, before.1, written.visible()).await);
            ours.clock.advance(Duration::from_secs(1));
            theirs.clock.advance(Duration::from_secs(1));
        }
        loaded.flush().await.unwrap();
        loaded.compact().await.unwrap();
        assert_eq!(all(&loaded).await, all(&written).await, "table {seed}, compacted");
    }
}

#[tokio::test]
async fn compaction_keeps_the_rows_and_the_seqs_of_interleaved_loads() {
    for (ids, extra) in [(1 << 40, json!({})), (5_000, json!({})), (50_000, json!({"time_column": "at"}))] {
        let (mut world, rng) = (world(&extra), &mut StdRng::seed_from_u64(8));
        world.tune = |config| (config.snapshot_retention, config.stripe_bytes) = (Duration::from_secs(600), 1 << 20);
        let ((_engine, tablet), table) = (world.start().await, world.table());
        let mut before_last = tablet.visible();
        for _ in 0..3 {
            before_last = tablet.visible();
            tablet.load(vec![batch(rng, &table, Shape { rows: 300, ids, ..PLAIN })], 1, None).await.unwrap().unwrap();
            world.clock.advance(Duration::from_secs(1));
        }
        let expected = (all(&tablet).await, changes(&tablet, before_last, tablet.visible()).await);
        tablet.flush().await.unwrap();
        tablet.compact().await.unwrap();
        assert_eq!((all(&tablet).await, changes(&tablet, before_last, tablet.visible()).await), expected, "{ids} ids");
    }
}

#[tokio::test]
async fn only_keys_that_may_be_stored_get_tombstones() {
    for shape in [Shape { replaces: true, ..PLAIN }, Shape { clears: true, ..PLAIN }] {
        let (mut ours, mut theirs, rng) = (world(&json!({})), world(&json!({})), &mut StdRng::seed_from_u64(7));
        let ((_ours, loaded), (_theirs, written), table) = (ours.start().await, theirs.start().await, ours.table());
        for round in 0..4 {
            let shape = Shape { ids: 20 << round, ..shape };
            if round > 1 {
                let unflushed = [batch(rng, &table, Shape { ids: shape.ids, ..PLAIN })];
                write(&loaded, &unflushed).await;
                write(&written, &unflushed).await;
            }
            let batches = [PLAIN, shape, PLAIN].map(|of| batch(rng, &table, Shape { ids: shape.ids, ..of }));
            write(&written, &batches).await;
            loaded.load(batches.into(), 1, None).await.unwrap().unwrap();
            assert_eq!(all(&loaded).await, all(&written).await, "round {round}");
            loaded.flush().await.unwrap();
            assert_eq!(super::listed(&ours).await.iter().any(|file| file.deletes > 0), round > 0);
        }
    }
}

#[tokio::test]
async fn a_load_makes_one_sstable_for_each_time_slice() {
    let (mut world, rng) = (world(&json!({"time_column": "at"})), &mut StdRng::seed_from_u64(1));
    world.tune = |config| config.block_bytes = 64 << 10;
    let ((_engine, tablet), table) = (world.start().await, world.table());
    let few = batch(rng, &table, Shape { days: 2, ..PLAIN });
    assert_eq!(tablet.load(vec![few], 1, None).await.unwrap(), None, "too few rows for two SSTables");
    let many: Vec<_> = (0..3).map(|_| batch(rng, &table, Shape { rows: 3_000, ids: 1 << 40, days: 2, ..PLAIN })).collect();
    tablet.load(many, 1, None).await.unwrap().unwrap();
    tablet.flush().await.unwrap();
    let files = super::listed(&world).await;
    let mut times: Vec<_> = files.iter().map(|file| file.event_times.unwrap()).collect();
    times.sort();
    assert_eq!(times, [4, 3].map(|day| (Micros(-day * DAY), Micros(-day * DAY))));
    assert_eq!(files.iter().map(|file| file.rows).sum::<u64>(), 9_000);
}

#[tokio::test]
async fn a_load_is_durable_and_deduplicated_after_a_crash() {
    let (mut world, rng) = (world(&json!({})), &mut StdRng::seed_from_u64(2));
    let ((_crashed, tablet), table) = (world.start().await, world.table());
    let first = vec![batch(rng, &table, PLAIN)];
    let committed = tablet.load(first.clone(), 1, Some([1; 16])).await.unwrap().unwrap();
    write(&tablet, &[batch(rng, &table, PLAIN)]).await;
    let expected = all(&tablet).await;
    assert!(super::listed(&world).await.is_empty(), "only the WAL names the SSTable");

    let (_engine, tablet) = world.start().await;
    assert_eq!(all(&tablet).await, expected);
    assert_eq!(tablet.load(first, 1, Some([1; 16])).await.unwrap(), Some(committed));
    assert_eq!(all(&tablet).await, expected, "the retry has overwritten nothing");
}

#[tokio::test]
async fn a_load_that_needs_the_row_path_is_declined() {
    let rng = &mut StdRng::seed_from_u64(3);
    for extra in [json!({"append_only": true}), json!({"change_stream": {"retention": "1d"}})] {
        let mut world = world(&extra);
        let (_engine, tablet) = world.start().await;
        assert_eq!(tablet.load(vec![batch(rng, &world.table(), PLAIN)], 1, None).await.unwrap(), None, "{extra}");
    }
    let mut world = world(&json!({}));
    let (engine, table) = (world.engine().await, world.table());
    let tablet = engine.open_tablet(TabletOpen { range: KeyRange::new(Bytes::new(), Some(key(&table, 50, 0))), ..world.opening() }).await;
    let tablet = tablet.unwrap();
    assert_eq!(tablet.load(vec![batch(rng, &table, PLAIN)], 1, Some([1; 16])).await.unwrap(), None, "rows lie outside");

    let (inside, column) = (batch(rng, &table, Shape { ids: 1, ..PLAIN }), table.column("ok").unwrap());
    let future = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: Some(Micros(DAY)), value: vec![1].into() };
    tablet.write(vec![RowMutation { key: key(&table, 0, 3), mutations: vec![future] }], None).await.unwrap();
    let stored = all(&tablet).await;
    assert_eq!(tablet.load(vec![inside.clone()], 1, None).await.unwrap(), None, "a memtable has a newer cell");
    tablet.flush().await.unwrap();
    assert_eq!(tablet.load(vec![inside], 1, None).await.unwrap(), None, "an SSTable has a newer cell");
    assert_eq!(all(&tablet).await, stored);
    let replacing = batch(rng, &table, Shape { ids: 1, replaces: true, ..PLAIN });
    assert!(tablet.load(vec![replacing], 1, Some([1; 16])).await.unwrap().is_some());
    assert_ne!(all(&tablet).await, stored, "the id of a declined load is not recorded");
}

#[tokio::test]
async fn a_load_is_attached_only_if_all_rows_satisfy_the_constraints() {
    // Only `ok` has a value in every row.
    let cases = [
        (json!({"ok": {"not_null": true, "default": "true"}, "text": {"max_length": 2_000}}), false, true),
        (json!({"n": {"not_null": true}}), false, false),
        (json!({"n": {"not_null": true}}), true, false),
        (json!({"n": {"default": "1"}}), false, false),
        (json!({"n": {"default": "1"}}), true, true),
        (json!({"text": {"max_length": 2}}), false, false),
    ];
    for (constraints, clears, is_attached) in cases {
        let (mut world, rng) = (world(&json!({"constraints": constraints})), &mut StdRng::seed_from_u64(9));
        let ((_engine, tablet), table) = (world.start().await, world.table());
        let batches = (0..4).map(|_| batch(rng, &table, Shape { clears, ..PLAIN })).collect();
        assert_eq!(tablet.load(batches, 1, None).await.unwrap().is_some(), is_attached, "{constraints}, clears: {clears}");
    }
}

/// A world whose loads run on the test's thread, so that they advance only while the test waits.
fn single_threaded() -> World {
    let mut world = world(&json!({}));
    world.tune = |config| {
        object_log(config);
        config.threads = Threads::Callers;
    };
    world
}

/// Lets a load go on until it blocks.
async fn pause() {
    for _ in 0..16 {
        tokio::task::yield_now().await;
    }
}

/// Loads `rows`, and runs `other` after the load has examined the stored cells.
async fn load_beside(tablet: &Tablet, rows: ColumnarRows, other: impl Future<Output = ()>) -> Option<Committed> {
    let building = tablet.inner_for_tests().building.write().await;
    let meanwhile = async move {
        pause().await;
        other.await;
        drop(building);
    };
    tokio::join!(tablet.load(vec![rows], 1, None), meanwhile).0.unwrap()
}

#[tokio::test]
async fn a_load_supersedes_every_concurrent_write_or_is_declined() {
    // The load has only the row 0.
    for (id, replaces, is_attached) in [(0, false, false), (0, true, false), (7, false, true), (7, true, true)] {
        let (mut world, rng) = (single_threaded(), &mut StdRng::seed_from_u64(4));
        let ((_engine, tablet), table) = (world.start().await, world.table());
        let (rows, column) = (batch(rng, &table, Shape { ids: 1, replaces, ..PLAIN }), table.column("ok").unwrap());
        let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: vec![9].into() };
        let other = async {
            world.clock.advance(Duration::from_secs(1));
            tablet.write(vec![RowMutation { key: key(&table, id, 3), mutations: vec![set] }], None).await.unwrap();
            tablet.flush().await.unwrap();
        };
        assert_eq!(load_beside(&tablet, rows, other).await.is_some(), is_attached, "row {id}, replaces: {replaces}");
        let first = all(&tablet).await.remove(0);
        assert_eq!(first.cells.iter().any(|cell| cell.value[..] == [9]), !is_attached, "row {id}, replaces: {replaces}");
    }
}

/// A row for each of `ids`.
fn rows_with(table: &Table, ids: impl IntoIterator<Item = i64>) -> Vec<ColumnarRows> {
    let column = table.column("ok").unwrap();
    let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value: vec![1].into() };
    let rows: Vec<_> = ids.into_iter().map(|id| RowMutation { key: key(table, id, 3), mutations: vec![set.clone()] }).collect();
    vec![ColumnarRows::of_mutations(table, &rows).unwrap()]
}

#[tokio::test]
async fn a_load_of_new_rows_is_declined_if_one_exists() {
    let mut world = world(&json!({}));
    let ((_engine, tablet), table) = (world.start().await, world.table());
    let committed = tablet.load_new(rows_with(&table, 0..50), 1, Some([1; 16])).await.unwrap().unwrap();
    assert_eq!(tablet.load_new(rows_with(&table, 0..50), 1, Some([1; 16])).await.unwrap(), Some(committed), "a retry learns the result");
    write(&tablet, &rows_with(&table, [2000])).await;
    for ids in [-50..1, 49..100, 50..2001, 2000..2050] {
        assert_eq!(tablet.load_new(rows_with(&table, ids.clone()), 1, None).await.unwrap(), None, "{ids:?}");
    }
    assert_eq!(tablet.load_new(rows_with(&table, [60, 61, 60]), 1, None).await.unwrap(), None, "a key comes twice");
    tablet.write(vec![RowMutation { key: key(&table, 49, 3), mutations: vec![Mutation::DeleteRow] }], None).await.unwrap();
    assert!(tablet.load_new(rows_with(&table, 49..100), 1, None).await.unwrap().is_some());
    assert_eq!(all(&tablet).await.len(), 101);
}

#[tokio::test]
async fn a_load_of_new_rows_is_declined_if_one_is_written_meanwhile() {
    for (id, is_attached) in [(7, false), (70, true)] {
        let mut world = single_threaded();
        let ((_engine, tablet), table) = (world.start().await, world.table());
        let building = tablet.inner_for_tests().building.write().await;
        let meanwhile = async {
            pause().await;
            write(&tablet, &rows_with(&table, [id])).await;
            drop(building);
        };
        let loaded = tokio::join!(tablet.load_new(rows_with(&table, 0..50), 1, None), meanwhile).0.unwrap();
        assert_eq!(loaded.is_some(), is_attached, "row {id}");
    }
}

#[tokio::test]
async fn a_load_waits_for_an_earlier_write_that_is_not_durable_yet() {
    let (mut world, rng) = (single_threaded(), &mut StdRng::seed_from_u64(5));
    let ((_engine, tablet), table) = (world.start().await, world.table());
    let (rows, column) = (batch(rng, &table, Shape { ids: 1, ..PLAIN }), table.column("ok").unwrap());
    let future = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: Some(Micros(DAY)), value: vec![9].into() };
    let write = tablet.write(vec![RowMutation { key: key(&table, 0, 3), mutations: vec![future] }], None);
    let (written, loaded) = tokio::join!(write, tablet.load(vec![rows], 1, None));
    assert_eq!((written.is_ok(), loaded.unwrap()), (true, None));
}

#[tokio::test]
async fn a_fence_declines_the_loads_that_were_checked_before_it() {
    let (mut world, rng) = (single_threaded(), &mut StdRng::seed_from_u64(6));
    let ((_engine, tablet), table) = (world.start().await, world.table());
    let rows = batch(rng, &table, PLAIN);
    assert_eq!(tablet.load(vec![rows.clone()], 0, None).await.unwrap(), None, "the rows are unchecked");
    let fence = async {
        pause().await;
        tablet.fence_loads(5).await.unwrap();
        assert!(tablet.inner_for_tests().loading.try_lock().is_ok(), "the load has ended");
    };
    assert_eq!(tokio::join!(load_beside(&tablet, rows.clone(), pause()), fence).0, None, "the load was being built");
    tablet.fence_loads(3).await.unwrap();
    assert_eq!(tablet.load(vec![rows.clone()], 4, None).await.unwrap(), None);
    assert!(all(&tablet).await.is_empty());
    let committed = tablet.load(vec![rows.clone()], 5, Some([1; 16])).await.unwrap().unwrap();
    tablet.fence_loads(6).await.unwrap();
    assert_eq!(tablet.load(vec![rows], 0, Some([1; 16])).await.unwrap(), Some(committed), "a retry learns the result");
}
