//! DataFusion sessions: their setup, and the entry points that plan and run a statement.
//!
//! SQL text and parameters go in, and a stream of record batches comes out. Only statements that read are accepted.

mod describe;
mod pinned;
mod queries;
mod restrictions;
#[cfg(test)]
mod tests;
pub(crate) mod time_travel;

use crate::authorization::{Authorizer, Caller, ReadLog};
use crate::catalog::{Datasets, NO_DATASET, SEARCH_PATH};
use crate::distributed::{Tasks, set_tasks};
use crate::error::from_datafusion;
use crate::isolation::{Limits, QueryWorkers};
use crate::memory::AdjustablePool;
use crate::plan_cache::PlanCache;
use crate::planner::Optimized;
use crate::process::threads_for;
use crate::stored_view::ViewPlanner;
use crate::versions::{StatementCut, Versions};
use crate::{distributed, fast_path, functions, planner, spill, wide};
use access_policy::Principal;
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::Table;
use common::version::VersionMap;
use common::{Error, Reason, Result};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{
    CatalogProvider, CatalogProviderList, MemoryCatalogProvider, MemoryCatalogProviderList, MemorySchemaProvider, TableProvider,
};
use datafusion::common::ScalarValue;
use datafusion::common::config::Dialect;
use datafusion::execution::memory_pool::TrackConsumersPool;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::session_state::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::prelude::{DataFrame, SQLOptions, SessionConfig, SessionContext};
use datafusion::sql::parser::Statement;
use derived::project::{Compiled, Compiler, Deployed};
use derived::{Artifact, Project};
use parking_lot::Mutex;
use protocol::catalog::{Catalog, erasure};
#[cfg(test)]
pub(super) use queries::run;
pub(crate) use restrictions::refuse_row_policies;
use sql_dialect::SessionValues;
use sql_dialect::resolve::{self, Planned};
use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

/// Bytes that operators may hold in a process that has no other limit. Beyond it, sorts, joins and aggregates spill or fail.
const QUERY_MEMORY_BYTES: usize = 2 << 30;
/// The number of largest memory consumers that an out-of-memory error lists.
const REPORTED_CONSUMERS: std::num::NonZeroUsize = std::num::NonZeroUsize::new(3).expect("3 is not 0");
/// Name of the one catalog.
const CATALOG: &str = "stele";
/// The session information of a request without authentication.
const ANONYMOUS: SessionValues<'static> = SessionValues { user: "stele", database: CATALOG, schema: NO_DATASET };

/// What sessions begin with: hundreds of functions, and the memory that all queries share. It knows no cluster, and is made when a first
/// query wants it: that takes as long as planning several.
#[derive(Debug)]
pub struct SessionTemplate {
    runtime: Arc<RuntimeEnv>,
    /// The parallelism of a query. Each partition of a sort reserves memory, so little memory allows only a few.
    partitions: usize,
    state: OnceLock<Result<SessionState>>,
}

impl SessionTemplate {
    /// For the queries of a process without a memory limit.
    ///
    /// # Errors
    /// `Internal` if DataFusion's runtime cannot be set up.
    pub fn new() -> Result<Self> {
        Self::within(QUERY_MEMORY_BYTES)
    }

    /// For queries that hold so many bytes together, before they spill to disk or fail.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn within(bytes: usize) -> Result<Self> {
        // Operators get about half of the memory of their process.
        let pool = AdjustablePool::new(Arc::new(AtomicU64::new(bytes as u64))).with_headroom();
        Self::with(pool, threads_for((bytes as u64).saturating_mul(2)))
    }

    /// As [`Self::within`], with a limit that its owner may change at any time. Queries get one partition per thread of the runtime.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn adjustable(bytes: Arc<AtomicU64>) -> Result<Self> {
        Self::with(AdjustablePool::new(bytes), tokio::runtime::Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers()))
    }

    fn with(pool: AdjustablePool, partitions: usize) -> Result<Self> {
        let pool = Arc::new(TrackConsumersPool::new(pool, REPORTED_CONSUMERS));
        let runtime = RuntimeEnvBuilder::new().with_memory_pool(pool).with_disk_manager_builder(spill::disk_manager());
        Ok(Self { runtime: runtime.build_arc().map_err(|e| from_datafusion(&e))?, partitions, state: OnceLock::new() })
    }

    fn empty_session(&self) -> Result<SessionContext> {
        empty_session(self.runtime.clone(), SessionConfig::new().with_target_partitions(self.partitions))
    }

    /// The session that others are copies of, made now if it is not there yet.
    ///
    /// # Errors
    /// `Internal` if it cannot be set up.
    pub fn state(&self) -> Result<&SessionState> {
        let make = || Ok(self.empty_session()?.state());
        self.state.get_or_init(make).as_ref().map_err(Clone::clone)
    }
}

/// Makes query sessions that see the cluster's tables. One a process: its queries share a memory pool.
#[derive(Debug)]
pub struct Sql {
    cluster: Arc<Cluster>,
    template: Arc<SessionTemplate>,
    /// Keeps what it compiled last, so that the next state of a project costs what differs. A plain lock, held while one
    /// project is compiled, by threads for such work.
    compiler: Arc<Mutex<Option<Compiler>>>,
    /// Where user SQL is evaluated; `None` in a worker, which evaluates it itself.
    workers: Option<Arc<QueryWorkers>>,
    /// The setting of new sessions. Held only to read or replace it.
    distribution: Mutex<Tasks>,
    authorizer: Arc<Authorizer>,
    plans: Arc<PlanCache>,
    /// The rights of its sessions.
    caller: Caller,
    log: ReadLog,
    pub(super) cut: Option<Arc<StatementCut>>,
}

impl Sql {
    /// SQL over this cluster.
    ///
    /// # Errors
    /// As [`SessionTemplate::new`].
    pub fn new(cluster: Arc<Cluster>) -> Result<Arc<Self>> {
        Ok(Self::of(cluster, Arc::new(SessionTemplate::new()?)))
    }

    /// SQL over this cluster whose queries hold so many bytes together, before they spill to disk or fail.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn within(cluster: Arc<Cluster>, bytes: usize) -> Result<Arc<Self>> {
        Ok(Self::of(cluster, Arc::new(SessionTemplate::within(bytes)?)))
    }

    /// SQL over this cluster, whose sessions begin with `template`.
    #[must_use]
    pub fn of(cluster: Arc<Cluster>, template: Arc<SessionTemplate>) -> Arc<Self> {
        Self::with_workers(cluster, template, None)
    }

    /// As [`Self::of`], for a server: it comes with a pool of query workers. Must be called on a runtime.
    #[must_use]
    pub fn isolated(cluster: Arc<Cluster>, template: Arc<SessionTemplate>, limits: Limits) -> Arc<Self> {
        let workers = Some(QueryWorkers::new(cluster.clone(), limits));
        Self::with_workers(cluster, template, workers)
    }

    fn with_workers(cluster: Arc<Cluster>, template: Arc<SessionTemplate>, workers: Option<Arc<QueryWorkers>>) -> Arc<Self> {
        let (distribution, authorizer) = (Mutex::new(Tasks::from_env()), Arc::new(Authorizer::new(session_without_tables)));
        let (compiler, plans, caller, log) = Default::default();
        Arc::new(Self { cluster, template, compiler, workers, distribution, authorizer, plans, caller, log, cut: None })
    }

    /// The current rights of a principal. `None` stands for a cluster without authentication.
    #[must_use]
    pub fn caller_for(&self, principal: Option<Arc<Principal>>) -> Caller {
        principal.map(|principal| self.authorizer.caller(principal, self.cluster.catalog())).unwrap_or_default()
    }

    /// The engine for one request. Its sessions see only what `caller` may read, and it has its own [`Self::log`].
    #[must_use]
    pub fn with_caller(&self, caller: Caller) -> Arc<Self> {
        Arc::new(self.for_request(self.cluster.clone(), self.distribution(), caller))
    }

    /// The engine for one request that may read replicas. Its plans are not distributed, because stage workers read from owners.
    #[must_use]
    pub fn relaxed(&self, level: cluster_client::ReadLevel) -> Arc<Self> {
        Arc::new(self.for_request(self.cluster.relaxed(level), Tasks::Local, self.caller.clone()))
    }

    fn for_request(&self, cluster: Arc<Cluster>, tasks: Tasks, caller: Caller) -> Self {
        Self {
            cluster,
            template: self.template.clone(),
            compiler: self.compiler.clone(),
            workers: self.workers.clone(),
            distribution: Mutex::new(tasks),
            authorizer: self.authorizer.clone(),
            plans: self.plans.clone(),
            caller,
            log: ReadLog::default(),
            cut: None,
        }
    }

    /// The rights of its sessions.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The reads that its sessions have planned for a principal.
    #[must_use]
    pub fn log(&self) -> &ReadLog {
        &self.log
    }

    /// The pool that must evaluate SQL written by users, if this process is a server.
    #[must_use]
    pub fn workers(&self) -> Option<&Arc<QueryWorkers>> {
        self.workers.as_ref()
    }

    /// How new sessions distribute their plans.
    #[must_use]
    pub fn distribution(&self) -> Tasks {
        *self.distribution.lock()
    }

    /// Sets how the sessions that are made from now on distribute their plans.
    pub fn set_distribution(&self, tasks: Tasks) {
        *self.distribution.lock() = tasks;
    }

    /// The cluster.
    #[must_use]
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// A session for one query (or several over the same versions), with every table as `dataset.name` and the
    /// [`functions`]: at its version in `pins`, else as it is when the session first uses it.
    ///
    /// # Errors
    /// `Internal` if the session cannot be set up.
    pub fn context(&self, pins: HashMap<TableId, VersionMap>) -> Result<SessionContext> {
        Ok(SessionContext::new_with_state(self.session(pins)?))
    }

    pub(super) fn plans(&self) -> &PlanCache {
        self.plans.follow_erasures(erasure::progress(&self.cluster.catalog()));
        &self.plans
    }

    /// The values of `current_user` and its relatives.
    pub(super) fn session_values(&self) -> SessionValues<'_> {
        SessionValues { user: self.caller.principal().map_or(ANONYMOUS.user, |principal| &principal.name), ..ANONYMOUS }
    }

    /// As [`Self::session`]. Unqualified tables are looked up in the datasets of `search_path` first.
    pub(super) fn session_on(&self, versions: Arc<Versions>, search_path: Vec<String>) -> Result<SessionState> {
        let catalogs = MemoryCatalogProviderList::new();
        let template = self.template.clone();
        let views = ViewPlanner { new_session: Arc::new(move || template.state().cloned()), now: self.cluster.clock().now() };
        let (catalog, caller) = (self.caller.catalog().unwrap_or_else(|| self.cluster.catalog()), self.caller.clone());
        let mut session = self.template.state()?.clone();
        if search_path.iter().any(|dataset| dataset != NO_DATASET) {
            session.config_mut().options_mut().catalog.default_schema = SEARCH_PATH.to_owned();
        }
        let (log, overlays) = (self.log.clone(), HashMap::new());
        let datasets = Datasets { catalog, versions, views, caller, log, search_path, overlays, shows_hidden_keys: false };
        catalogs.register_catalog(CATALOG.to_owned(), Arc::new(datasets));
        session.register_catalog_list(Arc::new(catalogs));
        set_tasks(&mut session, self.distribution());
        session.mark_start_execution();
        Ok(session)
    }

    /// A session as [`Self::context`] gives it, with only these tables by `dataset.name`.
    ///
    /// # Errors
    /// As [`session_with`].
    pub fn session_with(&self, tables: Vec<(String, Arc<dyn TableProvider>)>) -> Result<SessionContext> {
        fill(self.template.empty_session()?, tables)
    }

    /// Compiles a project of derived tables; `tables` are the raw ones of the cluster. The `deployed` definitions
    /// keep their fingerprints if their rows stay. It takes its time, so not on a thread of the runtime.
    ///
    /// # Errors
    /// `Internal` if no session can be set up.
    pub fn compile(&self, project: &Project, tables: &[Table], deployed: Deployed) -> Result<Compiled> {
        let mut kept = self.compiler.lock();
        // Taken out, so that one that panicked is not used again.
        let mut compiler = match kept.take() {
            Some(compiler) => compiler,
            None => Compiler::new(&session_without_tables)?,
        };
        compiler.set_deployed(deployed);
        let compiled = compiler.compile(project, tables);
        *kept = Some(compiler);
        Ok(compiled)
    }

    /// See [`Compiler::keeps_rows`]; as [`Self::compile`], not on a thread of the runtime.
    #[must_use]
    pub fn keeps_rows(&self, old: (&Artifact, &Catalog), new: (&Artifact, &Compiled)) -> bool {
        self.compiler.lock().as_mut().is_some_and(|compiler| compiler.keeps_rows(old, new))
    }
}

/// Plans a statement, and refuses one that would write.
pub(super) async fn plan_read(session: &SessionState, statement: Statement, params: &[ScalarValue]) -> Result<Planned> {
    let Planned { plan: planned, columns, has_zone } =
        resolve::plan_query(session, statement, params).await.map_err(|e| from_datafusion(&e))?;
    let reads = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
    reads.verify_plan(&planned).map_err(|_| only_reads())?;
    restrictions::check_analyze(&planned)?;
    let plan = describe::with_table_types(planned).map_err(|e| from_datafusion(&e))?;
    Ok(Planned { plan, columns, has_zone })
}

/// The plan of a query that qualifies for [`wide`], and the schema of its result. `None` leaves the query to ordinary planning, which
/// also reports its errors.
pub(super) async fn plan_bundled(session: &SessionState, statement: &Statement, params: &[ScalarValue]) -> Option<(DataFrame, SchemaRef)> {
    let name = wide::only_table(statement)?;
    let (dataset, table) = name.split_once('.')?;
    let table = session.catalog_list().catalog(CATALOG)?.schema(dataset)?.table(table).await.ok()??;
    let has_sql_types = || table.schema().fields().iter().any(|field| table.get_column_default(field.name()).is_some());
    if table.get_logical_plan().is_some() || has_sql_types() {
        return None;
    }
    let (statement, layout) = wide::bundle(statement, &table.schema())?;
    let mut narrow = session.clone();
    narrow.register_catalog_list(Arc::new(MemoryCatalogProviderList::new()));
    let narrow = fill(SessionContext::new_with_state(narrow), vec![(name, Arc::new(wide::BundledTable::new(table, layout)))]).ok()?.state();
    let planned = resolve::plan_query(&narrow, statement, params).await.ok()?.plan;
    let schema = wide::unbundled_schema(planned.schema().as_arrow())?;
    Some((DataFrame::new(narrow, planned), schema))
}

pub(super) async fn execute(session: SessionState, plan: LogicalPlan, optimized: Option<Optimized>) -> Result<SendableRecordBatchStream> {
    distributed::execute(session, plan, optimized.map(|plan| Box::new(plan) as _)).await.map_err(|e| from_datafusion(&e))
}

/// Plans one statement, as definitions are read too.
///
/// # Errors
/// `InvalidArgument` if it does not parse or resolve; those of the cluster, whose tables it looks up.
pub async fn plan(session: &SessionState, sql: &str) -> Result<LogicalPlan> {
    let statement = sql_dialect::parse::parse(session, sql)?;
    Ok(resolve::plan(session, statement, &[]).await.map_err(|e| from_datafusion(&e))?.plan)
}

/// A session with the dialect and the functions of a gateway and without tables: what compiles definitions where there
/// is no cluster.
///
/// # Errors
/// `Internal` if the session cannot be set up.
pub fn session_without_tables() -> Result<SessionContext> {
    empty_session(Arc::default(), SessionConfig::new())
}

/// A session as [`session_without_tables`] gives it, with these tables by `dataset.name`.
///
/// # Errors
/// `InvalidArgument` for a name without a dataset.
pub fn session_with(tables: Vec<(String, Arc<dyn TableProvider>)>) -> Result<SessionContext> {
    fill(session_without_tables()?, tables)
}

fn fill(session: SessionContext, tables: Vec<(String, Arc<dyn TableProvider>)>) -> Result<SessionContext> {
    let catalog = MemoryCatalogProvider::new();
    for (full, table) in tables {
        let (dataset, name) = full.split_once('.').ok_or_else(|| Error::invalid(format!("table '{full}': write dataset.name")))?;
        if catalog.schema(dataset).is_none() {
            catalog.register_schema(dataset, Arc::new(MemorySchemaProvider::new())).map_err(|e| from_datafusion(&e))?;
        }
        let schema = catalog.schema(dataset).ok_or_else(|| Error::internal("a registered dataset is missing"))?;
        schema.register_table(name.to_owned(), table).map_err(|e| from_datafusion(&e))?;
    }
    session.register_catalog(CATALOG, Arc::new(catalog));
    Ok(session)
}

fn empty_session(runtime: Arc<RuntimeEnv>, config: SessionConfig) -> Result<SessionContext> {
    let mut config = config.with_information_schema(true).with_create_default_catalog_and_schema(false);
    config = config.with_default_catalog_and_schema(CATALOG, NO_DATASET);
    let parser = &mut config.options_mut().sql_parser;
    // The one dialect in which -> and ->> bind tighter than comparisons.
    parser.dialect = Dialect::PostgreSQL;
    parser.map_string_types_to_utf8view = false;
    let state = SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime)
        .with_default_features()
        .with_query_planner(Arc::new(planner::Planner));
    let state = with_functions(fast_path::with_rules(sql_dialect::parse::with_rules(state)))?;
    Ok(SessionContext::new_with_state(sql_dialect::install(state).build()))
}

/// Adds the [`functions`] and their operators before the session is built, so that [`sql_dialect::install`] can replace them.
fn with_functions(mut session: SessionStateBuilder) -> Result<SessionStateBuilder> {
    let mut registry = SessionStateBuilder::new().build();
    functions::register_in(&mut registry).map_err(|e| from_datafusion(&e))?;
    session.scalar_functions().get_or_insert_default().extend(registry.scalar_functions().values().cloned());
    session.expr_planners().get_or_insert_default().extend(registry.expr_planners().iter().cloned());
    Ok(session)
}

/// Says what to do instead of writing by SQL.
fn only_reads() -> Error {
    Reason::FeatureNotSupported.error(
        "SQL only reads here (SELECT, EXPLAIN, SHOW): to change rows or tables, use `stele sql --write`, \"write\": true in the \
         request, or Allow writes in the console. Transactions, SET and COPY need the PostgreSQL port, and EXPLAIN takes only queries",
    )
}
