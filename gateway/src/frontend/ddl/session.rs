//! The state of one DDL statement: commits its changes with optimistic concurrency, and runs its queries.

use super::scope::Scope;
use super::worker::Step;
use crate::app::App;
use crate::frontend::results::ResultStream;
use crate::frontend::statements::Statement;
use crate::frontend::wire;
use crate::planning_lock;
use crate::rest::builds;
use common::schema::Table;
use common::value::{Value, ValueType, value_at};
use common::{Error, Reason, Result};
use datafusion::arrow::datatypes::SchemaRef;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use operations::deploy::column_changes::wait_for_tablets;
use operations::deploy::ddl::Committed;
use operations::deploy::totals;
use protocol::catalog::Author;
use sql_dialect::client::SessionZone;
use sql_dialect::ddl::{Action, OnCommit};
use sql_dml::values::stored_array;
use std::sync::Arc;

/// How often a statement is planned while other gateways and runners change definitions.
const MAX_ATTEMPTS: usize = 50;

/// The result of a DDL statement.
#[derive(Clone, Debug, Default)]
pub struct DdlOutcome {
    /// PostgreSQL's command tag, such as `CREATE TABLE` or `SELECT 3`.
    pub tag: String,
    /// The rows of a new table or materialized view.
    pub rows: Option<u64>,
    /// Messages for the user.
    pub notices: Vec<String>,
    /// Whether it has changed anything.
    pub has_changed: bool,
    /// Present if the statement is one that creates a table.
    pub on_commit: Option<OnCommit>,
    /// The tables that the caller must truncate in its transaction, each with whether its sequences restart.
    pub truncated: Vec<(Arc<Table>, bool)>,
}

pub(super) struct Session<'a> {
    pub app: &'a Arc<App>,
    pub statement: Statement<'a>,
    pub author: Author,
    /// The command and its objects.
    pub summary: String,
    pub outcome: DdlOutcome,
}

/// Adds the changes of a statement to a scope. It runs again for each attempt.
pub(super) type Resolve<'a> = dyn Fn(&mut Scope) -> Result<()> + Send + Sync + 'a;

impl Session<'_> {
    /// The present catalog and rights.
    pub fn scope(&self) -> Scope {
        Scope::of(self.app, &self.statement, self.summary.clone())
    }

    /// Commits the changes of `resolve`. Returns the scope of the successful attempt, and the definitions that were submitted.
    pub async fn commit(&mut self, resolve: &Resolve<'_>) -> Result<(Scope, Vec<String>)> {
        let (mut scope, committed) = Box::pin(self.submit(resolve)).await?;
        self.outcome.has_changed |= committed.catalog.is_some();
        self.outcome.notices.append(&mut scope.notices);
        self.outcome.notices.extend(committed.notices);
        if !scope.purges {
            let now = self.app.cluster.clock().now();
            self.outcome.notices.extend(totals::drop_notices(&scope.catalog, &scope.changes.tables, &scope.caller, now));
        }
        for spec in &scope.changes.tables.change {
            wait_for_tablets(&self.app.cluster, &spec.name).await?;
        }
        Ok((scope, committed.definitions))
    }

    /// The time zone of the session, unless it is UTC.
    pub fn zone(&self) -> Option<String> {
        let zone = &self.statement.options.postgres.as_ref()?.time_zone;
        SessionZone::parse(zone).is_ok_and(|zone| zone != SessionZone::UTC).then(|| zone.clone())
    }

    pub fn time_zone(&self) -> SessionZone {
        self.zone().and_then(|name| SessionZone::parse(&name).ok()).unwrap_or(SessionZone::UTC)
    }

    /// Whether a setting of the session has this value.
    pub fn has_setting(&self, name: &str, value: &str) -> bool {
        self.statement.options.postgres.iter().flat_map(|options| &options.settings).any(|setting| setting.0 == name && setting.1 == value)
    }

    /// The options that the session gives a new table, before its own.
    pub fn default_options(&self) -> Action {
        Action::SetOptions(Vec::from_iter(self.has_setting("stele.strict_types", "on").then(|| ("strict_types".into(), "true".into()))))
    }

    async fn submit(&self, resolve: &Resolve<'_>) -> Result<(Scope, Committed)> {
        let _planning = planning_lock::for_statement().await;
        for _ in 0..MAX_ATTEMPTS {
            let mut scope = self.scope();
            let unchanged = scope.changes.tables.clone();
            resolve(&mut scope)?;
            if scope.changes.tables == unchanged && scope.changes.definitions.is_empty() && scope.changes.records.is_empty() {
                return Ok((scope, Committed::default()));
            }
            match Step::Commit(self.author.clone(), Box::new(scope.changes.clone())).call::<Committed>(self.app).await {
                Err(e) if e.has_reason(Reason::SerializationFailure) => self.app.cluster.refresh_catalog().await,
                Err(e) => return Err(e),
                Ok(committed) => {
                    self.app.cluster.catalog_at_least(committed.catalog.unwrap_or(0)).await;
                    return Ok((scope, committed));
                }
            }
        }
        Err(Error::refused("other requests keep changing definitions: run the statement again").with_reason(Reason::SerializationFailure))
    }

    /// Commits the changes of `resolve`, and waits until the definitions that they rebuild serve.
    pub fn apply<'s>(&'s mut self, resolve: impl Fn(&mut Scope) -> Result<()> + Send + Sync + 's) -> BoxFuture<'s, Result<()>> {
        self.apply_boxed(Box::new(resolve))
    }

    /// It is not generic, so the compiler reuses its proof that the future is `Send`.
    fn apply_boxed<'s>(&'s mut self, resolve: Box<Resolve<'s>>) -> BoxFuture<'s, Result<()>> {
        async move {
            let (_, definitions) = self.commit(&resolve).await?;
            self.await_cutover(&definitions).await;
            Ok(())
        }
        .boxed()
    }

    pub async fn await_cutover(&mut self, definitions: &[String]) {
        self.outcome.notices.extend(builds::cutover(self.app, definitions).await.err().map(|stall| stall.error.message));
    }

    /// Sets the command tag of a statement that has stored rows.
    pub fn selected(&mut self, rows: u64) {
        (self.outcome.tag, self.outcome.rows) = (format!("SELECT {rows}"), Some(rows));
    }

    pub async fn query(&self, sql: &str) -> Result<ResultStream> {
        Box::pin(self.app.run_statement(&Statement { sql, ..self.statement }, Vec::new())).await
    }

    /// The columns of a query that a table or view is made of.
    pub async fn columns(&self, sql: &str) -> Result<SchemaRef> {
        let encoded = Box::pin(self.app.plan(wire::SCHEMA_ROUTE, &Statement { sql, ..self.statement }, &[])).await?;
        let (schema, mut seen) = (wire::take_schema(&mut &encoded[..])?, std::collections::HashSet::new());
        match schema.fields().iter().map(|field| field.name().clone()).find(|name| !seen.insert(name.clone())) {
            Some(name) => Err(Reason::DuplicateColumn.error(format!("column \"{name}\" specified more than once"))),
            None => Ok(schema),
        }
    }

    /// The result of a query that returns one value.
    pub async fn value(&self, sql: &str, ty: ValueType) -> Result<Option<Value>> {
        let (mut batches, mut values) = (self.query(sql).await?, Vec::new());
        while let Some(batch) = batches.try_next().await? {
            if values.len() + batch.num_rows() > 1 {
                return Err(Reason::FeatureNotSupported.error("set-returning functions are not allowed in DEFAULT expressions"));
            }
            if batch.num_rows() == 1 {
                values.push(value_at(ty, stored_array(batch.column(0), ty)?.as_ref(), 0)?);
            }
        }
        Ok(values.pop().flatten())
    }
}
