//! What definitions say, applied or sent: nothing here changes a row.

use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{Problem, Refused};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use runner::api::{self, BoundsChecked, Linted, Rendered, Tested};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// The files of a project, to be looked at.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Reviewed {
    /// Text by path: `derived/`, `sources/`, `seeds/`, `macros/`, `tests/`, `stele.yaml`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The environment whose variables of `stele.yaml` count; left out: production.
    #[serde(default)]
    variables_of: String,
}

/// Say what a table reads per window, what it waits for, and how its rows get in.
#[utoipa::path(get, path = "/v1/derived/{table}/explain", tag = "derived", params(("table", description = "`dataset.name`")),
    responses((status = 200, body = serde_json::Value, description = "strategy, window, inputs and tests; all of it for people as `text`"),
        (status = 404, body = Problem)))]
pub async fn explain(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    Ok(axum::Json(api::explain(&app.cluster, &name)?).into_response())
}

/// Give a table's SQL as it runs.
#[utoipa::path(get, path = "/v1/derived/{table}/render", tag = "derived",
    params(("table", Path, description = "`dataset.name`"),
        ("window" = Option<String>, Query, description = "with these window ends: `2026-01-01`, or `2026-01-01..2026-01-03`")),
    responses((status = 200, body = Rendered), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn render(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<axum::Json<Rendered>, Refused> {
    params.only(&["window"])?;
    Ok(axum::Json(api::render(&app.cluster, &name, params.get("window"))?))
}

/// Say what a table or a column comes from, or what comes from it.
///
/// The table may be a raw one. Names are those that definitions use, also for a table of an environment.
#[utoipa::path(get, path = "/v1/derived/{table}/lineage", tag = "derived",
    params(("table", Path, description = "`dataset.name`"), ("column" = Option<String>, Query, description = "of this column"),
        ("down" = Option<bool>, Query, description = "what comes from it, not what it comes from")),
    responses((status = 200, body = serde_json::Value, description = "`of`, and `edges` with `from` and `to`"), (status = 404, body = Problem)))]
pub async fn lineage(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, Refused> {
    params.only(&["column", "down"])?;
    Ok(axum::Json(api::lineage(&app.cluster, &name, params.get("column"), params.flag("down")?)?).into_response())
}

/// Find what is not wrong in a project and still worth a look.
#[utoipa::path(post, path = "/v1/derived/lint", tag = "derived", request_body = Reviewed,
    responses((status = 200, body = Linted), (status = 400, body = Problem)))]
pub async fn lint(State(app): State<Arc<App>>, Json(body): Json<Reviewed>) -> Result<axum::Json<Linted>, Refused> {
    Ok(axum::Json(api::lint(&app.cluster, &app.sql, &body.files, &body.variables_of).await?))
}

/// Run the unit tests of a project: rows in, rows out.
#[utoipa::path(post, path = "/v1/derived/test", tag = "derived", request_body = Reviewed,
    responses((status = 200, body = Tested, description = "whether they hold or not"), (status = 400, body = Problem)))]
pub async fn unit_tests(State(app): State<Arc<App>>, Json(body): Json<Reviewed>) -> Result<axum::Json<Tested>, Refused> {
    Ok(axum::Json(api::unit_tests(&app.cluster, &app.sql, &body.files, &body.variables_of).await?))
}

/// A definition whose declared bounds are to be checked.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Bounded {
    /// See [`Reviewed`].
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// See there.
    #[serde(default)]
    variables_of: String,
    /// `dataset.name` of one of its definitions.
    table: String,
    /// Windows at most; each is computed twice, once from all rows of the inputs.
    samples: usize,
}

/// Check `inputs: {back, ahead}` of a definition on the cluster's rows: some windows must be as from all there is.
#[utoipa::path(post, path = "/v1/derived/bounds", tag = "derived", request_body = Bounded,
    responses((status = 200, body = BoundsChecked, description = "whether they hold or not"), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn bounds(State(app): State<Arc<App>>, Json(body): Json<Bounded>) -> Result<axum::Json<BoundsChecked>, Refused> {
    Ok(axum::Json(api::check_bounds(&app.cluster, &app.sql, (&body.files, &body.variables_of), &body.table, body.samples).await?))
}
