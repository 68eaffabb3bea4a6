//! Raft replication between nodes on slow links.

use super::PeerService;
use crate::entry::{Entry, Operation};
use crate::raft::{self, Disk, NodeId, Raft};
use common::envelope::AsJson;
use common::limits::MAX_RPC_MESSAGE_BYTES;
use common::schema::TableSpec;
use common::time::{Micros, Timing};
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::BasicNode;
use protocol::rpc::master::Command;
use protocol::rpc::net::{Io, Listening, Net, Tcp};
use protocol::rpc::raft_service::raft_server::RaftServer;
use redb::backends::InMemoryBackend;
use redb::{BackendError, StorageBackend};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const DEADLINE: Duration = Duration::from_secs(40);
/// Bytes that a connection carries from the dialing side in each [`SLICE`]: about 0.8 MB/s.
const SLICE_BYTES: usize = 8 << 10;
const SLICE: Duration = Duration::from_millis(10);

/// Loopback TCP with limited bandwidth and a delay for each new connection.
#[derive(Debug, Default)]
struct SlowNet {
    dial_delay: Duration,
    dials: AtomicUsize,
}

impl Net for SlowNet {
    fn listen(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        Tcp.listen(at)
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        self.dials.fetch_add(1, Ordering::Relaxed);
        let delay = self.dial_delay;
        async move {
            tokio::time::sleep(delay).await;
            let (mut from_remote, to_remote) = tokio::io::split(Tcp.dial(address).await?);
            let (local, link) = tokio::io::duplex(SLICE_BYTES);
            let (from_local, mut to_local) = tokio::io::split(link);
            tokio::spawn(async move {
                tokio::select! {
                    _ = throttle(from_local, to_remote) => {}
                    _ = tokio::io::copy(&mut from_remote, &mut to_local) => {}
                }
            });
            Ok(Io::new(local))
        }
        .boxed()
    }
}

async fn throttle(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut buffer = vec![0; SLICE_BYTES];
    loop {
        let bytes = from.read(&mut buffer).await?;
        if bytes == 0 {
            return Ok(());
        }
        tokio::time::sleep(SLICE.mul_f64(bytes as f64 / SLICE_BYTES as f64)).await;
        to.write_all(&buffer[..bytes]).await?;
    }
}

/// A Raft file whose syncs wait while the flag is set.
#[derive(Debug)]
struct StallingFile(InMemoryBackend, Arc<AtomicBool>);

impl StorageBackend for StallingFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let began = Instant::now();
        while self.1.load(Ordering::Relaxed) && began.elapsed() < DEADLINE {
            // A real file is written on a blocking thread.
            tokio::task::block_in_place(|| std::thread::sleep(SLICE));
        }
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}

/// Starts a node; node 1 bootstraps the group.
async fn start(id: NodeId, net: &Arc<SlowNet>) -> (Raft, BasicNode) {
    start_on(InMemoryBackend::new(), id, net).await
}

async fn start_on(file: impl StorageBackend, id: NodeId, net: &Arc<SlowNet>) -> (Raft, BasicNode) {
    let listening = net.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let address = listening.address.to_string();
    let disk = Disk::in_memory(file).unwrap();
    let raft = raft::start(&disk, id, (id == 1).then_some(address.as_str()), net.clone()).await.unwrap().raft;
    let links = std::sync::Arc::new(raft::PeerLinks::new(common::time::SystemClock::shared(), None));
    let service =
        RaftServer::new(PeerService { id, raft: raft.clone(), links, store: std::sync::Arc::new(object_store::memory::InMemory::new()) })
            .max_decoding_message_size(MAX_RPC_MESSAGE_BYTES);
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(listening.incoming));
    (raft, BasicNode::new(address))
}

/// Adds a learner and waits until it has applied the leader's log.
async fn add_learner(leader: &Raft, id: NodeId, net: &Arc<SlowNet>) -> Raft {
    let (learner, node) = start(id, net).await;
    let index = leader.add_learner(id, node, false).await.unwrap().log_id.index;
    learner.wait(Some(DEADLINE)).applied_index_at_least(Some(index), "the learner catches up").await.unwrap();
    learner
}

/// The leader of three voters.
async fn group(net: &Arc<SlowNet>) -> Raft {
    let (leader, _) = start(1, net).await;
    for id in [2, 3] {
        add_learner(&leader, id, net).await;
    }
    leader.change_membership(BTreeSet::from([1, 2, 3]), false).await.unwrap();
    leader
}

/// Three voters, the leader first. The leader has begun a write, and its disk stalls until the flag is cleared.
async fn group_with_a_stalled_leader() -> ([Raft; 3], Arc<AtomicBool>) {
    let (net, stalls) = (Arc::default(), Arc::<AtomicBool>::default());
    let (leader, _) = start_on(StallingFile(InMemoryBackend::new(), stalls.clone()), 1, &net).await;
    let (second, third) = (add_learner(&leader, 2, &net).await, add_learner(&leader, 3, &net).await);
    let index = leader.change_membership(BTreeSet::from([1, 2, 3]), false).await.unwrap().log_id.index;
    for follower in [&second, &third] {
        follower.wait(Some(DEADLINE)).applied_index_at_least(Some(index), "the follower votes").await.unwrap();
    }
    stalls.store(true, Ordering::Relaxed);
    leader.client_write_ff(entry(0, 0)).await.unwrap();
    ([leader, second, third], stalls)
}

fn entry(table: usize, bytes: usize) -> Entry {
    let spec = TableSpec { description: Some("x".repeat(bytes)), ..TableSpec::named(format!("raw.t{table}")) };
    Entry { at: Micros(1), what: Operation::Command(AsJson(Command::CreateTable { spec })) }
}

/// Commits an entry of about `bytes`; returns its index.
async fn write(leader: &Raft, table: usize, bytes: usize) -> u64 {
    let entry = entry(table, bytes);
    tokio::time::timeout(DEADLINE, leader.client_write(entry)).await.expect("the entry is committed").unwrap().log_id.index
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_confirmed_over_open_connections() {
    const ROUNDS: usize = 30;
    let net = Arc::new(SlowNet { dial_delay: Duration::from_millis(150), ..SlowNet::default() });
    let leader = group(&net).await;
    let before = net.dials.load(Ordering::Relaxed);
    let rounds = async {
        for _ in 0..ROUNDS {
            while leader.ensure_linearizable().await.is_err() {
                tokio::time::sleep(SLICE).await;
            }
        }
    };
    tokio::time::timeout(DEADLINE, rounds).await.expect("leadership is confirmed");
    assert!(net.dials.load(Ordering::Relaxed) - before < ROUNDS);
}

/// The transfer takes longer than an election timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_entry_is_committed_without_an_election() {
    let leader = group(&Arc::default()).await;
    let term = leader.metrics().borrow().current_term;
    write(&leader, 0, 1600 << 10).await;
    write(&leader, 1, 0).await;
    assert_eq!(leader.metrics().borrow().current_term, term);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_keeps_its_followers_through_a_slow_sync() {
    let (nodes, stalls) = group_with_a_stalled_leader().await;
    let terms = || nodes.each_ref().map(|node| node.metrics().borrow().current_term);
    let before = terms();
    // A follower waits for at most four timeouts.
    tokio::time::sleep(Timing::DEFAULT.election_timeout * 6).await;
    stalls.store(false, Ordering::Relaxed);
    assert_eq!(terms(), before);
    write(&nodes[0], 1, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_is_replaced() {
    let ([_leader, second, _third], stalls) = group_with_a_stalled_leader().await;
    let elected = second.wait(Some(DEADLINE / 2)).metrics(|m| m.current_leader.is_some_and(|id| id != 1), "another leader").await;
    stalls.store(false, Ordering::Relaxed);
    assert!(elected.is_ok(), "{elected:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_catches_up_with_many_entries() {
    let net = Arc::default();
    let (leader, _) = start(1, &net).await;
    for table in 0..50 {
        write(&leader, table, 20 << 10).await;
    }
    add_learner(&leader, 2, &net).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_catches_up_with_a_large_snapshot() {
    let net = Arc::default();
    let (leader, _) = start(1, &net).await;
    let index = write(&leader, 0, 1600 << 10).await;
    leader.trigger().snapshot().await.unwrap();
    leader.wait(Some(DEADLINE)).metrics(|m| m.snapshot.is_some_and(|s| s.index >= index), "snapshot").await.unwrap();
    leader.trigger().purge_log(index).await.unwrap();
    leader.wait(Some(DEADLINE)).metrics(|m| m.purged.is_some_and(|p| p.index >= index), "purge").await.unwrap();
    add_learner(&leader, 2, &net).await;
}
