//! The calls of a DML statement, each with the checks that REST makes for the same read or write.

use super::writer;
use crate::app::App;
use crate::frontend::client::{Action, Client, RequestPermit};
use crate::frontend::lineage;
use crate::frontend::statements::Statement;
use crate::gate;
use crate::rest::authorized;
use access_policy::Right;
use bytes::Bytes;
use cluster_client::{Cluster, Durability};
use common::ids::TableId;
use common::schema::temporary;
use common::schema::{CopySource, Table};
use common::time::Micros;
use common::{Error, ErrorKind, Reason, Result};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use operations::deploy::totals;
use query::authorization::Caller;
use query::client::{Argument, Description, Input, PgType, Pins, PostgresOptions, StatementOptions};
use sql_dialect::ddl::check_database;
use sql_dml::syntax::TableName;
use sql_dml::{Batches, Host, Inputs, Progress, Query, Writes};
use std::sync::Arc;

/// The dataset in which an unqualified name is looked up last.
pub(super) const DEFAULT_DATASET: &str = "public";

/// The visible table of a name, which may lack its dataset.
pub fn resolve(app: &App, caller: &Caller, name: &str, search_path: &[String]) -> Option<Arc<Table>> {
    let catalog = authorized::catalog(app, caller);
    let find = |name: &str| catalog.table(name).filter(|_| caller.sees(name)).cloned();
    if name.contains('.') {
        return find(name);
    }
    search_path.iter().map(String::as_str).chain([DEFAULT_DATASET]).find_map(|dataset| find(&format!("{dataset}.{name}")))
}

/// A gateway, with the identity and the settings of one session or request.
pub struct SessionHost<'a> {
    /// The gateway.
    pub app: &'a App,
    /// The session, which passes the access gate at each call. Without it, calls belong to the current request.
    pub client: Option<&'a Client>,
    /// How queries are listed and limited. Its text and options are replaced.
    pub template: Statement<'a>,
    /// The datasets of unqualified tables.
    pub search_path: &'a [String],
    /// When rows count as written.
    pub durability: Durability,
    /// Makes the settings of a query. Most writes need none.
    pub settings: Box<dyn Fn() -> PostgresOptions + Send + Sync + 'a>,
}

impl SessionHost<'_> {
    fn caller(&self) -> Caller {
        self.app.sql.caller_for(self.client.and_then(|client| client.principal().cloned()).or_else(gate::principal))
    }

    async fn guard<T>(&self, action: Action, work: impl Future<Output = Result<T>>) -> Result<(T, Option<RequestPermit>)> {
        match self.client {
            Some(client) => client.guard(action, work).await.map(|(value, permit)| (value, Some(permit))),
            None => work.await.map(|value| (value, None)),
        }
    }
}

fn with_inputs(settings: PostgresOptions, inputs: Inputs) -> (StatementOptions, Vec<ScalarValue>) {
    let (inputs, rows) = inputs.into_iter().map(|(input, rows)| (input, Input::pack(rows))).unzip();
    (StatementOptions { postgres: Some(PostgresOptions { inputs, ..settings }) }, rows)
}

impl Host for SessionHost<'_> {
    fn cluster(&self) -> &Arc<Cluster> {
        &self.app.cluster
    }

    fn writable<'a>(&'a self, table: &'a TableName) -> BoxFuture<'a, Result<Arc<Table>>> {
        Box::pin(async move {
            if table.database.is_some() {
                check_database(table.database.as_deref(), &(self.settings)().database)?;
            }
            let caller = self.caller();
            let name = match &table.dataset {
                Some(dataset) => format!("{}.{}", temporary::resolve(dataset, self.search_path), table.name),
                None => resolve(self.app, &caller, &table.name, self.search_path).map_or_else(
                    || {
                        format!(
                            "{}.{}",
                            self.search_path.iter().find(|name| !temporary::is_temporary(name)).map_or(DEFAULT_DATASET, String::as_str),
                            table.name
                        )
                    },
                    |found| found.name.clone(),
                ),
            };
            if let Ok(table) = caller.require_on(Right::Write, &name).and_then(|()| self.cluster().writable(&name)) {
                return Ok(table);
            }
            // This path audits a denial, and looks into a newer catalog.
            match Box::pin(self.guard(Action::Write, gate::writable_table(self.cluster(), &name))).await {
                Err(e) if e.kind == ErrorKind::FailedPrecondition && e.reason.is_none() => Err(e.with_reason(Reason::WrongObjectType)),
                found => Ok(found?.0),
            }
        })
    }

    fn is_unrestricted(&self, table: &Table) -> bool {
        self.caller().require_unrestricted(&table.name).is_ok()
    }

    fn may_check_hidden_keys(&self, table: &Table, key: &[String]) -> bool {
        self.caller().may_check_hidden_keys(table, key)
    }

    fn deletion_notices(&self, table: &Table) -> Vec<String> {
        totals::deletion_notices(&self.cluster().catalog(), table, &self.caller(), self.cluster().clock().now())
    }

    fn write_notices(&self, table: &Table, times: [Micros; 2]) -> Vec<String> {
        totals::write_notices(&self.cluster().catalog(), table, times, self.cluster().clock().now())
    }

    fn authorize_read<'a>(&'a self, table: &'a Arc<Table>, columns: Option<&'a [String]>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let check = async {
                let (caller, name) = (authorized::caller(self.app), &table.name);
                let allowed = if columns.is_some() { caller.require_input(name, columns) } else { caller.require_unrestricted(name) };
                if let Some(access) = allowed.and_then(|()| caller.read(table)).inspect_err(|_| gate::audit_object(name))? {
                    gate::audit_read(
                        name,
                        access.tagged_columns().filter(|name| columns.is_none_or(|read| read.contains(name))).cloned().collect(),
                    );
                }
                Ok(())
            };
            self.guard(Action::Describe, check).await.map(drop)
        })
    }

    fn describe(&self, Query { sql, inputs }: Query, declared: Vec<Option<PgType>>) -> BoxFuture<'_, Result<Description>> {
        Box::pin(async move {
            let (options, rows) = with_inputs(PostgresOptions { declared, ..(self.settings)() }, inputs);
            let statement = Statement { sql: &sql, options: &options, ..self.template };
            Ok(self.guard(Action::Describe, Box::pin(self.app.describe_statement(&statement, &rows))).await?.0)
        })
    }

    fn run(&self, Query { sql, inputs }: Query, arguments: Vec<Argument>, pins: Pins) -> BoxFuture<'_, Result<(SchemaRef, Batches)>> {
        Box::pin(async move {
            let (options, rows) = with_inputs(PostgresOptions { arguments, pins: Some(pins), ..(self.settings)() }, inputs);
            let statement = Statement { sql: &sql, options: &options, ..self.template };
            let (result, mut permit) = self.guard(Action::Query, Box::pin(self.app.run_statement(&statement, rows))).await?;
            Ok((result.schema(), result.inspect_err(move |error| permit.iter_mut().for_each(|permit| permit.fail(error))).boxed()))
        })
    }

    fn trace(&self, sql: String, arguments: Vec<Argument>, columns: Vec<String>) -> BoxFuture<'_, Result<Vec<CopySource>>> {
        Box::pin(async move {
            let options = StatementOptions { postgres: Some(PostgresOptions { arguments, ..(self.settings)() }) };
            let statement = Statement { sql: &sql, options: &options, ..self.template };
            Ok(self.guard(Action::Describe, Box::pin(lineage::trace(self.app, &statement, &columns))).await?.0)
        })
    }

    fn record_lineage(&self, table: TableId, reads: Vec<CopySource>) -> BoxFuture<'_, Result<Vec<String>>> {
        Box::pin(lineage::record(self.app, self.caller().principal().cloned().map(Arc::new), table, reads))
    }

    fn write<'a>(&'a self, writes: Writes<'a>, progress: &'a mut Progress) -> BoxFuture<'a, Result<Option<(TableId, Bytes)>>> {
        Box::pin(async move {
            let work = async {
                let tables: Vec<Arc<Table>> = writes.tables.iter().map(|writes| &writes.table).chain(&writes.staged).cloned().collect();
                for table in &tables {
                    let is_renamed = self.cluster().catalog().table_by_id(table.id).is_some_and(|now| now.name != table.name);
                    if is_renamed || !takes_same_rows(table, &*gate::writable_table(self.cluster(), &table.name).await?) {
                        let message = format!("table '{}' has changed during the transaction: run it again", table.name);
                        return Err(Error::refused(message).with_reason(Reason::SerializationFailure));
                    }
                }
                let persists =
                    writes.commits && (self.durability == Durability::Store || writes.tables.iter().any(|writes| writes.truncates));
                let conflict = writer::write(self.app, writes, progress).await?;
                if persists && conflict.is_none() {
                    progress.is_in_doubt = true;
                    for table in &tables {
                        Box::pin(self.cluster().persist(table.id)).await?;
                    }
                    progress.is_in_doubt = false;
                }
                Ok(conflict)
            };
            Ok(self.guard(Action::Write, Box::pin(work)).await?.0)
        })
    }
}

/// Whether rows that were encoded for `old` mean the same in `new`. A comment or an index makes no difference.
fn takes_same_rows(old: &Table, new: &Table) -> bool {
    old.id == new.id
        && (old.schema_version == new.schema_version
            || (
                &old.key,
                &old.columns,
                &old.families,
                old.undeclared,
                &old.spec.constraints,
                &old.spec.table_constraints,
                &old.spec.sql_types,
            ) == (
                &new.key,
                &new.columns,
                &new.families,
                new.undeclared,
                &new.spec.constraints,
                &new.spec.table_constraints,
                &new.spec.sql_types,
            ))
}
