//! Snapshot installation against crashes and against a concurrent snapshot build.

use super::{Applied, Disk, LogStore, Machine, TypeConfig, start};
use crate::state::ClusterState;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{CommittedLeaderId, LogId, RaftSnapshotBuilder, Snapshot, Vote};
use parking_lot::Mutex;
use protocol::rpc::net::Tcp;
use redb::backends::InMemoryBackend;
use redb::{BackendError, StorageBackend};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A file in memory that keeps its content at each sync, and whose syncs can be blocked.
#[derive(Clone, Debug, Default)]
struct RecordingFile {
    file: Arc<InMemoryBackend>,
    /// What a crash after each sync would leave. A sync blocks while the test holds this lock.
    images: Arc<Mutex<Vec<Vec<u8>>>>,
    syncing: Arc<AtomicBool>,
}

impl StorageBackend for RecordingFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut image = vec![0; self.file.len()? as usize];
        self.file.read(0, &mut image)?;
        self.syncing.store(true, Ordering::SeqCst);
        self.images.lock().push(image);
        self.syncing.store(false, Ordering::SeqCst);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.file.write(offset, data)
    }
}

fn reopen(image: &[u8]) -> Disk {
    let file = InMemoryBackend::new();
    file.set_len(image.len() as u64).unwrap();
    file.write(0, image).unwrap();
    Disk::in_memory(file).unwrap()
}

/// The snapshot of node 1 at `index`.
async fn snapshot(index: u64) -> Snapshot<TypeConfig> {
    let applied = Applied::beginning(LogId::new(CommittedLeaderId::new(1, 1), index), 1, "127.0.0.1:1".into(), ClusterState::default());
    let disk = Disk::in_memory(InMemoryBackend::new()).unwrap();
    super::begin_with(&disk, &applied, &[]).unwrap();
    Machine::open(disk).unwrap().get_current_snapshot().await.unwrap().unwrap()
}

#[tokio::test]
async fn no_crash_during_an_install_leaves_a_gap_between_snapshot_and_log() {
    let file = RecordingFile::default();
    let raft = start(&Disk::in_memory(file.clone()).unwrap(), 2, None, Tcp::shared()).await.unwrap().raft;
    file.images.lock().clear();
    raft.install_full_snapshot(Vote::new_committed(1, 1), snapshot(100).await).await.unwrap();
    raft.wait(None).metrics(|m| m.purged.is_some(), "purge").await.unwrap();
    let images = std::mem::take(&mut *file.images.lock());
    assert!(images.len() >= 2);
    for disk in images.iter().map(|image| reopen(image)) {
        let purged = LogStore::new(disk.clone()).get_log_state().await.unwrap().last_purged_log_id;
        let restarted = start(&disk, 2, None, Tcp::shared()).await.unwrap();
        let applied = restarted.machine.watch().borrow().last;
        assert!(purged <= applied, "the log is purged up to {purged:?}, the snapshot ends at {applied:?}");
    }
}

#[test]
fn a_late_build_does_not_replace_a_newer_installed_snapshot() {
    use futures::executor::block_on;
    let file = RecordingFile::default();
    let disk = Disk::in_memory(file.clone()).unwrap();
    let (mut installer, newer) = (Machine::open(disk.clone()).unwrap(), block_on(snapshot(100)));
    let mut builder = installer.clone();
    let older = installer.watch().borrow().clone();
    let references = Arc::strong_count(&older);
    std::thread::scope(|scope| {
        let blocked = file.images.lock();
        scope.spawn(|| block_on(installer.install_snapshot(&newer.meta, newer.snapshot)).unwrap());
        spin_until(|| file.syncing.load(Ordering::SeqCst));
        scope.spawn(|| block_on(builder.build_snapshot()).unwrap());
        // The build has taken the older state.
        spin_until(|| Arc::strong_count(&older) > references);
        drop(blocked);
    });
    assert_eq!(Machine::open(disk).unwrap().watch().borrow().index(), 100);
}

fn spin_until(condition: impl Fn() -> bool) {
    while !condition() {
        std::thread::yield_now();
    }
}
