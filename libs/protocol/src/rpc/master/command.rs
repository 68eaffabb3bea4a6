//! Requests to the master: the commands of `Submit`.

use super::telemetry::TelemetryRequest;
use super::{
    BackupContents, Cutover, ExpiryStep, InputProgress, Maintenance, PodReport, Procedure, Publish, PutDefinition, RunCommand, Schedule,
    TableAdminCommand, TableReport, TableSource,
};
use crate::catalog::cuts::{CutId, Proposal};
use crate::catalog::{Alert, AlertKind, Author, RecordNote, RecordWrite, RunRecord};
use bytes::Bytes;
use common::ids::{ClaimId, Epoch, Incarnation, ProcedureId, RunId, Seq, ServerId, TableId, TabletId};
use common::objects::{Referrer, SstableName};
use common::schema::TableSpec;
use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};

/// What `Submit` takes. A follower hands it to the leader, who answers with a [`Reply`](super::Reply).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum Command {
    /// Creates a raw table. Fails with `AlreadyExists`, unless the spec is the same: then it is answered as created.
    CreateTable {
        /// What to create.
        spec: TableSpec,
    },
    /// Gives a raw table another spec, under which its rows can stay as they are; see [`common::schema::Table::redeclared`].
    ChangeTable {
        /// The whole spec.
        spec: TableSpec,
    },
    /// Creates a lookup table that an environment has for itself, in the place of one that has another form. The same again changes
    /// nothing.
    CreateSeed {
        /// Not production.
        environment: String,
        /// The table, under its name in production.
        spec: TableSpec,
    },
    /// Drops a raw table, which can be brought back for [`UNDO_TTL`](super::UNDO_TTL). Refused while a definition reads it.
    DropTable {
        /// `dataset.name`.
        name: String,
    },
    /// Creates, replaces and removes definitions, with the raw tables that they read: all or none.
    ApplyDefinitions {
        /// Raw tables to create first, and those that get another spec, see [`Command::ChangeTable`].
        #[serde(default, alias = "create", skip_serializing_if = "Vec::is_empty")]
        sources: Vec<TableSpec>,
        /// New and changed ones.
        put: Vec<PutDefinition>,
        /// Names of removed ones, the environment's mark included. Those of production are retired: their tables stay to be read
        /// under a name of their own, for [`UNDO_TTL`](super::UNDO_TTL). Also lookup tables that an environment is not to have for itself any more.
        remove: Vec<String>,
        /// The [`crate::catalog::Catalog::definitions_version`] that the change was planned on; `None`: whatever there is. With it the
        /// same again is answered as done, so that it may be sent again when its answer is lost.
        base: Option<u64>,
        /// The environment in which lookup tables were loaded whole: they take the place of those that are there, in the environment
        /// that its [name says](crate::environment::loaded_for). Production's that get another form move to
        /// [`crate::environment::NEXT`], to take the place of those with the definitions there. `""`: there are none.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        seeds: String,
    },
    /// Puts the definitions of an environment, their tables, and its lookup tables in the place of production's, which are retired.
    Promote {
        /// The environment, or that of retired definitions: then what they had made way for is retired.
        environment: String,
        /// Its definitions by name with their fingerprints, as the sender knows them. Of `next` they may be some, which go alone.
        expected: Vec<(String, String)>,
        /// Refused if definitions are of another version.
        #[serde(default)]
        base: Option<u64>,
        /// Readers that go on with a new table where they were with the old one. All others are due as a whole.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        handovers: Vec<Cutover>,
        /// It carries out the rest of the change that applied these definitions: one rollback takes all of that back.
        #[serde(default)]
        completes: bool,
    },
    /// Drops an environment's definitions and tables, its lookup tables too, or retired ones.
    DropEnvironment {
        /// Not production.
        environment: String,
    },
    /// Pauses or resumes the runs of one derived table.
    PauseDerived {
        /// `dataset.name`.
        name: String,
        /// Whether it rests from now on.
        paused: bool,
    },
    /// Marks windows of a derived table due by force.
    MarkDirty {
        /// `dataset.name`.
        name: String,
        /// Which output times; everything for tables without windows.
        windows: RangeSet,
    },
    /// Backfills, invalidates or cancels.
    OrderRuns {
        /// `dataset.name`.
        name: String,
        /// What is wanted.
        order: RunCommand,
    },
    /// Claims windows of a derived table for one run.
    Claim {
        /// The derived table.
        table: TableId,
        /// The definition the runner has compiled.
        fingerprint: String,
        /// Output times to compute; ignored if `whole`.
        windows: RangeSet,
        /// The run may write any row of the table.
        whole: bool,
        /// The runner's name, for people.
        runner: String,
        /// Whether the claim expires after [`SHORT_CLAIM_TTL`](super::SHORT_CLAIM_TTL) instead of [`CLAIM_TTL`](super::CLAIM_TTL).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        short_ttl: bool,
        /// The cut for which the run computes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cut: Option<CutId>,
    },
    /// Advances the cuts.
    Cuts(Box<Proposal>),
    /// Creates `system.commits`. The log gets a record instead of this command.
    EnableCommits,
    /// Tells that these claims live. Not a Raft entry; a claim that is not kept for its TTL is ended by one.
    KeepClaims {
        /// The claims.
        claims: Vec<ClaimId>,
    },
    /// Publishes a staged run, whole or not at all.
    Publish(Box<Publish>),
    /// Ends a claim without publishing; its staged rows are dropped.
    Abandon {
        /// The claim.
        claim: ClaimId,
        /// What to log, if the run is to be logged.
        record: Option<Box<RunRecord>>,
    },
    /// Moves cursors and dirty sets where no run is due.
    MoveCursors {
        /// The derived table.
        table: TableId,
        /// The definition the runner has compiled.
        fingerprint: String,
        /// See [`Publish::inputs`].
        inputs: Vec<InputProgress>,
        /// The table's version when they were followed; with another one, nothing is moved.
        #[serde(default)]
        version: Option<Seq>,
    },
    /// Says up to when tables have computed all that their schedules let them, for the runner that comes next.
    CatchUp {
        /// Derived tables, each with that time.
        tables: Vec<(TableId, Micros)>,
    },
    /// Clears run records that have been written to `system.runs`.
    ClearRunRecords {
        /// Their runs.
        runs: Vec<RunId>,
    },
    /// Clears records of changes that have been written to `system.changes`.
    ClearChangeRecords {
        /// Their newest; older ones are cleared too.
        upto: u64,
    },
    /// Says that something is wrong with a derived table, unless that is known.
    Raise {
        /// What; the time is that of the entry.
        alert: Alert,
    },
    /// Says that it is over, unless that is known.
    Settle {
        /// The derived table.
        table: TableId,
        /// What was wrong.
        trouble: AlertKind,
        /// Since when: a later alert stays.
        since: Micros,
    },
    /// Sets out to tell a notice; refused if somebody else has done so meanwhile.
    TakeNotice {
        /// Its number.
        notice: u64,
        /// When it was last taken, as the sender knows it.
        taken: Option<Micros>,
    },
    /// Says that a notice was told.
    EndNotice {
        /// Its number.
        notice: u64,
    },
    /// A command with what is noted of it in `system.changes`, if it changes what is noted there.
    By {
        /// Whose it is.
        author: Author,
        /// Not again one of these.
        what: Box<Self>,
        /// Whether administrative commands are recorded too, and records get a `detail`. The leader sets it, and ignores a client's value.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        audited: bool,
    },
    /// Sets the time before which a raw table's data is complete; it never goes back.
    SetWatermark {
        /// `dataset.name`.
        name: String,
        /// The watermark.
        at: Micros,
    },
    /// Opens or keeps open a bulk ingest; not a Raft entry, it ends by itself after [`INGEST_TTL`](super::INGEST_TTL).
    OpenIngest {
        /// `dataset.name`.
        name: String,
        /// Names this ingest.
        ingest: String,
    },
    /// Closes a bulk ingest.
    CloseIngest {
        /// Names the ingest.
        ingest: String,
    },
    /// Gives a tablet server with an empty volume its id, which it keeps there.
    RegisterServer,
    /// Reads the catalog once.
    GetCatalog {
        /// Asks for `Done`, which has only the version.
        #[serde(default)]
        version_only: bool,
    },
    /// Gives a number to a new master node. A node whose volume was emptied is a new one.
    NewMaster {
        /// The cluster that it takes itself for part of.
        cluster: String,
    },
    /// Makes a node part of the group, or moves it: it first catches up, then votes.
    JoinMaster {
        /// The node.
        node: u64,
        /// Where the others reach it, `host:port`.
        address: String,
    },
    /// Takes a node out of the group for good.
    RemoveMaster {
        /// The node.
        node: u64,
    },
    /// Reads which nodes the group has.
    ListMasters,
    /// Begins a procedure on tablets; answered once it has begun.
    Begin {
        /// What to do.
        procedure: Procedure,
    },
    /// Ends a procedure. A split or merge that has closed its tablets cannot be cancelled.
    Cancel {
        /// Which.
        procedure: ProcedureId,
    },
    /// Moves all tablets off a server and gives it none, or ends that.
    Drain {
        /// The server.
        server: ServerId,
        /// Whether it is to be empty from now on.
        drain: bool,
    },
    /// Reads the servers with what they hold and bear.
    ListServers,
    /// Reads a page of the tablets with what they hold and bear, by table, then key.
    ListTablets {
        /// Only of this table.
        #[serde(default)]
        table: Option<TableId>,
        /// Only those behind this one: the table's name and where the tablet begins.
        #[serde(default)]
        after: Option<(String, Bytes)>,
        /// At most so many.
        limit: u32,
    },
    /// Reads the procedures under way and the newest that have ended.
    ListProcedures,
    /// Holds all SSTables of a tablet for a referrer, those to come included, until [`Command::NarrowPins`].
    PinHome {
        /// The tablet.
        home: TabletId,
        /// Who holds.
        referrer: Referrer,
    },
    /// Says that a referrer's manifest names exactly these: it holds nothing else any more.
    NarrowPins {
        /// Who holds.
        referrer: Referrer,
        /// All that its manifest names.
        objects: Vec<SstableName>,
    },
    /// Says that a referrer's manifest does not name these any more, and none of its readers holds them.
    ReleasePins {
        /// Who held.
        referrer: Referrer,
        /// What.
        objects: Vec<SstableName>,
    },
    /// Refuses to drop a table from now on, or allows it again.
    ProtectTable {
        /// `dataset.name`.
        name: String,
        /// Whether it stays.
        protected: bool,
    },
    /// Takes a snapshot of a raw table; answered once that has begun. The same one again is the one under way.
    TakeSnapshot {
        /// `dataset.name`.
        table: String,
        /// Its name, unique among the table's.
        name: String,
        /// Seconds after which it is dropped; `None`: never.
        expires_after: Option<u64>,
    },
    /// Drops a snapshot, unless something is being made of it.
    DropSnapshot {
        /// `dataset.name` of the table that it is of.
        table: String,
        /// Its name.
        name: String,
    },
    /// Has the leader take snapshots of a raw table again and again, or ends that.
    ScheduleSnapshots {
        /// `dataset.name`.
        table: String,
        /// How often, and how many are kept; `None`: no more are taken, those there stay.
        schedule: Option<Schedule>,
    },
    /// Makes a table over the SSTables of another; answered once that has begun.
    CloneTable {
        /// Of what.
        source: TableSource,
        /// `dataset.name` of the new table.
        name: String,
        /// Whether to clone a snapshot even if erasures cannot be applied to it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_unprotected: bool,
    },
    /// Copies a table to another place; answered once that has begun.
    BackupTable {
        /// What.
        source: TableSource,
        /// URL of a folder that holds no backup.
        location: String,
    },
    /// Makes a table of a backup; answered once that has begun.
    RestoreTable {
        /// URL of the backup's folder.
        location: String,
        /// `dataset.name` of the new table.
        name: String,
        /// What the backup holds: filled in by the leader, who has read it.
        #[serde(default)]
        contents: Option<Box<BackupContents>>,
        /// Whether to restore even if erasures or a row policy cannot be applied. Only the leader reads it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        allow_unprotected: bool,
    },
    /// Reads the snapshots and their schedules.
    ListSnapshots,
    /// Asks which of these SSTables nobody holds.
    Deletable {
        /// Their home.
        home: TabletId,
        /// At which epoch the asker owns it.
        epoch: Epoch,
        /// SSTables that the home's manifest does not name any more.
        objects: Vec<SstableName>,
    },
    /// Replaces the pod controller's report in the leader's memory. Not a Raft entry.
    ReportPods {
        /// One entry for each table with `runner: pod`.
        pods: Vec<PodReport>,
    },
    /// Stores a runner's reports in the leader's memory, and reads those of other runners. Not a Raft entry.
    ExchangeReports {
        /// The runner's name.
        runner: String,
        /// Reports on tables that it runs.
        reports: Vec<TableReport>,
        /// The names of the tables whose reports and pods it asks for.
        wanted: Vec<String>,
        /// The thousandths of a core that each of its busy tables takes. `None` if no table is to be assigned to it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        loads: Option<std::collections::BTreeMap<String, u64>>,
    },
    /// Sends or queries telemetry. It is never committed.
    Telemetry(TelemetryRequest),
    /// Begins a flush or major compaction, or names the running one that an identical request has begun.
    Maintain {
        /// `dataset.name` of a raw, derived or system table.
        table: String,
        /// Restricts the work to the keys of this tablet of the table.
        #[serde(default)]
        tablet: Option<TabletId>,
        /// The work for each tablet.
        work: Maintenance,
    },
    /// Writes replicated records, all or none.
    WriteRecords {
        /// The writes, in order.
        writes: Vec<RecordWrite>,
        /// A command that takes effect atomically with the writes, and gives the reply.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        with: Option<Box<Self>>,
        /// The entry for `system.changes`, unless `with` makes one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<RecordNote>,
    },
    /// Gives a [quarantined table](crate::catalog::erasure::QuarantinedTable) its name. Any other table is unchanged.
    ReleaseTable {
        /// The table.
        table: TableId,
    },
    /// Seals or expires the old samples of a metrics table.
    ExpireSamples(ExpiryStep),
    /// Reads what holds data outside the catalog's tables and the named snapshots.
    ListLeftovers,
    /// Changes a table or a backup for the Bigtable admin API.
    TableAdmin {
        /// The change.
        action: TableAdminCommand,
    },
    /// Ends the [grace period](common::schema::Grace) of a table, so that its hidden data can be removed.
    EndGracePeriod {
        /// The table.
        table: TableId,
    },
    /// Reads what the tablets that wait for a server's lost or damaged WAL would lose with it.
    ListLostWrites {
        /// The server.
        server: ServerId,
    },
    /// Gives up the WAL on the volume of a dead server. Its tablets continue from their SSTables.
    AbandonWal {
        /// The server.
        server: ServerId,
        /// Tablets that also give up the [damaged](super::LostWrites::damaged) WAL of one of its incarnations.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        damaged: Vec<(TabletId, Incarnation)>,
    },
    /// Takes, schedules, verifies or deletes backups of the cluster.
    Backups {
        /// The request.
        action: super::BackupCommand,
    },
}

impl Command {
    /// The command itself, without its author and the record writes that accompany it.
    #[must_use]
    pub fn plain(&self) -> &Self {
        match self.without_author() {
            Self::WriteRecords { with: Some(what), .. } => what,
            other => other,
        }
    }

    /// A command that only writes records.
    #[must_use]
    pub fn write_records(writes: Vec<RecordWrite>) -> Self {
        Self::WriteRecords { writes, with: None, note: None }
    }

    /// This command and the writes as one atomic change. Without writes, the command is unchanged.
    #[must_use]
    pub fn with_records(self, writes: Vec<RecordWrite>) -> Self {
        if writes.is_empty() { self } else { Self::WriteRecords { writes, with: Some(Box::new(self)), note: None } }
    }

    /// Makes a write of records appear in `system.changes`. Other commands are unchanged.
    #[must_use]
    pub fn noted(mut self, kind: &str, detail: impl Into<String>) -> Self {
        if let Self::WriteRecords { note, .. } = &mut self {
            *note = Some(RecordNote { kind: kind.to_owned(), detail: detail.into() });
        }
        self
    }
}

impl super::table_admin::UndoCommand {
    /// The command that carries it.
    #[must_use]
    pub fn command(self) -> Command {
        Command::TableAdmin { action: TableAdminCommand::Undo(self) }
    }
}
