//! Routes for derived tables (incremental materialized views): status, validate, plan, preview, apply, verify and audit.

use super::sql::answer;
use crate::gate;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem};
use crate::rest::system_rows::{MAX_SEARCHED_ROWS, SystemRows};
use crate::rest::{App, Role};
use crate::rest::{authorized, builds};
use crate::telemetry::derived_status;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use common::time::{Micros, parse_duration};
use common::{Error, Result};
use derived::artifact::retained_history::Frozen;
use derived::deploy::dev_environment::Inputs;
use operations::api::{self, ApplyOptions, Audited, DefinitionView, Findings, PlanView, PreviewOptions, Status, TableStatus, Verified};
use protocol::catalog::CHANGES_TABLE;
use protocol::environment::{NEXT, PRODUCTION};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The longest that a status request waits for tables to become fresh.
const MAX_WAIT: Duration = Duration::from_secs(300);
/// How long a request for a definition waits for its author, which needs a tablet server.
const AUTHOR_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest `limit` of a preview. More rows are read from the applied table.
const MAX_PREVIEW_ROWS: usize = 1_000_000;

/// The files of a project, with options for validating, planning or applying them.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Files {
    /// File contents by path: `derived/*.yaml` and the SQL files that they name, `sources/`, `seeds/`, `macros/`, `access/` and
    /// `stele.yaml`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The target environment. Default: production.
    #[serde(default)]
    environment: String,
    /// The environment whose variables in `stele.yaml` apply, or `prod` for production. Default: `environment`.
    #[serde(default)]
    variables_of: Option<String>,
    /// Whether to retire this project's applied definitions that are missing from the files.
    #[serde(default)]
    prune: bool,
    /// Whether to take over the tables of SQL and of other projects whose names the files have.
    #[serde(default)]
    adopt: bool,
    /// Selects definitions by name (`app.*`), `tag:`, `owner:`, `path:` or `changed`. `+t` adds everything upstream of `t`, and
    /// `t+` everything downstream.
    #[serde(default)]
    select: Option<String>,
    /// The `base` of an earlier plan. The request fails if the applied definitions have changed since that plan.
    #[serde(default)]
    base: Option<u64>,
    /// The response of an earlier plan of this request. An apply fails if it would now make other changes than that plan lists.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    plan: Option<Value>,
    /// Whether to `keep` or `drop` frozen windows. These cannot be recomputed, because an input no longer holds all the rows that
    /// they read.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    frozen: Option<Frozen>,
    /// Windows before this time keep their current rows.
    #[serde(default, deserialize_with = "time")]
    #[schema(value_type = Option<String>)]
    forward_only: Option<Micros>,
    /// An environment computes only the windows from this time on, and the earlier windows that those read. Promotion computes
    /// the rest.
    #[serde(default, deserialize_with = "time")]
    #[schema(value_type = Option<String>)]
    sample_from: Option<Micros>,
    /// How an environment reads the tables that it shares with production: `follow` (the default) tracks changes, and `clone`
    /// keeps their current state.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    inputs: Inputs,
}

fn time<'de, D: Deserializer<'de>>(d: D) -> std::result::Result<Option<Micros>, D::Error> {
    Option::<String>::deserialize(d)?.map(|text| Micros::parse(&text)).transpose().map_err(serde::de::Error::custom)
}

/// A request to preview a definition.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Preview {
    /// File contents by path, as for `POST /v1/derived/apply`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The environment whose variables in `stele.yaml` apply. Default: production.
    #[serde(default)]
    variables_of: String,
    /// The definition to preview, as `dataset.name`.
    table: String,
    /// The window that starts at a time (`2026-01-01`), or a range (`2026-01-01..2026-01-03`). Default: all data.
    #[serde(default)]
    window: Option<String>,
    /// The maximum number of rows, up to 1,000,000. Default: 20.
    #[serde(default = "default_preview_rows")]
    limit: usize,
}

fn default_preview_rows() -> usize {
    20
}

impl From<Files> for ApplyOptions {
    fn from(f: Files) -> Self {
        Self {
            files: f.files,
            environment: f.environment,
            variables_of: f.variables_of,
            prune: f.prune,
            adopt: f.adopt,
            select: f.select,
            base: f.base,
            frozen: f.frozen,
            forward_only: f.forward_only,
            sample_from: f.sample_from,
            inputs: f.inputs,
        }
    }
}

/// An applied definition and the status of its table.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedInfo {
    /// The definition.
    #[serde(flatten)]
    definition: DefinitionView,
    /// The user (`who`), message (`why`) and `commit` of the apply. Null if unknown or not recorded yet.
    #[schema(value_type = Option<Object>)]
    applied_by: Option<Value>,
    /// The status from this gateway's runner, or else the last one that the master leader received. Null if there is neither.
    status: Option<TableStatus>,
    /// The age of `status` in milliseconds.
    status_age_ms: Option<u64>,
}

/// List the status of all derived tables.
#[utoipa::path(get, path = "/v1/derived", tag = "derived",
    params(("wait" = Option<String>, Query, description = "wait up to this long (`500ms`, `1m`) until all input changes so far are processed"),
        ("select" = Option<String>, Query, description = "select tables by name (`app.*`), `tag:`, `owner:` or `path:`; `+t` adds upstream tables, `t+` downstream tables")),
    responses((status = 200, body = Status), (status = 503, body = Problem, description = "this process is a master, or a gateway that runs no derived tables")))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    params.only(&["wait", "select"])?;
    if app.role == Role::Master {
        return Err(Error::unavailable("a master runs no derived tables: ask a gateway, or get the last states from /v1/dag/status").into());
    }
    let wait = params.get("wait").map(parse_duration).transpose().map_err(|e| Error::invalid(format!("wait: {e}")))?;
    if wait.is_some() {
        // The definitions may have been applied through another gateway a moment ago.
        app.cluster.refresh_catalog().await;
    }
    let status = api::status(app.runner.as_ref(), wait.map(|w| w.min(MAX_WAIT))).await?;
    let mut status = Status::clone(&status);
    let caller = authorized::caller(&app);
    let is_visible = |name: &str| caller.require_inspect(name).is_ok();
    if !caller.is_admin() {
        status.tables.retain(|t| is_visible(&t.table));
        status.fresh |= status.settled && status.tables.iter().all(|t| t.state == api::TableState::Fresh);
    }
    if let Some(select) = params.get("select") {
        let chosen = api::choose(&app.cluster, select, is_visible)?;
        status.tables.retain(|t| chosen.contains(&t.table));
    }
    if wait.is_some() && app.cluster.can_run() {
        let tables: Vec<_> = status.tables.iter().filter_map(|status| Some(app.cluster.table(&status.table).ok()?.id)).collect();
        app.cluster.raise_read_floors(&tables).await?;
    }
    // Of a thousand tables it is half a megabyte: no small request should wait until that is written down.
    let written = tokio::task::spawn_blocking(move || axum::Json(status).into_response()).await;
    Ok(written.map_err(|e| Error::internal(format!("cannot serialize the status of derived tables: {e}")))?)
}

/// Get the definition and status of a derived table.
#[utoipa::path(get, path = "/v1/derived/{table}", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 200, body = DerivedInfo), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<DerivedInfo>, ApiError> {
    if app.cluster.catalog().definition(&name).is_none() {
        app.cluster.refresh_catalog().await;
    }
    let definition = api::get(&app.cluster, &name)?;
    let author = tokio::time::timeout(AUTHOR_TIMEOUT, applied_by(&app, &definition));
    let (reported, author) = futures::future::join(derived_status(&app, &name), author).await;
    // The definition is returned even if its status or its author cannot be read.
    let reported = reported.unwrap_or_else(|e| {
        tracing::debug!(table = %name, error = %e, "cannot get the status of a derived table");
        None
    });
    let applied_by = author.unwrap_or_else(|_| Err(Error::deadline("the read timed out"))).unwrap_or_else(|e| {
        tracing::debug!(table = %name, error = %e, "cannot look up who applied a definition");
        None
    });
    let (status, status_age_ms) = reported.unzip();
    Ok(axum::Json(DerivedInfo { definition, applied_by, status, status_age_ms }))
}

/// The author of the change that has the definition's time.
///
/// If that change is a promotion, the author of the apply to the promoted environment is preferred: runners promote rebuilds.
async fn applied_by(app: &App, definition: &DefinitionView) -> Result<Option<Value>> {
    let author = |change: &Value| json!({ "who": change["who"], "why": change["why"], "commit": change["commit"] });
    let at = &definition.applied_at;
    let mut changes = SystemRows::read(&app.cluster, CHANGES_TABLE, &format!("at={at}"), 1)?;
    let Some(change) = changes.search(1, |_| true).await?.pop() else { return Ok(None) };
    if change["kind"] != "promote" {
        return Ok(Some(author(&change)));
    }
    // The apply that starts a rebuild is recorded as production's.
    let environment = change["environment"].as_str().filter(|name| *name != NEXT).unwrap_or_default();
    let is_apply = |earlier: &Value| {
        let names_table = earlier["tables"].as_array().is_some_and(|tables| tables.iter().any(|table| *table == definition.name));
        earlier["kind"] == "apply" && earlier["environment"].as_str().unwrap_or_default() == environment && names_table
    };
    let until = Micros::parse(at).map_err(Error::internal)?.after(Duration::from_micros(1)).to_rfc3339();
    let mut earlier = SystemRows::read(&app.cluster, CHANGES_TABLE, &format!("to={until}"), MAX_SEARCHED_ROWS)?;
    let apply = earlier.search(1, is_apply).await?.pop();
    Ok(Some(author(apply.as_ref().unwrap_or(&change))))
}

/// Validate definitions without applying them.
#[utoipa::path(post, path = "/v1/derived/validate", tag = "derived", request_body = Files,
    responses((status = 200, body = Findings), (status = 400, body = Problem, description = "all errors, with file and line")))]
pub async fn validate(State(app): State<Arc<App>>, Json(body): Json<Files>) -> Result<axum::Json<Findings>, ApiError> {
    Ok(axum::Json(api::validate(&app.cluster, &authorized::sql(&app), &body.into()).await?))
}

/// Show the changes that applying the definitions would make, without applying them.
#[utoipa::path(post, path = "/v1/derived/plan", tag = "derived", request_body = Files,
    responses((status = 200, body = PlanView), (status = 400, body = Problem)))]
pub async fn plan(State(app): State<Arc<App>>, Json(body): Json<Files>) -> Result<axum::Json<PlanView>, ApiError> {
    Ok(axum::Json(api::show_plan(&app.cluster, &authorized::sql(&app), &body.into()).await?))
}

/// Preview the rows that a definition would produce from the cluster's data.
///
/// Nothing is written. Upstream tables whose definitions differ in the files are computed from those files too. The response has
/// the same formats as that of `/v1/sql`.
#[utoipa::path(post, path = "/v1/derived/preview", tag = "derived", request_body = Preview,
    responses((status = 200, body = serde_json::Value), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn preview(State(app): State<Arc<App>>, headers: HeaderMap, Json(body): Json<Preview>) -> Result<Response, ApiError> {
    if body.limit > MAX_PREVIEW_ROWS {
        return Err(Error::invalid(format!("limit {} is too large: a preview shows at most {MAX_PREVIEW_ROWS} rows", body.limit)).into());
    }
    let began = app.cluster.clock().monotonic();
    let order =
        PreviewOptions { files: body.files, variables_of: body.variables_of, table: body.table, window: body.window, limit: body.limit };
    let sql = authorized::sql(&app);
    let batches = api::preview(&app.cluster, &sql, &order).await?;
    authorized::report(sql.log())?;
    answer(&app, &headers, batches, began).await
}

/// Apply definitions.
///
/// Invalid definitions and their dependents are skipped, and their tables keep serving unchanged. A table that must be rebuilt is
/// built next to the serving table, and replaces it once it has caught up.
#[utoipa::path(post, path = "/v1/derived/apply", tag = "derived", request_body = Files,
    responses((status = 200, body = Findings), (status = 400, body = Problem, description = "all errors, with file and line")))]
pub async fn apply(State(app): State<Arc<App>>, Json(mut body): Json<Files>) -> Result<axum::Json<Findings>, ApiError> {
    gate::audit_object(if body.environment.is_empty() { PRODUCTION } else { &body.environment });
    let has_policy = body.files.keys().any(|path| path.starts_with("access/"));
    let (sql, expected, mut options) = (authorized::sql(&app), body.plan.take(), ApplyOptions::from(body));
    if let Some(expected) = expected {
        let plan = api::show_plan(&app.cluster, &sql, &options).await?;
        if !plan.has_changes_of(&expected) {
            return Err(Error::refused("this apply would now make other changes than its plan lists: plan again").into());
        }
        options.base.get_or_insert(plan.base);
    }
    let totals = Box::pin(api::totals_before_apply(&app.cluster, &sql, &options)).await?;
    let stalled_totals = Box::pin(builds::update_totals(&app, &totals)).await;
    let mut found = api::apply(&app.cluster, &sql, &options).await?;
    found.warnings.extend(stalled_totals);
    if has_policy && gate::principal().is_none() && app.cluster.catalog().record(access_policy::POLICY_RECORD).is_some() {
        found.warnings.push("access: authentication is off, so the policy protects nothing: turn authentication on".into());
    }
    Ok(axum::Json(found))
}

/// Verify a derived table: read all its rows and compare them with the results that its runs published.
///
/// With `repair=true`, altered windows are recomputed. An unreadable table is rebuilt next to the existing one.
/// `repair` and `recompute` need the right `deploy`.
#[utoipa::path(post, path = "/v1/derived/{table}/verify", tag = "derived",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("repair" = Option<bool>, Query, description = "recompute damaged data"),
        ("drop_frozen" = Option<bool>, Query, description = "with `repair`: repair even if frozen windows lose their rows"),
        ("recompute" = Option<bool>, Query, description = "also evaluate the SQL again, and compare its result with the stored rows")),
    responses((status = 200, body = Verified), (status = 404, body = Problem)))]
pub async fn verify(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<axum::Json<Verified>, ApiError> {
    params.only(&["repair", "drop_frozen", "recompute"])?;
    if params.flag("repair")? || params.flag("recompute")? {
        authorized::caller(&app).require_on(access_policy::Right::Deploy, &name)?;
    }
    let repair = match (params.flag("repair")?, params.flag("drop_frozen")?) {
        (false, _) => api::Repair::No,
        (true, false) => api::Repair::Yes,
        (true, true) => api::Repair::DropFrozen,
    };
    Ok(axum::Json(match params.flag("recompute")? {
        true => api::verify_by_recomputing(&app.cluster, app.runner.as_ref(), &name, repair).await?,
        false => api::verify(&app.cluster, &name, repair).await?,
    }))
}

/// Run the data tests of a definition against the current rows of its table.
#[utoipa::path(post, path = "/v1/derived/{table}/audit", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 200, body = Audited), (status = 404, body = Problem)))]
pub async fn audit(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<Audited>, ApiError> {
    let sql = authorized::sql(&app);
    let audited = api::audit(&app.cluster, &sql, &name).await;
    authorized::audit(sql.log());
    Ok(axum::Json(audited?))
}
