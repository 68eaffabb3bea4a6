//! Tests of fencing during batched deletes, and on stores that reset connections.

use super::*;

/// A WAL whose objects 1 to `newest` are durable and old enough to be trimmed.
async fn long_log(store: &SharedStore, newest: u64) -> ObjectLog {
    let (log, clock) = log(store.clone(), settings()).await;
    for n in 2..=newest {
        assert_eq!(kinds([append(&log, 1, n)]).await, [Ok(n)]);
    }
    clock.advance(Duration::from_secs(61));
    log
}

#[tokio::test(start_paused = true)]
async fn a_stale_listing_never_puts_the_fence_into_a_gap_of_a_batch() {
    let inner: SharedStore = Arc::new(InMemory::new());
    let (log, _) = log(inner.clone(), settings()).await;
    let store = FaultyStore::new(inner.clone(), Faults::default(), 1);
    for n in 2..=200 {
        assert_eq!(kinds([append(&log, 1, n)]).await, [Ok(n)]);
        if n == 20 {
            // The stale listing ends here.
            store.list(None).try_collect::<Vec<_>>().await.unwrap();
        }
    }
    // The first batch has deleted only this object so far.
    inner.delete(&names::log_object(NAME, 21)).await.unwrap();
    store.set(Faults { stale_list: 1.0, ..Faults::default() });
    assert_eq!(fence_log(&(store as SharedStore), NAME, 1).await.unwrap(), 201);
}

#[tokio::test(start_paused = true)]
async fn the_fence_is_the_same_wherever_deletes_are_interrupted() {
    for seed in 0..10 {
        let inner: SharedStore = Arc::new(InMemory::new());
        let faulty = FaultyStore::new(inner.clone(), Faults::default(), seed);
        let store: SharedStore = faulty.clone();
        let log = long_log(&store, 150).await;
        faulty.set(Faults { before: 0.05, after: 0.05, ..Faults::default() });
        while log.trim(10 * seed).await.is_err() {}
        let _ = log.trim(u64::MAX).await;
        loop {
            assert_eq!(fence_log(&inner, NAME, seed.into()).await.unwrap(), 151, "seed {seed}");
            if remove_objects(&store, NAME, 151).await.is_ok() {
                break;
            }
        }
        assert_eq!(inner.list(None).try_collect::<Vec<_>>().await.unwrap().len(), 1, "seed {seed}: only the fence is left");
    }
}

#[tokio::test(start_paused = true)]
async fn a_wal_is_written_and_fenced_when_every_create_is_reset() {
    let store: SharedStore = FaultyStore::new(Arc::new(InMemory::new()), Faults { reset_create: 1.0, ..Faults::default() }, 1);
    let log = long_log(&store, 3).await;
    assert_eq!(fence_log(&store, NAME, 1).await.unwrap(), 4);
    assert_eq!(kinds([append(&log, 1, 4)]).await, [Err(ErrorKind::Fenced)]);
}
