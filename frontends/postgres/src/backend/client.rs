//! The identity of a session, and name resolution with its rights.

use super::relations::CatalogCache;
use crate::cancel::CancelHandle;
use crate::error::Result;
use common::schema::Table;
use common::{Error, ErrorKind};
use gateway::frontend::{Action, Client, Frontend, dml};
use query::authorization::Caller;
use std::sync::Arc;

pub(crate) struct Backend {
    pub frontend: Frontend,
    pub client: Client,
    pub user: String,
    pub database: String,
    pub cancel: CancelHandle,
    pub catalogs: Arc<CatalogCache>,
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

    /// The visible table of a name, which may lack its dataset.
    pub(super) fn resolve(&self, caller: &Caller, name: &str, search_path: &[String]) -> Option<Arc<Table>> {
        dml::resolve(self.frontend.app(), caller, name, search_path)
    }
}
