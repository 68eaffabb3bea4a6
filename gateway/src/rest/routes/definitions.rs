//! Read-only routes for definitions: explain, render, lineage, deployed SQL, lint, unit tests and bounds checks.

use crate::app::Role;
use crate::dag::blocking;
use crate::rest::App;
use crate::rest::authorized;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use derived::project::Deployed;
use operations::api::{self, BoundsChecked, Linted, Rendered, Tested};
use protocol::catalog::Catalog;
use query::authorization::Caller;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// The files of a project to lint or test.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Reviewed)]
pub struct ProjectFiles {
    /// File contents by path: `derived/`, `sources/`, `seeds/`, `macros/`, `tests/` and `stele.yaml`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The environment whose variables in `stele.yaml` apply. Default: production.
    #[serde(default)]
    variables_of: String,
}

/// Explain a derived table: the input that each window reads, the conditions that it waits for, its write strategy and its refresh method.
#[utoipa::path(get, path = "/v1/derived/{table}/explain", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 200, body = serde_json::Value, description = "the strategy, window, refresh, inputs and tests; `text` has the same as readable text"),
        (status = 404, body = Problem)))]
pub async fn explain(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    // A master plans no SQL.
    Ok(axum::Json(api::explain(&app.cluster, &name, matches!(app.role, Role::Gateway)).await?).into_response())
}

/// Show the rendered SQL of a derived table.
#[utoipa::path(get, path = "/v1/derived/{table}/render", tag = "derived",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("window" = Option<String>, Query, description = "substitute the bounds of this window or range: `2026-01-01` or `2026-01-01..2026-01-03`")),
    responses((status = 200, body = Rendered), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn render(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<axum::Json<Rendered>, ApiError> {
    params.only(&["window"])?;
    Ok(axum::Json(api::render(&app.cluster, &name, params.get("window"))?))
}

/// List the SQL and the fingerprint of each deployed definition.
///
/// Commands that compile a project locally use it to get the same fingerprints as a plan, and to read the tables of other origins.
#[utoipa::path(get, path = "/v1/derived/sql-versions", tag = "derived",
    params(("environment" = Option<String>, Query, description = "list this environment's definitions before those of production")),
    responses((status = 200, body = serde_json::Value, description = "`definitions`, by table name")))]
pub async fn sql_versions(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let (caller, environment) = (authorized::caller(&app), params.get("environment").unwrap_or_default().to_owned());
    let mut catalog = Arc::unwrap_or_clone(authorized::catalog(&app, &caller));
    catalog.definitions = catalog.definitions.into_iter().filter(|(name, _)| caller.require_inspect(name).is_ok()).collect();
    let has_origins = catalog.tables.iter().any(|table| table.spec.origin.is_some());
    let mut deployed: Deployed = blocking(move || Ok(Deployed::of(&catalog, &environment))).await?;
    deployed.retain_serving(|_| has_origins);
    Ok(axum::Json(deployed).into_response())
}

/// Show the upstream or downstream lineage of a table or a column.
///
/// The table may be a raw table. The result uses the names that definitions use, even for a table in an environment.
#[utoipa::path(get, path = "/v1/derived/{table}/lineage", tag = "derived",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("column" = Option<String>, Query, description = "show the lineage of this column"),
        ("down" = Option<bool>, Query, description = "show downstream instead of upstream lineage")),
    responses((status = 200, body = serde_json::Value, description = "`of`, and `edges` with `from` and `to`"), (status = 404, body = Problem)))]
pub async fn lineage(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, ApiError> {
    params.only(&["column", "down"])?;
    let (column, down) = (params.get("column").map(str::to_owned), params.flag("down")?);
    let (caller, table) = authorized::find_table(&app, &name, |caller| caller.require_visible(&name)).await?;
    let table = caller.redacted(&table).unwrap_or(table);
    let graph = app.dag.graph(&app.cluster, protocol::environment::of(&name)).await?;
    let cluster = app.cluster.clone();
    let found = blocking(move || {
        let related = graph.find(&name).map(|start| graph.reached(start, down, usize::MAX)).unwrap_or_default();
        let related = graph.tables(&related);
        let catalog = cluster.catalog();
        let mut found = api::lineage(&catalog, &table, &related, column.as_deref(), down)?;
        let sees = |node: &str| caller.is_admin() || sees_node(&caller, &catalog, protocol::environment::of(&name), node);
        found.edges.retain(|edge| sees(&edge.from) && sees(&edge.to));
        Ok(found)
    });
    Ok(axum::Json(found.await?).into_response())
}

/// Whether the caller sees `dataset.name` or `dataset.name.column`, as an environment resolves it.
fn sees_node(caller: &Caller, catalog: &Catalog, environment: &str, node: &str) -> bool {
    let (name, column) = node.match_indices('.').nth(1).map_or((node, None), |(at, _)| (&node[..at], Some(&node[at + 1..])));
    let Some(table) = catalog.resolve(environment, name) else { return false };
    column.map_or_else(|| caller.sees(&table.name), |column| caller.sees_column(&table.name, column))
}

/// Lint a project: report valid constructs that may be mistakes.
#[utoipa::path(post, path = "/v1/derived/lint", tag = "derived", request_body = ProjectFiles,
    responses((status = 200, body = Linted), (status = 400, body = Problem)))]
pub async fn lint(State(app): State<Arc<App>>, Json(body): Json<ProjectFiles>) -> Result<axum::Json<Linted>, ApiError> {
    Ok(axum::Json(api::lint(&app.cluster, &authorized::sql(&app), &body.files, &body.variables_of).await?))
}

/// Run the unit tests of a project, which compare the output for given input rows with the expected rows.
#[utoipa::path(post, path = "/v1/derived/test", tag = "derived", request_body = ProjectFiles,
    responses((status = 200, body = Tested, description = "the results, including failures"), (status = 400, body = Problem)))]
pub async fn unit_tests(State(app): State<Arc<App>>, Json(body): Json<ProjectFiles>) -> Result<axum::Json<Tested>, ApiError> {
    Ok(axum::Json(api::unit_tests(&app.cluster, &authorized::sql(&app), &body.files, &body.variables_of).await?))
}

/// A request to check the declared input bounds of a definition.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Bounded)]
pub struct BoundsRequest {
    /// File contents by path: `derived/`, `sources/`, `seeds/`, `macros/`, `tests/` and `stele.yaml`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The environment whose variables in `stele.yaml` apply. Default: production.
    #[serde(default)]
    variables_of: String,
    /// The definition to check, as `dataset.name`.
    table: String,
    /// The maximum number of windows to check. Each is computed twice: from the bounded input, and from all input rows.
    samples: usize,
}

/// Check a definition's `inputs: {back, ahead}` against the cluster's data.
///
/// Sampled windows must give the same rows from the bounded input as from the complete input.
#[utoipa::path(post, path = "/v1/derived/bounds", tag = "derived", request_body = BoundsRequest,
    responses((status = 200, body = BoundsChecked, description = "the results, including failures"), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn bounds(State(app): State<Arc<App>>, Json(body): Json<BoundsRequest>) -> Result<axum::Json<BoundsChecked>, ApiError> {
    let sql = authorized::sql(&app);
    let checked = api::check_bounds(&app.cluster, &sql, (&body.files, &body.variables_of), &body.table, body.samples).await;
    authorized::report(sql.log())?;
    Ok(axum::Json(checked?))
}
