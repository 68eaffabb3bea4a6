//! Routes for the dependency graph of derived tables: its layout, the states of its tables, and the details of one table.

use crate::dag::details::{DerivedDetails, describe};
use crate::dag::drawing::{DagDrawing, Scope};
use crate::dag::states::{DagStatus, of_graph};
use crate::dag::{blocking, to_json};
use crate::rest::App;
use crate::rest::extract::{JSON, Params};
use crate::rest::problem::{ApiError, Problem};
use crate::telemetry::{derived_states, derived_status};
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common::time::Micros;
use common::{Error, Result};
use operations::api;
use protocol::environment::PRODUCTION;
use std::sync::Arc;

/// The longest `select`, in bytes. Each term is compared with every table.
const MAX_SELECT_BYTES: usize = 2_048;
/// The `depth` of a request that has none.
const DEFAULT_DEPTH: usize = 2;

/// The requested environment; `""` is production.
fn environment(params: &Params) -> &str {
    params.get("environment").filter(|name| *name != PRODUCTION).unwrap_or_default()
}

fn scope(params: &Params) -> Result<Scope> {
    let select = params.get("select").filter(|select| !select.trim().is_empty());
    if select.is_some_and(|select| select.len() > MAX_SELECT_BYTES) {
        return Err(Error::invalid(format!("select is longer than {MAX_SELECT_BYTES} bytes: use wildcards or tags")));
    }
    let depth = match params.get("depth") {
        None => DEFAULT_DEPTH,
        Some(_) if params.get("around").is_none() => return Err(Error::invalid("depth needs around: name the table to start from")),
        Some(text) => text.parse::<usize>().map_err(|_| Error::invalid(format!("depth: '{text}' is not a number of edges, such as 2")))?,
    };
    Ok(Scope { select: select.map(str::to_owned), around: params.get("around").map(|table| (table.to_owned(), depth)) })
}

/// Get the dependency graph of derived tables, with a layout.
///
/// The graph includes the raw tables and seeds that definitions read, and the connectors with their tables. The graph of an environment
/// has production's table for each name that the environment does not have.
#[utoipa::path(get, path = "/v1/dag", tag = "derived",
    params(("environment" = Option<String>, Query, description = "the environment; default: production"),
        ("select" = Option<String>, Query, description = "select tables by name (`app.*`), `tag:`, `owner:` or `path:`; `+t` adds upstream tables, `t+` downstream tables; up to 2,048 bytes"),
        ("around" = Option<String>, Query, description = "keep only this table and the tables up to `depth` edges upstream or downstream of it"),
        ("depth" = Option<usize>, Query, description = "with `around`: the number of edges; default 2")),
    responses((status = 200, body = DagDrawing), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn graph(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    params.only(&["environment", "select", "around", "depth"])?;
    let scope = scope(&params)?;
    let index = app.dag.graph(&app.cluster, environment(&params)).await?;
    let json = app.dag.drawing(index, scope).await?;
    Ok(([(CONTENT_TYPE, JSON)], json).into_response())
}

/// Get the state and lag of each derived table in the graph.
///
/// A process without a runner answers from the master leader's copy, which is kept while no gateway runs.
#[utoipa::path(get, path = "/v1/dag/status", tag = "derived",
    params(("environment" = Option<String>, Query, description = "the environment; default: production")),
    responses((status = 200, body = DagStatus), (status = 404, body = Problem)))]
pub async fn status(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    params.only(&["environment"])?;
    let index = app.dag.graph(&app.cluster, environment(&params)).await?;
    let report = derived_states(&app).await;
    let catalog = app.cluster.catalog();
    let json = blocking(move || to_json(&of_graph(&index, &catalog, report))).await?;
    Ok(([(CONTENT_TYPE, JSON)], json).into_response())
}

/// Get the columns, tests, neighbours, settings and window timeline of a derived table.
///
/// The route needs no tablet server.
#[utoipa::path(get, path = "/v1/derived/{table}/details", tag = "derived",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("before" = Option<String>, Query, description = "end the timeline at this time, in RFC 3339; default: at the newest window")),
    responses((status = 200, body = DerivedDetails), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn details(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    params: Params,
) -> Result<axum::Json<DerivedDetails>, ApiError> {
    params.only(&["before"])?;
    let before = params.get("before").map(Micros::parse).transpose().map_err(|e| Error::invalid(format!("before: {e}")))?;
    if app.cluster.catalog().definition(&name).is_none() {
        app.cluster.refresh_catalog().await;
    }
    let definition = api::definition(&app.cluster, &name)?;
    let index = app.dag.graph(&app.cluster, definition.environment()).await?;
    let reported = derived_status(&app, &name).await.unwrap_or_else(|e| {
        tracing::debug!(table = %name, error = %e, "cannot get the status of a derived table");
        None
    });
    Ok(axum::Json(describe(&app.cluster.catalog(), &index, &definition, reported, before, app.cluster.clock().now())?))
}
