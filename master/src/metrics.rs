//! Prometheus metrics of a master: its Raft state and, on the leader, a summary of the cluster.
//!
//! A scrape reads two watch channels and the size of the telemetry. It never waits for the leader's soft state, and does not keep the
//! data folder open.

use crate::raft::{Applied, NodeId};
use crate::state::{ClusterState, Step, Tablet};
use crate::telemetry::Telemetry;
use common::ids::ServerId;
use common::metrics::{Collector, Counter, Samples, collect, counter};
use common::schema::TableKind;
use common::time::{Micros, SharedClock};
use openraft::{BasicNode, RaftMetrics};
use protocol::catalog::backups::Backups;
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use tokio::sync::watch;

type RaftState = RaftMetrics<NodeId, BasicNode>;

/// A leader that no quorum has acknowledged for this many milliseconds is no longer reported as the leader.
const MAX_QUORUM_SILENCE_MS: u64 = 5_000;

pub(crate) static BACKUP_COPIED_BYTES: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_backup_copied_bytes", "Bytes of SSTables that finished cluster backups have copied"));

/// Exports the metrics of one master until the result is dropped.
pub(crate) fn export(raft: watch::Receiver<RaftState>, applied: watch::Receiver<Arc<Applied>>, clock: SharedClock) -> Collector {
    LazyLock::force(&BACKUP_COPIED_BYTES);
    collect(move |samples| {
        let raft = raft.borrow().clone();
        export_raft(&raft, samples);
        if leader(&raft) == Some(raft.id) {
            let lag = replication_lag(&raft) as f64;
            samples.gauge("stele_raft_replication_lag_entries", "Raft log entries that the slowest voter lacks", &[], lag);
            let applied = applied.borrow().clone();
            ClusterSummary::of(&applied.state).export(samples);
            export_backups(&applied.state.backups(), clock.now(), samples);
        }
    })
}

/// Exports the size of a master's telemetry until the result is dropped.
pub(crate) fn export_telemetry(telemetry: Arc<Telemetry>) -> Collector {
    collect(move |samples| samples.gauge("stele_telemetry_bytes", "Memory of the console's telemetry", &[], telemetry.bytes() as f64))
}

/// Exports the free space of a master's data folder until the result is dropped.
pub(crate) fn export_disk(data_dir: std::path::PathBuf) -> Collector {
    collect(move |samples| {
        if let Some(disk) = common::metrics::resources::DiskSpace::of(&data_dir) {
            disk.export("master", samples);
        }
    })
}

fn export_backups(backups: &Backups, now: Micros, samples: &mut Samples) {
    let damaged = backups.finished.iter().filter(|backup| backup.damage.is_some()).count() as u64;
    let behind = backups.repositories.iter().filter(|repository| repository.ledger_error.is_some()).count() as u64;
    let interval = backups.schedule.as_ref().map(|(schedule, _)| schedule.every);
    for (name, help, value) in [
        (
            "stele_backup_age_seconds",
            "Age of the last good cluster backup, or of a schedule without one",
            backups.age(now).map(|age| age.as_secs()),
        ),
        ("stele_backup_restorable_age_seconds", "Age of the newest time to which the cluster can be restored", backups.restorable_age(now)),
        ("stele_backup_continuous", "1 if continuous backup is on", Some(u64::from(backups.is_continuous()))),
        ("stele_backup_interval_seconds", "The interval of the backup schedule", interval),
        ("stele_backup_failing", "1 if the last cluster backup has failed", Some(u64::from(backups.failure.is_some()))),
        ("stele_backup_damaged", "Cluster backups in which a verification found damage", Some(damaged)),
        ("stele_backup_ledger_behind", "Backup repositories that may lack erasures or token changes", Some(behind)),
    ] {
        if let Some(value) = value {
            samples.gauge(name, help, &[], value as f64);
        }
    }
}

fn export_raft(raft: &RaftState, samples: &mut Samples) {
    let leader = leader(raft);
    for (name, help, value) in [
        ("stele_raft_leader", "1 if this master is the leader", u64::from(leader == Some(raft.id))),
        ("stele_raft_has_leader", "1 if this master knows a leader", u64::from(leader.is_some())),
        ("stele_raft_term", "The current Raft term", raft.current_term),
        ("stele_raft_voters", "Voting members of the Raft group", raft.membership_config.voter_ids().count() as u64),
        ("stele_raft_last_log_index", "Index of the last entry in the Raft log", raft.last_log_index.unwrap_or(0)),
        ("stele_raft_applied_index", "Index of the last applied Raft entry", raft.last_applied.map_or(0, |log| log.index)),
    ] {
        samples.gauge(name, help, &[], value as f64);
    }
}

/// The leader that this node knows. The node itself counts only while a quorum answers it.
fn leader(raft: &RaftState) -> Option<NodeId> {
    let has_quorum = raft.millis_since_quorum_ack.is_some_and(|silence| silence <= MAX_QUORUM_SILENCE_MS);
    raft.current_leader.filter(|leader| raft.running_state.is_ok() && (*leader != raft.id || has_quorum))
}

fn replication_lag(raft: &RaftState) -> u64 {
    let matched = |voter: NodeId| raft.replication.as_ref().and_then(|all| *all.get(&voter)?).map_or(0, |log| log.index);
    let slowest = raft.membership_config.voter_ids().filter(|voter| *voter != raft.id).map(matched).min();
    slowest.map_or(0, |index| raft.last_log_index.unwrap_or(0).saturating_sub(index))
}

/// Counts of the committed cluster state.
#[derive(Debug)]
struct ClusterSummary {
    live_servers: usize,
    draining_servers: usize,
    /// Servers that are not live and whose WAL an unavailable tablet still needs.
    dead_servers: usize,
    open_tablets: usize,
    unavailable_tablets: usize,
    tables: usize,
    procedures: usize,
}

impl ClusterSummary {
    fn of(state: &ClusterState) -> Self {
        let live = state.tablets.values().filter(|tablet| state.tables.get(&tablet.table).is_none_or(|table| table.is_listed()));
        let (open, unavailable): (Vec<&Tablet>, Vec<&Tablet>) = live.partition(|tablet| is_open(state, tablet));
        let needed: BTreeSet<ServerId> = unavailable.iter().flat_map(|tablet| &tablet.logs).map(|wal| wal.server).collect();
        Self {
            live_servers: state.servers.values().filter(|server| server.live && !server.draining).count(),
            draining_servers: state.servers.values().filter(|server| server.live && server.draining).count(),
            dead_servers: needed.iter().filter_map(|id| state.servers.get(id)).filter(|server| !server.live).count(),
            open_tablets: open.len(),
            unavailable_tablets: unavailable.len(),
            tables: state.tables.values().filter(|table| table.kind != TableKind::System && table.is_listed()).count(),
            procedures: state.procedures.len() + state.maintenance.len() + state.copies.values().filter(|copy| copy.is_under_way()).count(),
        }
    }

    fn export(&self, samples: &mut Samples) {
        for (state, count) in [("live", self.live_servers), ("draining", self.draining_servers), ("dead", self.dead_servers)] {
            samples.gauge("stele_cluster_servers", "Tablet servers", &[("state", state)], count as f64);
        }
        for (state, count) in [("open", self.open_tablets), ("unavailable", self.unavailable_tablets)] {
            samples.gauge("stele_cluster_tablets", "Tablets", &[("state", state)], count as f64);
        }
        samples.gauge("stele_cluster_tables", "Raw and derived tables", &[], self.tables as f64);
        samples.gauge("stele_cluster_procedures_running", "Procedures in progress", &[], self.procedures as f64);
    }
}

/// Whether a tablet is open and no procedure is closing it.
fn is_open(state: &ClusterState, tablet: &Tablet) -> bool {
    let procedure = tablet.procedure.and_then(|id| state.procedures.get(&id));
    tablet.open && procedure.is_none_or(|procedure| procedure.step == Step::Choosing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Server, WalRef};
    use common::ids::{Incarnation, TableId, TabletId};
    use common::key::KeyRange;
    use openraft::{CommittedLeaderId, LogId, Membership, StoredMembership};
    use protocol::config::LogKind;
    use std::collections::BTreeMap;

    /// Node 1 leads voters 1 to 3 and learner 4.
    fn leading(matched: [Option<u64>; 4]) -> RaftState {
        let nodes: BTreeMap<NodeId, BasicNode> = (1..=4).map(|id| (id, BasicNode::default())).collect();
        let membership = Membership::new(vec![BTreeSet::from([1, 2, 3])], nodes);
        let log = |index: u64| LogId::new(CommittedLeaderId::new(1, 1_u64), index);
        let mut raft = RaftState::new_initial(1);
        (raft.current_leader, raft.millis_since_quorum_ack, raft.last_log_index) = (Some(1), Some(0), Some(100));
        raft.membership_config = Arc::new(StoredMembership::new(None, membership));
        raft.replication = Some((1_u64..).zip(matched.map(|index| index.map(log))).collect());
        raft
    }

    #[test]
    fn replication_lag_is_that_of_the_slowest_voter() {
        assert_eq!(replication_lag(&leading([Some(100), Some(100), Some(93), Some(1)])), 7);
        assert_eq!(replication_lag(&leading([Some(100), Some(100), None, None])), 100);
        assert_eq!(replication_lag(&RaftState::new_initial(1)), 0);
    }

    #[test]
    fn a_leader_without_a_quorum_is_not_reported() {
        let mut raft = leading([None; 4]);
        assert_eq!(leader(&raft), Some(1));
        raft.millis_since_quorum_ack = Some(MAX_QUORUM_SILENCE_MS + 1);
        assert_eq!(leader(&raft), None);
        (raft.current_leader, raft.millis_since_quorum_ack) = (Some(2), None);
        assert_eq!(leader(&raft), Some(2));
    }

    #[test]
    fn a_stopped_server_counts_as_dead_only_while_a_tablet_waits_for_it() {
        let (mut state, incarnation, log) = (ClusterState::default(), Incarnation(1), LogKind::Disk);
        for (id, live, draining) in [(1, true, false), (2, true, true), (3, false, false), (4, false, true)] {
            state.servers.insert(ServerId(id), Server { incarnation, live, address: String::new(), log, draining });
        }
        for (id, server, open) in [(1, 1, true), (2, 2, false), (3, 3, false), (4, 3, false)] {
            let logs = vec![WalRef { server: ServerId(server), incarnation, log }];
            state.tablets.insert(TabletId(id), Tablet { open, logs, ..Tablet::new(TableId(1), KeyRange::ALL) });
        }
        let summary = ClusterSummary::of(&state);
        assert_eq!((summary.live_servers, summary.draining_servers, summary.dead_servers), (1, 1, 1));
        assert_eq!((summary.open_tablets, summary.unavailable_tablets), (1, 3));
    }
}
