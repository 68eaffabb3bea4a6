//! The response to a request that starts a procedure.

use crate::rest::App;
use crate::rest::problem::ApiError;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use cluster_client::PastVersion;
use common::Error;
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, Reply, TableSource};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A procedure that has started.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Begun)]
pub struct StartedProcedure {
    /// The procedure id.
    pub id: u64,
    /// What a snapshot, clone or backup leaves out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Submits a command that starts a procedure.
pub(crate) async fn start_procedure(app: &App, command: Command) -> Result<Response, ApiError> {
    let warning = rollup_warning(&app.cluster.catalog(), &command);
    let warning = warning.into_iter().chain(Box::pin(time_warnings(app, &command)).await).reduce(|all, next| format!("{all}; {next}"));
    let Reply::Begun { procedure } = app.cluster.submit(command).await? else {
        return Err(Error::internal("unexpected reply from the master to the start of a procedure").into());
    };
    Ok((StatusCode::ACCEPTED, axum::Json(StartedProcedure { id: procedure.0, warning })).into_response())
}

/// Warns of a copy of a metrics table as soon as its samples can expire, because backups are usually set up before they do.
fn rollup_warning(catalog: &Catalog, command: &Command) -> Option<String> {
    let name = match command {
        Command::TakeSnapshot { table, .. } => table,
        Command::CloneTable { source, .. } | Command::BackupTable { source, .. } => {
            let (TableSource::Table { table } | TableSource::Snapshot { table, .. } | TableSource::At { table, .. }) = source;
            table
        }
        _ => return None,
    };
    let rollup = catalog.table(name).filter(|table| table.max_age().is_some())?.spec.rollup_names().join("' and '");
    (!rollup.is_empty())
        .then(|| format!("this does not include '{rollup}', the only copy of expired hours: do the same for each roll-up next"))
}

/// Warns of a copy that may not show its table at one moment. The procedure itself reports what makes a copy impossible.
async fn time_warnings(app: &App, command: &Command) -> Vec<String> {
    let (name, at) = match command {
        Command::TakeSnapshot { table, .. } => (table, None),
        Command::CloneTable { source, .. } | Command::BackupTable { source, .. } => match source {
            TableSource::Table { table } => (table, None),
            TableSource::At { table, at } => (table, Some(*at)),
            TableSource::Snapshot { .. } => return Vec::new(),
        },
        _ => return Vec::new(),
    };
    let Ok(table) = app.cluster.table(name) else { return Vec::new() };
    match at {
        Some(at) => PastVersion::warnings(app.cluster.version_at(&table, at).await.ok().as_slice()),
        None if app.cluster.is_committing(&table).await => {
            vec![format!("SQL transactions are writing '{name}', so this copy can have a part of one: stop them, or back up the cluster")]
        }
        None => Vec::new(),
    }
}
