//! Queries of `pg_catalog` and `information_schema`, which run on blocking threads of the gateway.

use super::activity::ClusterSessions;
use super::client::Backend;
use crate::error::Result;
use crate::settings::Values;
use common::Error;
use gateway::frontend::{Action, authorized};
use pg_catalog::{Output, Parameter, Session, Statement};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Semaphore;

/// Catalog queries that run at once. Further ones wait.
static THREADS: Semaphore = Semaphore::const_new(8);

/// Stops the thread of a query whose future is dropped.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Backend {
    pub(crate) async fn query_catalog(
        &self,
        statement: Arc<Statement>,
        parameters: Vec<Parameter>,
        settings: &Values,
        now_micros: i64,
    ) -> Result<Output> {
        let stop = StopOnDrop(Arc::default());
        let (catalogs, user, database) = (self.catalogs.clone(), self.user.clone(), self.database.clone());
        let temporary_schema = settings.get(pg_catalog::TEMPORARY_SCHEMA).ok().map(str::to_owned);
        let work = async {
            let thread = THREADS.acquire().await;
            let caller = self.frontend.caller();
            let catalog = authorized::catalog(self.frontend.app(), &caller);
            let sessions = Some(Arc::new(ClusterSessions::new(self, caller.is_admin())) as _);
            let session =
                Session { backend_pid: self.cancel.key.pid, now_micros, settings: settings.all(), cancelled: stop.0.clone(), sessions };
            let execute = move || {
                let _thread = thread;
                statement.execute(&catalogs.snapshot(&catalog, &caller, user, database, temporary_schema), &session, &parameters)
            };
            tokio::task::spawn_blocking(execute).await.map_err(|e| Error::internal(format!("a catalog query failed: {e}")))
        };
        Ok(self.client.guard(Action::Query, work).await?.0?)
    }
}
