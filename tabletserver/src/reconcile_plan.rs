//! The reconciliation plan: a pure function from the assigned tablets, the local tablets and the time to the next action for each
//! tablet.

use common::ids::{Epoch, TabletId};
use common::schema::Table;
use imbl::OrdMap;
use protocol::rpc::master::DesiredTablet;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A tablet that the master has assigned to this server, with its table.
#[derive(Clone, Debug, PartialEq)]
pub struct AssignedTablet {
    /// As ordered.
    pub desired: DesiredTablet,
    /// [`DesiredTablet::table`].
    pub table: Arc<Table>,
}

/// All tablets assigned to this server. The map is cheap to clone, because each run of a derived table produces a new version.
pub type AssignedTablets = OrdMap<TabletId, AssignedTablet>;

/// The reconciler's view of a tablet on this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalTablet {
    /// At which epoch.
    pub epoch: Epoch,
    /// Its current state.
    pub state: LocalState,
    /// Not to be tried again before; a closed one is to be forgotten then.
    pub retry_at: Duration,
}

/// The state of a tablet on this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalState {
    /// A job opens, updates or closes it: wait for that.
    Busy,
    /// The tablet is serving.
    Open {
        /// Whether its assignment has changes that are not applied yet.
        behind: bool,
    },
    /// Serves no longer and has to be closed whatever the orders say.
    ToClose,
    /// Closed at its epoch.
    Closed,
    /// Could not be opened.
    Failed,
}

/// One step of one tablet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Open this desired tablet.
    Open(TabletId),
    /// Tell an open tablet what the desired list says of it.
    Update(TabletId),
    /// Close this tablet.
    Close(TabletId),
    /// Nothing is to be said of this tablet any more.
    Forget(TabletId),
}

/// What to do now, and when to look again if nothing happens before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one a tablet.
    pub actions: Vec<Action>,
    /// The earliest retry.
    pub next_retry: Option<Duration>,
}

impl Plan {
    fn at(&mut self, retry_at: Duration, now: Duration, action: Action) {
        if retry_at <= now {
            self.actions.push(action);
        } else {
            self.next_retry = Some(self.next_retry.map_or(retry_at, |at| at.min(retry_at)));
        }
    }
}

/// Decides the next step of every tablet.
#[must_use]
pub fn plan(assigned: &AssignedTablets, held: &BTreeMap<TabletId, LocalTablet>, now: Duration) -> Plan {
    let mut out = Plan::default();
    for (&id, w) in assigned {
        let epoch = w.desired.epoch;
        let Some(held) = held.get(&id) else {
            out.actions.push(Action::Open(id));
            continue;
        };
        match held.state {
            LocalState::Busy => {}
            LocalState::ToClose => out.at(held.retry_at, now, Action::Close(id)),
            // An owner's epochs only grow: a lower one is an order that was overtaken.
            _ if epoch < held.epoch => {}
            LocalState::Open { .. } if epoch > held.epoch => out.at(held.retry_at, now, Action::Close(id)),
            LocalState::Open { behind: true } => out.at(held.retry_at, now, Action::Update(id)),
            // What was reported closed at an epoch may be another server's by now: only a higher one opens it again.
            LocalState::Open { behind: false } => {}
            LocalState::Closed if epoch == held.epoch => {}
            LocalState::Closed => out.actions.push(Action::Open(id)),
            LocalState::Failed if epoch > held.epoch => out.actions.push(Action::Open(id)),
            LocalState::Failed => out.at(held.retry_at, now, Action::Open(id)),
        }
    }
    for (id, held) in held.iter().filter(|(id, _)| !assigned.contains_key(*id)) {
        match held.state {
            LocalState::Open { .. } | LocalState::ToClose => out.at(held.retry_at, now, Action::Close(*id)),
            LocalState::Failed => out.actions.push(Action::Forget(*id)),
            LocalState::Closed => out.at(held.retry_at, now, Action::Forget(*id)),
            LocalState::Busy => {}
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::key::KeyRange;
    use common::schema::{TableKind, TableSpec};

    const NOW: Duration = Duration::from_secs(100);
    const LATER: Duration = Duration::from_secs(101);

    fn assigned(id: u64, epoch: u64) -> (TabletId, AssignedTablet) {
        let table = Arc::new(Table::create(TableId(1), TableKind::Raw, TableSpec::named("a.b")).unwrap());
        let (tablet, epoch, range) = (TabletId(id), Epoch(epoch), KeyRange::ALL);
        let (runs, aborted, fences) = (Vec::new(), Vec::new(), Vec::new());
        let desired = DesiredTablet {
            tablet,
            range,
            epoch,
            table: table.id,
            pin: None,
            age_hold: None,
            ledger_fence: None,
            runs,
            aborted,
            fences,
            split: None,
            flush: None,
            manifest_epoch: None,
            maintenance: None,
            writer_epoch: None,
        };
        (tablet, AssignedTablet { desired, table })
    }

    fn next(desired: Option<u64>, state: LocalState, retry_at: Duration) -> Plan {
        let held = BTreeMap::from([(TabletId(1), LocalTablet { epoch: Epoch(5), state, retry_at })]);
        plan(&desired.map(|e| assigned(1, e)).into_iter().collect(), &held, NOW)
    }

    fn only(action: Action) -> Plan {
        Plan { actions: vec![action], next_retry: None }
    }

    #[test]
    fn missing_tablets_are_opened_and_surplus_ones_closed() {
        assert_eq!(plan(&AssignedTablets::from_iter([assigned(1, 5)]), &BTreeMap::new(), NOW), only(Action::Open(TabletId(1))));
        assert_eq!(next(None, LocalState::Open { behind: false }, NOW), only(Action::Close(TabletId(1))));
        assert_eq!(next(None, LocalState::ToClose, NOW), only(Action::Close(TabletId(1))));
        assert_eq!(next(None, LocalState::Busy, NOW), Plan::default());
    }

    #[test]
    fn what_is_no_longer_desired_is_forgotten_once_it_was_long_reported() {
        assert_eq!(next(None, LocalState::Failed, LATER), only(Action::Forget(TabletId(1))));
        assert_eq!(next(None, LocalState::Closed, NOW), only(Action::Forget(TabletId(1))));
        assert_eq!(next(None, LocalState::Closed, LATER), Plan { actions: Vec::new(), next_retry: Some(LATER) });
    }

    #[test]
    fn a_tablet_at_its_epoch_is_only_kept_up_to_date() {
        assert_eq!(next(Some(5), LocalState::Open { behind: false }, NOW), Plan::default());
        assert_eq!(next(Some(5), LocalState::Open { behind: true }, NOW), only(Action::Update(TabletId(1))));
    }

    #[test]
    fn a_closed_tablet_is_opened_again_only_at_a_higher_epoch() {
        assert_eq!(next(Some(5), LocalState::Closed, NOW), Plan::default());
        assert_eq!(next(Some(6), LocalState::Closed, NOW), only(Action::Open(TabletId(1))));
        assert_eq!(next(Some(6), LocalState::Open { behind: false }, NOW), only(Action::Close(TabletId(1))));
        assert_eq!(next(Some(4), LocalState::Open { behind: true }, NOW), Plan::default(), "an overtaken order");
    }

    #[test]
    fn failures_wait_for_their_retry_unless_the_epoch_is_new() {
        let waits = Plan { actions: Vec::new(), next_retry: Some(LATER) };
        assert_eq!(next(Some(5), LocalState::Failed, LATER), waits);
        assert_eq!(next(Some(5), LocalState::Failed, NOW), only(Action::Open(TabletId(1))));
        assert_eq!(next(Some(6), LocalState::Failed, LATER), only(Action::Open(TabletId(1))));
        assert_eq!(next(Some(5), LocalState::ToClose, LATER), waits);
        assert_eq!(next(Some(5), LocalState::Open { behind: true }, LATER), waits);
    }
}
