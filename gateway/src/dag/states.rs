//! Table states: combines a runner's report, which may be old or missing, with the catalog.

use super::graph::Graph;
use protocol::catalog::{Catalog, Definition};
use protocol::rpc::master::telemetry::DerivedSnapshot;
use serde::Serialize;
use std::collections::HashMap;
use utoipa::ToSchema;

/// The state of each derived table in the graph of an environment.
#[derive(Debug, Serialize, ToSchema)]
pub struct DagStatus {
    /// The `version` that `GET /v1/dag` has now.
    pub version: String,
    /// Milliseconds since a runner reported the states. Null if none has, so that only the catalog's knowledge is shown.
    pub age_ms: Option<u64>,
    /// Why the runner's report could not be read.
    pub error: Option<String>,
    /// The derived tables, ordered by name.
    pub tables: Vec<DagTableState>,
}

/// The state of one derived table.
#[derive(Debug, Serialize, ToSchema)]
pub struct DagTableState {
    /// The table's name, including its environment.
    pub table: String,
    /// A state of `GET /v1/derived`, or `unknown`.
    pub state: String,
    /// The lag, as in `GET /v1/derived`. Left out if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
}

/// The states of a graph's derived tables.
pub fn of_graph(graph: &Graph, catalog: &Catalog, report: common::Result<DerivedSnapshot>) -> DagStatus {
    let error = report.as_ref().err().map(|e| e.message.clone());
    let report = report.unwrap_or_default();
    let entries: HashMap<&str, _> = report.tables.iter().map(|entry| (entry.table.as_str(), entry)).collect();
    let mut tables = Vec::new();
    for definition in graph.nodes.iter().filter_map(|node| catalog.definition(&node.table)) {
        let entry = entries.get(definition.name.as_str());
        tables.push(DagTableState {
            table: definition.name.clone(),
            state: state(catalog, definition, entry.map(|entry| entry.state.as_str())).to_owned(),
            lag_ms: entry.and_then(|entry| entry.lag_ms),
        });
    }
    DagStatus { version: graph.version.clone(), age_ms: report.age_ms, error, tables }
}

/// The state of a table. The catalog decides whether it is paused, because a pause needs no runner.
pub fn state<'a>(catalog: &Catalog, definition: &Definition, reported: Option<&'a str>) -> &'a str {
    match reported {
        Some("broken") => "broken",
        _ if definition.paused => "paused",
        Some(state) if state != "paused" => state,
        _ if catalog.published(definition.table).is_some_and(|published| !published.under_way.is_empty()) => "running",
        _ => "unknown",
    }
}
