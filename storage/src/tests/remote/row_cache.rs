//! The cache space of row reads in a table of time slices, and their protection from scans.

use super::super::harness::{World, object_log};
use super::{DAY, by_user, key, rows_of, stop, world, write_all};
use crate::{Engine, EngineConfig, ScanSpec, Tablet};
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use common::ids::Seq;
use common::row::{Mutation, ReadSpec, RowMutation};
use common::value::Value;
use futures::TryStreamExt;
use std::sync::Arc;

const DAYS: i64 = 4;
const USERS: i64 = 2000;

fn number(user: i64, day: i64) -> i64 {
    (user * DAYS + day).wrapping_mul(0x5851_F42D_4C95_7F2D)
}

/// One SSTable a day, each with one narrow row of every user, in blocks of 500 rows. The store counts as local.
async fn prepared() -> World {
    let (mut world, _) = world(by_user(), true);
    world.tune = |config| {
        object_log(config);
        (config.block_bytes, config.block_rows) = (128 << 10, 500);
    };
    let ((engine, tablet), table) = (world.start().await, world.table());
    let column = table.column("n").unwrap();
    for day in 0..DAYS {
        let event = |user: i64| {
            let value = Value::Int64(number(user, day)).to_cell();
            let set = Mutation::Set { family: column.family, qualifier: column.stored(), timestamp: None, value };
            RowMutation { key: key(&table, user, day * DAY), mutations: vec![set] }
        };
        write_all(&tablet, (0..USERS).map(event).collect()).await;
    }
    tablet.flush().await.unwrap();
    stop(&engine, &tablet).await;
    world
}

async fn reopened(world: &mut World, cache_bytes: u64) -> (Arc<Engine>, Tablet) {
    let engine = Engine::open(EngineConfig { cache_bytes, ..world.config() }).await.unwrap();
    let tablet = engine.open_tablet(world.opening()).await.unwrap();
    (engine, tablet)
}

async fn numbers(tablet: &Tablet, spec: ReadSpec, arrow: bool) -> Vec<i64> {
    if arrow {
        let batches: Vec<_> = tablet.scan(ScanSpec::rows_of(spec, vec!["n".into()]), Seq::MAX).unwrap().try_collect().await.unwrap();
        return batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect();
    }
    super::times(tablet, spec, false).await
}

async fn read_user(tablet: &Tablet, user: i64, arrow: bool) {
    let expected: Vec<i64> = (0..DAYS).map(|day| number(user, day)).collect();
    assert_eq!(numbers(tablet, rows_of(&tablet.table(), user), arrow).await, expected);
}

#[tokio::test]
async fn a_users_rows_take_their_own_room_until_their_blocks_are_hot() {
    let mut world = prepared().await;
    for arrow in [false, true] {
        let (engine, tablet) = reopened(&mut world, 64 << 20).await;
        read_user(&tablet, 700, arrow).await;
        let first = engine.metrics();
        assert_eq!((first.block_excerpts, first.blocks_promoted), (DAYS as u64, 0));
        assert!(first.cache_bytes - first.cache_partition_bytes < DAYS as u64 * 2000, "{first:?}");
        read_user(&tablet, 700, arrow).await;
        assert_eq!(engine.metrics().block_excerpts, first.block_excerpts);
        // The second miss of a block keeps its stored bytes.
        for user in 701..704 {
            read_user(&tablet, user, arrow).await;
        }
        let read = engine.metrics().sstable_bytes_read;
        for user in 704..730 {
            read_user(&tablet, user, arrow).await;
        }
        assert_eq!((engine.metrics().sstable_bytes_read, engine.metrics().blocks_promoted), (read, DAYS as u64));
        stop(&engine, &tablet).await;
    }
}

#[tokio::test]
async fn scans_evict_nothing_that_row_reads_use() {
    let mut world = prepared().await;
    // The blocks take about 700 KB when they are decoded.
    let (engine, tablet) = reopened(&mut world, 256 << 10).await;
    let users = [100, 700, 1300, 1900];
    for user in users {
        read_user(&tablet, user, false).await;
    }
    for arrow in [false, true, false, true] {
        assert_eq!(numbers(&tablet, ReadSpec::default(), arrow).await.len() as i64, USERS * DAYS);
    }
    let before = engine.metrics().cache_misses;
    for user in users {
        read_user(&tablet, user, false).await;
    }
    assert_eq!(engine.metrics().cache_misses, before);
}
