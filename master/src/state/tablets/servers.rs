//! Tablet server membership: registration, the start and end of incarnations, and draining.
//!
//! When an incarnation ends, its tablets become unassigned and the procedures that waited for it fail.

use super::{procedures, tablet_gc};
use crate::state::{ClusterState, Server};
use common::ids::{Incarnation, ServerId};
use common::time::Micros;
use common::{Error, Result};
use protocol::config::LogKind;
use std::collections::BTreeSet;

impl ClusterState {
    /// The dead servers whose WAL no tablet needs, in the order of their registration.
    #[must_use]
    pub fn unneeded_servers(&self) -> Vec<ServerId> {
        let needed: BTreeSet<ServerId> = self.tablets.values().flat_map(|t| &t.logs).map(|wal| wal.server).collect();
        self.servers.iter().filter(|(id, s)| !s.live && !needed.contains(*id)).map(|(id, _)| *id).collect()
    }

    /// Whether this id was allocated, but the state no longer has the server.
    #[must_use]
    pub fn has_forgotten(&self, server: ServerId) -> bool {
        self.ids.has_server(server) && !self.servers.contains_key(&server)
    }
}

/// Removes those of `ids` that are still unneeded. Their ids are never allocated again.
pub(crate) fn forget(state: &mut ClusterState, ids: &[ServerId]) {
    let unneeded = state.unneeded_servers();
    for id in ids.iter().filter(|id| unneeded.binary_search(*id).is_ok()) {
        state.servers.remove(id);
    }
}

/// Restores a forgotten server, with `incarnation` as its last, dead incarnation.
pub(crate) fn recall(state: &mut ClusterState, id: ServerId, incarnation: Incarnation) {
    if state.has_forgotten(id) {
        state.servers.insert(id, Server { incarnation, ..unknown() });
    }
}

/// A new server's id.
pub(crate) fn register(state: &mut ClusterState) -> ServerId {
    let id = state.ids.server();
    state.servers.insert(id, unknown());
    id
}

/// A server that has never reported.
pub(crate) fn unknown() -> Server {
    Server { incarnation: Incarnation(0), live: false, address: String::new(), log: LogKind::default(), draining: false }
}

/// A new incarnation of a server ends all its earlier ones: their tablets wait for an owner.
///
/// # Errors
/// `NotFound` for a server that was never registered, `Fenced` for an incarnation that is not newer.
pub(crate) fn started(
    state: &mut ClusterState,
    (id, incarnation): (ServerId, Incarnation),
    address: &str,
    log: LogKind,
    at: Micros,
) -> Result<()> {
    let server = state.servers.get_mut(&id).ok_or_else(|| Error::not_found(format!("tablet server {id} is not registered")))?;
    if incarnation <= server.incarnation {
        return Err(Error::fenced(format!("tablet server {id}: incarnation {incarnation} is not newer than {}", server.incarnation)));
    }
    *server = Server { incarnation, live: true, address: address.to_owned(), log, draining: server.draining };
    release(state, id, incarnation, at);
    Ok(())
}

/// Ends an incarnation; nothing if it is over already.
pub(crate) fn dead(state: &mut ClusterState, id: ServerId, incarnation: Incarnation, at: Micros) {
    let Some(server) = state.servers.get_mut(&id).filter(|s| s.incarnation == incarnation) else { return };
    server.live = false;
    release(state, id, incarnation.next(), at);
}

/// Moves a server's tablets off it, or ends that.
///
/// # Errors
/// `NotFound` for a server that was never registered.
pub(crate) fn drain(state: &mut ClusterState, id: ServerId, drain: bool) -> Result<()> {
    let server = state.servers.get_mut(&id).ok_or_else(|| Error::not_found(format!("server {id} does not exist")))?;
    server.draining = drain;
    Ok(())
}

/// Takes the tablets of all incarnations below `before` from their owner.
fn release(state: &mut ClusterState, id: ServerId, before: Incarnation, at: Micros) {
    let over = |owner: Option<(ServerId, Incarnation)>| owner.is_some_and(|(server, incarnation)| server == id && incarnation < before);
    let lost: Vec<_> = state.tablets.iter().filter(|(_, t)| over(t.owner)).map(|(id, _)| *id).collect();
    for tablet in lost {
        state.change_tablet(tablet, crate::state::Tablet::release);
        procedures::owner_lost(state, tablet, at);
    }
    tablet_gc::incarnations_ended(state, id, before);
}
