//! WAL fences: the end positions of dead incarnations' WALs in the object store.
//!
//! A server may take over a tablet only if it can read all of the tablet's unflushed writes. A WAL in the object store must be
//! fenced first. A WAL on disk is readable only by its own server.

use crate::state::{ClusterState, Fence, Tablet, WalRef};
use common::ids::{Incarnation, ServerId};
use protocol::config::LogKind;

/// The records of replicated WALs whose seal is overdue. The value says whether an operator has accepted the loss.
const UNSEALED_PREFIX: &str = "unsealed-wals/";

impl WalRef {
    /// The key of the record that marks its seal as overdue.
    #[must_use]
    pub fn unsealed_key(&self) -> String {
        format!("{UNSEALED_PREFIX}{}/{}", self.server, self.incarnation)
    }
}

impl Tablet {
    /// The server whose volume holds the WAL of this unassigned tablet. No other server can open the tablet.
    #[must_use]
    pub fn waits_for_server(&self) -> Option<ServerId> {
        self.logs.iter().find(|wal| self.owner.is_none() && wal.log == LogKind::Disk).map(|wal| wal.server)
    }
}

impl ClusterState {
    /// Where the log of an incarnation was ended.
    #[must_use]
    pub fn fence_of(&self, server: ServerId, incarnation: Incarnation) -> Option<u64> {
        self.fences.iter().find(|f| f.server == server && f.incarnation == incarnation).map(|f| f.position)
    }

    /// Whether an incarnation could read all that a tablet has not flushed: logs in the object store are ended, logs on disk its own server's.
    #[must_use]
    pub fn may_take(&self, tablet: &Tablet, server: ServerId, incarnation: Incarnation) -> bool {
        tablet.logs.iter().all(|wal| {
            let own = wal.server == server && wal.incarnation == incarnation;
            own || match wal.log {
                LogKind::Disk => wal.server == server,
                LogKind::Object | LogKind::Replicated => self.fence_of(wal.server, wal.incarnation).is_some(),
            }
        })
    }

    /// Dead incarnations whose logs in the object store have to be ended before these tablets, which wait for an owner, go on.
    #[must_use]
    pub fn unfenced<'a>(&self, waiting: impl Iterator<Item = &'a Tablet>) -> Vec<WalRef> {
        let mut wals: Vec<WalRef> = waiting
            .flat_map(|t| &t.logs)
            .filter(|wal| wal.log == LogKind::Object && !self.is_live(wal) && self.fence_of(wal.server, wal.incarnation).is_none())
            .copied()
            .collect();
        wals.sort_unstable();
        wals.dedup();
        wals
    }

    /// Whether the seal of a replicated WAL is overdue, so that an operator may give up its tail.
    #[must_use]
    pub fn is_seal_overdue(&self, wal: &WalRef) -> bool {
        self.records.contains_key(&wal.unsealed_key())
    }

    /// Whether an operator has done so.
    #[must_use]
    pub fn is_tail_abandoned(&self, wal: &WalRef) -> bool {
        self.records.get(&wal.unsealed_key()).is_some_and(|record| record.parse().unwrap_or(false))
    }

    /// Whether the writer of a WAL is neither dead nor replaced.
    #[must_use]
    pub fn is_live(&self, wal: &WalRef) -> bool {
        self.servers.get(&wal.server).is_some_and(|s| s.live && s.incarnation == wal.incarnation)
    }
}

/// Notes the end of a log. A log has one end, whoever asks; that of an incarnation that goes on has none.
pub(crate) fn fenced(state: &mut ClusterState, fence: Fence) {
    let is_live = state.servers.get(&fence.server).is_some_and(|s| s.live && s.incarnation == fence.incarnation);
    if !is_live && state.fence_of(fence.server, fence.incarnation).is_none() {
        state.fences.push(fence);
        prune(state);
    }
}

/// Forgets ends that no tablet needs.
pub(crate) fn prune(state: &mut ClusterState) {
    let overdue = state.records.range(UNSEALED_PREFIX.to_owned()..).map(|(key, _)| key).take_while(|key| key.starts_with(UNSEALED_PREFIX));
    for key in Vec::from_iter(overdue.cloned()) {
        if state.unfenced(state.tablets.values()).iter().all(|wal| wal.unsealed_key() != key) {
            state.records.remove(&key);
        }
    }
    let ClusterState { fences, tablets, .. } = state;
    fences.retain(|f| tablets.values().flat_map(|t| &t.logs).any(|wal| wal.server == f.server && wal.incarnation == f.incarnation));
}
