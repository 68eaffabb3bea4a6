//! Routes that show and control sources and exports. An apply deploys them.

pub mod verification;

use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use crate::rest::{App, authorized};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use common::{Error, Result};
use protocol::catalog::RecordWrite;
use protocol::connectors::{Connector, ConnectorId, ConnectorStatus, Control};
use protocol::rpc::master::Command;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// A list of sources and exports.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Connectors {
    /// Each has `kind`, `name`, `state`, `tables`, `lag_ms`, `complete_until`, `error` and `failing_ms`. A source has
    /// `table_states`, each with `table`, `state`, `lag_ms`, `error` and `null_values`. Only admins get the values of `url`, `worker`,
    /// `position`, `detail`, `warnings`, `rows`, `dead_letters`, `null_values` and `retained_log`.
    #[schema(value_type = Vec<Object>)]
    pub connectors: Vec<ConnectorStatus>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct ConnectorPath {
    /// `source` or `export`
    kind: String,
    /// the connector's name
    name: String,
}

impl ConnectorPath {
    fn id(&self) -> Result<ConnectorId> {
        format!("{}/{}", self.kind, self.name).parse()
    }
}

fn visible(app: &App) -> Vec<ConnectorStatus> {
    let caller = authorized::caller(app);
    ConnectorStatus::all(&app.cluster.catalog(), app.cluster.clock().now()).filter_map(|status| caller.connector(status)).collect()
}

/// List sources and exports with their state and lag.
#[utoipa::path(get, path = "/v1/connectors", tag = "derived", responses((status = 200, body = Connectors)))]
pub async fn list_connectors(State(app): State<Arc<App>>) -> Json<Connectors> {
    Json(Connectors { connectors: visible(&app) })
}

/// Get the state and the lag of a source or an export.
#[utoipa::path(get, path = "/v1/connectors/{kind}/{name}", tag = "derived", params(ConnectorPath),
    responses((status = 200, body = Object), (status = 404, body = Problem)))]
pub async fn get_connector(State(app): State<Arc<App>>, Path(path): Path<ConnectorPath>) -> Result<Json<ConnectorStatus>, ApiError> {
    let id = path.id()?;
    Ok(Json(visible(&app).into_iter().find(|status| status.id == id).ok_or_else(|| id.not_found())?))
}

/// Pause a source or an export.
///
/// A paused PostgreSQL source retains WAL at its server.
#[utoipa::path(post, path = "/v1/connectors/{kind}/{name}/pause", tag = "derived", params(ConnectorPath),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn pause_connector(State(app): State<Arc<App>>, Path(path): Path<ConnectorPath>) -> Result<StatusCode, ApiError> {
    request(&app, &path.id()?, "pause", |control| control.paused = true).await
}

/// Resume a source or an export, also after an incompatible change or a stopped table.
#[utoipa::path(post, path = "/v1/connectors/{kind}/{name}/resume", tag = "derived", params(ConnectorPath),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn resume_connector(State(app): State<Arc<App>>, Path(path): Path<ConnectorPath>) -> Result<StatusCode, ApiError> {
    request(&app, &path.id()?, "resume", |control| control.paused = false).await
}

/// Copy the tables of a source or an export again.
#[utoipa::path(post, path = "/v1/connectors/{kind}/{name}/resnapshot", tag = "derived",
    params(ConnectorPath, ("table" = Option<String>, Query, description = "only this table, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn resnapshot_connector(
    State(app): State<Arc<App>>,
    Path(path): Path<ConnectorPath>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    params.only(&["table"])?;
    let Connector { id, tables, .. } = Connector::find(&app.cluster.catalog(), &path.id()?)?;
    let (tables, only): (Vec<_>, _) = (tables.into_iter().map(|link| link.table).collect(), params.get("table"));
    if let Some(name) = only.filter(|name| tables.iter().all(|table| table != name)) {
        return Err(Error::not_found(format!("{id} has no table '{name}': it has {}", tables.join(", "))).into());
    }
    let chosen: Vec<_> = only.map_or_else(|| tables.clone(), |name| vec![name.to_owned()]);
    let change = |control: &mut Control| {
        control.resnapshots.retain(|table, _| tables.contains(table));
        control.resnapshots.extend(chosen.into_iter().map(|table| (table, control.requests)));
    };
    request(&app, &id, "resnapshot", change).await
}

/// Remove a source or an export.
///
/// Its tables keep their rows. It is listed as `removing` until its worker has dropped its replication slot and the like.
#[utoipa::path(delete, path = "/v1/connectors/{kind}/{name}", tag = "derived",
    params(ConnectorPath, ("force" = Option<bool>, Query, description = "do not clean up the other database")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove_connector(
    State(app): State<Arc<App>>,
    Path(path): Path<ConnectorPath>,
    params: Params,
) -> Result<StatusCode, ApiError> {
    params.only(&["force"])?;
    let (id, catalog) = (path.id()?, app.cluster.catalog());
    let mut writes = operations::deploy::connectors::removal(&catalog, &Connector::find(&catalog, &id)?)?;
    if params.flag("force")? {
        writes.retain(|write| write.key != id.definition_key());
        writes.extend(id.deletion(&catalog));
    }
    submit(&app, writes, format!("remove {id}")).await
}

async fn request(app: &App, id: &ConnectorId, verb: &str, change: impl FnOnce(&mut Control)) -> Result<StatusCode, ApiError> {
    let catalog = app.cluster.catalog();
    Connector::find(&catalog, id)?;
    let (mut control, version) = (Control::of(&catalog, id), catalog.record(&id.control_key()).map_or(0, |record| record.version));
    control.requests += 1;
    change(&mut control);
    submit(app, vec![RecordWrite::put(id.control_key(), &control)?.if_version(version)], format!("{verb} {id}")).await
}

async fn submit(app: &App, writes: Vec<RecordWrite>, detail: String) -> Result<StatusCode, ApiError> {
    app.cluster.submit(Command::write_records(writes).noted("connector", detail)).await?;
    Ok(StatusCode::NO_CONTENT)
}
