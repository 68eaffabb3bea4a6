//! The entry point of a query worker: the routes that evaluate user SQL, served over a pipe. See [`query::isolation`].

use crate::app::{App, Role};
use crate::frontend;
use crate::rest::isolated;
use common::Result;
use query::{SessionTemplate, Sql};
use runner::detect::probe;
use std::sync::Arc;

/// Serves the gateway that has started this process. Blocks its thread, so run it with `block_on`.
///
/// # Errors
/// If the worker cannot be set up, or cannot write to the gateway.
pub async fn serve() -> Result<()> {
    query::isolation::serve(|cluster, spill_at| {
        let sql = Sql::of(cluster.clone(), Arc::new(SessionTemplate::adjustable(spill_at)?));
        let app = App::new(Role::Gateway, cluster, sql.clone());
        Ok(isolated::in_worker(Arc::new(app), frontend::worker_routes()).merge(probe::routes(sql)))
    })
    .await
}
