//! The traits of a source driver.
//!
//! The runtime opens a source, checks it, describes its tables, and streams. Tables that need a copy are copied while the others stream,
//! and the stream then starts again from an earlier position to bring them up to date. The runtime retries, so a driver never does. Any
//! call can be cancelled by dropping its future.
//!
//! A problem of one table must not fail a call that concerns all. See [`Finding::Table`], [`Source::describe_each`] and
//! [`Event::Stop`](crate::Event::Stop).

use crate::connection::Connection;
use crate::event::Position;
use crate::failure::{Failure, Result};
use crate::layout::{DiscoveredTable, Layout};
use crate::queue::EventSender;
use crate::row::Row;
use async_trait::async_trait;
use common::connection::Address;
use common::value::{Value, ValueType};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The longest time between two commit events of an idle stream.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The option of drivers whose log does not show where a transaction ends. See [`SourceConfig::transaction_wait`].
pub const TRANSACTION_WAIT_OPTION: &str = "transaction_wait_seconds";
const DEFAULT_TRANSACTION_WAIT_SECONDS: u64 = 2;
/// Well below the silence after which the runtime restarts a stream.
const MAX_TRANSACTION_WAIT_SECONDS: u64 = 20;

/// One kind of source database.
#[async_trait]
pub trait SourceDriver: Send + Sync {
    /// The names of its connection options. A plan rejects all others.
    fn options(&self) -> &'static [&'static str];

    /// Checks the `options` of a table for a plan, without connecting.
    ///
    /// # Errors
    /// What is wrong, and what to write instead.
    fn check_table(&self, address: &Address, options: &BTreeMap<String, String>) -> Result<(), String> {
        if options.is_empty() { Ok(()) } else { Err(format!("a table of a {} source has no options: remove them", address.scheme)) }
    }

    /// Connects, and changes nothing at the source.
    async fn open(&self, config: SourceConfig) -> Result<Arc<dyn Source>>;

    /// The findings of [`Source::check`] with which capturing would make the database's own writes fail or wait. They refuse an apply.
    async fn hazards(&self, _config: SourceConfig) -> Result<Vec<String>> {
        Ok(Vec::new())
    }
}

/// What a driver knows of a source file.
#[derive(Clone, Debug)]
pub struct SourceConfig {
    /// A stable name for objects at the source, such as a replication slot. It is unique across clusters, and has at most 55 lower-case
    /// letters, digits and underscores.
    pub id: String,
    /// How to connect.
    pub connection: Connection,
    /// The captured tables, without duplicates. Discovery has none.
    pub tables: Vec<SourceTable>,
}

impl SourceConfig {
    /// How long a driver delays a commit to keep transactions whole.
    ///
    /// # Errors
    /// If the option is out of range.
    pub fn transaction_wait(&self) -> Result<Duration> {
        match self.connection.option(TRANSACTION_WAIT_OPTION)?.unwrap_or(DEFAULT_TRANSACTION_WAIT_SECONDS) {
            seconds @ 0..=MAX_TRANSACTION_WAIT_SECONDS => Ok(Duration::from_secs(seconds)),
            seconds => Err(Failure::incompatible(format!(
                "option {TRANSACTION_WAIT_OPTION} is {seconds}: write 0 to {MAX_TRANSACTION_WAIT_SECONDS}"
            ))),
        }
    }
}

/// A captured table, collection or topic.
#[derive(Clone, Debug)]
pub struct SourceTable {
    /// Its name, as in [`DiscoveredTable::name`]. Users may omit a default schema.
    pub name: String,
    /// The source columns or paths of the declared key.
    pub key: Vec<String>,
    /// All columns and paths that the file declares or excludes.
    pub mentioned: Vec<String>,
    /// The excluded columns and paths. The driver may send null for them.
    pub excluded: Vec<String>,
    /// The columns and paths that are excluded, hashed or tagged.
    pub private: Vec<String>,
    /// The declared types, by source column or path.
    pub types: BTreeMap<String, ValueType>,
    /// The table's options, which [`SourceDriver::check_table`] has accepted.
    pub options: BTreeMap<String, String>,
}

/// The result of a setup check that did not pass. The text names what is missing, and the statement or setting that adds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The source cannot start.
    Error(String),
    /// The table with this index cannot be captured. The others can.
    Table(usize, String),
    /// The source works, with a limit.
    Warning(String),
}

/// What a source costs its database, and what holds it up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// The bytes of log that the database keeps only for this source. `None` if it keeps none on a reader's behalf.
    pub retained_bytes: Option<u64>,
    /// What a snapshot is waiting for, such as `transaction 812 of process 77 in database "jobs"`. It quotes no statement.
    pub waits_for: Option<String>,
}

/// A connected source. Its methods are called concurrently.
#[async_trait]
pub trait Source: Send + Sync {
    /// Lists the tables that the user can read.
    async fn discover(&self) -> Result<Vec<DiscoveredTable>>;

    /// Checks settings, grants and tables, and changes nothing.
    async fn check(&self) -> Result<Vec<Finding>>;

    /// The present warnings of [`Self::check`], or `None` if DDL cannot change them. It is polled while the source streams.
    async fn warnings(&self) -> Result<Option<Vec<String>>> {
        Ok(None)
    }

    /// The present layout of each captured table, or its own failure. It is polled every few seconds, and must wait for no lock.
    ///
    /// An incompatible change, such as a missing table, stops that table until it has a layout again, and it is then copied. After a
    /// transient failure, a table keeps its last layout.
    async fn describe_each(&self) -> Result<Vec<Result<Layout>>>;

    /// What selects a table's rows besides its name, unless positions or layouts show it. The table is copied again if that changes.
    fn identity(&self, _table: usize) -> Option<String> {
        None
    }

    /// Whether a column's values may have been rewritten between two of its [revisions](crate::SourceColumn::revision).
    ///
    /// `known` is a stored value, so it may have a former notation.
    fn is_rewritten(&self, known: &str, present: &str) -> bool {
        known != present
    }

    /// Is polled every few seconds, also on a new connection while the source is paused or failing.
    async fn health(&self) -> Result<Health> {
        Ok(Health::default())
    }

    /// Begins a snapshot of the tables with these indexes.
    ///
    /// Without `resume`, the stream will begin at [`Snapshot::start`], so the driver sets up log retention afresh. With it, the stream
    /// will continue at that position, and must include any added tables from the start of the snapshot. A stream and other snapshots
    /// may then be running, and must not be disturbed. The other tables may be missing or unsuitable.
    async fn snapshot(&self, tables: &[usize], resume: Option<&Position>) -> Result<Arc<dyn Snapshot>>;

    /// Begins a snapshot that is compared with a table while the stream runs. `position` is one of that stream.
    ///
    /// It should read all chunks in one state, and know its [end](Snapshot::end) at once. A fuzzy one gives the same results, but a
    /// table that changes must then be read more often.
    async fn comparison(&self, table: usize, position: &Position) -> Result<Arc<dyn Snapshot>> {
        self.snapshot(&[table], Some(position)).await
    }

    /// Sends all events after `request.from`, and ends only with a failure.
    ///
    /// It fails with `HistoryLost` unless it can begin exactly there. The position may be of another server, or older than one that was
    /// confirmed. An event that it does not understand is an incompatible change. It is called again after its future was dropped, with
    /// any position from the confirmed one on.
    async fn stream(&self, request: StreamRequest, events: &mut EventSender) -> Result<()>;

    /// Reads the rows with these keys, no earlier than all events that were sent. Also returns a position as [`Snapshot::end`] does.
    ///
    /// `from` is a position of the stream. Only a driver that sends [`Datum::Unchanged`](crate::Datum::Unchanged) needs this.
    async fn fetch(&self, _table: usize, _layout: &Layout, _keys: &[Vec<Value>], _from: &str) -> Result<(Vec<Row>, Position)> {
        Err(Failure::incompatible("the log omits values of a row that is not stored: run `stele source resnapshot`"))
    }

    /// Whether a stream at `position` has sent everything up to `target`.
    fn has_reached(&self, position: &str, target: &str) -> bool;

    /// Whether the source has only a log, as Kafka does.
    ///
    /// Its snapshots have no chunks, and are taken while no stream runs. The stream always continues at [`Snapshot::start`], which is
    /// `resume` with the snapshot's tables rewound. Its positions keep the place of a skipped table, which later continues there.
    fn is_log(&self) -> bool {
        false
    }

    /// Drops what the driver has created at the source, and so frees the retained log. It is idempotent.
    async fn teardown(&self) -> Result<()> {
        Ok(())
    }
}

/// A snapshot of some tables.
#[async_trait]
pub trait Snapshot: Send + Sync {
    /// A position whose earlier transactions are all in the snapshot.
    fn start(&self) -> Position;

    /// Divides a table into at most 1,024 key ranges that cover all possible keys. After a failure, a later snapshot reads the rest.
    async fn chunks(&self, table: usize, layout: &Layout) -> Result<Vec<String>>;

    /// What the snapshot copies of a table, such as its files and partitions. It comes back as [`StreamTable::origin`].
    ///
    /// A resumed copy keeps its first origin. With an origin, the stream must notice rewrites, and column revisions are ignored.
    async fn origin(&self, _table: usize) -> Result<Option<String>> {
        Ok(None)
    }

    /// Sends the rows of a chunk as inserts in this layout. Several chunks are read at once.
    async fn read(&self, table: usize, layout: &Layout, chunk: &str, events: &mut EventSender) -> Result<()>;

    /// A position that includes every transaction which the reads have seen. An idle stream must reach it. It equals
    /// [`Self::start`] if all chunks were read at exactly that position. It is called whenever some tables are complete, and must not
    /// wait for a lock on the others.
    async fn end(&self) -> Result<Position>;

    /// Whether the log of a source that [has only a log](Source::is_log) holds every row of a table, as a compacted topic does. The
    /// table is then replaced. Otherwise it keeps the rows that the log has lost.
    fn replaces(&self, _table: usize) -> bool {
        false
    }
}

/// The parameters of a stream.
#[derive(Clone, Debug)]
pub struct StreamRequest {
    /// The position of the last checkpoint.
    pub from: Position,
    /// One entry for each captured table.
    pub tables: Vec<StreamTable>,
    /// The source may discard its log up to here, and no further. While a table is copied, it stays behind `from`.
    pub confirmed: watch::Receiver<Position>,
}

/// The state of one table at the start of a stream.
#[derive(Clone, Debug)]
pub struct StreamTable {
    /// The layout of its rows until the first layout event.
    pub layout: Layout,
    /// The start of its snapshot, or a commit of an earlier stream. The driver omits exactly the table's events before this position.
    pub copied_at: Option<Position>,
    /// Whether the table is stopped or being copied. It may be missing at the source, and its layout may be empty. The driver neither
    /// verifies nor decodes it, but the log must go on recording it.
    pub is_skipped: bool,
    /// The last durable [`Snapshot::origin`] or [`Event::Origin`](crate::Event::Origin).
    pub origin: Option<String>,
}
