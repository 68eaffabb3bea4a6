//! What goes through Raft: clients' commands and the leader's own changes, each stamped with the leader's time.

mod backups;

pub use backups::{BackupStep, ClusterOperation, Holds};

use bytes::Bytes;
use common::Error;
use common::envelope::AsJson;
use common::ids::{ClaimId, Epoch, Incarnation, ProcedureId, RunId, Seq, ServerId, TableId, TabletId};
use common::schema::TableSpec;
use common::time::Micros;
use protocol::config::LogKind;
use protocol::rpc::master::{Command, Procedure, Reply, SnapshotPartView};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Why a tablet is split that sees too much load.
pub const WHY_LOAD: &str = "load";

/// One entry of the Raft log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The leader's wall clock when it proposed the entry: the only time that the state machine knows.
    pub at: Micros,
    /// What to do.
    pub what: Operation,
}

/// The operation in an entry: a client's command, the leader's own change, or a batch of commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "entries are decoded and applied in small batches")]
pub enum Operation {
    /// A client's command, as its JSON document.
    Command(AsJson<Command>),
    /// The leader's own.
    Change(Change),
    /// Independent commands, each applied as if it had its own entry.
    Batch(Vec<AsJson<Command>>),
}

impl Entry {
    /// One entry for each command of a batch, in order. Any other entry stays as it is.
    #[must_use]
    pub fn into_members(self) -> Vec<Self> {
        let Self { at, what } = self;
        match what {
            Operation::Batch(commands) => commands.into_iter().map(|command| Self { at, what: Operation::Command(command) }).collect(),
            what => vec![Self { at, what }],
        }
    }
}

/// What the leader decides by itself. Each says enough to be refused or to do nothing if it comes late.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// Creates the first system tables: what logs have that are older than [`Self::SystemTables`].
    CreateSystemTables,
    /// A server process has begun to report; all its earlier incarnations are over.
    ServerStarted {
        /// The server.
        server: ServerId,
        /// Its new incarnation.
        incarnation: Incarnation,
        /// Where its RPC listens.
        address: String,
        /// Where it writes its log.
        log: LogKind,
    },
    /// A server's lease and the margin have passed.
    ServerDead {
        /// The server.
        server: ServerId,
        /// The incarnation that is over.
        incarnation: Incarnation,
    },
    /// The log of an incarnation that is over was ended in the object store.
    LogFenced {
        /// The server.
        server: ServerId,
        /// The incarnation that is over.
        incarnation: Incarnation,
        /// Number of the object that ends it.
        position: u64,
    },
    /// Gives tablets to servers.
    Assign(Vec<Assignment>),
    /// Tablets that their owners have reported open.
    TabletsOpened(Vec<(TabletId, Epoch)>),
    /// Tablets that their owners have reported closed, with everything flushed.
    TabletsClosed(Vec<(TabletId, Epoch)>),
    /// Begins a procedure; one that makes no sense any more does nothing.
    Begin {
        /// What to do, as its JSON document.
        procedure: AsJson<Procedure>,
        /// What for.
        why: String,
    },
    /// The owner of a tablet says where to cut it.
    SplitChosen {
        /// The split.
        procedure: ProcedureId,
        /// The first key of the upper half; `None`: no key cuts it.
        at: Option<Bytes>,
    },
    /// The manifests of a procedure's new tablets are in the object store.
    Derived {
        /// Which.
        procedure: ProcedureId,
    },
    /// They cannot be made: the old tablets go on.
    DeriveFailed {
        /// Which.
        procedure: ProcedureId,
        /// Why.
        error: String,
    },
    /// Ends a procedure that waits for too long.
    GiveUp {
        /// Which.
        procedure: ProcedureId,
        /// Why.
        error: String,
    },
    /// Begins a snapshot that a schedule asks for.
    TakeSnapshot {
        /// `dataset.name`.
        table: String,
        /// Its name.
        name: String,
    },
    /// A tablet's manifest lies under a snapshot's name, and its SSTables are held for it.
    SnapshotPart {
        /// The snapshot's procedure.
        procedure: ProcedureId,
        /// What it shows of which tablet.
        part: SnapshotPartView,
    },
    /// Snapshots that have expired, or that newer ones of their schedule replace.
    OutlivedSnapshots(Vec<ProcedureId>),
    /// All objects of a dropped snapshot are deleted.
    SnapshotGone(ProcedureId),
    /// The leader has done what a procedure on a table waited for.
    TableDone {
        /// Which.
        procedure: ProcedureId,
    },
    /// It cannot be done.
    TableFailed {
        /// Which.
        procedure: ProcedureId,
        /// Why.
        error: String,
    },
    /// All objects of a tablet that is no more are deleted.
    TabletEnded(TabletId),
    /// Drops retired definitions and their tables, once it is too late to undo what has retired them.
    ForgetRetired,
    /// Ends claims that nobody has kept; their runs are aborted.
    ExpireClaims(Vec<ClaimId>),
    /// What logs before format 6 have instead of [`Self::Resynced`].
    Verified {
        /// The table.
        table: TableId,
        /// Whether one shows a version above the copy's.
        ahead: bool,
    },
    /// All tablets of a derived table have applied its runs up to a version and dropped these aborted ones.
    Settled {
        /// The table.
        table: TableId,
        /// The version.
        applied: Seq,
        /// Aborted runs of which no tablet holds rows any more.
        dropped: Vec<RunId>,
    },
    /// The tables that have an open bulk ingest from now on.
    Ingesting(BTreeSet<TableId>),
    /// Several at once.
    All(Vec<Change>),
    /// Creates those of these system tables that are missing, and gives the others the columns that they lack. It says how they are, for
    /// other masters, and this one when it reads its log again, may be of another build.
    SystemTables(AsJson<Vec<TableSpec>>),
    /// As [`Self::Begin`], but it also moves a tablet whose WAL is on its server's disk.
    BeginOnAnyWal {
        /// What to do, as its JSON document.
        procedure: AsJson<Procedure>,
        /// The trigger.
        why: String,
    },
    /// Removes those of these servers that are dead and that no tablet needs.
    ForgetServers(Vec<ServerId>),
    /// Restores a forgotten server that has reported again, as a dead one.
    RecallServer {
        /// The server.
        server: ServerId,
        /// The incarnation that has reported.
        incarnation: Incarnation,
    },
    /// Tablets have done the work of a flush or compaction.
    TabletsMaintained {
        /// The procedure.
        procedure: ProcedureId,
        /// The tablets that have reported success.
        tablets: Vec<TabletId>,
    },
    /// A tablet cannot do the work of a flush or compaction.
    MaintenanceFailed {
        /// The procedure.
        procedure: ProcedureId,
        /// The reason.
        error: String,
    },
    /// What the tablets of a derived table have, after a restore of the masters or the loss of a WAL.
    Resynced {
        /// The table.
        table: TableId,
        /// From the manifests of all its tablets.
        found: TabletRuns,
    },
    /// A tablet's manifest no longer needs the WAL that an operator has given up.
    WalAbandoned {
        /// The tablet.
        tablet: TabletId,
        /// The epoch of that manifest.
        epoch: Epoch,
        /// Whether writes may be missing.
        has_lost: bool,
    },
    /// A step in the backups of the cluster.
    Backup(AsJson<Box<BackupStep>>),
}

/// The runs that the tablets of a derived table know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TabletRuns {
    /// The highest version that any of them has applied.
    pub version: Seq,
    /// The runs that made versions above the published one, as far as a tablet remembers them.
    pub applied: Vec<(RunId, Seq)>,
    /// The runs with staged rows.
    pub staged: Vec<RunId>,
}

/// A tablet given to one incarnation of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The tablet.
    pub tablet: TabletId,
    /// One more than the tablet's present epoch, else the assignment is void.
    pub epoch: Epoch,
    /// The new owner.
    pub server: ServerId,
    /// Its incarnation, which must be live.
    pub incarnation: Incarnation,
}

/// What the state machine answers to an entry: one result for each of its [members](Entry::into_members).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome(pub Vec<Result<Reply, Error>>);
