//! The master's replies to commands.

use super::telemetry::TelemetryReply;
use super::{PodReport, ProcedureView, Schedule, ServerView, SnapshotView, TableReport, TabletView};
use crate::catalog::Catalog;
use common::ids::{ClaimId, ProcedureId, RunId, Seq, ServerId};
use common::objects::SstableName;
use common::schema::Table;
use serde::{Deserialize, Serialize};

/// What `Submit` answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "snake_case")]
pub enum Reply {
    /// Done; the catalog has at least this version when it is visible.
    Done {
        /// Catalog version.
        catalog: u64,
    },
    /// The table.
    Table {
        /// As created.
        table: Box<Table>,
        /// Catalog version.
        catalog: u64,
    },
    /// The claim was given.
    Claimed {
        /// Its number, which the publish names.
        claim: ClaimId,
        /// The run.
        run: RunId,
        /// The version that the run's difference is taken against.
        base: Seq,
    },
    /// The run was published.
    Published {
        /// The table's version from now on.
        version: Seq,
        /// Catalog version.
        catalog: u64,
    },
    /// The id of a new tablet server.
    Registered {
        /// Never given before.
        server: ServerId,
    },
    /// The catalog.
    Catalog(Box<Catalog>),
    /// The number of a new master node.
    NewMaster {
        /// Never given before.
        node: u64,
    },
    /// A procedure has begun.
    Begun {
        /// Its number.
        procedure: ProcedureId,
    },
    /// All servers that are live or hold something.
    Servers {
        /// By id.
        servers: Vec<ServerView>,
    },
    /// A page of tablets.
    Tablets {
        /// By table, then key.
        tablets: Vec<TabletView>,
        /// Whether there are more behind them.
        #[serde(default)]
        more: bool,
    },
    /// Procedures.
    Procedures {
        /// By number: those under way and the newest that have ended.
        procedures: Vec<ProcedureView>,
    },
    /// Snapshots.
    Snapshots {
        /// By table, then the time that they show.
        snapshots: Vec<SnapshotView>,
        /// Of which tables they are taken again and again.
        schedules: Vec<(String, Schedule)>,
    },
    /// SSTables that may be deleted.
    Deletable {
        /// Those asked for that nobody holds.
        objects: Vec<SstableName>,
    },
    /// The group's nodes in the order of their numbers.
    Masters {
        /// All of them.
        nodes: Vec<MasterNode>,
    },
    /// The soft state of the tables that a runner asked for.
    Reports {
        /// The recent reports of their runners.
        reports: Vec<TableReport>,
        /// Their pods, or `None` if no controller has reported recently.
        pods: Option<Vec<PodReport>>,
        /// The gateway that runs each busy table, if there are several.
        #[serde(default)]
        owners: std::collections::BTreeMap<String, String>,
    },
    /// The reply to a telemetry request.
    Telemetry(TelemetryReply),
    /// What holds data outside the catalog's tables and the named snapshots.
    Leftovers {
        /// Running clones, backups and restores, and the snapshots and unpinned tablets that await deletion.
        pending: u64,
        /// The tablet servers that are not running.
        stopped_servers: Vec<ServerId>,
    },
    /// The tablets that wait for a dead server.
    LostWrites {
        /// By id.
        tablets: Vec<super::LostWrites>,
    },
}

/// A master node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterNode {
    /// Its number.
    pub node: u64,
    /// Where the others reach it, `host:port`.
    pub address: String,
    /// Whether it votes; else it is still catching up.
    pub votes: bool,
    /// Whether it leads.
    pub leads: bool,
    /// The newest entry that it is known to have; 0: unknown.
    pub matched: u64,
    /// The leader's Raft term.
    #[serde(default)]
    pub term: u64,
    /// The number of log entries by which it is behind the leader.
    #[serde(default)]
    pub lag: u64,
    /// Milliseconds since the leader last had an answer from it. `None` if it has had none.
    #[serde(default)]
    pub silent_ms: Option<u64>,
    /// Its last reported resource usage.
    #[serde(default)]
    pub resources: Option<common::metrics::resources::Resources>,
}
