//! Lost WALs: an operator gives up the volume of a dead server, and its tablets continue from their SSTables.
//!
//! 1. [`abandon`] takes the tablets out of placement, and reserves an epoch for each.
//! 2. The leader writes each tablet's manifest at that epoch, without the WAL.
//! 3. [`abandoned`] returns the tablet to placement, and resets the readers of its table.
//!
//! A replicated WAL whose seal is overdue takes the same steps. Its raw tablets keep the WAL, which then ends with what is left.
//! So does a tablet whose WAL in the object store is damaged. Step 1 removes that WAL from its list.

use crate::state::derived::claims;
use crate::state::model::history;
use crate::state::tablets::fences;
use crate::state::{ClusterState, Tablet, WalRef, records};
use common::ids::{Epoch, Incarnation, ServerId, TableId, TabletId};
use common::time::Micros;
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::catalog::cuts::Cuts;
use protocol::config::LogKind;
use protocol::connectors::captured::Versions;
use protocol::connectors::{ConnectorId, Control};

/// Marks a tablet between steps 1 and 3. No server has this id, so none can take the tablet, not even the one that was given up.
const ABANDONING: WalRef = WalRef { server: ServerId(0), incarnation: Incarnation(0), log: LogKind::Disk };

impl Tablet {
    /// Whether its manifest has yet to be freed of a WAL that an operator has given up.
    #[must_use]
    pub fn is_abandoning_wal(&self) -> bool {
        self.logs.contains(&ABANDONING)
    }

    /// Whether this WAL of the tablet is in the object store, where the loss of a volume does not affect it.
    #[must_use]
    pub fn has_object_wal(&self, server: ServerId, incarnation: Incarnation) -> bool {
        self.logs.contains(&WalRef { server, incarnation, log: LogKind::Object })
    }
}

impl ClusterState {
    /// The end of a fenced WAL in the object store that a tablet has yet to replay.
    #[must_use]
    pub fn end_of_unreplayed(&self, tablet: &Tablet, server: ServerId, incarnation: Incarnation) -> Option<u64> {
        self.fence_of(server, incarnation).filter(|_| !tablet.open && tablet.has_object_wal(server, incarnation))
    }

    /// The tablets that wait for the volume of a dead server, for lost replicas of a server's WAL, or for one of its `damaged` WALs.
    ///
    /// # Errors
    /// `NotFound` for an unknown server, `FailedPrecondition` for a live one.
    pub fn tablets_without_wal(&self, server: ServerId, damaged: &[(TabletId, Incarnation)]) -> Result<Vec<(TabletId, &Tablet)>> {
        let known = self.servers.get(&server).ok_or_else(|| Error::not_found(format!("server {server} does not exist")))?;
        let is_unsealed = |wal: &WalRef| wal.server == server && self.is_seal_overdue(wal);
        let waits =
            |t: &Tablet| (!known.live && t.waits_for_server() == Some(server)) || (t.owner.is_none() && t.logs.iter().any(is_unsealed));
        let is_damaged =
            |id: TabletId, t: &Tablet| damaged.iter().any(|&(of, wal)| of == id && self.end_of_unreplayed(t, server, wal).is_some());
        let tablets = self.tablets.iter().map(|(id, tablet)| (*id, tablet));
        let waiting = Vec::from_iter(tablets.filter(|(id, tablet)| waits(tablet) || is_damaged(*id, tablet)));
        if known.live && waiting.is_empty() {
            return Err(Error::refused(format!(
                "server {server} is running at {}, so its WAL is not lost: if that WAL is damaged, stop the server first",
                known.address
            )));
        }
        Ok(waiting)
    }
}

/// Step 1. A repeated command changes nothing.
pub(crate) fn abandon(state: &mut ClusterState, server: ServerId, damaged: &[(TabletId, Incarnation)], at: Micros) -> Result<()> {
    let waiting = state.tablets_without_wal(server, damaged)?.into_iter().filter(|(_, tablet)| !tablet.is_abandoning_wal());
    for (id, table) in waiting.map(|(id, tablet)| (id, tablet.table)).collect::<Vec<_>>() {
        state.change_tablet(id, |tablet| {
            tablet.release();
            tablet.epoch = tablet.epoch.next();
            tablet.logs.retain(|wal| wal.server != server || !damaged.contains(&(id, wal.incarnation)));
            tablet.logs.push(ABANDONING);
        });
        // The published version must not move until the tablets are compared with it.
        if let Some(derived) = state.derived.get_mut(&table) {
            derived.unverified = true;
            claims::abort_all(state, table, at);
        }
    }
    if !damaged.is_empty() {
        fences::prune(state);
    }
    for wal in state.unfenced(state.tablets.values()) {
        if wal.server == server && state.is_seal_overdue(&wal) {
            records::write(state, &[RecordWrite::put(wal.unsealed_key(), &true)?], at)?;
        }
    }
    Ok(())
}

/// Step 3. `has_lost`: writes may be missing.
pub(crate) fn abandoned(state: &mut ClusterState, id: TabletId, epoch: Epoch, has_lost: bool, at: Micros) -> Result<()> {
    let Some(table) = state.tablets.get(&id).filter(|t| t.is_abandoning_wal() && t.epoch == epoch).map(|t| t.table) else { return Ok(()) };
    state.change_tablet(id, |tablet| tablet.logs.retain(|wal| wal.log == LogKind::Object));
    fences::prune(state);
    if !has_lost {
        return Ok(());
    }
    state.change_tablet(id, |tablet| tablet.manifest_epoch = Some(epoch));
    history::fork_table(state, table, at);
    state.cuts = Cuts::default();
    if let Some(derived) = state.derived.get_mut(&table) {
        derived.forced = derived.forced.union(&derived.windows);
        derived.resumed += 1;
    }
    copy_from_source(state, table, at)
}

/// Makes the source of a captured table copy it again, because the source's position is past the lost writes.
fn copy_from_source(state: &mut ClusterState, table: TableId, at: Micros) -> Result<()> {
    let (Some(owner), Some(name)) = (state.owner_of(table), state.tables.get(&table).map(|table| table.name.clone())) else {
        return Ok(());
    };
    let key = ConnectorId::source(&owner.source).control_key();
    let mut control: Control = state.records.get(&key).and_then(|record| record.parse().ok()).unwrap_or_default();
    control.requests += 1;
    control.resnapshots.insert(name.clone(), control.requests);
    records::write(state, &[RecordWrite::put(key, &control)?, RecordWrite::put(Versions::key(&name), &Versions::default())?], at)
}
