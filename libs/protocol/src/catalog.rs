//! The catalog: the cluster metadata that gateways see. It lists tables, tablets, servers, definitions and published versions. Only
//! the master's state machine changes it.
//!
//! - [`Tables`] and [`Tablets`]: the indexes of tables and tablets.
//! - [`RefreshState`]: the progress of a derived table.
//! - [`DeltaState`]: the validity and size of its hidden state.
//! - [`Alert`] and [`Notice`]: problems of tables, and their pending notifications.
//! - [`RunRecord`], [`RunStage`] and [`ChangeRecord`]: the rows of the [`system_tables`].
//! - [`PodResources`]: the pod that a definition asks for.
//! - [`StageWorker`]: a process that executes query stages. The list of them is soft state of the leader.
//! - [`Record`]: an entry of the replicated key-value store for tokens, policies and erasures.
//! - [`backups`]: the records of cluster backups.
//! - [`cuts`]: the moments at which derived tables are computed and read together.
//! - [`ddl`]: the records of schemas, sequences and declaring files.
//! - [`erasure`]: the records of erasures that several roles read.
//! - [`feed_holds`]: the records that keep history for change feeds.
//! - [`history`]: the ids that tie cursors and tokens to one history of a table.
//! - [`indexes`]: the secondary indexes of a table, and the records about them.
//! - [`read_replicas`]: the records that place the read replicas of tablets.
//! - [`series_records`]: the metadata and the elected replicas of metrics tables.
//! - [`table_state`]: the records with the failures and clocks of tables.
//! - [`CatalogChanges`]: the delta between two catalog versions.

pub mod backups;
mod changes;
mod cost;
pub mod cuts;
pub mod ddl;
mod delta_state;
pub mod erasure;
pub mod feed_holds;
pub mod history;
pub mod indexes;
mod notices;
mod pod;
pub mod read_replicas;
mod records;
mod refresh_state;
mod runs;
pub mod series_records;
mod stage_workers;
mod system;
pub mod table_state;
mod tables;
mod tablets;
mod wire;

pub use changes::{Author, CHANGES_TABLE, ChangeRecord};
pub use cost::{Cost, RunStage};
pub use delta_state::{DeltaState, InputLookup, MIN_DELTA_ROWS, STATE_PREFIX, TimeCursors, age_rules, expiry_tick, shown_key};
pub use notices::{Alert, AlertKind, Notice};
pub use pod::PodResources;
pub use records::{Record, RecordNote, RecordValue, RecordWrite};
pub use refresh_state::{ActiveRun, Backfill, ExpiredInput, FollowedInput, MissingColumns, RefreshState};
pub use runs::{RunMethod, RunRecord};
pub use stage_workers::{StageWorker, StageWorkerReport, StageWorkerStatus};
pub use system::{
    AUDIT_TABLE, COMMITS_ENABLED, COMMITS_TABLE, RUNS_TABLE, STAGES_TABLE, audit_table, commits_table, system_tables, system_tables_of,
};
pub use tables::{Tables, changed_keys};
pub use tablets::Tablets;
pub use wire::CatalogChanges;

use crate::environment::{self, name_in};
use common::identity::ClusterId;
use common::ids::{Epoch, RunId, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::time::Micros;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Everything at one catalog version. Copying one is cheap: what two versions have alike is shared. On the
/// wire it is the changes from nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "CatalogChanges", into = "CatalogChanges")]
pub struct Catalog {
    /// The cluster that it describes.
    pub cluster: Option<ClusterId>,
    /// Grows with every change.
    pub version: u64,
    /// All tables that exist.
    pub tables: Tables,
    /// All tablets of those tables.
    pub tablets: Arc<Tablets>,
    /// Tablet servers that have a live incarnation.
    pub servers: OrdMap<ServerId, Arc<Server>>,
    /// Applied definitions, by the names of their tables.
    pub definitions: OrdMap<String, Arc<Definition>>,
    /// Definitions that others have taken the place of, with tables that rest until the time to undo is over.
    pub retired: OrdMap<String, Arc<Definition>>,
    /// Grows with every change of definitions: what a plan of changes is based on.
    pub definitions_version: u64,
    /// Where each derived table stands.
    pub published: OrdMap<TableId, Arc<RefreshState>>,
    /// The versions that tables have at recent cuts.
    pub cuts: cuts::Cuts,
    /// Watermarks set by loaders.
    pub watermarks: OrdMap<TableId, Micros>,
    /// Raw tables with an open bulk ingest.
    pub ingesting: OrdSet<TableId>,
    /// Tables that cannot be dropped.
    pub protected: OrdSet<TableId>,
    /// Lookup tables that environments have for themselves, and those that they have taken the place of; each with since when.
    pub seeds: OrdMap<TableId, Micros>,
    /// Run records that are not yet in `system.runs`.
    pub run_records: OrdMap<RunId, Arc<RunRecord>>,
    /// Changes that are not yet in `system.changes`.
    pub change_records: Arc<Vec<ChangeRecord>>,
    /// What is wrong with derived tables, if somebody is to be told.
    pub alerts: OrdMap<(TableId, AlertKind), Arc<Alert>>,
    /// What somebody is yet to be told, by its number: oldest first.
    pub notices: OrdMap<u64, Arc<Notice>>,
    /// Replicated records by key. They can hold secrets, and must not reach clients.
    pub records: OrdMap<String, Arc<Record>>,
    /// The stage workers that accept calls, ordered by server. The list is not in Raft, and changes without a new `version`.
    pub stage_workers: Arc<Vec<StageWorker>>,
}

impl Catalog {
    /// The record with this key.
    #[must_use]
    pub fn record(&self, key: &str) -> Option<&Arc<Record>> {
        self.records.get(key)
    }

    /// The records whose keys begin with `prefix`, in key order.
    pub fn records_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Record>> {
        self.records.range(prefix.to_owned()..).map(|(_, record)| record).take_while(move |record| record.key.starts_with(prefix))
    }

    /// The table of this name.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<&Arc<Table>> {
        self.tables.named(name)
    }

    /// The table of this id.
    #[must_use]
    pub fn table_by_id(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(id)
    }

    /// The tablets of all [listed](Table::is_listed) tables.
    pub fn live_tablets(&self) -> impl Iterator<Item = &Tablet> {
        self.tablets.iter().filter(|tablet| self.tables.stored(tablet.table).is_none_or(|table| table.is_listed()))
    }

    /// The tablets of a table, in key order.
    #[must_use]
    pub fn tablets_of(&self, table: TableId) -> &[Tablet] {
        self.tablets.of(table)
    }

    /// Where the RPC of the tablet's owner listens.
    #[must_use]
    pub fn address_of(&self, tablet: &Tablet) -> Option<&str> {
        self.servers.get(&tablet.server?).map(|s| s.address.as_str())
    }

    /// Where a derived table stands.
    #[must_use]
    pub fn published(&self, table: TableId) -> Option<&RefreshState> {
        self.published.get(&table).map(AsRef::as_ref)
    }

    /// The definition that makes this table.
    #[must_use]
    pub fn definition(&self, name: &str) -> Option<&Definition> {
        self.definitions.get(name).map(AsRef::as_ref)
    }

    /// The table that a definition of an environment means by a name: the environment's own, else that of production.
    #[must_use]
    pub fn resolve(&self, environment: &str, name: &str) -> Option<&Arc<Table>> {
        let own = (!environment.is_empty()).then(|| self.table(&name_in(environment, name))).flatten();
        own.or_else(|| self.table(name))
    }

    /// The lookup tables that an environment has for itself, each with since when.
    pub fn seeds_of<'a>(&'a self, environment: &'a str) -> impl Iterator<Item = (&'a Arc<Table>, Micros)> {
        let tables = self.seeds.iter().filter_map(|(id, since)| Some((self.table_by_id(*id)?, *since)));
        tables.filter(move |(table, _)| environment::of(&table.name) == environment)
    }
}

/// A contiguous row range of one table, with one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tablet {
    /// Never reused.
    pub id: TabletId,
    /// Its table.
    pub table: TableId,
    /// Its rows.
    pub range: KeyRange,
    /// Of its owner.
    pub epoch: Epoch,
    /// Its owner; `None` while it waits for one.
    pub server: Option<ServerId>,
    /// Whether the owner has reported it open at this epoch.
    pub open: bool,
}

/// A live tablet server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its id.
    pub id: ServerId,
    /// Where its RPC listens, `host:port`.
    pub address: String,
}

/// An applied definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Name of its table, the environment's mark included (see [`crate::environment`]).
    pub name: String,
    /// Its table.
    pub table: TableId,
    /// As the compiler wrote it, under the name that it has in production.
    pub document: String,
    /// Of its resolved plan.
    pub fingerprint: String,
    /// Whether it rests.
    pub paused: bool,
    /// When it was applied; when it was retired.
    pub applied_at: Micros,
}

impl Definition {
    /// Its environment; `""` is production.
    #[must_use]
    pub fn environment(&self) -> &str {
        environment::of(&self.name)
    }
}
