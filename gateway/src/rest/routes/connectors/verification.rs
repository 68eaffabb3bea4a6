//! Routes that compare a source's tables with its database. The process that runs the source does the work.

use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use common::{Error, Result};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::connectors::verification::{Verification, VerifyRequest};
use protocol::connectors::{Connector, ConnectorId};
use protocol::rpc::master::Command;
use std::sync::Arc;

/// Start comparing the tables of a source with its database, and repairing the rows that differ.
///
/// It returns at once. A source runs one verification at a time.
#[utoipa::path(post, path = "/v1/connectors/{kind}/{name}/verify", tag = "derived",
    params(
        ("kind" = String, Path, description = "`source`"),
        ("name" = String, Path, description = "the source's name"),
        ("table" = Option<String>, Query, description = "only this table, as `dataset.name`; may be repeated"),
        ("dry_run" = Option<bool>, Query, description = "count the differences, and change nothing")),
    responses((status = 202, body = Object), (status = 404, body = Problem)))]
pub async fn start_verification(
    State(app): State<Arc<App>>,
    Path(path): Path<(String, String)>,
    params: Params,
) -> Result<(StatusCode, Json<Verification>), ApiError> {
    params.only(&["table", "dry_run"])?;
    let catalog = app.cluster.catalog();
    let source = find(&catalog, &path)?;
    let (last, name) = (Verification::of(&catalog, &source), &source.id.name);
    let mut tables: Vec<_> = source.tables.iter().map(|link| link.table.clone()).collect();
    if let Some(unknown) = params.all("table").find(|name| tables.iter().all(|table| table != name)) {
        return Err(Error::not_found(format!("{} has no table '{unknown}': it has {}", source.id, tables.join(", "))).into());
    } else if source.removed {
        return Err(Error::refused(format!("source '{name}' is being removed")).into());
    } else if last.is_running {
        return Err(Error::refused(format!("source '{name}' is being verified: wait, or run `stele source verify {name} --cancel`")).into());
    }
    tables.retain(|table| params.get("table").is_none() || params.all("table").any(|name| name == table));
    let id = app.cluster.clock().now().0.max(last.id + 1);
    let request = VerifyRequest { id, tables, dry_run: params.flag("dry_run")?, cancelled: false };
    store(&app, &catalog, &source.id, &request, "verify").await?;
    Ok((StatusCode::ACCEPTED, Json(Verification::of(&app.cluster.catalog(), &source))))
}

/// Get the progress and the results of a source's last verification.
///
/// Each of its `tables` has a `verdict`: `pending`, `equal`, `differs`, `repaired`, `failed` or `cancelled`. `missing`, `extra` and
/// `changed` count the rows that differed.
#[utoipa::path(get, path = "/v1/connectors/{kind}/{name}/verify", tag = "derived",
    params(("kind" = String, Path, description = "`source`"), ("name" = String, Path, description = "the source's name")),
    responses((status = 200, body = Object), (status = 404, body = Problem)))]
pub async fn get_verification(State(app): State<Arc<App>>, Path(path): Path<(String, String)>) -> Result<Json<Verification>, ApiError> {
    let catalog = app.cluster.catalog();
    Ok(Json(Verification::of(&catalog, &find(&catalog, &path)?)))
}

/// Cancel a source's verification.
///
/// The repairs that it has made remain.
#[utoipa::path(delete, path = "/v1/connectors/{kind}/{name}/verify", tag = "derived",
    params(("kind" = String, Path, description = "`source`"), ("name" = String, Path, description = "the source's name")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn cancel_verification(State(app): State<Arc<App>>, Path(path): Path<(String, String)>) -> Result<StatusCode, ApiError> {
    let catalog = app.cluster.catalog();
    let source = find(&catalog, &path)?;
    let running = VerifyRequest::of(&catalog, &source.id).filter(|_| Verification::of(&catalog, &source).is_running);
    let request = running.ok_or_else(|| Error::not_found(format!("source '{}' is not being verified", source.id.name)))?;
    store(&app, &catalog, &source.id, &VerifyRequest { cancelled: true, ..request }, "cancel the verification of").await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(catalog: &Catalog, (kind, name): &(String, String)) -> Result<Connector> {
    if kind != "source" {
        return Err(Error::invalid(format!("'{kind}' is not `source`: only a source can be verified")));
    }
    Connector::find(catalog, &ConnectorId::source(name))
}

async fn store(app: &App, catalog: &Catalog, id: &ConnectorId, request: &VerifyRequest, verb: &str) -> Result<()> {
    let key = VerifyRequest::key(id);
    let write = RecordWrite::put(&key, request)?.if_version(catalog.record(&key).map_or(0, |record| record.version));
    app.cluster.submit(Command::write_records(vec![write]).noted("connector", format!("{verb} {id}"))).await.map(drop)
}
