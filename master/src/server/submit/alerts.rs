//! The leader's part of alerts: it closes those of tables that a command removes.
//!
//! The state machine drops the alerts of a removed table without a notice. The leader therefore settles them first.
//! [`Node::alert_gate`] keeps a new alert from coming in between.

use crate::entry::{Entry, Operation};
use crate::server::node::Node;
use crate::{offload, state};
use common::Result;
use common::envelope::AsJson;
use futures::future::try_join_all;
use protocol::rpc::master::Command;

/// Settles the alerts that `command` would drop.
pub(super) async fn settle_dropped(node: &Node, command: &Command) -> Result<()> {
    let applied = node.state();
    if applied.state.alerts.is_empty() {
        return Ok(());
    }
    let entry = Entry { at: node.clock.now(), what: Operation::Command(AsJson(command.clone())) };
    let dropped = offload::run(node.has_own_threads(), move || {
        let mut next = applied.state.clone();
        // A command that fails leaves the state as it is, and reports its error when it is applied.
        let _ = state::apply(&mut next, &entry);
        let dropped = applied.state.alerts.iter().filter(|(key, _)| !next.alerts.contains_key(*key));
        Ok(dropped.map(|(_, alert)| Command::Settle { table: alert.table, trouble: alert.trouble, since: alert.since }).collect::<Vec<_>>())
    });
    let settled: Vec<_> = dropped.await?.into_iter().map(|settle| node.propose(Operation::Command(AsJson(settle)))).collect();
    try_join_all(settled).await.map(drop)
}
