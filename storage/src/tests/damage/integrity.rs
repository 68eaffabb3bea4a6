//! Orphan collection deletes exactly what nothing uses, and scrubs find damage that caches hide.

use crate::Tablet;
use crate::format::{SstableName, names};
use crate::inspect::verified_chunks;
use crate::procedures::{NewTablet, Source};
use crate::tests::harness::{World, delete_row, ingest, set, values, write};
use bytes::Bytes;
use common::ErrorKind;
use common::ids::{Epoch, Seq, TableId, TabletId};
use common::key::KeyRange;
use common::objects::Damage;
use common::row::ReadSpec;
use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use std::time::Duration;

const FOLDER: &str = "tablets/9/sst";

fn path(epoch: u64, number: u64) -> Path {
    names::sstable(&SstableName { home: TabletId(9), epoch: Epoch(epoch), number })
}

async fn flushed(tablet: &Tablet, key: &str) {
    write(tablet, set(key, "1")).await;
    tablet.flush().await.unwrap();
}

async fn collect(tablet: &Tablet) -> usize {
    tablet.inner_for_tests().collect_orphans().await.unwrap()
}

async fn until_deleted(world: &World, object: &Path) {
    let deleted = async { while world.objects(FOLDER).await.contains(object) {} };
    tokio::time::timeout(Duration::from_secs(60), deleted).await.unwrap();
}

#[tokio::test]
async fn orphans_of_earlier_owners_go_unless_a_snapshot_or_a_clone_has_them() {
    let mut world = World::new();
    let (engine, t) = world.start().await;
    flushed(&t, "a").await;
    engine.procedures().take_snapshot("s", t.id()).await.unwrap();
    t.compact().await.unwrap();
    let clone = NewTablet { tablet: TabletId(10), table: TableId(5), range: KeyRange::ALL };
    engine.procedures().clone_tablet(&Source::Tablet(t.id()), &clone).await.unwrap();
    t.compact().await.unwrap();
    world.store.put(&path(1, 77), "half of a compaction".into()).await.unwrap();
    engine.shutdown().await.unwrap();

    let (engine, t) = world.start().await;
    assert_eq!(collect(&t).await, 3);
    until_deleted(&world, &path(1, 77)).await;
    assert_eq!(world.objects(FOLDER).await, [path(1, 1), path(1, 2), path(1, 3)]);
    engine.procedures().drop_snapshot("s", t.id()).await.unwrap();
    collect(&t).await;
    until_deleted(&world, &path(1, 1)).await;
    assert_eq!(world.objects(FOLDER).await, [path(1, 2), path(1, 3)]);
}

#[tokio::test]
async fn an_sstable_that_a_reader_or_a_writer_holds_is_no_orphan() {
    let mut world = World::new();
    world.tune = |config| config.cache_bytes = 0;
    flushed(&world.start().await.1, "a").await;
    let (_engine, t) = world.start().await;
    let reading = t.read(ReadSpec::default(), Seq::MAX).unwrap();
    t.compact().await.unwrap();
    // The WAL names the first, and a running compaction has written the second.
    ingest(&t, vec![set("b", "1")]).await;
    world.store.put(&path(2, 77), "not yet in a manifest".into()).await.unwrap();
    assert_eq!(collect(&t).await, 0);
    assert_eq!(reading.try_concat().await.unwrap().len(), 1);
    assert_eq!(values(&t, Seq::MAX).await, ["a=1", "b=1"]);
}

#[tokio::test]
async fn the_output_of_a_failed_compaction_goes_once_its_writer_has_stopped() {
    let mut world = World::new();
    let (_engine, t) = world.start().await;
    flushed(&t, "a").await;
    let inner = t.inner_for_tests();
    let pending = inner.integrity.begin_outputs();
    let writer = pending.track(inner.target(u64::MAX, None));
    let output = names::sstable(&(writer.names)());
    world.store.put(&output, "output".into()).await.unwrap();
    assert_eq!(collect(&t).await, 0);
    drop(pending);
    assert_eq!(collect(&t).await, 0);
    drop(writer);
    assert_eq!(collect(&t).await, 1);
    until_deleted(&world, &output).await;
    assert!(!inner.has_uncollected_orphans());
    assert_eq!(world.objects(FOLDER).await, [path(1, 1)]);
}

#[tokio::test]
async fn a_damaged_tablet_keeps_its_orphans_until_it_is_repaired() {
    let mut world = World::new();
    flushed(&world.start().await.1, "a").await;
    world.store.rename(&path(1, 1), &path(1, 77)).await.unwrap();
    let (_engine, t) = world.start().await;
    assert_eq!(collect(&t).await, 0);
    assert_eq!(t.health().first_damaged.map(|object| object.damage), Some(Damage::Missing));
    let read = t.read(ReadSpec::default(), Seq::MAX).unwrap().try_concat().await;
    assert_eq!(read.unwrap_err().kind, ErrorKind::Corrupt);
    world.store.copy(&path(1, 77), &path(1, 1)).await.unwrap();
    t.scrub().await.unwrap();
    assert_eq!(collect(&t).await, 1);
}

#[tokio::test]
async fn a_scrub_sees_through_the_cache_and_its_findings_outlast_the_owner() {
    let mut world = World::new();
    let (_engine, t) = world.start().await;
    flushed(&t, "a").await;
    let mut bytes = world.store.get(&path(1, 1)).await.unwrap().bytes().await.unwrap().to_vec();
    bytes[20] ^= 1;
    world.store.put(&path(1, 1), bytes.into()).await.unwrap();
    assert_eq!(values(&t, Seq::MAX).await, ["a=1"]);
    let e = t.scrub().await.unwrap_err();
    assert!(e.kind == ErrorKind::Corrupt && e.message.contains(path(1, 1).as_ref()), "{e}");
    let before = t.health();
    let (_engine, t) = world.start().await;
    collect(&t).await;
    assert!(t.health() == before && before.damaged_objects == 1 && before.scrubbed_at.is_some());

    world.store.delete(&world.objects("tablets/9/manifest").await.pop().unwrap()).await.unwrap();
    assert!(t.scrub().await.unwrap_err().message.contains("tablets/9/manifest"));
}

#[tokio::test]
async fn verified_chunks_are_the_object_and_no_damaged_byte_passes() {
    let mut world = World::new();
    let (_engine, t) = world.start().await;
    for n in 0..12 {
        write(&t, set(&format!("key{n:02}"), &format!("{n:0100}"))).await;
    }
    write(&t, delete_row("key03")).await;
    t.flush().await.unwrap();
    let whole = world.store.get(&path(1, 1)).await.unwrap().bytes().await.unwrap();
    let (copy, name) = (Path::from("copy"), SstableName { home: TabletId(9), epoch: Epoch(1), number: 1 });
    let store: common::store::SharedStore = std::sync::Arc::new(object_store::memory::InMemory::new());
    let verify = async |bytes: Vec<u8>| {
        store.put(&copy, bytes.into()).await.unwrap();
        verified_chunks(&store, &copy, name, whole.len() as u64).try_collect::<Vec<Bytes>>().await
    };
    assert_eq!(verify(whole.to_vec()).await.unwrap().concat(), whole.to_vec());
    for at in 0..whole.len() {
        let mut damaged = whole.to_vec();
        damaged[at] ^= 1 << (at % 8);
        assert_eq!(verify(damaged).await.err().map(|e| e.kind), Some(ErrorKind::Corrupt), "byte {at}");
    }
    assert_eq!(verify(whole[..50].to_vec()).await.unwrap_err().kind, ErrorKind::Corrupt);
}
