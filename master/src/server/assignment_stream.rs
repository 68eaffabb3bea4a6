//! Assignment stream: turns successive cluster states into the heartbeat replies for one tablet server incarnation.
//!
//! The first reply lists all desired tablets and their tables. Later replies are deltas from the version that the server last
//! acknowledged.

use crate::policy::read_replicas::SentReplicas;
use crate::raft::Applied;
use crate::state::{self, ByTable, ClusterState};
use crate::timing::LEASE;
use common::delta_sync::{Changes, VersionedMap};
use common::ids::{Incarnation, ServerId, TableId, TabletId};
use common::schema::Table;
use protocol::rpc::master::{Assignments, DesiredTablet};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state of one heartbeat stream.
///
/// Updating the list of tablets costs O(changes). Its versions are those of the cluster state, so they keep growing across
/// leaders.
#[derive(Debug)]
pub(super) struct AssignmentStream {
    server: ServerId,
    incarnation: Incarnation,
    /// The newest report answered after leadership was confirmed.
    pub(super) answers: u64,
    /// The newest report whose tablets the leader has.
    pub(super) heard: Option<u64>,
    /// The state that the list follows.
    at: ClusterState,
    /// Of the same state.
    by_table: ByTable,
    list: VersionedMap<DesiredTablet>,
    tables: VersionedMap<Arc<Table>>,
    /// Tablets of the list by table.
    counts: BTreeMap<TableId, usize>,
    /// The version sent last, and the one the server has of this stream.
    sent: Option<u64>,
    has: Option<u64>,
    /// See [`Assignments::assigning`]. Once false it stays so, which bounds the walks over all tablets.
    assigning: bool,
    read_replicas: SentReplicas,
}

impl AssignmentStream {
    /// Nothing yet, to an incarnation of a server.
    pub(super) fn new(server: ServerId, incarnation: Incarnation, state: &ClusterState) -> Self {
        let mut stream = Self {
            server,
            incarnation,
            answers: 0,
            heard: None,
            at: state.clone(),
            by_table: ByTable::of(state),
            list: VersionedMap::new(state.version),
            tables: VersionedMap::new(state.version),
            counts: BTreeMap::new(),
            sent: None,
            has: None,
            assigning: true,
            read_replicas: SentReplicas::default(),
        };
        for desired in state::desired(state, server, incarnation) {
            *stream.counts.entry(desired.table).or_default() += 1;
            stream.list.set(desired);
        }
        let tables: Vec<_> = stream.counts.keys().filter_map(|id| state.tables.get(id)).cloned().collect();
        tables.into_iter().for_each(|table| _ = stream.tables.set(table));
        stream
    }

    pub(super) fn owner(&self) -> (ServerId, Incarnation) {
        (self.server, self.incarnation)
    }

    pub(super) fn is(&self, server: ServerId, incarnation: Incarnation) -> bool {
        (self.server, self.incarnation) == (server, incarnation)
    }

    /// Records the version that the server has. A version from before this stream started is ignored.
    pub(super) fn acknowledge(&mut self, version: u64) {
        if self.sent.is_some_and(|sent| version <= sent) && version >= self.list_began() {
            self.has = Some(version);
            self.list.acknowledge(version);
            self.tables.acknowledge(version);
        } else {
            self.has = None;
        }
    }

    fn list_began(&self) -> u64 {
        self.has.unwrap_or(0)
    }

    /// The next message for the server, as of `applied`. The caller sets `others` and `assessment`, which depend on the reports.
    pub(super) fn assignments(&mut self, applied: &Applied, term: u64) -> Assignments {
        self.follow(&applied.state);
        self.assigning = self.assigning && self.awaits_tablets(&applied.state);
        let fenced = self.is_fenced(applied);
        let version = self.list.version();
        self.sent = Some(version);
        let (desired, tables) =
            if fenced { (Changes::whole(version, Vec::new()), Changes::whole(version, Vec::new())) } else { self.changes() };
        Assignments {
            wal: Default::default(),
            read_replicas: self.read_replicas.take(&applied.state, self.server),
            answers: self.answers,
            lease_ms: if fenced { 0 } else { LEASE.as_millis() as u64 },
            term,
            applied: applied.index(),
            heard: self.heard,
            desired,
            tables,
            fenced,
            others: false,
            assigning: self.assigning,
            sstable_version: storage::format::SstableVersion::NEWEST.number(),
            assessment: Default::default(),
        }
    }

    fn changes(&self) -> (Changes<DesiredTablet>, Changes<Arc<Table>>) {
        (self.list.since(self.has), self.tables.since(self.has))
    }

    /// Whether the new state changes anything for this server.
    pub(super) fn has_updates(&mut self, applied: &Applied) -> bool {
        self.follow(&applied.state);
        let sent = self.sent.unwrap_or(0);
        self.is_fenced(applied)
            || self.list.has_changed_since(sent)
            || self.tables.has_changed_since(sent)
            || self.read_replicas.has_updates(&applied.state, self.server)
    }

    /// Brings the list to a state; one that is older than what it follows is passed over.
    fn follow(&mut self, state: &ClusterState) {
        if state.version <= self.at.version {
            return;
        }
        self.list.begin(state.version);
        self.tables.begin(state.version);
        let mut tables: BTreeSet<TableId> = BTreeSet::new();
        self.by_table.follow(state);
        for id in state::touched(&self.at, state, &self.by_table) {
            tables.extend(self.follow_tablet(state, id).into_iter().flatten());
        }
        tables.extend(state::differences(&self.at.tables, &state.tables).map(|(id, _)| *id).filter(|id| self.counts.contains_key(id)));
        for id in tables {
            self.follow_table(state, id);
        }
        self.at = state.clone();
    }

    /// The tables whose tablets in the list may be others than before.
    fn follow_tablet(&mut self, state: &ClusterState, id: TabletId) -> [Option<TableId>; 2] {
        let was = self.list.get(&id).map(|d| d.table);
        let is = state::desired_tablet(state, &self.by_table, id, (self.server, self.incarnation));
        let now = is.as_ref().map(|d| d.table);
        match is {
            Some(desired) => self.list.set(desired),
            None => self.list.remove(&id),
        };
        if was == now {
            return [None, None];
        }
        if let Some(count) = was.and_then(|table| self.counts.get_mut(&table)) {
            *count = count.saturating_sub(1);
        }
        now.into_iter().for_each(|table| *self.counts.entry(table).or_default() += 1);
        [was, now]
    }

    fn follow_table(&mut self, state: &ClusterState, id: TableId) {
        let needed = self.counts.get(&id).is_some_and(|count| *count > 0);
        match state.tables.get(&id).filter(|_| needed) {
            Some(table) => _ = self.tables.set(table.clone()),
            None => {
                self.counts.remove(&id);
                self.tables.remove(&id);
            }
        }
    }

    /// Whether this incarnation is not yet committed, or could take a tablet that has no owner.
    fn awaits_tablets(&self, state: &ClusterState) -> bool {
        let Some(server) = state.servers.get(&self.server).filter(|s| s.incarnation == self.incarnation) else { return true };
        let waits = |t: &state::Tablet| t.owner.is_none() && t.procedure.is_none() && state.may_take(t, self.server, self.incarnation);
        state.tablets.values().any(|t| waits(t) && (!server.draining || t.waits_for_server() == Some(self.server)))
    }

    /// Whether this incarnation was replaced or declared dead.
    fn is_fenced(&self, applied: &Applied) -> bool {
        let server = applied.state.servers.get(&self.server);
        server.is_some_and(|s| s.incarnation > self.incarnation || s.incarnation == self.incarnation && !s.live)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Assignment, Change, Entry, Operation};
    use common::delta_sync::Replica;
    use common::envelope::AsJson;
    use common::schema::TableSpec;
    use common::time::Micros;
    use proptest::prelude::*;
    use protocol::config::LogKind;
    use protocol::rpc::master::Command;

    const SERVER: ServerId = ServerId(1);
    const INCARNATION: Incarnation = Incarnation(1);

    /// What happens to the cluster, to messages, or to the two ends of a stream.
    #[derive(Clone, Debug)]
    enum Event {
        Create(u8),
        Drop(u8),
        /// The tablet goes to server 1 or 2.
        Assign(u64, u64),
        Open(u64),
        /// Orders are sent and lost, or come.
        Send(bool),
        /// A report is sent and lost, or comes.
        Report(bool),
        /// Also what a new leader does: it knows the state, and nothing of what the server has.
        NewStream,
        /// The server's process begins anew, with another leader.
        Restart,
    }

    fn events() -> impl Strategy<Value = Event> {
        prop_oneof![
            2 => (0..3u8).prop_map(Event::Create),
            1 => (0..3u8).prop_map(Event::Drop),
            5 => (1..10u64, 1..3u64).prop_map(|(tablet, server)| Event::Assign(tablet, server)),
            2 => (1..10u64).prop_map(Event::Open),
            4 => any::<bool>().prop_map(Event::Send),
            4 => any::<bool>().prop_map(Event::Report),
            1 => Just(Event::NewStream),
            1 => Just(Event::Restart),
        ]
    }

    fn change(state: &mut ClusterState, what: Operation) {
        // A command that is refused changes nothing, which is as good a history.
        let _ = state::apply(state, &Entry { at: Micros(1), what });
    }

    fn command(state: &mut ClusterState, command: Command) {
        change(state, Operation::Command(AsJson(command)));
    }

    /// Two servers that live.
    fn cluster() -> Applied {
        let mut applied = Applied::default();
        for server in [SERVER, ServerId(2)] {
            command(&mut applied.state, Command::RegisterServer);
            let address = "host:1".into();
            let started = Change::ServerStarted { server, incarnation: INCARNATION, address, log: LogKind::Object };
            change(&mut applied.state, Operation::Change(started));
        }
        applied
    }

    fn assign(state: &mut ClusterState, tablet: TabletId, server: ServerId) {
        let Some(epoch) = state.tablets.get(&tablet).map(|t| t.epoch) else { return };
        // As if its log was ended: it is handed to and fro freely.
        if let Some(t) = state.tablets.get_mut(&tablet) {
            (t.logs, t.owner, t.open) = (Vec::new(), None, false);
        }
        let assignment = Assignment { tablet, epoch: epoch.next(), server, incarnation: INCARNATION };
        change(state, Operation::Change(Change::Assign(vec![assignment])));
    }

    fn happen(state: &mut ClusterState, event: &Event) {
        let name = |n: u8| format!("raw.t{n}");
        match *event {
            Event::Create(n) => {
                let split_at = vec![vec!["g".into()], vec!["q".into()]];
                command(state, Command::CreateTable { spec: TableSpec { split_at, ..TableSpec::named(name(n)) } });
            }
            Event::Drop(n) => command(state, Command::DropTable { name: name(n) }),
            Event::Assign(tablet, server) => assign(state, TabletId(tablet), ServerId(server)),
            Event::Open(tablet) => {
                let tablet = TabletId(tablet);
                let Some(epoch) = state.tablets.get(&tablet).map(|t| t.epoch) else { return };
                change(state, Operation::Change(Change::TabletsOpened(vec![(tablet, epoch)])));
            }
            Event::Send(_) | Event::Report(_) | Event::NewStream | Event::Restart => {}
        }
    }

    /// The server's side.
    #[derive(Default)]
    struct Follower {
        list: Replica<DesiredTablet>,
        tables: Replica<Arc<Table>>,
    }

    impl Follower {
        fn take(&mut self, assignments: Assignments) {
            if self.list.fits(&assignments.desired) && self.tables.fits(&assignments.tables) {
                self.list.take(assignments.desired).unwrap();
                self.tables.take(assignments.tables).unwrap();
            }
        }

        fn version(&self) -> u64 {
            self.list.version().unwrap_or(0)
        }
    }

    proptest! {
        /// Whatever is lost and whoever begins anew: a list of a version is what the state of that version wants, with all its
        /// tables, and one report and its answer bring the newest.
        #[test]
        fn a_server_has_its_version_of_the_list_and_catches_up(events in proptest::collection::vec(events(), 1..100)) {
            let mut applied = cluster();
            let mut stream = AssignmentStream::new(SERVER, INCARNATION, &applied.state);
            let mut follower = Follower::default();
            let mut history = BTreeMap::new();
            for event in events {
                happen(&mut applied.state, &event);
                history.insert(applied.state.version, state::desired(&applied.state, SERVER, INCARNATION));
                match event {
                    Event::Send(comes) => {
                        let assignments = stream.assignments(&applied, 1);
                        prop_assert!(!stream.has_updates(&applied));
                        if comes {
                            follower.take(assignments);
                        }
                    }
                    Event::Report(true) => stream.acknowledge(follower.version()),
                    Event::NewStream => stream = AssignmentStream::new(SERVER, INCARNATION, &applied.state),
                    Event::Restart => {
                        (stream, follower) = (AssignmentStream::new(SERVER, INCARNATION, &applied.state), Follower::default());
                    }
                    _ => {}
                }
                if let Some(version) = follower.list.version() {
                    prop_assert_eq!(&follower.list.iter().cloned().collect::<Vec<_>>(), &history[&version]);
                    prop_assert!(follower.list.iter().all(|d| follower.tables.get(&d.table).is_some()));
                }
            }
            stream.acknowledge(follower.version());
            follower.take(stream.assignments(&applied, 1));
            let wanted = state::desired(&applied.state, SERVER, INCARNATION);
            prop_assert_eq!(follower.list.iter().cloned().collect::<Vec<_>>(), wanted);
            let tables: Vec<_> = follower.tables.iter().map(|t| t.id).collect();
            let needed: BTreeSet<_> = follower.list.iter().map(|d| d.table).collect();
            prop_assert_eq!(tables, needed.into_iter().collect::<Vec<_>>());
        }
    }

    #[test]
    fn what_a_server_has_is_not_sent_again() {
        let mut applied = cluster();
        happen(&mut applied.state, &Event::Create(1));
        (1..=3).for_each(|id| happen(&mut applied.state, &Event::Assign(id, 1)));
        let mut stream = AssignmentStream::new(SERVER, INCARNATION, &applied.state);
        let mut follower = Follower::default();
        let first = stream.assignments(&applied, 1);
        assert_eq!((first.desired.base, first.desired.part.put.len(), first.tables.part.put.len()), (None, 3, 1));
        follower.take(first);
        stream.acknowledge(follower.version());
        happen(&mut applied.state, &Event::Open(1));
        let opened = stream.assignments(&applied, 1);
        assert_eq!(opened.desired.part.put.len(), 1, "only the opened tablet has a new manifest epoch");
        follower.take(opened);
        stream.acknowledge(follower.version());
        assert!(!stream.has_updates(&applied));
        happen(&mut applied.state, &Event::Assign(2, 2));
        assert!(stream.has_updates(&applied));
        let assignments = stream.assignments(&applied, 1);
        assert_eq!((assignments.desired.part.put.len(), &assignments.desired.part.gone), (0, &vec![TabletId(2)]));
        assert!(assignments.tables.part.is_empty());
        // It is lost; the next orders name it again, and nothing else.
        assert_eq!(stream.assignments(&applied, 1).desired.part.gone, [TabletId(2)]);
        follower.take(stream.assignments(&applied, 1));
        stream.acknowledge(follower.version());
        assert!(stream.assignments(&applied, 1).desired.part.is_empty());
    }
}
