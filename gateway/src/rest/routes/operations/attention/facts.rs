//! The snapshot of the cluster that the rules check.

use common::Result;
use common::ids::{Epoch, ServerId, TableId, TabletId};
use common::time::Micros;
use protocol::catalog::{Catalog, Definition};
use protocol::links::Fault;
use protocol::rpc::master::telemetry::{DamagedTablet, DerivedSnapshot, GatewayView, HotKeyView, TableSummary};
use protocol::rpc::master::{MasterNode, ProcedureView, ServerView};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// A master or tablet server is silent if the leader has not heard from it for this long. That is several heartbeats of either.
pub const SILENT_MS: u64 = 3_000;

/// The state of the cluster. A field is an error if its source did not answer.
pub struct Facts {
    /// The current time.
    pub now: Micros,
    /// The local catalog.
    pub catalog: Arc<Catalog>,
    /// The release of this process.
    pub version: &'static str,
    /// Whether this process is a gateway.
    pub is_gateway: bool,
    /// Whether this process runs derived tables.
    pub has_runner: bool,
    /// The master nodes.
    pub masters: Result<Vec<MasterNode>>,
    /// The tablet servers that are live, or that tablets need.
    pub servers: Result<Vec<ServerView>>,
    /// The tablet servers that died recently and hold nothing.
    pub dead_servers: Result<Vec<ServerView>>,
    /// Broken links and wrong clocks.
    pub faults: Result<Vec<Fault>>,
    /// The gateways.
    pub gateways: Result<Vec<GatewayView>>,
    /// Running and recently finished procedures, oldest first.
    pub procedures: Result<Vec<ProcedureView>>,
    /// The tables with the largest compaction debt.
    pub indebted_tables: Result<Vec<TableSummary>>,
    /// The hottest keys by rows, hottest first.
    pub hot_keys: Result<Vec<HotKeyView>>,
    /// The states of derived tables.
    pub derived: Result<DerivedSnapshot>,
    /// The tablets that stayed closed for a grace period, ordered by table and key.
    pub closed_tablets: Vec<ClosedTablet>,
}

/// A tablet that does not serve requests.
#[derive(Clone, Debug)]
pub struct ClosedTablet {
    /// The tablet.
    pub id: TabletId,
    /// Its table.
    pub table: TableId,
    /// Its ownership epoch. The first owner has epoch 1.
    pub epoch: Epoch,
    /// The state, as in [`TabletView::state`](protocol::rpc::master::TabletView::state).
    pub state: String,
    /// The error with which its owner has failed to open it.
    pub failure: Option<String>,
    /// Whether a procedure is operating on it.
    pub in_procedure: bool,
    /// The server whose volume holds its WAL, while it is unassigned.
    pub waits_for_server: Option<ServerId>,
}

/// Whether a master answers the leader.
pub fn is_responsive(node: &MasterNode) -> bool {
    node.leads || node.silent_ms.is_some_and(|silent| silent <= SILENT_MS)
}

impl Facts {
    /// The dead servers that hold nothing, except those that were drained first or that have a successor at their address.
    pub fn lost_servers(&self) -> Vec<&ServerView> {
        let is_listed = |dead: &ServerView| self.servers.iter().flatten().any(|s| s.id == dead.id || (s.live && s.address == dead.address));
        self.dead_servers.iter().flatten().filter(|dead| !dead.draining && !is_listed(dead)).collect()
    }

    /// The open tablets that have missing or corrupt objects.
    pub fn damaged_tablets(&self) -> impl Iterator<Item = &DamagedTablet> {
        self.servers.iter().flatten().filter(|server| server.live).flat_map(|server| &server.damaged)
    }

    /// The derived tables of production, each with its state. One that cannot be read is `unavailable` or `damaged`, however fresh.
    pub fn derived_states(&self) -> Vec<(&Definition, &str)> {
        let entries = self.derived.iter().flat_map(|snapshot| &snapshot.tables);
        let reported: HashMap<&str, &str> = entries.map(|entry| (entry.table.as_str(), entry.state.as_str())).collect();
        let is_stuck = |tablet: &&ClosedTablet| tablet.failure.is_some() || (tablet.state == "waiting" && !tablet.in_procedure);
        let unavailable: HashSet<TableId> = self.closed_tablets.iter().filter(is_stuck).map(|tablet| tablet.table).collect();
        let damaged: HashSet<TableId> = self.damaged_tablets().map(|tablet| tablet.table).collect();
        let mut states = Vec::new();
        for definition in self.catalog.definitions.values().filter(|definition| definition.environment().is_empty()) {
            // The reported state may be old, but the catalog knows whether a table is paused now.
            let state = match (reported.get(definition.name.as_str()).copied(), definition.paused) {
                _ if unavailable.contains(&definition.table) => "unavailable",
                _ if damaged.contains(&definition.table) => "damaged",
                (Some(state @ ("broken" | "running")), _) => state,
                (_, true) => "paused",
                (None | Some("paused"), false) => "unknown",
                (Some(state), false) => state,
            };
            states.push((&**definition, state));
        }
        states
    }
}
