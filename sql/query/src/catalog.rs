//! The DataFusion catalog provider: resolves `dataset.name` to a stored table, a view or a virtual system table.
//!
//! A session sees the catalog as of its start. An unknown name fails with suggestions of similar names.

use super::authorization::{Caller, ReadLog, ScanGuard};
use super::error::{from_datafusion, into_datafusion};
use super::stored_view::{self, ViewPlanner};
use super::system;
use super::table::TabletTable;
use super::versions::Versions;
use crate::table::overlay::Overlay;
use access_policy::Right;
use boxed::boxed;
use cluster_client::near;
use common::Error;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::{CatalogProvider, SchemaProvider, TableProvider};
use datafusion::datasource::ViewTable;
use datafusion::error::DataFusionError;
use datafusion::execution::SessionStateDefaults;
use derived::rollup;
use protocol::catalog::{CHANGES_TABLE, Catalog};
use protocol::environment;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The default schema, which receives table names without a dataset.
pub(super) const NO_DATASET: &str = "public";
/// The default schema of a session that has a search path. No dataset can have this name.
pub(super) const SEARCH_PATH: &str = "$search_path";

/// The datasets of the cluster as it was when the session began.
#[derive(Clone, Debug)]
pub(super) struct Datasets {
    pub catalog: Arc<Catalog>,
    pub versions: Arc<Versions>,
    pub views: ViewPlanner,
    pub caller: Caller,
    pub log: ReadLog,
    pub search_path: Vec<String>,
    /// The rows that the session's transaction has changed.
    pub overlays: HashMap<TableId, Overlay>,
    /// Whether a hidden row id is a column.
    pub shows_hidden_keys: bool,
}

impl Datasets {
    /// The same tables and rights, with the rows of an earlier time.
    pub(super) fn as_of(&self, time: Micros) -> Self {
        Self { versions: Arc::new(self.versions.as_of(time)), overlays: HashMap::new(), ..self.clone() }
    }

    /// The same tables and rights, with these changed rows of one table.
    pub(super) fn with_overlay(&self, table: TableId, rows: RecordBatch) -> Self {
        let mut datasets = self.clone();
        datasets.overlays.extend((rows.num_rows() > 0).then_some((table, Overlay { rows, is_whole: false })));
        datasets
    }

    /// The same, for a table that has no other rows.
    pub(super) fn with_replacement(&self, table: TableId, rows: RecordBatch) -> Self {
        let mut datasets = self.clone();
        datasets.overlays.insert(table, Overlay { rows, is_whole: true });
        datasets
    }

    /// No policy covers overlays and hidden keys, so they need unrestricted access.
    fn stored(&self, table: TabletTable) -> common::Result<Arc<dyn TableProvider>> {
        let overlay = self.overlays.get(&table.table.id);
        if overlay.is_some() || self.shows_hidden_keys {
            self.caller.require_unrestricted(&table.table.name)?;
        }
        let table = if self.shows_hidden_keys { table.with_hidden_key() } else { table };
        match overlay {
            Some(rows) => Ok(Arc::new(table.overlaid(rows).map_err(|e| from_datafusion(&e))?)),
            None => Ok(Arc::new(table)),
        }
    }

    /// The names of the tables that the caller may read.
    fn names(&self) -> impl Iterator<Item = &str> {
        let is_usable = |table: &Table| !table.spec.is_view() || stored_view::is_usable(table, &self.catalog);
        self.catalog.tables.by_name().filter(move |table| self.caller.may_read(table) && is_usable(table)).map(|table| table.name.as_str())
    }

    /// A table or a view under the caller's access policy. SQL reaches stored rows only through this function.
    async fn provider(&self, table: &Arc<Table>) -> common::Result<Arc<dyn TableProvider>> {
        let access = self.caller.read(table).inspect_err(|_| self.log.deny(&table.name))?;
        let guard = access.map(|access| ScanGuard { access, log: self.log.clone() });
        if !table.spec.is_view() {
            self.versions.time().map_or(Ok(()), |time| self.caller.check_as_of(table, time))?;
            self.versions.name(table);
            return self.stored(TabletTable::new(table.clone(), self.versions.clone(), guard));
        }
        let view = self.views.plan(table, &self.catalog, Arc::new(self.clone())).await?;
        Ok(Arc::new(match guard {
            Some(guard) if guard.access.hides_columns() => stored_view::granted(view, &guard.access)?,
            _ => view,
        }))
    }
}

impl CatalogProvider for Datasets {
    fn schema_names(&self) -> Vec<String> {
        let names = self.names().filter_map(|name| name.split_once('.'));
        let names: BTreeSet<_> = names.map(|(dataset, _)| dataset.to_owned()).collect();
        names.into_iter().collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        // An unknown dataset is one without tables, so that a wrong name is met with near ones.
        Some(Arc::new(Dataset { name: common::schema::temporary::resolve(name, &self.search_path).to_owned(), all: self.clone() }))
    }
}

#[derive(Debug)]
struct Dataset {
    name: String,
    all: Datasets,
}

impl Dataset {
    fn find(&self, name: &str) -> Option<&Arc<Table>> {
        self.all.catalog.table(&format!("{}.{name}", self.name)).filter(|table| self.all.caller.sees(&table.name))
    }

    /// The metrics table whose view of all resolutions has this name.
    fn viewed_metrics(&self, name: &str) -> Option<&Arc<Table>> {
        self.find(name.strip_suffix(rollup::VIEW_SUFFIX)?).filter(|table| table.is_metrics())
    }

    /// The environment whose system tables lie here; `""` is production, whose tables tell of all.
    fn system_of(&self) -> Option<&str> {
        self.find("runs").filter(|runs| runs.kind == TableKind::System).map(|runs| environment::of(&runs.name))
    }

    /// Names of its tables that are not stored.
    fn made(&self) -> impl Iterator<Item = &'static str> + use<> {
        let changes = self.system_of().filter(|environment| !environment.is_empty()).map(|_| system::CHANGES);
        let changes = changes.filter(|_| self.all.caller.require_on(Right::Read, CHANGES_TABLE).is_ok());
        self.system_of().map(|_| system::NAMES).into_iter().flatten().chain(changes)
    }

    async fn make(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        if self.all.versions.time().is_some() {
            return Err(into_datafusion(Error::invalid(format!("'{}.{name}' has no history: remove FOR SYSTEM_TIME AS OF", self.name))));
        }
        let (Some(environment), Some(changes)) = (self.system_of(), self.all.catalog.table(CHANGES_TABLE)) else { return Ok(None) };
        Ok(Some(
            match system::VirtualTable::named(name, environment, self.all.versions.cluster(), &self.all.caller, &self.all.log)
                .map_err(into_datafusion)?
            {
                Some(made) => Arc::new(made),
                None => Arc::new(system::changes_in(environment, self.all.provider(changes).await.map_err(into_datafusion)?)?),
            },
        ))
    }
}

impl Dataset {
    #[boxed]
    async fn look_up(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        if self.name == SEARCH_PATH {
            let dataset = |name: &str| Self { name: name.to_owned(), all: self.all.clone() };
            let found = self.all.search_path.iter().map(|name| dataset(name)).find(|dataset| dataset.table_exist(name));
            return found.unwrap_or_else(|| dataset(NO_DATASET)).table(name).await;
        }
        if let Some(table) = self.find(name) {
            return self.all.provider(table).await.map(Some).map_err(into_datafusion);
        }
        if let Some(metrics) = self.viewed_metrics(name) {
            let sql = rollup::view_sql(metrics, self.all.versions.cluster().clock().now());
            let plan = self.all.views.plan_sql(name, &sql, Arc::new(self.all.clone())).await.map_err(into_datafusion)?;
            return Ok(Some(Arc::new(ViewTable::new(plan, Some(sql)))));
        }
        if self.made().any(|made| made == name)
            && let Some(made) = self.make(name).await?
        {
            return Ok(Some(made));
        }
        // The planner asks for each name after FROM, also for what it then calls.
        if self.name == NO_DATASET && SessionStateDefaults::default_table_functions().iter().any(|f| f.name() == name) {
            return Ok(None);
        }
        let full = if self.name == NO_DATASET { name.to_owned() } else { format!("{}.{name}", self.name) };
        if self.name != NO_DATASET {
            self.all.caller.require_on(Right::Read, &full).inspect_err(|_| self.all.log.deny(&full)).map_err(into_datafusion)?;
        }
        let near = near(&full, self.all.names());
        let hint = match near.as_slice() {
            [] if self.name == NO_DATASET => "write dataset.name".to_owned(),
            [] => "`stele table list` shows the tables".to_owned(),
            near => format!("did you mean {}?", near.join(" or ")),
        };
        Err(into_datafusion(Error::not_found(format!("there is no table '{full}': {hint}"))))
    }
}

impl SchemaProvider for Dataset {
    fn table_names(&self) -> Vec<String> {
        let mine = self.all.names().filter_map(|name| name.split_once('.')).filter(|(dataset, _)| *dataset == self.name);
        mine.map(|(_, name)| name.to_owned()).chain(self.made().map(str::to_owned)).collect()
    }

    delegate_async!(fn table<'n>(name: &'n str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> = look_up);

    fn table_exist(&self, name: &str) -> bool {
        self.find(name).is_some() || self.viewed_metrics(name).is_some() || self.made().any(|made| made == name)
    }
}
