//! The worker of exports: sends the change feed of a derived table to a target. `docs/design/exports.md` has the protocol.
//!
//! - `ownership` decides whether the export may write the target.
//! - `view` is the table under the export's role and columns. `convert` turns its changes into those of the target.
//! - `checkpoint` is the position that the target stores.
//! - `session` is one attempt, which runs pass after pass. `throttle` limits its rate.

mod checkpoint;
mod convert;
mod ownership;
mod session;
mod throttle;
mod view;

use crate::declaration::Declaration;
use crate::worker::{Context, Worker, within};
use access_policy::Principal;
use cluster_client::Cluster;
use connector_api::export::{Occupant, Schema, Target, TargetConfig, TargetDriver};
use connector_api::{Failure, Result};
use futures::future::BoxFuture;
use ownership::{CALL_TIMEOUT, Ownership};
use protocol::connectors::Connector;
use query::Sql;
use session::Session;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use view::Reader;

/// A removal does not wait longer for a target that is down.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Finds the driver of a URL scheme, or says why there is none.
pub type FindDriver = fn(&str) -> Result<&'static dyn TargetDriver, String>;

/// Runs the exports of one cluster.
pub struct ExportWorker {
    find_driver: FindDriver,
    /// Resolves access policies.
    sql: OnceCell<Arc<Sql>>,
}

impl ExportWorker {
    /// A worker with these drivers.
    #[must_use]
    pub fn new(find_driver: FindDriver) -> Self {
        Self { find_driver, sql: OnceCell::new() }
    }

    async fn open(&self, context: &Context, ownership: &Ownership<'_>, schema: Schema) -> Result<Box<dyn Target>> {
        let (connection, name) = (context.connection()?, ownership.remote.clone());
        let driver = (self.find_driver)(&connection.address.scheme).map_err(Failure::incompatible)?;
        let config = TargetConfig { connection, name, owner: ownership.owner(), epoch: ownership.epoch(), schema };
        within(CALL_TIMEOUT, driver.open(config)).await
    }

    async fn release(&self, context: &Context) -> Result<()> {
        let ownership = Ownership::next(context).await?;
        let Some(schema) = ownership.last_schema() else { return Ok(()) };
        let mut target = self.open(context, &ownership, schema).await?;
        if target.inspect().await? == Occupant::Export(ownership.owner()) {
            target.acquire().await?;
            target.release().await?;
        }
        Ok(())
    }
}

impl Worker for ExportWorker {
    fn run<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let sql = self.sql.get_or_try_init(|| async { Sql::new(context.cluster.clone()) }).await?;
            let (reader, ownership) = (Reader::new(context, sql.clone())?, Ownership::next(context).await?);
            let schema = reader.view()?.schema;
            let mut target = self.open(context, &ownership, schema.clone()).await?;
            ownership.acquire(target.as_mut(), &reader.settings, &schema).await?;
            within(CALL_TIMEOUT, target.prepare()).await?;
            Session::start(context, reader, target, schema).await?.run().await
        })
    }

    fn declarations<'a>(&'a self, cluster: &'a Arc<Cluster>, connector: &'a Connector) -> BoxFuture<'a, Vec<Declaration>> {
        Box::pin(async move {
            // `run` reports this error.
            let Ok(sql) = self.sql.get_or_try_init(|| async { Sql::new(cluster.clone()) }).await else { return Vec::new() };
            let caller = sql.caller_for(Some(Arc::new(Principal::new(connector.id.to_string(), Vec::new()))));
            let declaration = |name: &str| {
                let table = caller.catalog()?.table(name)?.clone();
                let tagged = caller.restrictions(&table)?.tagged_columns().cloned().collect();
                Some(Declaration::new(&table, tagged, |column| Some(column.to_owned())))
            };
            connector.tables.iter().filter_map(|link| declaration(&link.table)).collect()
        })
    }

    fn teardown<'a>(&'a self, context: &'a Context) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if let Err(failure) = within(RELEASE_TIMEOUT, self.release(context)).await {
                let error = context.connection().map_or_else(|unreadable| unreadable, |connection| connection.redact(failure));
                tracing::warn!(connector = %context.connector.id, %error, "a removed export may have left temporary data in its target");
            }
            session::release_holds(context, None).await
        })
    }
}
