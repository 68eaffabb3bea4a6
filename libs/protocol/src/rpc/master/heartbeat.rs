//! Heartbeat messages. A tablet server sends a [`Report`], and the master leader sends [`Assignments`] with a lease.

use super::read_replicas::ReplicaOrders;
use super::telemetry::{Load, ServerTelemetry, TabletStorage};
use super::wal::{WalOrders, WalReport};
use crate::catalog::StageWorkerReport;
use crate::config::LogKind;
use crate::links::StoreReach;
use bytes::Bytes;
use common::delta_sync::{Changes, Keyed};
use common::identity::tenure::Claim;
use common::ids::{Epoch, Incarnation, ProcedureId, RunId, Seq, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// What a tablet server sends up its heartbeat stream: at its start, each 0.5 s, and when something changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The server.
    pub server: ServerId,
    /// Its life; a higher one ends all lower ones.
    pub incarnation: Incarnation,
    /// Where its RPC listens, `host:port`.
    pub address: String,
    /// Where a takeover finds its log. That is `object` for a replicated one.
    #[serde(default)]
    pub log: LogKind,
    /// Counts this incarnation's reports; echoed by [`Assignments::answers`], so a lease runs from the send time.
    pub sequence: u64,
    /// The version of the desired list that it has; 0: none.
    pub order_version: u64,
    /// The tablets it holds, at version `sequence`: what changed since the newest report that the leader has, all in a stream's first.
    pub tablets: Changes<TabletReport>,
    /// Requests that this life has made to the object store.
    #[serde(default)]
    pub requests: u64,
    /// Wall clock at sending; a server more than 10 s off the majority is the last choice for tablets.
    pub wall: Micros,
    /// It is about to end and wants its tablets to go on elsewhere.
    #[serde(default)]
    pub leaving: bool,
    /// Statistics for the console. Most reports have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub telemetry: Option<Box<ServerTelemetry>>,
    /// The server's RPC version. Masters of RPC version 2 judge a server by this and the next four fields.
    #[serde(default)]
    pub rpc_version: u32,
    /// Always set.
    #[serde(default)]
    pub keeps_history: bool,
    /// Always set. The leader refuses a server without it.
    #[serde(default)]
    pub holds_ages: bool,
    /// Always set.
    #[serde(default)]
    pub scrubs: bool,
    /// The newest SSTable format that the server reads.
    #[serde(default)]
    pub sstable_version: u16,
    /// The server's stage worker, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_worker: Option<StageWorkerReport>,
    /// Whether it can use the object store.
    #[serde(default)]
    pub store: StoreReach,
    /// Its zone and its WAL replicas.
    #[serde(default)]
    pub wal: WalReport,
    /// The claim that this incarnation wrote to the object store at its start. It proves that the store is the leader's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<Claim>,
}

/// One tablet as its server sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TabletReport {
    /// The tablet.
    pub tablet: TabletId,
    /// At which epoch.
    pub epoch: Epoch,
    /// What it does.
    pub state: TabletState,
    /// The newest seq that is readable and durable; a derived table's applied version.
    pub visible_seq: Seq,
    /// The oldest readable seq.
    pub floor: Seq,
    /// Bytes in SSTables and memtables.
    pub bytes: u64,
    /// Rows read and rows written a second, over the last seconds.
    #[serde(default)]
    pub load: Load,
    /// The answer to [`DesiredTablet::split`].
    #[serde(default)]
    pub split: Option<SplitPoint>,
    /// The answer to [`DesiredTablet::flush`]: the newest request that was carried out.
    #[serde(default)]
    pub flushed: Option<ProcedureId>,
    /// The tablet's LSM tree, while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<TabletStorage>,
    /// The answer to [`DesiredTablet::maintenance`]: the newest request that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintained: Option<Maintained>,
}

impl Keyed for TabletReport {
    type Key = TabletId;

    fn key(&self) -> TabletId {
        self.tablet
    }
}

/// Where a tablet is to be cut in two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SplitBy {
    /// So that both halves have about as many bytes.
    Size,
    /// So that both halves see about as much of the present load.
    Load,
}

/// Where a tablet can be cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPoint {
    /// The first key of the upper half; `None`: no key cuts it.
    pub at: Option<Bytes>,
}

/// What a tablet does at its server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum TabletState {
    /// Recovering.
    Opening,
    /// Serving.
    Open,
    /// Closed at its epoch; another server may have it.
    Closed,
    /// Could not be opened.
    Failed {
        /// Why.
        reason: String,
    },
}

/// What the leader sends down a heartbeat stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Assignments {
    /// The report this answers ([`Report::sequence`]); the lease runs from that report's send time.
    pub answers: u64,
    /// Lease length, ms.
    pub lease_ms: u64,
    /// Raft term and applied index; a server ignores an older pair.
    pub term: u64,
    /// See `term`.
    pub applied: u64,
    /// The newest report whose tablets the leader has ([`Report::sequence`]); absent: none, so all of them are to be said.
    pub heard: Option<u64>,
    /// The tablets this server should hold: what changed since the list that it last said to have. Its versions are the state's.
    pub desired: Changes<DesiredTablet>,
    /// The tables of those tablets; at the same version.
    pub tables: Changes<Arc<Table>>,
    /// This incarnation has been replaced or declared dead: end yourself.
    pub fenced: bool,
    /// Whether other servers could take this one's tablets, so that leaving waits for that.
    #[serde(default)]
    pub others: bool,
    /// The leader has yet to assign the tablets that were waiting when this incarnation started. For a server that is leaving: it
    /// still owns a tablet, or may still receive one.
    #[serde(default)]
    pub assigning: bool,
    /// The SSTable format to write. Only servers of RPC version 2 read it.
    #[serde(default)]
    pub sstable_version: u16,
    /// What the leader concludes from the reports of all processes.
    #[serde(default)]
    pub assessment: Assessment,
    /// Peers for its WAL, and replicas to seal.
    #[serde(default)]
    pub wal: WalOrders,
    /// The read replicas that it should hold. `None`: as in the stream's last message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_replicas: Option<ReplicaOrders>,
}

/// The part of [`Assignments`] about links and clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assessment {
    /// The time by the majority of clocks.
    pub time: Option<Micros>,
    /// Some server has trouble with the object store, so this one is to test its own writes.
    pub suspects_store: bool,
    /// What this server lacks although its peers have it. It is then not ready.
    pub unfit: Option<String>,
}

/// A tablet that a server should hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DesiredTablet {
    /// The tablet.
    pub tablet: TabletId,
    /// Its rows.
    pub range: KeyRange,
    /// At which epoch.
    pub epoch: Epoch,
    /// Its table, which is in [`Assignments::tables`].
    pub table: TableId,
    /// The oldest seq that some change reader still needs; `None`: nobody follows this table.
    pub pin: Option<Seq>,
    /// The earliest time at which a derived table or an index judges the ages of its cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_hold: Option<Micros>,
    /// The tablet opens with this fence: it refuses rows that have passed the erasure ledger of an earlier catalog version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ledger_fence: Option<u64>,
    /// Published runs that some tablet has not yet reported as applied, oldest first.
    pub runs: Vec<(RunId, Seq)>,
    /// Runs whose staged rows are to be dropped.
    pub aborted: Vec<RunId>,
    /// Logs in the object store that may hold what the tablet has not flushed, each with the number of its fence.
    #[serde(default)]
    pub fences: Vec<(ServerId, Incarnation, u64)>,
    /// The server is asked where to cut it.
    #[serde(default)]
    pub split: Option<SplitBy>,
    /// The server is asked to flush all that is visible, for a snapshot of this number or a lower one.
    #[serde(default)]
    pub flush: Option<ProcedureId>,
    /// The tablet must not open without a manifest of at least this epoch. `None`: it may be new.
    #[serde(default)]
    pub manifest_epoch: Option<Epoch>,
    /// The flush, compaction or scrub that an operator has requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<(ProcedureId, Maintenance)>,
    /// The writer epoch of a captured table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_epoch: Option<u64>,
}

/// Work on a tablet's LSM tree that an operator can request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Maintenance {
    /// Writes the memtables to SSTables.
    Flush,
    /// Flushes, and then runs a major compaction.
    Compact,
    /// Verifies the stored objects. It needs log format 6, and a server that [scrubs](Report::scrubs).
    Scrub,
}

/// The result of a [`Maintenance`] request on one tablet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintained {
    /// The request.
    pub procedure: ProcedureId,
    /// The reason, if it failed.
    pub error: Option<String>,
}

impl Keyed for DesiredTablet {
    type Key = TabletId;

    fn key(&self) -> TabletId {
        self.tablet
    }
}
