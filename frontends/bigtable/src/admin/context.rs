//! The context of an admin call: the cluster, and table lookups with the caller's rights.

use super::table_messages;
use super::wire::pb::{self, table::View};
use crate::names::{self, missing_table};
use access_policy::Right;
use cluster_client::Cluster;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use gateway::frontend::{self, Frontend, audit_object, authorized};
use operations::api::DeployRights;
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, Reply, TableAdminCommand};
use query::authorization::Caller;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard};
use xxhash_rust::xxh3::xxh3_64;

/// After this wait for the master, a call goes on with the catalog that the gateway has.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_STRIPES: usize = 32;

/// The state that admin calls share.
#[derive(Clone)]
pub struct Admin {
    frontend: Frontend,
    /// Held while a schema change is computed and committed, so that the changes of one gateway do not conflict.
    schema_locks: Arc<[Mutex<()>; LOCK_STRIPES]>,
}

impl Admin {
    pub fn new(frontend: Frontend) -> Self {
        Self { frontend, schema_locks: Arc::default() }
    }

    pub async fn lock_schema(&self, resource: &str) -> MutexGuard<'_, ()> {
        self.schema_locks[xxh3_64(resource.as_bytes()) as usize % LOCK_STRIPES].lock().await
    }

    pub fn cluster(&self) -> &Cluster {
        self.frontend.cluster()
    }

    pub fn caller(&self) -> Caller {
        self.frontend.caller()
    }

    pub fn now(&self) -> Micros {
        self.cluster().clock().now()
    }

    /// The catalog, with the changes that were just made through other gateways.
    pub async fn current_catalog(&self) -> Arc<Catalog> {
        // An empty renewal returns only the leader's catalog version, for which `submit` waits. A refresh would fetch every table.
        let barrier = self.cluster().submit(Command::KeepClaims { claims: Vec::new() });
        let _ = tokio::time::timeout(CATALOG_TIMEOUT, barrier).await;
        self.cluster().catalog()
    }

    pub async fn submit(&self, action: TableAdminCommand) -> Result<Reply> {
        self.cluster().submit(Command::TableAdmin { action }).await
    }

    /// `object` is for the audit log.
    pub fn require_admin(&self, object: &str) -> Result<()> {
        audit_object(object);
        self.caller().require(Right::Admin)
    }

    pub fn require_on(&self, right: Right, table: &str) -> Result<()> {
        audit_object(table);
        self.caller().require_on(right, table)
    }

    pub fn check_deploy(&self, check: impl FnOnce(DeployRights<'_>) -> Result<()>) -> Result<()> {
        authorized::check_deploy(self.frontend.app(), check)
    }

    /// A table on which the caller has `right`.
    pub async fn table_for(&self, right: Right, resource: &str) -> Result<Arc<Table>> {
        let name = self.resolve(resource).await?;
        self.require_on(right, &name)?;
        self.existing(&name, resource)
    }

    /// A table without the columns that are hidden from the caller.
    pub async fn visible_table(&self, resource: &str) -> Result<Arc<Table>> {
        let name = self.resolve(resource).await?;
        let caller = self.caller();
        caller.require_visible(&name)?;
        caller.redacted(&self.existing(&name, resource)?).ok_or_else(|| missing_table(resource))
    }

    pub async fn writable_table(&self, resource: &str) -> Result<Arc<Table>> {
        let name = self.resolve(resource).await?;
        frontend::writable_table(self.cluster(), &name).await
    }

    pub fn describe(&self, resource: &str, table: &Table, view: View) -> pb::Table {
        table_messages::encode(resource, table, &self.cluster().catalog(), view)
    }

    async fn resolve(&self, resource: &str) -> Result<String> {
        audit_object(resource);
        let catalog = self.current_catalog().await;
        names::resolve_in(&self.frontend, &catalog, resource)
    }

    fn existing(&self, name: &str, resource: &str) -> Result<Arc<Table>> {
        self.cluster().catalog().table(name).cloned().ok_or_else(|| missing_table(resource))
    }
}

pub fn unexpected_reply() -> Error {
    Error::internal("unexpected reply from the master to a table admin command")
}
