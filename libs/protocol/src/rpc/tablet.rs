//! Messages of `stele.v1.Tablets`, the data plane: writes, reads and scans of one tablet.
//!
//! Every request names a table and a tablet. A server that does not own the tablet returns `NotMine`.
//!
//! - `write`: row mutations and range deletes.
//! - `conditional`: check-and-mutate and read-modify-write.
//! - `read`: row reads, Arrow scans and change scans.
//! - `filtered`: paged row reads with a cell filter.
//! - `samples`, `select`: writes and reads of metrics tables.
//! - [`cdc`]: change streams and change feeds.
//! - `purge`: the physical removal of deleted data.
//! - `replicas`: updates and reads of read replicas.
//! - `runs`: the output of runs of derived tables.

pub mod cdc;
mod conditional;
mod filtered;
mod poll;
mod purge;
mod read;
mod replicas;
mod runs;
mod samples;
mod select;
mod transaction;
mod write;

pub use conditional::{Conditional, ConditionalRequest, ConditionalResponse};
pub use filtered::{MAX_PAGE_MESSAGE_BYTES, Page, PageRead, WirePage, WirePageRead};
pub use poll::{PollRequest, PollResponse, PolledTablet};
pub use purge::{PurgeRequest, PurgeResponse};
pub use read::{
    ArrowChunk, ChangedTimes, ChangesRequest, IMAGE_COLUMN, KeyFilter, NEW_IMAGE, OLD_IMAGE, ReadRequest, ReadResponse, ScanRequest,
    WireCell, WireColumn, WireReadSpec, WireRow, WireTopN,
};
pub use replicas::{FollowRequest, FollowResponse, STALENESS_KEY, TailRequest};
pub use runs::{ApplyRequest, StageRequest};
pub use samples::*;
pub use select::{SeriesPage, SeriesPages, SeriesRead, WireSeriesPage, WireSeriesRead};
pub use transaction::{RecentCommit, RecentCommits, TransactRequest, decode_reply, encode_reply};
pub use write::{
    DeleteRangeRequest, DeleteRangeResponse, RowResult, TabletOutcome, WireMutation, WireRowMutation, WriteRequest, WriteResponse,
    WriteTabletsRequest, WriteTabletsResponse,
};

use bytes::Bytes;
use common::ids::{RunId, Seq, TableId, TabletId};
use common::key::KeyRange;
use common::time::{Micros, TimeRange};
use common::{Error, Result};

/// Names one tablet of one table.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Target {
    /// [`TableId`].
    #[prost(uint64, tag = "1")]
    pub table: u64,
    /// [`TabletId`].
    #[prost(uint64, tag = "2")]
    pub tablet: u64,
    /// Addresses the server's read replica of the tablet. Only `Read`, `Scan`, `Changes` and `Status` look at it.
    #[prost(message, optional, tag = "3")]
    pub replica: Option<ReplicaRead>,
}

/// The conditions under which a read replica may answer. Otherwise it returns `NotMine`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReplicaRead {
    /// It has every write that was acknowledged this many milliseconds ago.
    #[prost(uint32, tag = "1")]
    pub max_staleness_ms: u32,
    /// It has reached this [`Seq`].
    #[prost(uint64, tag = "2")]
    pub min_seq: u64,
    /// It knows this version of the table's schema.
    #[prost(uint64, tag = "3")]
    pub schema_version: u64,
}

impl Target {
    /// This tablet of this table.
    #[must_use]
    pub fn new(table: TableId, tablet: TabletId) -> Self {
        Self { table: table.0, tablet: tablet.0, replica: None }
    }

    /// The table.
    #[must_use]
    pub fn table_id(&self) -> TableId {
        TableId(self.table)
    }

    /// The tablet.
    #[must_use]
    pub fn tablet_id(&self) -> TabletId {
        TabletId(self.tablet)
    }
}

/// The target of a request that must have one.
///
/// # Errors
/// `InvalidArgument` if it is missing.
pub fn required<T>(field: Option<T>, name: &str) -> Result<T> {
    field.ok_or_else(|| Error::invalid(format!("request without '{name}'")))
}

/// A version to read at. A derived table's tablet that has not yet applied `runs` up to `seq` does so first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadAt {
    /// [`Seq`]; `u64::MAX`: the newest visible.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// Published runs that tablets may not have applied, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub runs: Vec<RunVersion>,
    /// When scans and change scans judge ages; absent: at the server's time.
    #[prost(message, optional, tag = "3")]
    pub ages: Option<Ages>,
}

/// The times that make a seq of an expiring table a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Ages {
    /// The time of old images, in µs.
    #[prost(int64, tag = "1")]
    pub from: i64,
    /// The time of new images and of scanned rows, in µs.
    #[prost(int64, tag = "2")]
    pub to: i64,
    /// The reader's [`common::schema::Table::age_rules`]. A tablet with others refuses the read.
    #[prost(fixed64, tag = "3")]
    pub rules: u64,
}

impl ReadAt {
    /// The newest visible state.
    #[must_use]
    pub fn newest() -> Self {
        Self::seq(Seq::MAX)
    }

    /// Exactly this seq.
    #[must_use]
    pub fn seq(seq: Seq) -> Self {
        Self { seq: seq.0, runs: Vec::new(), ages: None }
    }
}

/// A published run and the table version it got.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RunVersion {
    /// [`RunId`].
    #[prost(uint64, tag = "1")]
    pub run: u64,
    /// [`Seq`].
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

impl RunVersion {
    /// This run at this version.
    #[must_use]
    pub fn new(run: RunId, version: Seq) -> Self {
        Self { run: run.0, version: version.0 }
    }
}

/// [`KeyRange`] on the wire.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WireRange {
    /// First key inside.
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    /// First key after; absent: unbounded.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub end: Option<Bytes>,
}

impl From<KeyRange> for WireRange {
    fn from(r: KeyRange) -> Self {
        Self { start: r.start, end: r.end }
    }
}

impl From<WireRange> for KeyRange {
    fn from(r: WireRange) -> Self {
        Self { start: r.start, end: r.end }
    }
}

/// [`TimeRange`] on the wire.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WireTimes {
    /// µs.
    #[prost(sint64, tag = "1")]
    pub start: i64,
    /// µs, exclusive.
    #[prost(sint64, tag = "2")]
    pub end: i64,
}

impl From<TimeRange> for WireTimes {
    fn from(r: TimeRange) -> Self {
        Self { start: r.start.0, end: r.end.0 }
    }
}

impl From<WireTimes> for TimeRange {
    fn from(r: WireTimes) -> Self {
        Self { start: Micros(r.start), end: Micros(r.end) }
    }
}
/// It was done, durably.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Done {
    /// Microseconds of the server's CPU time that staging took. Absent for other calls.
    #[prost(fixed64, optional, tag = "1")]
    pub cpu_us: Option<u64>,
}

/// Asks for one tablet's state.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StatusRequest {
    /// Which tablet.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// Also asks for its version at this time, in µs.
    #[prost(sint64, optional, tag = "2")]
    pub as_of: Option<i64>,
    /// Also asks for keys that cut it into this many parts of about equal size.
    #[prost(uint32, tag = "3")]
    pub split_parts: u32,
    /// The response lists the two-phase commits of this many past µs.
    #[prost(uint64, tag = "4")]
    pub commits_within_us: u64,
    /// New two-phase commits wait for this many µs, so that the sender finds a snapshot between them.
    #[prost(uint64, tag = "5")]
    pub pause_commits_us: u64,
}

/// The seq of a key range.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RangeSeq {
    /// The keys.
    #[prost(message, optional, tag = "1")]
    pub range: Option<WireRange>,
    /// [`Seq`].
    #[prost(uint64, tag = "2")]
    pub seq: u64,
}

/// One tablet's state.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StatusResponse {
    /// The newest readable [`Seq`].
    #[prost(uint64, tag = "1")]
    pub visible_seq: u64,
    /// The oldest readable [`Seq`].
    #[prost(uint64, tag = "2")]
    pub floor: u64,
    /// The range it serves.
    #[prost(message, optional, tag = "3")]
    pub range: Option<WireRange>,
    /// Bytes in SSTables.
    #[prost(uint64, tag = "4")]
    pub stored_bytes: u64,
    /// Bytes in memtables.
    #[prost(uint64, tag = "5")]
    pub memtable_bytes: u64,
    /// Rows as estimated from properties; an upper bound.
    #[prost(uint64, tag = "6")]
    pub row_estimate: u64,
    /// The earliest event time that SSTables say they have, µs; rows in memory, and those whose key has none, may be earlier.
    #[prost(sint64, optional, tag = "7")]
    pub earliest: Option<i64>,
    /// The version of the schema that the tablet applies.
    #[prost(uint64, optional, tag = "12")]
    pub schema_version: Option<u64>,
    /// Its version at [`StatusRequest::as_of`]. Empty if its history begins later.
    #[prost(message, repeated, tag = "30")]
    pub version: Vec<RangeSeq>,
    /// The later time at which its history begins, in µs.
    #[prost(sint64, optional, tag = "31")]
    pub history_from: Option<i64>,
    /// Present if `version` may lack the writes after this earlier time, in µs.
    #[prost(sint64, optional, tag = "32")]
    pub complete_until: Option<i64>,
    /// The ascending keys for [`StatusRequest::split_parts`]. A small tablet has fewer.
    #[prost(bytes = "bytes", repeated, tag = "40")]
    pub split_keys: Vec<Bytes>,
    /// Present if a read replica answers: its staleness in milliseconds.
    #[prost(uint32, optional, tag = "51")]
    pub staleness_ms: Option<u32>,
    /// Present if the owner of a raw tablet answers.
    #[prost(message, optional, tag = "60")]
    pub commits: Option<RecentCommits>,
}
