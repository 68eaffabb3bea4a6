//! The identity of a session, and name resolution with its rights.

use super::own_writes::OwnWrites;
use super::relations::CatalogCache;
use crate::cancel::CancelHandle;
use crate::error::Result;
use cluster_client::{Cluster, ReadLevel, VersionToken};
use common::schema::Table;
use common::{Error, ErrorKind};
use gateway::frontend::{Action, Client, Frontend, authorized, dml};
use parking_lot::Mutex;
use query::authorization::Caller;
use std::sync::Arc;

pub(crate) struct Backend {
    pub frontend: Frontend,
    pub client: Client,
    pub user: String,
    pub database: String,
    pub cancel: CancelHandle,
    pub catalogs: Arc<CatalogCache>,
    /// Only the session's task locks it.
    pub own_writes: Mutex<OwnWrites>,
}

impl Backend {
    /// The rights of the principal, without a check of its token. They serve to prepare statements, and never to run them.
    pub(crate) fn caller(&self) -> Result<Caller> {
        if self.client.principal().is_none() && self.frontend.is_auth_enforced() {
            return Err(Error::unauthenticated("authentication has been turned on: connect again with a token as the password").into());
        }
        Ok(self.frontend.app().sql.caller_for(self.client.principal().cloned()))
    }

    /// Checks the token before the session continues earlier work, which its quotas have already admitted.
    pub(crate) async fn check_token(&self) -> Result<()> {
        if !self.frontend.is_auth_enforced() {
            return Ok(());
        }
        match Box::pin(self.client.guard(Action::Describe, async { Ok(()) })).await {
            Err(error) if error.kind != ErrorKind::ResourceExhausted => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Adds the session's writes to a level. `None` if only a strong read sees them.
    pub(crate) fn with_own_writes(&self, mut level: ReadLevel) -> Option<ReadLevel> {
        let (cluster, mut own_writes) = (self.frontend.cluster(), self.own_writes.lock());
        level.token.merge(own_writes.settle(cluster), &cluster.catalog());
        ReadLevel::of(Some(level.max_staleness.min(own_writes.max_staleness())), Some(level.token))
    }

    /// The text of a token with the writes of `given` and those of the session.
    pub(crate) fn version_token(&self, given: &str) -> Result<String> {
        let cluster = self.frontend.cluster();
        let written = self.own_writes.lock().settle(cluster).clone();
        let mut token = authorized::version_token(self.frontend.app(), &self.caller()?, written, |_| true);
        token.merge(&VersionToken::parse(given).unwrap_or_default(), &cluster.catalog());
        Ok(token.text())
    }

    pub(super) fn cluster_at(&self, level: Option<ReadLevel>) -> Arc<Cluster> {
        let cluster = &self.frontend.app().cluster;
        level.map_or_else(|| cluster.clone(), |level| cluster.relaxed(level))
    }

    /// The visible table of a name, which may lack its dataset.
    pub(super) fn resolve(&self, caller: &Caller, name: &str, search_path: &[String]) -> Option<Arc<Table>> {
        dml::resolve(self.frontend.app(), caller, name, search_path)
    }
}
