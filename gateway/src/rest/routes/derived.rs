use super::runs::logged;
use super::sql::answer;
use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{Problem, Refused};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use common::time::{Micros, parse_duration};
use common::{Error, Result};
use datafusion::common::ScalarValue;
use derived::artifact::retained_history::Frozen;
use derived::deploy::dev_environment::Inputs;
use protocol::catalog::CHANGES_TABLE;
use protocol::environment::NEXT;
use runner::api::{self, ApplyOptions, Audited, DefinitionView, Findings, PlanView, PreviewOptions, Verified};
use runner::{Status, TableStatus};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// A request for freshness is answered after this time at the latest.
const LONGEST_WAIT: Duration = Duration::from_secs(300);
/// The largest `limit` of a preview. More rows are read from the applied table.
const MAX_PREVIEW_ROWS: usize = 1_000_000;

/// The files of a project.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Files {
    /// Text by path: `derived/*.yaml` with the SQL files that they name, `sources/`, `seeds/`, `macros/`, `stele.yaml`.
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// Where; left out: production.
    #[serde(default)]
    environment: String,
    /// The environment whose variables of `stele.yaml` count, `prod` for production; left out: those of `environment`.
    #[serde(default)]
    variables_of: Option<String>,
    /// Whether definitions that the files do not have are retired.
    #[serde(default)]
    prune: bool,
    /// Only these definitions: names (`app.*`), `tag:`, `owner:`, `path:`, `changed`; `+t` with all it reads, `t+` with all that reads it.
    #[serde(default)]
    select: Option<String>,
    /// The plan's `base`: refused if definitions have changed since.
    #[serde(default)]
    base: Option<u64>,
    /// What becomes of windows that cannot be computed anew, as an input no longer holds all that they read: `keep` or `drop`.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    frozen: Option<Frozen>,
    /// Windows before this time keep the rows that they have.
    #[serde(default, deserialize_with = "time")]
    #[schema(value_type = Option<String>)]
    forward_only: Option<Micros>,
    /// An environment computes the windows from this time on, and of earlier ones only what these read; promoting it computes the rest.
    #[serde(default, deserialize_with = "time")]
    #[schema(value_type = Option<String>)]
    sample_from: Option<Micros>,
    /// How an environment reads what it shares with production: `follow` (the default), or `clone`, as it is now.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    inputs: Inputs,
}

fn time<'de, D: Deserializer<'de>>(d: D) -> std::result::Result<Option<Micros>, D::Error> {
    Option::<String>::deserialize(d)?.map(|text| Micros::parse(&text)).transpose().map_err(serde::de::Error::custom)
}

/// A definition to look at.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Preview {
    /// See [`Files`].
    #[schema(value_type = Object)]
    files: BTreeMap<String, String>,
    /// The environment whose variables of `stele.yaml` count; left out: production.
    #[serde(default)]
    variables_of: String,
    /// `dataset.name` of one of its definitions.
    table: String,
    /// `2026-01-01` (the window that begins there) or `2026-01-01..2026-01-03`; left out: all there is.
    #[serde(default)]
    window: Option<String>,
    /// Rows at most; default 20, up to 1,000,000.
    #[serde(default = "few")]
    limit: usize,
}

fn few() -> usize {
    20
}

impl From<Files> for ApplyOptions {
    fn from(f: Files) -> Self {
        Self {
            files: f.files,
            environment: f.environment,
            variables_of: f.variables_of,
            prune: f.prune,
            select: f.select,
            base: f.base,
            frozen: f.frozen,
            forward_only: f.forward_only,
            sample_from: f.sample_from,
            inputs: f.inputs,
        }
    }
}

/// An applied definition and where its table stands.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedInfo {
    /// The definition.
    #[serde(flatten)]
    definition: DefinitionView,
    /// `who` applied it, `why`, and from which `commit`; null if that is not known (yet).
    #[schema(value_type = Option<Object>)]
    applied_by: Option<Value>,
    /// As this gateway's runner sees it; null if it has none.
    status: Option<TableStatus>,
}

/// Where all derived tables stand.
#[utoipa::path(get, path = "/v1/derived", tag = "derived",
    params(("wait" = Option<String>, Query, description = "answer when all changes of inputs so far are followed up, or after this time (`500ms`, `1m`)"),
        ("select" = Option<String>, Query, description = "only these tables: names (`app.*`), `tag:`, `owner:`, `path:`; `+t` with all it reads, `t+` with all that reads it")),
    responses((status = 200, body = Status), (status = 503, body = Problem, description = "this gateway runs no derived tables")))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<Response, Refused> {
    params.only(&["wait", "select"])?;
    let wait = params.get("wait").map(parse_duration).transpose().map_err(|e| Error::invalid(format!("wait: {e}")))?;
    let status = api::status(app.runner.as_ref(), wait.map(|w| w.min(LONGEST_WAIT))).await?;
    let mut status = Status::clone(&status);
    if let Some(select) = params.get("select") {
        let chosen = api::choose(&app.cluster, select)?;
        status.tables.retain(|t| chosen.contains(&t.table));
    }
    // Of a thousand tables it is half a megabyte: no small request should wait until that is written down.
    let written = tokio::task::spawn_blocking(move || axum::Json(status).into_response()).await;
    Ok(written.map_err(|e| Error::internal(format!("where tables stand was not written down: {e}")))?)
}

/// Get one definition and where its table stands.
#[utoipa::path(get, path = "/v1/derived/{table}", tag = "derived", params(("table", description = "`dataset.name`")),
    responses((status = 200, body = DerivedInfo), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<DerivedInfo>, Refused> {
    let definition = api::get(&app.cluster, &name)?;
    let status = app.runner.as_ref().map(|r| r.status());
    let status = status.and_then(|s| s.tables.iter().find(|t| t.table == name).cloned()).map(Arc::unwrap_or_clone);
    // A definition can be read whether its log can or not.
    let applied_by = applied_by(&app, &definition).await.unwrap_or_else(|e| {
        tracing::debug!(table = %name, error = %e, "it is not known who applied a definition");
        None
    });
    Ok(axum::Json(DerivedInfo { definition, applied_by, status }))
}

/// The change that put a definition there, which is noted with the same time. What was built in an environment has come by a promotion,
/// often the runner's own: then who applied it there.
async fn applied_by(app: &App, definition: &DefinitionView) -> Result<Option<Value>> {
    let at = || vec![ScalarValue::from(definition.applied_at.trim_end_matches('Z'))];
    let author = "who, why, \"commit\"";
    let came = format!("select {author}, kind, environment from {CHANGES_TABLE} where at = cast($1 as timestamp) limit 1");
    let Some(Value::Object(mut came)) = logged(app, &came, at()).await?.into_iter().next() else { return Ok(None) };
    let [kind, environment] = ["kind", "environment"].map(|key| came.remove(key).unwrap_or_default());
    if kind != "promote" {
        return Ok(Some(came.into()));
    }
    // What is built to take production's place by itself is noted as production's.
    let environment = environment.as_str().filter(|e| *e != NEXT).unwrap_or_default();
    let of_table = format!("strpos(tables, '\"{}\"') > 0 and coalesce(environment, '') = '{environment}'", definition.name);
    let applied = format!(
        "select {author} from {CHANGES_TABLE} where at <= cast($1 as timestamp) and kind = 'apply' and {of_table} order by at desc limit 1"
    );
    Ok(logged(app, &applied, at()).await?.into_iter().next().or(Some(came.into())))
}

/// Check definitions; nothing is changed.
#[utoipa::path(post, path = "/v1/derived/validate", tag = "derived", request_body = Files,
    responses((status = 200, body = Findings), (status = 400, body = Problem, description = "everything that is wrong, by file and line")))]
pub async fn validate(State(app): State<Arc<App>>, Json(body): Json<Files>) -> Result<axum::Json<Findings>, Refused> {
    Ok(axum::Json(api::validate(&app.cluster, &app.sql, &body.into()).await?))
}

/// Say what applying definitions would change; nothing is changed.
#[utoipa::path(post, path = "/v1/derived/plan", tag = "derived", request_body = Files,
    responses((status = 200, body = PlanView), (status = 400, body = Problem)))]
pub async fn plan(State(app): State<Arc<App>>, Json(body): Json<Files>) -> Result<axum::Json<PlanView>, Refused> {
    Ok(axum::Json(api::show_plan(&app.cluster, &app.sql, &body.into()).await?))
}

/// Show rows that a definition would give, over the cluster's data; nothing is written.
///
/// What it reads is as the files say: tables whose definitions differ there are computed along. Answers as `/v1/sql` does.
#[utoipa::path(post, path = "/v1/derived/preview", tag = "derived", request_body = Preview,
    responses((status = 200, body = serde_json::Value), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn preview(State(app): State<Arc<App>>, headers: HeaderMap, Json(body): Json<Preview>) -> Result<Response, Refused> {
    if body.limit > MAX_PREVIEW_ROWS {
        return Err(Error::invalid(format!("limit {} is too large: a preview shows at most {MAX_PREVIEW_ROWS} rows", body.limit)).into());
    }
    let began = app.cluster.clock().monotonic();
    let order =
        PreviewOptions { files: body.files, variables_of: body.variables_of, table: body.table, window: body.window, limit: body.limit };
    answer(&app, &headers, api::preview(&app.cluster, &app.sql, &order).await?, began).await
}

/// Apply definitions; those that are wrong, and those that read them, stay as they serve.
///
/// Where a table gets another form it is built beside the one that serves, and takes its place when it has caught up.
#[utoipa::path(post, path = "/v1/derived/apply", tag = "derived", request_body = Files,
    responses((status = 200, body = Findings), (status = 400, body = Problem, description = "everything that is wrong, by file and line")))]
pub async fn apply(State(app): State<Arc<App>>, Json(body): Json<Files>) -> Result<axum::Json<Findings>, Refused> {
    Ok(axum::Json(api::apply(&app.cluster, &app.sql, &body.into()).await?))
}

/// Read all of a table and compare it with what its runs have published.
///
/// With `repair=true`, altered windows are computed anew, and a table that cannot be read any more is built anew beside it.
#[utoipa::path(post, path = "/v1/derived/{table}/verify", tag = "derived",
    params(("table", Path, description = "`dataset.name`"), ("repair" = Option<bool>, Query, description = "have computed anew what is wrong"),
        ("drop_frozen" = Option<bool>, Query, description = "with `repair`: also if frozen windows lose their rows by that")),
    responses((status = 200, body = Verified), (status = 404, body = Problem)))]
pub async fn verify(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<axum::Json<Verified>, Refused> {
    params.only(&["repair", "drop_frozen"])?;
    let repair = match (params.flag("repair")?, params.flag("drop_frozen")?) {
        (false, _) => api::Repair::No,
        (true, false) => api::Repair::Yes,
        (true, true) => api::Repair::DropFrozen,
    };
    Ok(axum::Json(api::verify(&app.cluster, &name, repair).await?))
}

/// Hold the tests of a table's definition against what the table shows.
#[utoipa::path(post, path = "/v1/derived/{table}/audit", tag = "derived", params(("table", description = "`dataset.name`")),
    responses((status = 200, body = Audited), (status = 404, body = Problem)))]
pub async fn audit(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<Audited>, Refused> {
    Ok(axum::Json(api::audit(&app.cluster, &app.sql, &name).await?))
}
