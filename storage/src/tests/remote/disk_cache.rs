//! The disk cache across restarts.

use super::super::harness::World;
use super::{DAY, by_user, load, rows_of, stop, times, world};
use crate::{DiskCacheConfig, Engine, EngineConfig, MetricsSnapshot};
use std::path::Path;

const USERS: i64 = 30;

/// A cluster in which each user has a row at `at`, and one a day later.
async fn prepared(at: i64) -> World {
    let (mut world, _) = world(by_user(), true);
    load(&mut world, (0..USERS).flat_map(|user| [(user, at), (user, at + DAY)])).await;
    world
}

/// Starts the server with a disk cache, checks all rows, and stops it.
async fn read_all(world: &mut World, folder: &Path, cluster: &str, at: i64) -> MetricsSnapshot {
    let cache = DiskCacheConfig { folder: folder.to_owned(), bytes: DiskCacheConfig::MIN_BYTES, cluster: cluster.into() };
    let engine = Engine::open(EngineConfig { disk_cache: Some(cache), ..world.config() }).await.unwrap();
    let tablet = engine.open_tablet(world.opening()).await.unwrap();
    tablet.load_indexes().await.unwrap();
    for user in 0..USERS {
        assert_eq!(times(&tablet, rows_of(&tablet.table(), user), false).await, [at, at + DAY]);
    }
    engine.reader_for_tests().cache.disk().unwrap().settle_for_tests().await;
    stop(&engine, &tablet).await;
    engine.metrics()
}

#[tokio::test]
async fn after_a_restart_cached_rows_are_read_without_the_store() {
    let (mut world, folder) = (prepared(5).await, tempfile::tempdir().unwrap());
    assert!(read_all(&mut world, folder.path(), "a", 5).await.sstable_bytes_read > 0);
    let again = read_all(&mut world, folder.path(), "a", 5).await;
    assert_eq!((again.sstable_bytes_read, again.disk_cache_failures), (0, 0));
    assert!(again.disk_cache_hits > 0 && again.disk_cache_bytes_kept > 0);
}

#[tokio::test]
async fn the_cache_of_another_cluster_is_not_used() {
    // Both have SSTables of the same names and layout.
    let (mut first, mut second, folder) = (prepared(5).await, prepared(6).await, tempfile::tempdir().unwrap());
    read_all(&mut first, folder.path(), "a", 5).await;
    // A later incarnation, so that only the cluster tells the two apart.
    drop(second.config());
    let foreign = read_all(&mut second, folder.path(), "b", 6).await;
    assert_eq!((foreign.disk_cache_hits, foreign.disk_cache_bytes_kept), (0, 0));
}

#[tokio::test]
async fn a_cache_that_was_damaged_while_the_server_was_down_changes_no_row() {
    // The first 4 KiB of a piece list its entries.
    let damages: [fn(&mut Vec<u8>); 4] = [
        |piece| piece.iter_mut().take(1 << 20).skip(4096).step_by(101).for_each(|byte| *byte ^= 0x10),
        |piece| piece[20] ^= 1,
        |piece| piece.truncate(5000),
        |piece| piece.fill(0xAB),
    ];
    let mut world = prepared(5).await;
    for damage in damages {
        let folder = tempfile::tempdir().unwrap();
        read_all(&mut world, folder.path(), "a", 5).await;
        for file in std::fs::read_dir(folder.path()).unwrap() {
            let path = file.unwrap().path();
            if !path.to_string_lossy().ends_with("owner") {
                let mut piece = std::fs::read(&path).unwrap();
                piece.truncate(1 << 20);
                damage(&mut piece);
                std::fs::write(&path, piece).unwrap();
            }
        }
        assert!(read_all(&mut world, folder.path(), "a", 5).await.sstable_bytes_read > 0);
    }
}
