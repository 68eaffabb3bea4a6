//! Upstream closure: restricts the cluster state to one derived table and its transitive inputs, for a watcher of only that
//! table.

use super::ClusterState;
use common::ids::TableId;
use protocol::catalog::COMMITS_TABLE;
use protocol::catalog::cuts::{Cuts, OPEN, Track};
use protocol::catalog::table_state;
use protocol::environment;
use std::collections::BTreeSet;

impl ClusterState {
    /// The key prefix of the records in which runners keep the results of data tests.
    pub(crate) const TEST_RESULTS_PREFIX: &str = "tests/";
}

/// The part of the state that is needed to schedule and run one derived table: the table, the tables that its tests
/// reference, their transitive inputs, and the indexes of all these. It has no tables if no definition has this name.
#[must_use]
pub fn upstream_state(state: &ClusterState, name: &str) -> ClusterState {
    let mut wanted: BTreeSet<TableId> = BTreeSet::new();
    let mut next: Vec<TableId> = state.definitions.get(name).map(|d| d.table).into_iter().collect();
    next.extend(referenced(state, name));
    while let Some(id) = next.pop() {
        if wanted.insert(id) {
            next.extend(state.derived.get(&id).into_iter().flat_map(|d| &d.inputs).map(|f| f.input));
        }
    }
    let indexes = state.tables.values().filter(|table| table.index.as_ref().is_some_and(|of| wanted.contains(&of.base)));
    let indexes: Vec<TableId> = indexes.map(|table| table.id).collect();
    wanted.extend(indexes);
    if let Some(commits) = state.table_named(COMMITS_TABLE) {
        // The cuts that an updater proposes must have whole commits, also for the views that it does not run.
        let connected = state.cuts.connected(wanted.clone()).into_iter().filter(|id| !state.derived.contains_key(id));
        wanted.extend(connected.chain([commits.id]));
    }
    let is_wanted = |id: &TableId| wanted.contains(id);
    let keys = wanted.iter().filter_map(|id| state.captured_keys(*id)).flatten().chain(wanted.iter().map(|id| table_state::key(*id)));
    let keys = keys.chain(wanted.iter().map(|id| table_state::request_key(*id)));
    let keys = keys.chain(wanted.iter().map(|id| format!("{}{}", ClusterState::TEST_RESULTS_PREFIX, id.0)));
    ClusterState {
        version: state.version,
        tables: wanted.iter().filter_map(|id| Some((*id, state.tables.get(id)?.clone()))).collect(),
        tablets: state.tablets.iter().filter(|(_, t)| is_wanted(&t.table)).map(|(id, t)| (*id, t.clone())).collect(),
        servers: state.servers.clone(),
        definitions: state.definitions.iter().filter(|(_, d)| is_wanted(&d.table)).map(|(name, d)| (name.clone(), d.clone())).collect(),
        definitions_version: state.definitions_version,
        derived: wanted.iter().filter_map(|id| Some((*id, state.derived.get(id)?.clone()))).collect(),
        claims: state.claims.iter().filter(|(_, c)| is_wanted(&c.table)).map(|(id, c)| (*id, c.clone())).collect(),
        watermarks: state.watermarks.iter().filter(|(id, _)| is_wanted(id)).map(|(id, at)| (*id, *at)).collect(),
        ingesting: state.ingesting.iter().filter(|id| is_wanted(id)).copied().collect(),
        records: keys.filter_map(|key| state.records.get(&key).map(|record| (key, record.clone()))).collect(),
        cuts: upstream_cuts(&state.cuts, &wanted),
        ..ClusterState::default()
    }
}

fn upstream_cuts(cuts: &Cuts, tables: &BTreeSet<TableId>) -> Cuts {
    let nodes = tables.iter().filter_map(|id| cuts.nodes.get(id));
    let tracks: BTreeSet<Track> = nodes.clone().flat_map(|node| node.tracks()).chain(tables.iter().copied().map(Track::Rows)).collect();
    let spans = tracks.into_iter().flat_map(|track| cuts.history(track, OPEN)).map(|span| ((span.track, span.from), span.clone()));
    Cuts { list: cuts.list.clone(), nodes: nodes.map(|node| (node.table, node.clone())).collect(), spans: spans.collect() }
}

/// The tables that the `references` tests of a definition name. They are no inputs, so only its document has them.
fn referenced(state: &ClusterState, name: &str) -> Vec<TableId> {
    let document = state.definitions.get(name).map(|d| d.document.as_str()).filter(|document| document.contains("\"references\""));
    let document: serde_json::Value = document.and_then(|document| serde_json::from_str(document).ok()).unwrap_or_default();
    let table = |test: &serde_json::Value| {
        let table = test["references"]["to"].as_str()?.split('.').take(2).collect::<Vec<_>>().join(".");
        let own = state.table_named(&environment::name_in(environment::of(name), &table));
        Some(own.or_else(|| state.table_named(&table))?.id)
    };
    document["tests"].as_array().into_iter().flatten().filter_map(table).collect()
}
