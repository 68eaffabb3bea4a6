//! WAL garbage collection: deletes the object store WALs of servers that have stopped.
//!
//! A server deletes its earlier WALs when it restarts. A server that is replaced by one with an empty data folder never does.

use crate::server::node::Node;
use crate::state::ClusterState;
use common::time::Timing;
use std::collections::BTreeSet;
use std::sync::Arc;
use storage::format::LogName;

/// Never returns.
pub(in crate::server) async fn run(node: Arc<Node>) {
    let mut candidates = Candidates::default();
    loop {
        // A WAL must be unneeded in two rounds in a row, so the request ids in it have expired.
        tokio::time::sleep(Timing::current().request_ttl).await;
        let due = candidates.next_round(&node.state().state);
        if due.is_empty() || node.leads_in().is_none() {
            continue;
        }
        match storage::remove_dead_wals(&node.store, &due).await {
            Ok(deleted) => candidates.deleted.extend(deleted),
            Err(e) => tracing::warn!(error = %e, "cannot delete the WALs of stopped tablet servers; will retry"),
        }
    }
}

/// The last incarnations of the dead servers that no tablet needs.
#[derive(Default)]
struct Candidates {
    /// Those of the previous round.
    previous: BTreeSet<LogName>,
    /// Those whose WALs this process has deleted.
    deleted: BTreeSet<LogName>,
}

impl Candidates {
    /// The candidates that are due in this round.
    fn next_round(&mut self, state: &ClusterState) -> Vec<LogName> {
        let last = |server| state.servers.get(&server).map(|s| LogName { server, incarnation: s.incarnation });
        let current: BTreeSet<LogName> = state.unneeded_servers().into_iter().filter_map(last).collect();
        self.deleted.retain(|log| current.contains(log));
        let due = current.intersection(&self.previous).filter(|log| !self.deleted.contains(*log)).copied().collect();
        self.previous = current;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Change, Entry, Operation};
    use common::envelope::AsJson;
    use common::ids::{Incarnation, ServerId};
    use common::time::Micros;
    use protocol::config::LogKind;
    use protocol::rpc::master::Command;

    fn apply(state: &mut ClusterState, what: Operation) {
        crate::state::apply(state, &Entry { at: Micros(1), what }).unwrap();
    }

    #[test]
    fn a_wal_is_due_one_round_after_its_server_has_died_and_until_it_is_deleted() {
        let (mut state, mut candidates) = (ClusterState::default(), Candidates::default());
        let (server, incarnation) = (ServerId(1), Incarnation(1));
        apply(&mut state, Operation::Command(AsJson(Command::RegisterServer)));
        apply(&mut state, Operation::Change(Change::ServerStarted { server, incarnation, address: "a:1".into(), log: LogKind::Object }));
        for _ in 0..2 {
            assert!(candidates.next_round(&state).is_empty(), "the server is live");
        }
        apply(&mut state, Operation::Change(Change::ServerDead { server, incarnation }));
        assert!(candidates.next_round(&state).is_empty());
        let log = LogName { server, incarnation };
        for _ in 0..2 {
            assert_eq!(candidates.next_round(&state), [log]);
        }
        candidates.deleted.insert(log);
        assert!(candidates.next_round(&state).is_empty());
    }
}
