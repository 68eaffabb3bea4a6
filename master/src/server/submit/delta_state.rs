//! The log format gate of delta state. While a master would ignore it, publishes lose it, and their tables are rebuilt at each change.

use crate::server::features::Feature;
use crate::server::node::Node;
use protocol::catalog::DeltaState;
use protocol::rpc::master::Command;

/// Removes the fields of a publish that would make the states of the masters differ.
pub(super) async fn gate(node: &Node, command: &mut Command) {
    let command = match command {
        Command::By { what, .. } => what.as_mut(),
        other => other,
    };
    let Command::Publish(publish) = command else { return };
    let record = &mut publish.record;
    let Some(delta) = &mut record.delta else { return };
    // Asking waits for unreachable members, which only a table with deltas is worth.
    if !Feature::DeltaState.is_known(node) && (delta.stamp == 0 || Feature::DeltaState.obstacle(node).await.is_some()) {
        (record.delta, record.is_state_only) = (None, false);
    } else if delta.times.is_some_and(|times| times.aged_at.is_some()) && Feature::AgedReads.obstacle(node).await.is_some() {
        // A tablet may have judged ages by its own clock. The table goes on as in release 0.3.0.
        *delta = DeltaState { times: None, ..delta.clone().invalidated() };
    }
}
