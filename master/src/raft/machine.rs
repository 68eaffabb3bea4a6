use super::disk::{self, Disk};
use super::snapshots::{DurableIndex, SnapshotStore};
use super::{StorageResult, TypeConfig};
use crate::entry::{self, Outcome};
use crate::state::ClusterState;
use crate::{json, offload};
use common::envelope::AsJson;
use common::{Error, Result, envelope};
use openraft::storage::RaftStateMachine;
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, Membership, OptionalSend, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StorageIOError, StoredMembership,
};
use protocol::rpc::master::Reply;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::watch;

const SNAPSHOT: envelope::Magic = *b"STRS";
const FORMAT: u16 = 2;

/// The state with the entry that made it.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The newest entry that is in `state`.
    pub last: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    /// The cluster.
    pub state: ClusterState,
}

/// A snapshot: bincode in an envelope. The state inside is JSON, so that added fields need no new format.
#[derive(Serialize, Deserialize)]
struct StoredSnapshot<S> {
    meta: SnapshotMeta<u64, BasicNode>,
    /// [`AsJson`] when written, its text when read.
    state: S,
}

impl Applied {
    /// A state that begins a new group of one node, at this entry.
    #[must_use]
    pub fn beginning(last: LogId<u64>, node: u64, address: String, state: ClusterState) -> Self {
        let members = BTreeMap::from([(node, BasicNode::new(address))]);
        let membership = StoredMembership::new(Some(last), Membership::new(vec![BTreeSet::from([node])], members));
        Self { last: Some(last), membership, state }
    }

    /// Where the nodes of its group are reached.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.membership.nodes().map(|(_, node)| node.addr.clone()).collect()
    }

    /// Index of the newest entry that is in the state; 0: none.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.last.map_or(0, |id| id.index)
    }

    fn meta(&self) -> SnapshotMeta<u64, BasicNode> {
        let term = self.last.map_or(0, |id| id.leader_id.term);
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone(), snapshot_id: format!("{term}-{}", self.index()) }
    }

    /// This state as a snapshot's bytes.
    ///
    /// # Errors
    /// `Internal`, if it does not encode.
    pub fn encode(&self) -> Result<Vec<u8>> {
        envelope::encode(SNAPSHOT, FORMAT, &StoredSnapshot { meta: self.meta(), state: AsJson(&self.state) })
    }

    /// The state in a snapshot's bytes. Specs that are nested too deeply are [repaired](crate::upgrade::repair_state).
    ///
    /// # Errors
    /// `Corrupt`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let StoredSnapshot::<String> { meta, state } = envelope::decode(SNAPSHOT, FORMAT, bytes)?;
        let mut state = json::from_deep_str(&state).map_err(|e| Error::corrupt(format!("the masters' state does not decode: {e}")))?;
        crate::upgrade::repair_state(&mut state);
        Ok(Self { last: meta.last_log_id, membership: meta.last_membership, state })
    }
}

/// The state machine: in memory, with its newest snapshot on disk. Clones are the same machine.
#[derive(Clone, Debug)]
pub struct Machine {
    snapshots: SnapshotStore,
    applied: watch::Sender<Arc<Applied>>,
}

impl Machine {
    /// Takes up the newest snapshot; openraft applies the log after it.
    ///
    /// # Errors
    /// `Corrupt`.
    pub fn open(disk: Disk) -> Result<Self> {
        let applied: Applied = disk.get(disk::SNAPSHOT)?.map(|bytes| Applied::decode(&bytes)).transpose()?.unwrap_or_default();
        Ok(Self { snapshots: SnapshotStore::new(disk, applied.index()), applied: watch::Sender::new(Arc::new(applied)) })
    }

    /// Every state from now on; it may skip some.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Arc<Applied>> {
        self.applied.subscribe()
    }

    pub(super) fn durable_index(&self) -> DurableIndex {
        self.snapshots.durable_index()
    }

    fn install(&self, bytes: &[u8]) -> Result<()> {
        let applied = Applied::decode(bytes)?;
        self.snapshots.save(applied.index(), bytes)?;
        self.applied.send_replace(Arc::new(applied));
        Ok(())
    }

    fn current(&self) -> Arc<Applied> {
        self.applied.borrow().clone()
    }
}

fn apply_one(applied: &mut Applied, entry: Entry<TypeConfig>) -> Outcome {
    applied.last = Some(entry.log_id);
    let done = || vec![Ok(Reply::Done { catalog: 0 })];
    match entry.payload {
        EntryPayload::Blank => Outcome(done()),
        EntryPayload::Normal(entry) => {
            Outcome(entry.into_members().into_iter().map(|member| apply_or_refuse(&mut applied.state, member)).collect())
        }
        EntryPayload::Membership(membership) => {
            applied.membership = StoredMembership::new(Some(entry.log_id), membership);
            Outcome(done())
        }
    }
}

/// A committed entry is applied again at each start, so a panic would stop every master for good. The entry fails instead. The state
/// stays intact, because an entry runs on a copy of it.
fn apply_or_refuse(state: &mut ClusterState, entry: entry::Entry) -> Result<Reply> {
    let outcome = catch_unwind(AssertUnwindSafe(|| crate::upgrade::apply_repaired(state, entry)));
    outcome.unwrap_or_else(|_| Err(Error::internal("the master failed to apply the command and changed nothing: see the master's log")))
}

fn reading(e: common::Error) -> StorageError<u64> {
    StorageIOError::read_snapshot(None, openraft::AnyError::new(&e)).into()
}

fn writing(e: common::Error) -> StorageError<u64> {
    StorageIOError::write_snapshot(None, openraft::AnyError::new(&e)).into()
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    async fn build_snapshot(&mut self) -> StorageResult<Snapshot<TypeConfig>> {
        // Frozen: entries applied meanwhile make a new `Applied`.
        let frozen = self.current();
        let (meta, snapshots) = (frozen.meta(), self.snapshots.clone());
        let save = move || frozen.encode().and_then(|bytes| snapshots.save(frozen.index(), &bytes).map(|()| bytes));
        let bytes = offload::run(self.snapshots.waits(), save).await.map_err(writing)?;
        Ok(Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) })
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> StorageResult<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        let applied = self.current();
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> StorageResult<Vec<Outcome>>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut next = Applied::clone(&self.current());
        let outcomes = entries.into_iter().map(|entry| apply_one(&mut next, entry)).collect();
        self.applied.send_replace(Arc::new(next));
        Ok(outcomes)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> StorageResult<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    /// All or nothing: the snapshot is decoded whole, then stored in one transaction, then shown.
    async fn install_snapshot(&mut self, _: &SnapshotMeta<u64, BasicNode>, snapshot: Box<Cursor<Vec<u8>>>) -> StorageResult<()> {
        let machine = self.clone();
        let installed = offload::run(self.snapshots.waits(), move || machine.install(snapshot.get_ref())).await;
        installed.inspect_err(|e| self.snapshots.fail(e)).map_err(writing)
    }

    async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<TypeConfig>>> {
        let Some(bytes) = self.snapshots.load().map_err(reading)? else { return Ok(None) };
        let meta =
            envelope::open(SNAPSHOT, &bytes).and_then(|(_, payload, _)| envelope::decode_prefix(SNAPSHOT, payload)).map_err(reading)?;
        Ok(Some(Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) }))
    }
}
