//! Cache admission for scans of a table that does not fit in the block cache when decoded.

use crate::arrow::ScanSpec;
use crate::tests::harness::World;
use crate::{Engine, Tablet};
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use common::ids::Seq;
use common::row::{Mutation, RowMutation};
use common::store::{Faults, FaultyStore};
use common::value::Value;
use common::{ErrorKind, Result};
use futures::TryStreamExt;
use std::sync::Arc;

const ROWS: i64 = 40_000;
/// They take about 0.3 MB in the store and 4 MB decoded.
const ONLY_BARE: u64 = 2 << 20;

/// A server that has ended, whose table has the numbers below [`ROWS`].
async fn written() -> World {
    let mut world = World::new();
    world.spec = serde_json::from_str(r#"{"name": "test.rows", "key": [{"id": "int64"}], "columns": {"n": "int64"}}"#).unwrap();
    world.tune = |config| config.block_bytes = 8 << 10;
    let (table, (engine, tablet)) = (world.table(), world.start().await);
    let column = table.column("n").unwrap();
    let row = |id: i64| {
        let (mut key, value) = (Vec::new(), Value::Int64(id * 7919 % ROWS).to_cell());
        table.key[0].codec.encode(Some(&Value::Int64(id)), &mut key).unwrap();
        let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value };
        RowMutation { key: key.into(), mutations: vec![set] }
    };
    for from in (0..ROWS).step_by(5000) {
        tablet.write((from..from + 5000).map(row).collect(), None).await.unwrap();
    }
    tablet.flush().await.unwrap();
    engine.close_tablet(tablet.id()).await.unwrap();
    world
}

async fn reopened(world: &mut World, cache_bytes: u64) -> (Arc<Engine>, Tablet) {
    let engine = Engine::open(crate::EngineConfig { cache_bytes, ..world.config() }).await.unwrap();
    let tablet = engine.open_tablet(world.opening()).await.unwrap();
    (engine, tablet)
}

async fn scan(tablet: &Tablet) -> Result<()> {
    let batches: Vec<_> = tablet.scan(ScanSpec::columns(["n"]), Seq::MAX)?.try_collect().await?;
    let numbers = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values());
    assert_eq!(numbers.sum::<i64>(), ROWS * (ROWS - 1) / 2);
    Ok(())
}

#[tokio::test]
async fn what_fits_as_it_is_stored_is_read_once() {
    let mut world = written().await;
    for (cache_bytes, fits) in [(ONLY_BARE, true), (ONLY_BARE / 32, false)] {
        let (engine, tablet) = reopened(&mut world, cache_bytes).await;
        scan(&tablet).await.unwrap();
        let once = engine.metrics().sstable_bytes_read;
        for _ in 0..10 {
            scan(&tablet).await.unwrap();
        }
        assert_eq!(engine.metrics().sstable_bytes_read == once, fits, "with {cache_bytes} bytes, of {once}");
        engine.close_tablet(tablet.id()).await.unwrap();
    }
}

#[tokio::test]
async fn damage_does_not_stay_in_bare_blocks() {
    let mut world = written().await;
    let store = FaultyStore::new(world.store.clone(), Faults { flipped_bit: 0.5, ..Faults::default() }, 1);
    store.enable(false);
    world.store = store.clone();
    let mut failed = 0;
    for _ in 0..30 {
        let (engine, tablet) = reopened(&mut world, ONLY_BARE).await;
        store.enable(true);
        // Each scan ends at the first block with damage, which the next one reads anew.
        let mut attempts = 0..20;
        while let Err(e) = scan(&tablet).await {
            assert!(e.kind == ErrorKind::Corrupt && attempts.next().is_some(), "{e}");
            store.enable(false);
            failed += 1;
        }
        store.enable(false);
        engine.close_tablet(tablet.id()).await.unwrap();
    }
    assert!(failed > 0);
}
