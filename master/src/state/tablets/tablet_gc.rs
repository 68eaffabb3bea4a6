//! Tablet garbage collection queue: dropped, split and merged tablets whose objects are not yet deleted.
//!
//! The leader may delete a tablet once no server has it open and none of its SSTables is pinned.

use crate::state::{ClusterState, Tablet};
use common::ids::{Epoch, Incarnation, ServerId, TabletId};
use serde::{Deserialize, Serialize};

/// A tablet that awaits deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObsoleteTablet {
    /// Above its last owner's: with it the leader takes its manifest.
    pub epoch: Epoch,
    /// An incarnation that may still have it open.
    pub owner: Option<(ServerId, Incarnation)>,
    /// Orders of this version or a later one do not name it: a server that has seen them and does not report it has not got it.
    pub since: u64,
}

/// A tablet has been taken out of its table.
pub(crate) fn add(state: &mut ClusterState, tablet: TabletId, was: &Tablet) {
    state.ended.insert(tablet, ObsoleteTablet { epoch: was.epoch.next(), owner: was.owner, since: state.version + 1 });
}

/// Queues a tablet that never became part of a table, but may have a manifest.
pub(crate) fn add_uncommitted(state: &mut ClusterState, tablet: TabletId) {
    state.ended.insert(tablet, ObsoleteTablet { epoch: Epoch(1), owner: None, since: state.version + 1 });
}

/// Its server has closed a tablet that has ended.
pub(crate) fn closed(state: &mut ClusterState, tablet: TabletId) {
    if let Some(ending) = state.ended.get_mut(&tablet) {
        ending.owner = None;
    }
}

/// Records that all incarnations of a server below `before` have ended.
pub(crate) fn incarnations_ended(state: &mut ClusterState, server: ServerId, before: Incarnation) {
    let is_over = |e: &ObsoleteTablet| e.owner.is_some_and(|(owner, incarnation)| owner == server && incarnation < before);
    let over: Vec<_> = state.ended.iter().filter(|(_, e)| is_over(e)).map(|(id, _)| *id).collect();
    over.into_iter().for_each(|tablet| closed(state, tablet));
}

/// Nobody has it open any more who is known, and what comes is above all that was seen.
pub(crate) fn raise(state: &mut ClusterState, tablet: TabletId, raised: impl FnOnce(Epoch) -> Epoch) {
    if let Some(ending) = state.ended.get_mut(&tablet) {
        (ending.owner, ending.epoch) = (None, raised(ending.epoch));
    }
}

/// All objects of a tablet are deleted.
pub(crate) fn done(state: &mut ClusterState, tablet: TabletId) {
    state.ended.remove(&tablet);
}

impl ClusterState {
    /// The ended tablets that nobody has open and of which only single SSTables are pinned, each with the number of those.
    #[must_use]
    pub fn partly_pinned_tablets(&self) -> Vec<(TabletId, Epoch, usize)> {
        let closed = self.ended.iter().filter(|(_, e)| e.owner.is_none());
        closed.filter_map(|(id, e)| Some((*id, e.epoch, self.pins.pinned_objects(*id).filter(|count| *count > 0)?))).collect()
    }

    /// Tablets whose objects can be deleted now: nobody has them open, nobody holds their SSTables.
    #[must_use]
    pub fn deletable_tablets(&self) -> Vec<(TabletId, Epoch)> {
        let free = self.ended.iter().filter(|(id, e)| e.owner.is_none() && !self.pins.hold(**id));
        free.map(|(id, e)| (*id, e.epoch)).collect()
    }
}
