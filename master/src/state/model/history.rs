//! History forks: record that a table or the whole cluster was rewound, which invalidates earlier positions.

use crate::state::ClusterState;
use common::ids::TableId;
use common::time::Micros;
use protocol::catalog::{Record, RecordValue, feed_holds, history};

/// Begins a new history of one table, and releases its feed holds. The caller must know that all masters read log format 6.
pub(crate) fn fork_table(state: &mut ClusterState, table: TableId, at: Micros) {
    fork(state, history::table_key(table), &feed_holds::prefix_of(table), at);
}

/// Begins a new history of all tables, and releases all feed holds.
pub(crate) fn fork_cluster(state: &mut ClusterState, at: Micros) {
    fork(state, history::CLUSTER.to_owned(), feed_holds::PREFIX, at);
}

fn fork(state: &mut ClusterState, key: String, holds: &str, at: Micros) {
    crate::state::retain(&mut state.records, |key, _| !key.starts_with(holds));
    let version = state.version + 1;
    let value = RecordValue(format!(r#"{{"at":{},"version":{version}}}"#, at.0));
    state.records.insert(key.clone(), Record { key, value, version, written_at: at });
}
