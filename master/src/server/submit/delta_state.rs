//! The log format gate of delta state. While a master would ignore it, publishes lose it, and their tables are rebuilt at each change.

use crate::server::node::Node;
use protocol::rpc::master::Command;

/// The first log format in which the refresh state has a delta state.
const DELTA_STATE_FORMAT: u32 = 6;

/// Removes the fields of a publish that would make the states of the masters differ.
pub(super) async fn gate(node: &Node, command: &mut Command) {
    let command = match command {
        Command::By { what, .. } => what.as_mut(),
        other => other,
    };
    let Command::Publish(publish) = command else { return };
    let record = &mut publish.record;
    if node.control.all_read(DELTA_STATE_FORMAT) || record.delta.is_none() {
        return;
    }
    // Asking waits for unreachable members, which only a table with deltas is worth.
    if record.delta.as_ref().is_some_and(|delta| delta.stamp != 0) {
        node.control.refresh_formats().await;
    }
    if !node.control.all_read(DELTA_STATE_FORMAT) {
        (record.delta, record.is_state_only) = (None, false);
    }
}
