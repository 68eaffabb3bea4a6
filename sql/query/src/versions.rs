//! Snapshot reads for a session: every scan of a table in one session reads the same version of that table.

use crate::authorization::Caller;
use cluster_client::{Cluster, CutOptions, CutRead, PastVersion, Snapshot};
use common::Error;
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use futures::FutureExt;
use parking_lot::Mutex;
use protocol::catalog::{Catalog, Tablet};
use protocol::connectors::captured;
use protocol::rpc::tablet::StatusResponse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::OnceCell;

/// How long a query waits for the copy of a column with a new type.
const COPY_WAIT: Duration = Duration::from_secs(15);

/// The tablets of a table in key order, each with its row count and size.
pub(super) type TabletSizes = Arc<Vec<(Tablet, StatusResponse)>>;

/// The cut of a client's statement. It is found when the first table is read, and planning has named all of them by then.
#[derive(Debug)]
pub(super) struct StatementCut {
    options: CutOptions,
    caller: Caller,
    /// Held only to add or copy tables.
    named: Mutex<BTreeMap<TableId, Arc<Table>>>,
    found: OnceCell<Result<CutRead, Error>>,
    /// The raw tables outside the cut, if they are several.
    raw: OnceCell<BTreeMap<TableId, Result<Snapshot, Error>>>,
    /// The versions of `FOR SYSTEM_TIME AS OF`. Locked like `named`.
    past: Mutex<Vec<PastVersion>>,
}

impl StatementCut {
    pub(super) fn new(options: CutOptions, caller: Caller) -> Self {
        Self { options, caller, named: Mutex::default(), found: OnceCell::new(), raw: OnceCell::new(), past: Mutex::default() }
    }

    pub(super) fn found(&self) -> CutRead {
        let mut read = self.found.get().and_then(|found| found.clone().ok()).unwrap_or_default();
        read.warnings.extend(PastVersion::warnings(&self.past.lock()));
        read
    }
}

/// The version of each table that a session reads: given, or taken at its first use and kept.
#[derive(Debug)]
pub(super) struct Versions {
    cluster: Arc<Cluster>,
    pins: HashMap<TableId, VersionMap>,
    began: tokio::time::Instant,
    /// Without it, each table is read at its newest version.
    cut: Option<Arc<StatementCut>>,
    /// The time of `FOR SYSTEM_TIME AS OF`.
    time: Option<Micros>,
    /// See [`cluster_client::TabletScan::aged_at`].
    pub(super) aged_at: Option<Micros>,
    /// The catalog at the first use of any table. All tables of a source are read at its checkpoint in it.
    catalog: OnceLock<Arc<Catalog>>,
    /// A plain lock for finding the cell; taking the snapshot waits on the cell alone.
    taken: Mutex<HashMap<TableId, Arc<OnceCell<VersionMap>>>>,
    /// Locked like `taken`.
    sizes: Mutex<HashMap<TableId, Arc<OnceCell<Option<TabletSizes>>>>>,
    /// The tables that are read at a later catalog, which has their copy. Locked like `taken`.
    awaited: Mutex<HashSet<TableId>>,
}

impl Versions {
    pub(super) fn new(cluster: Arc<Cluster>, pins: HashMap<TableId, VersionMap>) -> Self {
        Self {
            cluster,
            pins,
            began: tokio::time::Instant::now(),
            cut: None,
            time: None,
            aged_at: None,
            catalog: OnceLock::new(),
            taken: Mutex::default(),
            sizes: Mutex::default(),
            awaited: Mutex::default(),
        }
    }

    /// The versions at an earlier time.
    pub(super) fn as_of(&self, time: Micros) -> Self {
        Self { time: Some(time), cut: self.cut.clone(), ..Self::new(self.cluster.clone(), HashMap::new()) }
    }

    pub(super) fn at_cut(self, cut: Option<Arc<StatementCut>>) -> Self {
        Self { cut, ..self }
    }

    /// Notes that the statement names a stored table.
    pub(super) fn name(&self, table: &Arc<Table>) {
        if let (Some(cut), None) = (&self.cut, self.time) {
            cut.named.lock().insert(table.id, table.clone());
        }
    }

    async fn version_at_cut(&self, table: TableId) -> Result<Option<VersionMap>, Error> {
        let (Some(cut), None) = (&self.cut, self.time) else { return Ok(None) };
        let find = || async {
            let tables: Vec<Arc<Table>> = cut.named.lock().values().cloned().collect();
            self.cluster.read_cut(&tables, &|table| self.pins.contains_key(&table), &cut.options, &|name| cut.caller.sees(name)).await
        };
        let found = cut.found.get_or_init(|| find().boxed()).await.as_ref().map_err(Clone::clone)?;
        match cut.raw.get_or_init(|| self.raw_snapshots(cut, found).boxed()).await.get(&table) {
            Some(snapshot) => Ok(Some(snapshot.clone()?.version)),
            None => Ok(found.versions.get(&table).cloned()),
        }
    }

    async fn raw_snapshots(&self, cut: &StatementCut, found: &CutRead) -> BTreeMap<TableId, Result<Snapshot, Error>> {
        let is_open = |table: &&Arc<Table>| !(self.pins.contains_key(&table.id) || found.versions.contains_key(&table.id));
        let reads: Vec<_> = cut.named.lock().values().filter(is_open).map(|table| (table.clone(), vec![KeyRange::ALL])).collect();
        self.cluster.joint_snapshots(reads).await
    }

    async fn past_version(&self, table: &Table, time: Micros) -> Result<VersionMap, Error> {
        let past = self.cluster.version_at(table, time).await?;
        self.cut.iter().for_each(|cut| cut.past.lock().push(past.clone()));
        Ok(past.version)
    }

    pub(super) fn time(&self) -> Option<Micros> {
        self.time
    }

    pub(super) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// The sizes of a table's tablets, fetched once a session. `None` if a tablet does not answer.
    pub(super) async fn sizes(&self, table: &Table) -> Option<TabletSizes> {
        let cell = self.sizes.lock().entry(table.id).or_default().clone();
        cell.get_or_init(|| async { self.cluster.status(table).await.ok().map(Arc::new) }).await.clone()
    }

    /// The versions that have been taken so far.
    pub(super) fn taken(&self) -> Vec<(TableId, VersionMap)> {
        self.taken.lock().iter().filter_map(|(table, cell)| Some((*table, cell.get()?.clone()))).collect()
    }

    /// Waits until a captured table has values in the columns that a scan reads. A new column type leaves them null until its copy.
    pub(super) async fn await_columns(&self, table: &Table, is_read: impl Fn(&str) -> bool) -> Result<(), Error> {
        if table.retypings() == 0 || self.time.is_some() || self.pins.contains_key(&table.id) || self.awaited.lock().contains(&table.id) {
            return Ok(());
        }
        let mut catalog = self.catalog.get_or_init(|| self.cluster.catalog()).clone();
        if !captured::uncopied_columns(&catalog, table).iter().any(|column| is_read(&column.name)) {
            return Ok(());
        }
        let deadline = tokio::time::Instant::now() + COPY_WAIT;
        while !captured::uncopied_columns(&catalog, table).is_empty() {
            let next = tokio::time::timeout_at(deadline, self.cluster.catalog_after(catalog.version)).await;
            catalog = next.ok().filter(|next| next.version > catalog.version).ok_or_else(|| captured::not_copied(table))?;
        }
        let published = captured::Versions::of(&catalog, &table.name).published.ok_or_else(|| captured::not_copied(table))?;
        // Another scan of this query may have taken the version before the copy.
        self.taken.lock().entry(table.id).or_default().set(published).map_err(|_| captured::not_copied(table))?;
        self.awaited.lock().insert(table.id);
        Ok(())
    }

    pub(super) async fn of(&self, table: &Table) -> Result<VersionMap, Error> {
        let at_cut = self.version_at_cut(table.id).await?;
        if let Some(pin) = self.pins.get(&table.id) {
            return Ok(pin.clone());
        }
        let cell = self.taken.lock().entry(table.id).or_default().clone();
        if let Some(version) = at_cut {
            return Ok(cell.get_or_init(|| async { version }).await.clone());
        }
        if let Some(time) = self.time {
            return cell.get_or_try_init(|| self.past_version(table, time)).await.cloned();
        }
        if let Some(published) = captured::Versions::of(self.catalog.get_or_init(|| self.cluster.catalog()), &table.name).published {
            return Ok(cell.get_or_init(|| async { published }).await.clone());
        }
        if let Some(visible) = self.visible_with_sizes(table) {
            return Ok(cell.get_or_init(|| async { visible }).await.clone());
        }
        cell.get_or_try_init(|| self.cluster.snapshot(table)).await.cloned()
    }

    /// The version of a raw table when this session fetched its sizes, which saves a second request to each tablet.
    fn visible_with_sizes(&self, table: &Table) -> Option<VersionMap> {
        let sizes = self.sizes.lock().get(&table.id)?.get()?.clone().filter(|_| table.kind == TableKind::Raw)?;
        let mut commits = sizes.iter().filter_map(|(_, status)| status.commits.as_ref());
        if sizes.len() > 1 && commits.any(|commits| commits.quiet() <= self.began.elapsed()) {
            return None;
        }
        let ranges = sizes.iter().map(|(_, status)| Some((status.range.clone()?.into(), Seq(status.visible_seq))));
        ranges.collect::<Option<Vec<_>>>().map(VersionMap::from_ranges)
    }
}
