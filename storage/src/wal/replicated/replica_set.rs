//! The replica set of a live WAL: chooses its members, and tracks what they have synced.
//!
//! A set changes only between two WAL objects, so no entry is ever copied between replicas. While the put that names a new set is in
//! flight, a takeover may find either set. An entry then needs a quorum in both, as in Raft's joint consensus.

use super::link::{Link, LinkEvent, LinkJob};
use super::messages::{Entry, Peer, ReplicaTransport, SessionId};
use super::quorum::{WRITE_QUORUM, commit_point};
use crate::format::LogName;
use crate::wal::object_format::{MAX_REPLICAS, Member, Membership, ObjectKind};
use common::Error;
use common::ids::ServerId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

/// A replica that is this far behind leaves the set.
const MAX_LAG_BYTES: usize = 64 << 20;
/// The time before a server that has failed is asked to join again.
const REJOIN_DELAY: Duration = Duration::from_secs(1);

/// The connection between a replicated WAL and its server: peers go in, and the status comes out.
#[derive(Debug)]
pub struct Replication {
    transport: Arc<dyn ReplicaTransport>,
    local: Peer,
    peers: Mutex<Vec<Peer>>,
    pub(super) status: Mutex<ReplicationStatus>,
}

/// The state of a replicated WAL.
#[derive(Clone, Debug, Default)]
pub struct ReplicationStatus {
    /// The working replicas, each with the bytes that it has yet to sync. With fewer than two, commits wait for the object store.
    pub replicas: Vec<(ServerId, usize)>,
    /// The servers that could not hold a replica at their last attempt, with the reason.
    pub failures: Vec<(ServerId, String)>,
    /// The age of the oldest append that is not in the object store.
    pub offload_lag: Duration,
}

impl Replication {
    /// For the server `local`. Until it has peers, commits go to the object store.
    #[must_use]
    pub fn new(transport: Arc<dyn ReplicaTransport>, local: Peer) -> Self {
        Self { transport, local, peers: Mutex::default(), status: Mutex::default() }
    }

    /// Sets the other servers that may hold replicas, in the order of preference.
    pub fn set_peers(&self, peers: Vec<Peer>) {
        *self.peers.lock() = peers;
    }

    /// The state, as of at most 100 ms ago.
    #[must_use]
    pub fn status(&self) -> ReplicationStatus {
        self.status.lock().clone()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Joining,
    Ready,
    Failed,
}

#[derive(Debug)]
struct Replica {
    link: Link,
    jobs: mpsc::UnboundedSender<LinkJob>,
    task: AbortHandle,
    state: State,
    /// The last entry that it has synced. It has all earlier ones since the object that first named it.
    synced: u64,
    lag_bytes: usize,
}

#[derive(Debug)]
pub(super) struct ReplicaSet {
    log: LogName,
    replication: Arc<Replication>,
    events: mpsc::UnboundedSender<(u64, LinkEvent)>,
    tasks: JoinSet<()>,
    /// By session number.
    replicas: BTreeMap<u64, Replica>,
    next_session: u64,
    /// The sessions that the newest stored object names.
    stored: Vec<u64>,
    /// Those that get new entries. They differ from `stored` only during a put.
    current: Vec<u64>,
    /// Those that the next object is to name.
    wanted: Vec<u64>,
    failures: BTreeMap<ServerId, (Instant, String)>,
    is_closing: bool,
}

impl ReplicaSet {
    pub(super) fn new(log: LogName, replication: Arc<Replication>, events: mpsc::UnboundedSender<(u64, LinkEvent)>) -> Self {
        let (tasks, replicas, stored, current, wanted, failures) = Default::default();
        Self { log, replication, events, tasks, replicas, next_session: 1, stored, current, wanted, failures, is_closing: false }
    }

    pub(super) fn send(&mut self, entry: &Entry) {
        for at in 0..self.current.len() {
            let session = self.current[at];
            let Some(replica) = self.replicas.get_mut(&session).filter(|replica| replica.state == State::Ready) else { continue };
            if replica.lag_bytes > MAX_LAG_BYTES {
                self.record(session, LinkEvent::Failed(Error::unavailable(format!("it is more than {} MiB behind", MAX_LAG_BYTES >> 20))));
            } else {
                replica.lag_bytes += entry.weight();
                let _ = replica.jobs.send(LinkJob::Append(entry.clone()));
            }
        }
    }

    pub(super) fn record(&mut self, session: u64, event: LinkEvent) {
        let Some(replica) = self.replicas.get_mut(&session).filter(|replica| replica.state != State::Failed) else { return };
        let server = replica.link.peer.server;
        match event {
            LinkEvent::Synced { last, bytes } => {
                (replica.synced, replica.lag_bytes) = (last, replica.lag_bytes - bytes);
                return;
            }
            LinkEvent::Joined => {
                replica.state = State::Ready;
                self.failures.remove(&server);
            }
            LinkEvent::Failed(e) => {
                replica.state = State::Failed;
                replica.task.abort();
                if self.failures.insert(server, (Instant::now(), e.message.clone())).is_none() {
                    tracing::warn!(server = server.0, error = %e, "a tablet server cannot hold a replica of this WAL");
                }
            }
        }
        self.review();
    }

    /// The last entry that a takeover would find, whether or not the newest object, which ends with `last_cut`, gets stored.
    pub(super) fn commit_point(&self, last_cut: u64) -> u64 {
        let of = |sessions: &[u64]| commit_point(self.members(sessions).map(|replica| replica.synced).collect());
        of(&self.stored).min(of(&self.current).max(last_cut))
    }

    fn members(&self, sessions: &[u64]) -> impl Iterator<Item = &Replica> {
        sessions.iter().filter_map(|session| self.replicas.get(session))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stored.is_empty()
    }

    pub(super) fn wants_change(&self) -> bool {
        self.wanted != self.current
    }

    /// Switches to the wanted set for the entries after `last_entry`. Returns the kind of the object that ends with that entry.
    pub(super) fn cut(&mut self, last_entry: u64) -> ObjectKind {
        // A WAL that has never had a replica has plain objects.
        if self.next_session == 1 {
            return ObjectKind::Records;
        }
        self.current.clone_from(&self.wanted);
        let mut replicas = [None; MAX_REPLICAS];
        for (slot, Replica { link, synced, .. }) in replicas.iter_mut().zip(self.members(&self.current)) {
            *slot = Some(Member { server: link.peer.server, session: link.session.number, synced: *synced });
        }
        let waiting = self.replicas.keys().find(|session| !self.current.contains(session) && !self.stored.contains(session));
        ObjectKind::Replicated(Membership { last_entry, undecided: waiting.copied().unwrap_or(self.next_session), replicas })
    }

    /// The object of the last cut is stored.
    pub(super) fn landed(&mut self, last_entry: u64) {
        if self.stored != self.current {
            let servers = Vec::from_iter(self.members(&self.current).map(|replica| replica.link.peer.server.0));
            tracing::info!(?servers, "changed the replica set of the WAL");
        }
        // A session that has missed entries must never be named again.
        for session in std::mem::replace(&mut self.stored, self.current.clone()) {
            if !self.current.contains(&session) {
                self.dismiss(session);
            }
        }
        self.members(&self.current).for_each(|replica| drop(replica.jobs.send(LinkJob::Trim(last_entry))));
        self.review();
    }

    /// Wants the empty set from now on.
    pub(super) fn begin_closing(&mut self) {
        self.is_closing = true;
        self.review();
    }

    /// Waits until the dismissed replicas were told.
    pub(super) async fn closed(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    /// Chooses the next set among the servers that have joined, and invites better ones.
    pub(super) fn review(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        let mut offered = if self.is_closing { Vec::new() } else { self.replication.peers.lock().clone() };
        offered.insert(0, self.replication.local.clone());
        self.failures.retain(|server, _| offered.iter().any(|peer| peer.server == *server));
        // A server that has failed gets further attempts, but a spare takes its place meanwhile.
        let is_rested = |peer: &&Peer| self.failures.get(&peer.server).is_none_or(|(at, _)| at.elapsed() >= REJOIN_DELAY);
        let mut invited = choose(offered.iter().filter(is_rested));
        invited.extend(choose(offered.iter().filter(|peer| !self.failures.contains_key(&peer.server))));
        for peer in &invited {
            if self.session_of(peer, State::Ready).or(self.session_of(peer, State::Joining)).is_none() {
                self.invite((*peer).clone());
            }
        }
        let ready = choose(offered.iter().filter(|peer| self.session_of(peer, State::Ready).is_some()));
        self.wanted = ready.into_iter().filter_map(|peer| self.session_of(peer, State::Ready)).collect();
        self.wanted.sort_unstable();
        let is_named = |session: &u64| [&self.stored, &self.current, &self.wanted].iter().any(|set| set.contains(session));
        let is_invited = |replica: &Replica| replica.state != State::Failed && invited.contains(&&replica.link.peer);
        let unused = self.replicas.iter().filter(|(session, replica)| !is_named(session) && !is_invited(replica));
        for session in Vec::from_iter(unused.map(|(session, _)| *session)) {
            self.dismiss(session);
        }
    }

    fn session_of(&self, peer: &Peer, state: State) -> Option<u64> {
        self.replicas.iter().find(|(_, replica)| replica.state == state && replica.link.peer == *peer).map(|(session, _)| *session)
    }

    fn invite(&mut self, peer: Peer) {
        let link =
            Link { transport: self.replication.transport.clone(), peer, session: SessionId { log: self.log, number: self.next_session } };
        let (jobs, queue) = mpsc::unbounded_channel();
        let task = self.tasks.spawn(link.clone().run(queue, self.events.clone()));
        self.replicas.insert(self.next_session, Replica { link, jobs, task, state: State::Joining, synced: 0, lag_bytes: 0 });
        self.next_session += 1;
    }

    fn dismiss(&mut self, session: u64) {
        if let Some(replica) = self.replicas.remove(&session) {
            replica.task.abort();
            self.tasks.spawn(replica.link.leave());
        }
    }

    pub(super) fn publish(&self, offload_lag: Duration) {
        let working = self.members(&self.stored).filter(|replica| replica.state == State::Ready);
        let replicas = working.map(|replica| (replica.link.peer.server, replica.lag_bytes)).collect();
        let failures = self.failures.iter().map(|(server, (_, reason))| (*server, reason.clone())).collect();
        *self.replication.status.lock() = ReplicationStatus { replicas, failures, offload_lag };
    }
}

/// The first servers of different zones, filled up with others. Empty if they are too few for a quorum.
pub(super) fn choose<'a>(candidates: impl Iterator<Item = &'a Peer> + Clone) -> Vec<&'a Peer> {
    let mut chosen: Vec<&Peer> = Vec::new();
    for shares_zones in [false, true] {
        for peer in candidates.clone() {
            if chosen.len() < MAX_REPLICAS
                && chosen.iter().all(|other| other.server != peer.server && (shares_zones || other.zone != peer.zone))
            {
                chosen.push(peer);
            }
        }
    }
    if chosen.len() < WRITE_QUORUM { Vec::new() } else { chosen }
}
