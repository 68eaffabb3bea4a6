//! Queries: key lookups in this process, and all others in a query worker. DML and DDL get the same settings.

use super::client::Backend;
use crate::error::Result;
use crate::settings::Values;
use crate::syntax::TableName;
use cluster_client::{CutLevel, CutOptions, ReadLevel, read_warning};
use common::ids::TableId;
use common::key::KeyRange;
use common::schema::{SqlType, Table, TableKind};
use common::value::ValueType;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use gateway::frontend::ddl::{self, DdlOutcome};
use gateway::frontend::dml::SessionHost;
use gateway::frontend::{Action, Protocol, RequestPermit, ResultStream, Statement, authorized};
use query::client::{Argument, Description, Input, PgType, Pins, PostgresOptions, StatementOptions};
use query::lookup::PreparedLookup;
use sql_dialect::client::SessionZone;
use sql_dml::Inputs;
use sql_dml::Transaction;
use std::sync::Arc;
use std::time::Duration;

/// A transaction pins raw tables in advance up to this many tablets, each of which costs one RPC.
const MAX_PINNED_TABLETS: usize = 256;
/// A table that is unavailable must not hold up a transaction that never reads it.
const PIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The versions that a read-only transaction takes at its first query.
pub(crate) struct TransactionSnapshot {
    pub pins: Pins,
    /// The derived tables that are not at the cut of the others.
    pub missed: Vec<TableId>,
    /// The writable tables that did not answer. Empty for reads that allow staleness, which are atomic only by row.
    pub unanswered: Vec<TableId>,
}

impl Backend {
    fn options(&self, settings: &Values) -> PostgresOptions {
        PostgresOptions {
            user: self.user.clone(),
            database: self.database.clone(),
            version: pg_catalog::version(),
            settings: settings.all(),
            search_path: settings.search_path.clone(),
            time_zone: settings.get("TimeZone").unwrap_or_default().to_owned(),
            has_iso_intervals: settings.has_iso_intervals,
            refuses_row_policies: !settings.accepts_row_policies,
            cut: settings.cut.for_writes(),
            ..PostgresOptions::default()
        }
    }

    fn statement<'a>(&'a self, sql: &'a str, options: &'a StatementOptions) -> Statement<'a> {
        Statement {
            sql,
            options,
            protocol: Protocol::Postgres,
            user: &self.user,
            tag: Some(&self.cancel.tag),
            session: Some(self.cancel.key.pid),
            timeout: None,
        }
    }

    pub(crate) async fn describe(&self, sql: &str, settings: &Values, declared: Vec<Option<PgType>>) -> Result<Description> {
        let options = StatementOptions { postgres: Some(PostgresOptions { declared, ..self.options(settings) }) };
        Ok(Box::pin(self.client.guard(Action::Describe, self.frontend.describe(&self.statement(sql, &options)))).await?.0)
    }

    pub(crate) async fn run(
        &self,
        sql: &str,
        settings: &Values,
        arguments: Vec<Argument>,
        (pins, read_level, cut): (Option<Pins>, Option<ReadLevel>, CutOptions),
        inputs: Inputs,
        now_micros: i64,
    ) -> Result<(ResultStream, RequestPermit)> {
        let (inputs, rows) = inputs.into_iter().map(|(input, rows)| (input, Input::pack(rows))).unzip();
        let options = StatementOptions {
            postgres: Some(PostgresOptions {
                arguments,
                pins,
                read_level,
                cut,
                inputs,
                transaction_start: Some(now_micros),
                ..self.options(settings)
            }),
        };
        Ok(Box::pin(self.client.guard(Action::Query, self.frontend.run(&self.statement(sql, &options), rows))).await?)
    }

    /// The gateway as DML sees it.
    pub(crate) fn host<'a>(&'a self, settings: &'a Values, transaction_start: Option<i64>) -> Result<SessionHost<'a>> {
        self.caller()?;
        self.own_writes.lock().begin(self.frontend.cluster());
        Ok(SessionHost {
            app: self.frontend.app(),
            client: Some(&self.client),
            template: self.statement("", &StatementOptions { postgres: None }),
            search_path: &settings.search_path,
            durability: settings.durability,
            settings: Box::new(move || PostgresOptions { transaction_start, ..self.options(settings) }),
        })
    }

    pub(crate) async fn run_ddl(&self, sql: &str, settings: &Values, now_micros: i64) -> Result<DdlOutcome> {
        self.own_writes.lock().begin(self.frontend.cluster());
        let options =
            StatementOptions { postgres: Some(PostgresOptions { transaction_start: Some(now_micros), ..self.options(settings) }) };
        let statement = self.statement(sql, &options);
        let executed = Box::pin(ddl::execute(self.frontend.app(), &statement, Some(self.client.peer())));
        let outcome = self.client.guard(Action::Write, executed).await?.0;
        self.own_writes.lock().end_ddl();
        Ok(outcome)
    }

    /// See [`ddl::can_defer`].
    pub(crate) async fn can_defer(&self, sql: &str, settings: &Values) -> Result<Option<Vec<TableId>>> {
        let options = StatementOptions { postgres: Some(self.options(settings)) };
        Ok(self
            .client
            .guard(Action::Write, Box::pin(ddl::can_defer(self.frontend.app(), &self.statement(sql, &options), Some(self.client.peer()))))
            .await?
            .0)
    }

    /// See [`ddl::execute_deferred`].
    pub(crate) async fn run_deferred(&self, sql: &str, tables: &[TableId], settings: &Values) -> Result<()> {
        let options = StatementOptions { postgres: Some(self.options(settings)) };
        let statement = self.statement(sql, &options);
        self.client
            .guard(Action::Write, Box::pin(ddl::execute_deferred(self.frontend.app(), &statement, Some(self.client.peer()), tables)))
            .await?;
        Ok(())
    }

    pub(crate) fn prepare_lookup(&self, sql: &str, settings: &Values) -> Result<Option<PreparedLookup>> {
        let caller = self.caller()?;
        let lookup = self.frontend.app().lookups.prepare(&caller, sql, |name| self.resolve(&caller, name, &settings.search_path));
        // Only a query worker refuses a table with a row policy.
        let lookup = lookup.filter(|_| settings.accepts_row_policies);
        // A lookup takes each timestamp for an instant, and reads a literal in UTC.
        let has_local_times = |table: &Table| table.spec.sql_types.values().any(|ty| matches!(ty, SqlType::Timestamp(_)));
        let compares_local =
            |lookup: &PreparedLookup| lookup.parameter_types().contains(&ValueType::Timestamp) && has_local_times(lookup.table());
        Ok(lookup.filter(|lookup| !compares_local(lookup) && (settings.zone == SessionZone::UTC || !lookup.has_timestamp_literal())))
    }

    /// A table as the session may read it.
    pub(crate) fn readable(&self, table: &TableName, search_path: &[String]) -> Result<Arc<Table>> {
        let name = table.dataset.as_ref().map_or_else(|| table.name.clone(), |dataset| format!("{dataset}.{}", table.name));
        let caller = self.caller()?;
        let missing = || caller.not_found(&authorized::catalog(self.frontend.app(), &caller), &name);
        let table = self.resolve(&caller, &name, search_path).ok_or_else(missing)?;
        Ok(caller.read(&table)?.map_or(table, |access| access.table().clone()))
    }

    /// Waits until a key lookup may read a table at a level. Returns the warning for it, if any.
    pub(crate) async fn await_cut(&self, table: &Arc<Table>, level: CutLevel) -> Result<Option<String>> {
        let (cluster, sees) = (self.frontend.cluster(), |name: &str| self.caller().is_ok_and(|caller| caller.sees(name)));
        if level == CutLevel::Recent {
            return Ok(read_warning(&cluster.catalog(), table, &sees));
        }
        let options = CutOptions { level, ..CutOptions::default() };
        let mut read = Box::pin(cluster.read_cut(std::slice::from_ref(table), &|_| false, &options, &sees)).await?;
        Ok(read.warnings.pop())
    }

    /// Whether a table is unchanged. The catalog replaces a table when it changes.
    pub(crate) fn is_current(&self, table: &Arc<Table>) -> bool {
        self.frontend.cluster().catalog().table_by_id(table.id).is_some_and(|current| Arc::ptr_eq(current, table))
    }

    /// `None` leaves the statement to [`Self::run`].
    pub(crate) async fn look_up(
        &self,
        lookup: &PreparedLookup,
        keys: &[ScalarValue],
        writes: &Transaction,
        level: Option<ReadLevel>,
    ) -> Result<Option<RecordBatch>> {
        let (app, cluster) = (self.frontend.app(), self.cluster_at(level));
        let own = |range: &KeyRange, stored| writes.looked_up(lookup.table(), range, stored);
        let read = async {
            app.lookups
                .run_prepared(&cluster, &self.frontend.caller(), lookup, keys, writes.has_writes().then_some(&own), authorized::report)
                .await
        };
        Ok(self.client.guard(Action::Query, std::pin::pin!(read)).await?.0)
    }

    /// The current versions of the readable tables. Tables beyond the budget of tablets are left out.
    pub(crate) async fn pin_tables(&self, level: Option<ReadLevel>, options: &CutOptions) -> Result<TransactionSnapshot> {
        let is_strong = level.is_none();
        let (caller, cluster) = (self.caller()?, self.cluster_at(level));
        let (catalog, mut budget, mut snapshots) = (authorized::catalog(self.frontend.app(), &caller), MAX_PINNED_TABLETS, Vec::new());
        let is_read = |table: &&Arc<Table>| table.kind != TableKind::System && !table.spec.is_view() && caller.read(table).is_ok();
        let mut tables: Vec<Arc<Table>> = catalog.tables.iter().filter(is_read).cloned().collect();
        let cut = cluster.transaction_cut(&tables, options).await?;
        tables.retain(|table| !cut.versions.contains_key(&table.id));
        let (cluster, mut raw) = (&cluster, Vec::new());
        for table in tables {
            let cost = if table.kind == TableKind::Derived { 0 } else { catalog.tablets_of(table.id).len() };
            let Some(left) = budget.checked_sub(cost) else { continue };
            budget = left;
            if cluster.writable(&table.name).is_ok() {
                raw.push(table);
            } else {
                snapshots
                    .push(async move { Some((table.id, tokio::time::timeout(PIN_TIMEOUT, cluster.snapshot(&table)).await.ok()?.ok()?)) });
            }
        }
        let (raw, others) = tokio::join!(cluster.snapshots(&raw, Some(PIN_TIMEOUT)), futures::future::join_all(snapshots));
        let unanswered = raw.iter().filter(|(_, snapshot)| is_strong && snapshot.is_err()).map(|(table, _)| *table).collect();
        let raw = raw.into_iter().filter_map(|(table, snapshot)| Some((table, snapshot.ok()?.version)));
        let pins = raw.chain(others.into_iter().flatten()).chain(cut.versions).collect();
        Ok(TransactionSnapshot { pins, missed: cut.missed, unanswered })
    }
}
