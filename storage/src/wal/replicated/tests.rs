//! A replicated WAL on real files, in virtual time. Server 0 is its owner.

use super::log::MAX_UNSTORED_BYTES;
use super::*;
use crate::format::{LogBody, LogName, LogRecord, names};
use crate::wal::object_format::{ObjectHeader, ObjectKind};
use crate::wal::{EncodedRecords, Log, LogReader, fence_log, remove_objects};
use common::ids::{Epoch, Incarnation, Seq, ServerId, TabletId};
use common::store::{Faults, FaultyStore, SharedStore};
use common::time::{ManualClock, Micros};
use common::{ErrorKind, Result};
use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const NAME: LogName = LogName { server: ServerId(0), incarnation: Incarnation(1) };
const STORE_LATENCY: Duration = Duration::from_millis(80);
/// Longer than any change of the replica set takes.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Network {
    servers: Mutex<Vec<Arc<Replicas>>>,
    frozen: Mutex<Vec<u64>>,
}

#[async_trait::async_trait]
impl ReplicaTransport for Network {
    async fn call(&self, peer: &Peer, request: ReplicaRequest) -> Result<()> {
        while self.frozen.lock().contains(&peer.server.0) {
            sleep(Duration::from_millis(10)).await;
        }
        let server = self.servers.lock()[peer.server.0 as usize].clone();
        server.handle(ReplicaRequest::decode(&request.encode()?)?).await
    }
}

fn peer(n: u64) -> Peer {
    Peer { server: ServerId(n), address: String::new(), zone: None }
}

fn latency(delay: Duration) -> Faults {
    Faults { slow: 1.0, delay, ..Faults::default() }
}

struct World {
    dir: tempfile::TempDir,
    store: SharedStore,
    /// The owner's link to `store`.
    link: Arc<FaultyStore>,
    network: Arc<Network>,
    replication: Arc<Replication>,
    log: ReplicatedLog,
    acknowledged: u64,
}

impl World {
    async fn new() -> Self {
        let (store, network): (SharedStore, _) = (Arc::new(InMemory::new()), Arc::new(Network::default()));
        let (link, replication) =
            (FaultyStore::new(store.clone(), latency(STORE_LATENCY), 1), Arc::new(Replication::new(network.clone(), peer(0))));
        let linked: SharedStore = link.clone();
        let log = ReplicatedLog::create(&linked, NAME, replication.clone(), ManualClock::at(Micros(1)), Arc::default()).await.unwrap();
        let world = Self { dir: tempfile::tempdir().unwrap(), store, link, network, replication, log, acknowledged: 0 };
        for n in 0..5 {
            let server = world.open(n).await;
            world.network.servers.lock().push(server);
        }
        world.replication.set_peers(vec![peer(1), peer(2)]);
        sleep(SETTLE).await;
        assert_eq!(world.members(), [0, 1, 2]);
        world
    }

    async fn open(&self, n: u64) -> Arc<Replicas> {
        Arc::new(Replicas::open(ServerId(n), Arc::new(ReplicaFolder(self.dir.path().join(n.to_string())))).await.unwrap())
    }

    async fn restart(&self, n: u64) {
        let server = self.open(n).await;
        self.network.servers.lock()[n as usize] = server;
    }

    fn server(&self, n: u64) -> Arc<Replicas> {
        self.network.servers.lock()[n as usize].clone()
    }

    /// End markers come last.
    fn files(&self, n: u64) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(std::fs::read_dir(self.dir.path().join(n.to_string())).unwrap().map(|entry| entry.unwrap().path()));
        files.sort();
        files
    }

    fn members(&self) -> Vec<u64> {
        let mut members = Vec::from_iter(self.replication.status().replicas.iter().map(|(server, _)| server.0));
        members.sort_unstable();
        members
    }

    fn freeze(&self, servers: &[u64]) {
        *self.network.frozen.lock() = servers.to_vec();
    }

    fn stall_store(&self) {
        self.link.set(latency(Duration::from_secs(3600)));
    }

    async fn try_write(&mut self) -> Result<()> {
        let seq = Seq(self.acknowledged + 1);
        let record = LogRecord { tablet: TabletId(1), epoch: Epoch(1), first: seq, last: seq, body: LogBody::Restart };
        self.log.append(EncodedRecords::one(&record)?).await.unwrap()?;
        self.acknowledged += 1;
        Ok(())
    }

    /// Writes every 100 ms, and returns the longest latency.
    async fn write(&mut self, count: usize) -> Duration {
        let mut longest = Duration::ZERO;
        for _ in 0..count {
            let began = Instant::now();
            self.try_write().await.unwrap();
            longest = longest.max(began.elapsed());
            sleep(Duration::from_millis(100)).await;
        }
        longest
    }

    async fn fence(&self) -> WalEnd {
        wal_end(&self.store, NAME, fence_log(&self.store, NAME, 7).await.unwrap()).await.unwrap()
    }

    async fn missing_tail(&self) -> Box<MissingTail> {
        let WalEnd::Unsealed(tail) = self.fence().await else { panic!("the WAL needs no seal") };
        tail
    }

    async fn seal(&self, servers: &[u64]) {
        let (tail, mut sealed) = (self.missing_tail().await, Vec::new());
        for n in servers {
            sealed.push(self.server(*n).seal(NAME, &tail).await.unwrap());
        }
        assert!(sealed.iter().all(|replica| replica.damage().is_none()), "{sealed:?}");
        let needed = tail.needed_entries(sealed.iter().map(SealedReplica::entries).collect()).unwrap();
        for replica in sealed.into_iter().filter(|replica| replica.entries() >= needed) {
            replica.upload(&tail).await.unwrap();
        }
    }

    async fn assert_recovers(&self) {
        let WalEnd::At(end) = self.fence().await else { panic!("the WAL is not sealed") };
        let reader = Arc::new(LogReader::objects(self.store.clone(), NAME, end).await.unwrap());
        let seqs: Vec<u64> = reader.records((TabletId(1), Epoch(1))).map_ok(|(_, record)| record.last.0).try_collect().await.unwrap();
        assert_eq!(seqs, Vec::from_iter(1..=self.acknowledged));
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_replica_delays_neither_commits_nor_the_seal() {
    for (frozen, others) in [(0, [1, 2]), (1, [0, 2]), (2, [0, 1])] {
        // Before and after it has left the set.
        for writes in [5, 35] {
            let mut world = World::new().await;
            world.freeze(&[frozen]);
            assert_eq!(world.write(writes).await, Duration::ZERO);
            world.seal(&others).await;
            world.assert_recovers().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_peers_commits_go_to_the_store_until_they_return() {
    let mut world = World::new().await;
    world.freeze(&[1, 2]);
    assert!((STORE_LATENCY..5 * STORE_LATENCY).contains(&world.write(20).await));
    assert!(world.members().is_empty());
    world.freeze(&[]);
    sleep(SETTLE).await;
    assert_eq!((world.write(3).await, world.members()), (Duration::ZERO, vec![0, 1, 2]));
    world.freeze(&[1, 2]);
    world.write(20).await;
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn a_sealed_wal_acknowledges_nothing_even_after_its_replicas_restart() {
    let mut world = World::new().await;
    world.stall_store();
    world.write(2).await;
    let tail = world.missing_tail().await;
    let first = world.server(1).seal(NAME, &tail).await.unwrap();
    assert_eq!(tail.needed_entries(vec![first.entries()]), None);
    world.write(2).await;
    world.seal(&[1, 2]).await;
    world.restart(1).await;
    assert!(timeout(SETTLE, world.try_write()).await.is_err());
    world.link.set(Faults::default());
    assert_eq!(world.try_write().await.unwrap_err().kind, ErrorKind::Fenced);
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn an_append_that_races_with_the_seal_is_recovered_or_refused() {
    for head_start in 0..8 {
        let mut world = World::new().await;
        world.freeze(&[2]);
        let (tail, replica) = (world.missing_tail().await, world.server(1));
        let seal = async {
            for _ in 0..head_start {
                tokio::task::yield_now().await;
            }
            replica.seal(NAME, &tail).await.unwrap().entries()
        };
        let (written, entries) = tokio::join!(world.try_write(), seal);
        assert_eq!(entries, u64::from(written.is_ok()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_wiped_outdated_or_damaged_replica_is_an_error() {
    let mut world = World::new().await;
    world.write(2).await;
    let copy = Vec::from_iter(world.files(1).into_iter().map(|path| (std::fs::read(&path).unwrap(), path)));
    world.write(2).await;
    sleep(SETTLE).await;
    world.write(3).await;
    [world.files(0), world.files(1)].concat().iter().for_each(|path| std::fs::remove_file(path).unwrap());
    copy.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).unwrap());
    let mut bytes = std::fs::read(&world.files(2)[0]).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&world.files(2)[0], bytes).unwrap();
    let tail = world.missing_tail().await;
    for (n, problem) in [(0, "not on its volume"), (1, "old copy"), (2, "is damaged")] {
        let error = world.open(n).await.seal(NAME, &tail).await.map_or_else(|e| e, |sealed| sealed.damage().unwrap().clone());
        assert!(error.message.contains(problem), "{error}");
    }
}

/// The content of a file up to its preallocated zeros, and a few of those.
fn used_bytes(path: &PathBuf) -> Vec<u8> {
    let mut bytes = std::fs::read(path).unwrap();
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 8));
    bytes
}

#[tokio::test(start_paused = true)]
async fn no_damage_of_a_file_passes_for_the_end_of_a_replica() {
    let mut world = World::new().await;
    // Entries that arrive during a put keep their file, so the unstored ones lie in two.
    world.link.set(latency(Duration::from_millis(250)));
    while world.files(1).len() < 3 {
        world.write(1).await;
        assert!(world.acknowledged < 100);
    }
    world.stall_store();
    world.write(2).await;
    let tail = world.missing_tail().await;
    let all = world.server(1).seal(NAME, &tail).await.unwrap().entries();
    let mut salvaged = std::collections::BTreeSet::new();
    for path in world.files(1) {
        let intact = used_bytes(&path);
        let damaged = (0..intact.len()).step_by(3).flat_map(|at| {
            let (mut flipped, mut zeroed) = (intact.clone(), intact.clone());
            flipped[at] ^= 1;
            zeroed[at..].fill(0);
            [Some(flipped), Some(zeroed), Some(intact[..at].to_vec())]
        });
        for bytes in damaged.chain([None, Some(intact.clone())]) {
            bytes.as_ref().map_or_else(|| std::fs::remove_file(&path), |bytes| std::fs::write(&path, bytes)).unwrap();
            let sealed = world.open(1).await.seal(NAME, &tail).await.unwrap();
            assert!(sealed.entries() == all || sealed.damage().is_some(), "{} as {bytes:?}", path.display());
            salvaged.insert(sealed.entries());
        }
    }
    assert!(all > 2 && salvaged.into_iter().eq(0..=all));
}

#[tokio::test(start_paused = true)]
async fn a_torn_write_counts_as_damage_only_without_an_end_marker() {
    let mut world = World::new().await;
    world.stall_store();
    world.write(2).await;
    sleep(SETTLE).await;
    let [file, marker] = &world.files(1)[..] else { panic!("a session begins with two files") };
    let (earlier_file, earlier_marker) = (used_bytes(file), std::fs::read(marker).unwrap());
    world.write(1).await;
    let tail = world.missing_tail().await;
    let seal = async || world.open(1).await.seal(NAME, &tail).await.map(|sealed| (sealed.entries(), sealed.damage().is_some())).unwrap();
    std::fs::write(file, &used_bytes(file)[..earlier_file.len() + 30]).unwrap();
    assert_eq!(seal().await, (2, true));
    std::fs::write(marker, earlier_marker).unwrap();
    assert_eq!(seal().await, (2, false));
    let torn = used_bytes(file);
    std::fs::remove_file(marker).unwrap();
    std::fs::write(file, b"").unwrap();
    assert_eq!(seal().await, (0, true));
    // As release 0.3.0 has left it.
    std::fs::remove_file(file).unwrap();
    std::fs::write(file.with_extension(""), torn).unwrap();
    assert_eq!(seal().await, (2, true));
    std::fs::write(file.with_extension(""), earlier_file).unwrap();
    assert_eq!(seal().await, (2, false));
}

#[tokio::test(start_paused = true)]
async fn all_peers_are_replaced_under_load() {
    let mut world = World::new().await;
    for peers in [[1, 2], [2, 3], [3, 4]] {
        world.replication.set_peers(peers.map(peer).to_vec());
        assert_eq!(world.write(7).await, Duration::ZERO);
    }
    assert!(world.files(1).is_empty() && world.files(2).is_empty());
    world.seal(&[3, 4]).await;
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn a_new_set_counts_only_once_the_store_names_it() {
    let mut world = World::new().await;
    world.write(2).await;
    world.stall_store();
    world.replication.set_peers(vec![peer(3), peer(4)]);
    sleep(SETTLE).await;
    // The first put may have replaced only one of the peers, and then the other one still gives a quorum.
    world.freeze(&[1, 2]);
    assert!(timeout(SETTLE, world.try_write()).await.is_err());
    world.seal(&[1, 2]).await;
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn a_store_outage_stops_writes_only_at_the_limit() {
    let mut world = World::new().await;
    world.stall_store();
    assert_eq!(world.write(50).await, Duration::ZERO);
    assert!(world.log.is_stalled() && world.log.ready().is_ok());
    assert!(timeout(SETTLE, world.log.offload()).await.is_err());
    world.seal(&[1, 2]).await;
    world.assert_recovers().await;
    let large = EncodedRecords { bytes: vec![0; MAX_UNSTORED_BYTES], ..Default::default() };
    drop(world.log.append(large));
    assert_eq!(world.log.ready().unwrap_err().kind, ErrorKind::ResourceExhausted);
}

#[tokio::test(start_paused = true)]
async fn an_idle_wal_puts_nothing_and_a_closed_one_needs_no_replica() {
    let mut world = World::new().await;
    world.write(25).await;
    sleep(SETTLE).await;
    let newest = world.log.newest();
    sleep(SETTLE).await;
    assert_eq!(world.log.newest(), newest);
    assert!((0..3).all(|n| matches!(&world.files(n)[..], [file, _marker] if file.metadata().unwrap().len() == 0)));
    world.write(1).await;
    world.log.close().await.unwrap();
    assert!((0..3).all(|n| world.files(n).is_empty()));
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn replicas_stay_until_the_tail_is_stored_and_a_late_tail_leaves_nothing() {
    let mut world = World::new().await;
    world.write(2).await;
    let fence = fence_log(&world.store, NAME, 7).await.unwrap();
    for number in [fence + 1, fence + 32] {
        let barrier = ObjectHeader { log: NAME, number, nonce: 8, kind: ObjectKind::Fence }.encode().unwrap();
        world.store.put(&names::log_object(NAME, number), barrier.into()).await.unwrap();
    }
    world.open(1).await.remove_obsolete(&world.store).await.unwrap();
    let tail = world.missing_tail().await;
    world.seal(&[1, 2]).await;
    world.assert_recovers().await;
    world.open(1).await.remove_obsolete(&world.store).await.unwrap();
    remove_objects(&world.store, NAME, fence).await.unwrap();
    world.server(0).seal(NAME, &tail).await.unwrap().upload(&tail).await.unwrap();
    assert_eq!(crate::wal::segments::numbers(&world.store, NAME).await.unwrap(), [fence]);
    world.open(2).await.remove_obsolete(&world.store).await.unwrap();
    assert!(world.files(1).is_empty() && world.files(2).is_empty());
}

#[test]
fn a_set_spreads_over_zones_as_far_as_it_can() {
    for (zones, expected) in [("aabbc", vec![0, 2, 4]), ("aaab", vec![0, 3, 1]), ("aa", vec![0, 1]), ("a", vec![])] {
        let peers = Vec::from_iter(zones.chars().zip(0..).map(|(zone, n)| Peer { zone: Some(zone.into()), ..peer(n) }));
        assert_eq!(Vec::from_iter(replica_set::choose(peers.iter()).iter().map(|peer| peer.server.0)), expected);
    }
}
