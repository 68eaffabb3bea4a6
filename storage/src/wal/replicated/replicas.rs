//! The WAL replicas that one server holds: serves their owners, seals them for a takeover, and deletes obsolete ones.

use super::disk::ReplicaDisk;
use super::messages::{Action, Entry, ReplicaRequest, SessionId};
use super::session::Session;
use super::tail::{MissingTail, kind_of, objects_of};
use crate::format::LogName;
use crate::wal::object_format::ObjectKind;
use crate::wal::segments::numbers;
use common::ids::ServerId;
use common::store::SharedStore;
use common::{Error, Result};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A session without a request for this long is idle. Owners send one at least twice a second.
const IDLE_TIME: Duration = Duration::from_secs(2);
/// The most sessions on one server. It normally has three.
const MAX_SESSIONS: usize = 1024;

/// The lock is held during a whole append or seal, so that the two cannot interleave.
type SharedSession = Arc<tokio::sync::Mutex<Session>>;

/// The replicas on one volume.
#[derive(Debug)]
pub struct Replicas {
    server: ServerId,
    disk: Arc<dyn ReplicaDisk>,
    /// Each session with the time of its last request. Held for map operations only.
    sessions: Mutex<BTreeMap<SessionId, (SharedSession, Option<Instant>)>>,
    is_retiring: AtomicBool,
}

/// The entries of a sealed replica that the object store lacks.
#[derive(Debug)]
pub struct SealedReplica {
    entries: Vec<Entry>,
    damage: Option<Error>,
    is_reopened: bool,
}

impl SealedReplica {
    /// Their number.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Why acknowledged entries may be missing after them. A damaged replica must not count towards a seal.
    #[must_use]
    pub fn damage(&self) -> Option<&Error> {
        self.damage.as_ref()
    }

    /// Whether an earlier process has written it. Its volume may then be a snapshot that lacks the newest entries.
    #[must_use]
    pub fn is_reopened(&self) -> bool {
        self.is_reopened
    }

    /// Stores them as the tail of their WAL, unless another tail was first.
    ///
    /// # Errors
    /// `Unavailable`, `Corrupt`.
    pub async fn upload(self, tail: &MissingTail) -> Result<()> {
        tail.store(self.entries).await
    }
}

impl Replicas {
    /// Finds the replicas of earlier processes. They take no more appends.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn open(server: ServerId, disk: Arc<dyn ReplicaDisk>) -> Result<Self> {
        let sessions = Session::from_names(&disk.list().await?).into_iter().map(|(id, session)| (id, (share(session), None))).collect();
        Ok(Self { server, disk, sessions: Mutex::new(sessions), is_retiring: AtomicBool::new(false) })
    }

    /// Carries out an owner's request.
    ///
    /// # Errors
    /// `FailedPrecondition` if the session cannot go on, `Unavailable` if the disk fails.
    pub async fn handle(&self, request: ReplicaRequest) -> Result<()> {
        let (ReplicaRequest { to, session: id, action }, disk) = (request, self.disk.as_ref());
        if to != self.server {
            return Err(Error::refused(format!("its address now belongs to tablet server {}", self.server)));
        }
        match action {
            Action::Leave => self.remove(id).await,
            _ if id.log.server != self.server && self.is_retiring.load(Ordering::Acquire) => Err(Error::refused("it is shutting down")),
            Action::Join => self.add(id)?.lock().await.begin(disk).await,
            Action::Append(entries) => self.touch(id)?.lock().await.append(&entries).await,
            Action::Trim(stored) => self.touch(id)?.lock().await.trim(disk, stored).await,
        }
    }

    fn add(&self, id: SessionId) -> Result<SharedSession> {
        let mut sessions = self.sessions.lock();
        if sessions.contains_key(&id) || sessions.len() >= MAX_SESSIONS {
            return Err(Error::refused(format!("it has this replica already, or its limit of {MAX_SESSIONS} replicas")));
        }
        let session = share(Session::new(id));
        sessions.insert(id, (session.clone(), Some(Instant::now())));
        Ok(session)
    }

    fn touch(&self, id: SessionId) -> Result<SharedSession> {
        let mut sessions = self.sessions.lock();
        let (session, touched) = sessions.get_mut(&id).ok_or_else(|| Error::refused("the replica is not on its volume"))?;
        *touched = Some(Instant::now());
        Ok(session.clone())
    }

    async fn remove(&self, id: SessionId) -> Result<()> {
        let Ok(session) = self.touch(id) else { return Ok(()) };
        session.lock().await.remove(self.disk.as_ref()).await?;
        self.sessions.lock().remove(&id);
        Ok(())
    }

    /// Ends this server's replica of a fenced WAL for good.
    ///
    /// # Errors
    /// `FailedPrecondition` if the replica is missing, `Corrupt` if it has an unknown format, `Unavailable`.
    pub async fn seal(&self, log: LogName, tail: &MissingTail) -> Result<SealedReplica> {
        let member = tail.membership.members().find(|member| member.server == self.server);
        let member = member.ok_or_else(|| Error::refused("it is not in the replica set"))?;
        let session = self.touch(SessionId { log, number: member.session })?;
        let mut session = session.lock().await;
        let (entries, damage) = session.seal(self.disk.as_ref(), tail.membership.last_entry, member.synced).await?;
        Ok(SealedReplica { entries, damage, is_reopened: session.is_reopened })
    }

    /// Refuses the appends of other servers from now on, which then change their replica sets. Returns whether all have done so.
    pub fn retire(&self) -> bool {
        self.is_retiring.store(true, Ordering::Release);
        self.sessions.lock().iter().all(|(id, (_, touched))| id.log.server == self.server || is_idle(*touched))
    }

    /// The files that may hold records.
    pub async fn written_files(&self) -> BTreeSet<String> {
        let sessions = Vec::from_iter(self.sessions.lock().values().map(|(session, _)| session.clone()));
        let mut names = BTreeSet::new();
        for session in sessions {
            names.extend(session.lock().await.written_files());
        }
        names
    }

    /// Deletes the idle replicas that no takeover can need. Only the object store decides that.
    ///
    /// # Errors
    /// The first failure. The other replicas are still checked.
    pub async fn remove_obsolete(&self, store: &SharedStore) -> Result<()> {
        let idle = Vec::from_iter(self.sessions.lock().iter().filter(|(_, (_, touched))| is_idle(*touched)).map(|(id, _)| *id));
        let mut outcome = Ok(());
        for id in idle {
            let removed = async { if is_obsolete(store, id).await? { self.remove(id).await } else { Ok(()) } };
            outcome = outcome.and(removed.await);
        }
        outcome
    }
}

fn share(session: Session) -> SharedSession {
    Arc::new(tokio::sync::Mutex::new(session))
}

fn is_idle(touched: Option<Instant>) -> bool {
    touched.is_none_or(|at| at.elapsed() > IDLE_TIME)
}

/// A stale listing can only delay the answer `true`.
async fn is_obsolete(store: &SharedStore, id: SessionId) -> Result<bool> {
    let (objects, listed) = (objects_of(store, id.log), numbers(store, id.log).await?);
    for number in listed.iter().rev() {
        match kind_of(&objects, *number).await? {
            Some(ObjectKind::Fence) => {}
            Some(ObjectKind::Tail) => return Ok(true),
            Some(ObjectKind::Replicated(set)) => return Ok(id.number < set.undecided && set.members().all(|m| m.session != id.number)),
            Some(ObjectKind::Records) | None => return Ok(false),
        }
    }
    // A deleted WAL keeps only its fence.
    Ok(!listed.is_empty())
}
