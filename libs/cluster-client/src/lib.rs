//! The cluster client, through which REST, SQL and the runner reach masters and tablet servers.
//!
//! [`Cluster`] watches the master's catalog and routes each request to the tablets that own its keys. It retries for a bounded
//! time, which hides tablet moves, restarts and backpressure from callers.
//!
//! The modules are:
//!
//! - `catalog_watch` keeps the routing table in `view` current, and `readiness` monitors the links to masters and servers.
//! - `refresh` asks the leader for a table that the watch has not delivered yet.
//! - `channels` pools connections, and `traffic` counts received bytes.
//! - `master` sends commands to the master leader, and `author` attributes them to a user.
//! - `call` sends one request to a tablet's owner, with timeouts and retries. `hedge` duplicates slow reads.
//! - `router`, `conditional` and `delete` write rows. `stage` writes the output of runs.
//! - `transaction` commits rows together, and takes snapshots that have whole commits.
//! - `stage_workers` finds the stage workers that are reachable, and connects to them.
//! - `version` takes MVCC snapshots. `consistency` sends reads that allow it to read replicas.
//! - `row_stream`, `scan` and `changes` read across tablets, using `remaining_ranges` and `ipc`.
//! - `index` finds candidate rows through a secondary index, and reports the status of indexes.
//! - `sample_writes` and `select` write and read the series of metrics tables.
//! - [`cdc`] reads change streams and change feeds.
//! - `sample` fetches and caches row samples for statistics.
//! - [`erasure`] rejects rows of erased subjects, and purges deleted data.
//! - `corruption` verifies objects and records read failures.
//! - [`rows`] converts rows, keys and values from and to JSON.

// The fake cluster in `tests` names this crate as other crates do, so that their tests can include it.
#[cfg(test)]
extern crate self as cluster_client;

mod author;
mod call;
mod catalog_watch;
pub mod cdc;
mod changes;
mod channels;
mod conditional;
mod consistency;
mod corruption;
mod delete;
pub mod erasure;
mod hedge;
mod index;
mod ipc;
mod master;
mod readiness;
mod refresh;
mod remaining_ranges;
mod router;
mod row_stream;
pub mod rows;
mod sample;
mod sample_writes;
mod scan;
mod select;
mod stage;
mod stage_workers;
#[cfg(test)]
mod tests;
mod traffic;
mod transaction;
mod version;
mod view;

use arrow::record_batch::RecordBatch;
pub use author::with_author;
use boxed::boxed;
use catalog_watch::{CatalogWatcher, MasterContact};
use channels::Channels;
use common::ids::{RunId, Seq, TableId};
use common::key::KeyRange;
use common::row::{Committed, ReadSpec, Row, RowMutation};
use common::schema::{Table, TableKind};
use common::time::SharedClock;
use common::version::VersionMap;
use common::{Error, Result};
pub use consistency::{CutLevel, CutOptions, CutRead, ReadLevel, VersionToken, WriteMark, incomplete, read_warning};
pub use corruption::is_corruption;
use futures::stream::BoxStream;
use hedge::Hedge;
pub use index::{IndexProbe, IndexReader, IndexSkipped, IndexState, IndexStatus};
use master::MasterClient;
use protocol::catalog::{Catalog, Cost, Tablet};
use protocol::connectors::captured::Owner;
use protocol::rpc::master::{Command, Reply};
use protocol::rpc::tablet::{Conditional, ConditionalResponse, StatusResponse};
use protocol::runtime::RuntimeEnv;
use refresh::LastRefresh;
pub use router::{Durability, Loaded, fit_one_request, is_row_rejection, kept_rollups};
pub use row_stream::{FilteredRead, TabletRows};
pub use sample::{ColumnSummary, TableSample};
pub use sample_writes::{Refusal, RefusedSamples, SamplesWritten};
pub use scan::{TabletScan, is_interrupted_scan};
pub use stage::WriteToken;
use stage_workers::StageWorkers;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use traffic::Traffic;
pub use traffic::{with_rows_examined, with_tablet_cpu};
pub use transaction::{Coordinator, Outcome, Snapshot, TableWrites, Written};
pub use version::PastVersion;
use view::View;
pub use view::near;

/// How long a starting client waits for its first catalog.
const FIRST_CATALOG_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a command waits for its effect to appear in the local catalog.
const CATALOG_LAG_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to all of a cluster. Cheap to share: hold it in an [`Arc`].
#[derive(Debug)]
pub struct Cluster {
    connection: Arc<Connection>,
    /// `None`: reads are strongly consistent.
    relaxed: Option<consistency::Relaxed>,
}

impl std::ops::Deref for Cluster {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

/// The state that the handles of all consistency levels share.
#[derive(Debug)]
pub struct Connection {
    /// `None`: somebody else speaks to the masters.
    master: Option<MasterClient>,
    view: watch::Receiver<Arc<View>>,
    contact: watch::Receiver<MasterContact>,
    channels: Channels,
    hedge: Hedge,
    links: readiness::LinkState,
    last_refresh: LastRefresh,
    /// When a read last asked for a hold without waiting for it. Held only to compare and set the time.
    last_hold: parking_lot::Mutex<Option<tokio::time::Instant>>,
    clock: SharedClock,
    traffic: Traffic,
    written: consistency::WrittenSeqs,
    samples: sample::SampleCache,
    diffs: cdc::SharedDiffs,
    series_counts: sample_writes::SeriesCounts,
    sequences: router::sequences::Sequences,
    stage_workers: StageWorkers,
    /// Derived tables of which a read has come upon damage.
    suspects: watch::Sender<BTreeSet<TableId>>,
    _watcher: Option<AbortOnDropHandle<()>>,
}

/// Shows a [`Cluster`] its catalog.
#[derive(Debug)]
pub struct CatalogFeed(watch::Sender<Arc<View>>, Channels);

impl CatalogFeed {
    /// Puts a catalog in the place of the one before.
    pub fn show(&self, catalog: Catalog) {
        if let Some(cluster) = &catalog.cluster {
            self.1.bind(cluster);
        }
        self.0.send_replace(Arc::new(View::of(catalog)));
    }
}

impl Cluster {
    /// Connects to the masters at `host:port` addresses and follows their catalog from now on.
    ///
    /// # Errors
    /// `InvalidArgument` for an address that is none, `Unavailable` if no master shows its catalog within 30 s,
    /// `FailedPrecondition` if the masters belong to different clusters.
    pub async fn connect(masters: &[String], clock: SharedClock) -> Result<Arc<Self>> {
        Self::connect_in(masters, &RuntimeEnv::machine(clock), None).await
    }

    /// As [`Self::connect`], in the given runtime environment. Row reads that take longer than `hedge_after` are hedged.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_in(masters: &[String], env: &RuntimeEnv, hedge_after: Option<Duration>) -> Result<Arc<Self>> {
        Self::follow(masters, env, hedge_after, None).await
    }

    /// As [`Self::connect`], with a catalog that holds what this derived table depends on and nothing else.
    ///
    /// # Errors
    /// As there.
    pub async fn connect_for(table: &str, masters: &[String], clock: SharedClock) -> Result<Arc<Self>> {
        Self::follow(masters, &RuntimeEnv::machine(clock), None, Some(table.to_owned())).await
    }

    #[boxed]
    async fn follow(masters: &[String], env: &RuntimeEnv, hedge_after: Option<Duration>, only: Option<String>) -> Result<Arc<Self>> {
        let channels = Channels::new(env.net.clone());
        let master = MasterClient::new(masters, &channels)?;
        catalog_watch::bind_to_cluster(&channels, masters).await?;
        let (sender, mut view) = watch::channel(Arc::new(View::default()));
        let (contact_sender, contact) = watch::channel(MasterContact::default());
        let watcher = CatalogWatcher { master: master.clone(), channels: channels.clone(), only, views: sender, contact: contact_sender };
        let watcher = AbortOnDropHandle::new(tokio::spawn(watcher.run()));
        let seen = matches!(tokio::time::timeout(FIRST_CATALOG_TIMEOUT, view.wait_for(|v| v.catalog().version > 0)).await, Ok(Ok(_)));
        if !seen {
            if let Some(rejection) = contact.borrow().rejection.clone() {
                return Err(rejection);
            }
            return Err(Error::unavailable(format!("no master at {} has sent its catalog: is one running?", masters.join(", "))));
        }
        let unwatched = Self::connection(Some(master), view, channels, env);
        let connection = Arc::new(Connection { contact, hedge: Hedge::new(hedge_after), _watcher: Some(watcher), ..unwatched });
        Ok(Arc::new(Self { connection, relaxed: None }))
    }

    /// A way to the tablets of a catalog that somebody else follows: it has no way to the masters.
    #[must_use]
    pub fn shown(env: &RuntimeEnv) -> (Arc<Self>, CatalogFeed) {
        Self::without_watcher(None, Channels::new(env.net.clone()), env)
    }

    /// As [`Self::shown`], but commands go to these masters.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed address.
    pub fn shown_with_masters(masters: &[String], env: &RuntimeEnv) -> Result<(Arc<Self>, CatalogFeed)> {
        let channels = Channels::new(env.net.clone());
        Ok(Self::without_watcher(Some(MasterClient::new(masters, &channels)?), channels, env))
    }

    /// A client inside the master at `address`, which feeds it the catalog and forwards its commands to the leader.
    ///
    /// Without a leader that has a quorum, a command fails with `Unavailable` within 4 s. [`Self::refresh_catalog`] does nothing.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed address.
    pub fn in_master(address: &str, env: &RuntimeEnv) -> Result<(Arc<Self>, CatalogFeed)> {
        let channels = Channels::new(env.net.clone());
        let master = MasterClient::new(&[address.to_owned()], &channels)?.fail_fast();
        Ok(Self::without_watcher(Some(master), channels, env))
    }

    /// The masters' addresses; empty for [`Self::shown`].
    #[must_use]
    pub fn masters(&self) -> Vec<String> {
        self.master.as_ref().map(|master| master.addresses().to_vec()).unwrap_or_default()
    }

    fn without_watcher(master: Option<MasterClient>, channels: Channels, env: &RuntimeEnv) -> (Arc<Self>, CatalogFeed) {
        let (sender, view) = watch::channel(Arc::new(View::default()));
        let connection = Arc::new(Self::connection(master, view, channels.clone(), env));
        (Arc::new(Self { connection, relaxed: None }), CatalogFeed(sender, channels))
    }

    fn connection(master: Option<MasterClient>, view: watch::Receiver<Arc<View>>, channels: Channels, env: &RuntimeEnv) -> Connection {
        Connection {
            master,
            view,
            contact: watch::channel(MasterContact::default()).1,
            channels,
            hedge: Hedge::new(None),
            written: Default::default(),
            last_refresh: LastRefresh::default(),
            last_hold: parking_lot::Mutex::default(),
            links: readiness::LinkState::default(),
            clock: env.clock.clone(),
            traffic: Traffic::default(),
            samples: sample::SampleCache::default(),
            diffs: cdc::SharedDiffs::default(),
            series_counts: sample_writes::SeriesCounts::default(),
            sequences: Default::default(),
            stage_workers: StageWorkers::default(),
            suspects: watch::Sender::default(),
            _watcher: None,
        }
    }

    fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Bytes of rows that tablets have sent here so far, and the CPU time and object store requests that it took them.
    #[must_use]
    pub fn received(&self) -> Cost {
        self.traffic.cost()
    }

    /// The clock that everything at this gateway goes by.
    #[must_use]
    pub fn clock(&self) -> &SharedClock {
        &self.clock
    }

    /// The catalog as last seen.
    #[must_use]
    pub fn catalog(&self) -> Arc<Catalog> {
        self.view.borrow().catalog().clone()
    }

    /// The version of [`Self::catalog`].
    #[must_use]
    pub fn catalog_version(&self) -> u64 {
        self.view.borrow().catalog().version
    }

    /// Waits until the catalog is of at least this version; if the cluster is going down, the newest one seen.
    pub async fn catalog_at_least(&self, version: u64) -> Arc<Catalog> {
        let mut view = self.view.clone();
        let seen = view.wait_for(|v| v.catalog().version >= version).await.map(|v| v.catalog().clone());
        seen.unwrap_or_else(|_| self.catalog())
    }

    /// Waits until the catalog is newer than this version; if the cluster is going down, the newest one seen.
    pub async fn catalog_after(&self, version: u64) -> Arc<Catalog> {
        self.catalog_at_least(version.saturating_add(1)).await
    }

    /// The table of this name.
    ///
    /// # Errors
    /// `NotFound`, with the names that come close.
    pub fn table(&self, name: &str) -> Result<Arc<Table>> {
        self.view.borrow().table(name)
    }

    /// The table of this name, which clients may write.
    ///
    /// # Errors
    /// As [`Self::table`]; `FailedPrecondition` for one that only Stele writes.
    pub fn writable(&self, name: &str) -> Result<Arc<Table>> {
        let table = self.table(name)?;
        match table.kind {
            TableKind::Raw => match Owner::of(&self.catalog(), name) {
                Some(Owner { source, .. }) => {
                    Err(Error::refused(format!("only the source '{source}' writes '{name}': write to its database")))
                }
                None => Ok(table),
            },
            TableKind::Derived => {
                Err(Error::refused(format!("'{name}' is a derived table: only its runs write it; write to its inputs instead")))
            }
            TableKind::System => Err(Error::refused(format!("'{name}' is a system table: only Stele writes it"))),
        }
    }

    /// All tables, by name.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.view.borrow().tables()
    }

    /// The tablets of a table that meet any of `ranges`, in key order.
    ///
    /// # Errors
    /// `NotFound` if the table is gone.
    pub fn tablets_in(&self, table: &Table, ranges: &[KeyRange]) -> Result<Vec<Tablet>> {
        self.view().tablets_in(table, ranges)
    }

    /// A version of those parts of a table that meet `ranges`; elsewhere it may say nothing.
    ///
    /// # Errors
    /// As [`Self::snapshot`].
    pub async fn snapshot_in(&self, table: &Table, ranges: &[KeyRange]) -> Result<VersionMap> {
        version::snapshot_of(self, table, ranges).await
    }

    /// Sends a command to the leading master and returns once the own catalog view shows its effect. It is that of the author
    /// whose work this is, see [`with_author`].
    ///
    /// # Errors
    /// The master's own; `Unavailable` if no leader answers, when a command that is not harmless to repeat may have been carried out.
    pub async fn submit(&self, command: Command) -> Result<Reply> {
        let master = self
            .master
            .as_ref()
            .ok_or_else(|| Error::internal("cannot submit a command: this process has no connection to the masters"))?;
        let reply = master.submit(&author::with_current_author(command)).await?;
        let version = match &reply {
            Reply::Done { catalog } | Reply::Table { catalog, .. } | Reply::Published { catalog, .. } => *catalog,
            Reply::Catalog(catalog) => catalog.version,
            _ => return Ok(reply),
        };
        match tokio::time::timeout(CATALOG_LAG_TIMEOUT, self.catalog_at_least(version)).await {
            Ok(_) => Ok(reply),
            Err(_) => Err(Error::unavailable(format!("the command was carried out, but catalog version {version} has not been seen yet"))),
        }
    }

    /// Writes rows, each by itself; one result a row, in order. A row that is `Ok` is durable and visible.
    /// Moves and back-pressure are waited out for about ten seconds.
    ///
    /// # Errors
    /// `NotFound` if the table is gone; those of a command if the lineage of a copy must change first. All else is in the rows' results.
    pub async fn write(&self, table: &Table, rows: Vec<RowMutation>) -> Result<Vec<Result<Committed>>> {
        router::write(self, table, rows, false).await
    }

    /// Deletes all rows of key ranges; how many parts of tablets that was. Each part goes at once, not all of them together.
    /// Moves and back-pressure are waited out for about ten seconds.
    ///
    /// # Errors
    /// `NotFound` if the table is gone, `FailedPrecondition` if it takes no deletes, `Unavailable` and others after some parts
    /// may have been deleted: the same again deletes the rest.
    pub async fn delete(&self, table: &Table, ranges: Vec<KeyRange>) -> Result<usize> {
        delete::delete(self, table, ranges, &Default::default()).await
    }

    /// [`Self::write`] into tables that only Stele writes.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn write_internal(&self, table: &Table, rows: Vec<RowMutation>) -> Result<Vec<Result<Committed>>> {
        router::write(self, table, rows, true).await
    }

    /// A write of one row that depends on what the row holds; it is decided once, however often it has to be sent.
    ///
    /// # Errors
    /// The engine's refusals; `NotFound` if the table is gone; `Unavailable` if it is not known whether it was done.
    pub async fn write_conditionally(&self, table: &Table, wanted: &Conditional) -> Result<ConditionalResponse> {
        conditional::write(self, table, wanted, rand::random()).await
    }

    /// [`Self::write_conditionally`] under the caller's request id. For a minute, a repetition returns the first result.
    ///
    /// # Errors
    /// As there.
    pub async fn write_once(&self, table: &Table, wanted: &Conditional, request_id: [u8; 16]) -> Result<ConditionalResponse> {
        conditional::write(self, table, wanted, request_id).await
    }

    /// What can be read now: one seq a tablet for raw tables, the published version for derived and captured ones.
    ///
    /// # Errors
    /// `NotFound` if the table is gone, `Unavailable` if a tablet stays unreachable.
    pub async fn snapshot(&self, table: &Table) -> Result<VersionMap> {
        version::snapshot(self, table).await
    }

    /// The rows of `spec` in key order (largest first if it says so), over all tablets that it meets.
    /// Without `at`, the newest: of a raw table as each tablet shows it when its turn comes, of a derived table at one version.
    /// A captured table that is stopped or being copied shows its published version.
    pub fn read(self: &Arc<Self>, table: &Arc<Table>, spec: ReadSpec, at: Option<VersionMap>) -> BoxStream<'static, Result<Vec<Row>>> {
        row_stream::read(self.clone(), table.clone(), spec, at.or_else(|| version::served(self, table)))
    }

    /// Named columns of the rows of `spec` as Arrow, tablet after tablet in key order. Without `at`, as [`Self::read`].
    pub fn scan(
        self: &Arc<Self>,
        table: &Arc<Table>,
        columns: Vec<String>,
        spec: ReadSpec,
        at: Option<VersionMap>,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        scan::scan(self.clone(), table.clone(), &KeyRange::ALL, TabletScan { columns, spec, ..TabletScan::default() }, at)
    }

    /// A scan of one tablet: the part of what is wanted that it holds.
    pub fn scan_tablet(
        self: &Arc<Self>,
        table: &Arc<Table>,
        tablet: &Tablet,
        wanted: TabletScan,
        at: Option<VersionMap>,
    ) -> BoxStream<'static, Result<RecordBatch>> {
        scan::scan(self.clone(), table.clone(), &tablet.range, wanted, at)
    }

    /// Stages all edits of a run, [packed](common::edit::RowEdit::pack) in key order, at their tablets: durable, invisible.
    ///
    /// # Errors
    /// `Unavailable` if a tablet stays unreachable, and the tablets' own refusals.
    pub async fn stage(&self, table: &Table, token: WriteToken<'_>, edits: bytes::Bytes) -> Result<()> {
        stage::stage(self, table, token, edits).await
    }

    /// Tells all tablets of a derived table that these runs were published, oldest first. The master sees to it as
    /// well: this only makes it sooner.
    ///
    /// # Errors
    /// `Unavailable` if a tablet stays unreachable.
    pub async fn apply(&self, table: &Table, runs: &[(RunId, Seq)]) -> Result<()> {
        stage::apply(self, table, runs).await
    }

    /// The state of each of a table's tablets, in key order.
    ///
    /// # Errors
    /// `Unavailable` if a tablet stays unreachable.
    pub async fn status(&self, table: &Table) -> Result<Vec<(Tablet, StatusResponse)>> {
        version::status(self, table).await
    }
}
