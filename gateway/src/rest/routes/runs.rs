//! Routes for the runs of derived tables: run history, cancel, backfill, invalidate, pause and resume.

use crate::rest::App;
use crate::rest::encode;
use crate::rest::extract::{JSON, JsonOrDefault, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::rest::row_query::{RowParams, RowQuery};
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use cluster_client::rows::json::{JsonRows, Shape};
use common::ids::RunId;
use common::row::ReadSpec;
use common::schema::TableKind;
use common::time::Micros;
use common::{Error, Result};
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use protocol::catalog::{RUNS_TABLE, STAGES_TABLE};
use protocol::environment::{split, system_for};
use query::from_datafusion;
use runner::api::{self, UnderWayView};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;
use utoipa::ToSchema;

/// The number of runs listed for a request without `limit`.
const DEFAULT_RUNS: usize = 50;
/// Runs that are listed at most: the answer is built in memory. SQL on `system.runs` streams any number.
const MAX_RUNS: usize = 100_000;
/// How runs end.
const STATUSES: [&str; 5] = ["published", "unchanged", "failed", "abandoned", "cancelled"];

/// A time range of a derived table.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Range {
    /// The start, in RFC 3339. Default: unbounded.
    #[serde(default)]
    from: Option<String>,
    /// The exclusive end, in RFC 3339. Default: unbounded.
    #[serde(default)]
    to: Option<String>,
}

/// A time range to recompute.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backfill {
    /// The start, in RFC 3339. Default: unbounded.
    #[serde(default)]
    from: Option<String>,
    /// The exclusive end, in RFC 3339. Default: unbounded.
    #[serde(default)]
    to: Option<String>,
    /// Whether downstream tables wait until the whole range is published. They stop waiting if this table is paused or fails
    /// permanently.
    #[serde(default)]
    hold_downstream: bool,
}

/// Options for cancelling runs.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    /// Whether the runs may restart immediately. Otherwise the table is paused until it is resumed.
    #[serde(default)]
    again: bool,
}

/// A list of runs.
#[derive(Debug, Serialize, ToSchema)]
pub struct Runs {
    /// The runs in progress anywhere in the cluster.
    under_way: Vec<UnderWayView>,
    /// Finished runs, newest first, as rows of `system.runs`.
    #[schema(value_type = Vec<Object>)]
    runs: Vec<Value>,
}

/// The details of one run.
#[derive(Debug, Serialize, ToSchema)]
pub struct Run {
    /// The run's state, if it is in progress.
    under_way: Option<UnderWayView>,
    /// The run's row of `system.runs`, if it has finished.
    #[schema(value_type = Option<Object>)]
    run: Option<Value>,
    /// The run's stages, as rows of `system.run_stages`.
    #[schema(value_type = Vec<Object>)]
    stages: Vec<Value>,
}

/// The result of a cancellation.
#[derive(Debug, Serialize, ToSchema)]
pub struct Cancelled {
    /// The cancelled runs. Empty if no run was in progress.
    cancelled: Vec<UnderWayView>,
}

impl Range {
    fn times(&self) -> Result<Option<(Micros, Micros)>> {
        let at = |text: Option<&str>, open| text.map_or(Ok(open), |t| Micros::parse(t).map_err(Error::invalid));
        let ends = (at(self.from.as_deref(), Micros::MIN)?, at(self.to.as_deref(), Micros::MAX)?);
        Ok((self.from.is_some() || self.to.is_some()).then_some(ends))
    }
}

fn limit(params: &Params) -> Result<usize> {
    let Some(text) = params.get("limit") else { return Ok(DEFAULT_RUNS) };
    let limit = text.parse().ok().filter(|limit| *limit <= MAX_RUNS);
    limit.ok_or_else(|| Error::invalid(format!("limit: '{text}' is not a number up to {MAX_RUNS}: query system.runs for more")))
}

/// List runs in progress and recently finished runs.
#[utoipa::path(get, path = "/v1/runs", tag = "derived",
    params(("table" = Option<Vec<String>>, Query, description = "filter by table; may be repeated"), ("status" = Option<Vec<String>>, Query, description = "filter by status: `published`, `unchanged`, `failed`, `abandoned` or `cancelled`"),
        ("limit" = Option<usize>, Query, description = "maximum number of runs; default 50, up to 100,000")),
    responses((status = 200, body = Runs)))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<Runs>, ApiError> {
    if let Some(unknown) = params.all("status").find(|status| !STATUSES.contains(status)) {
        return Err(Error::invalid(format!("status: '{unknown}' is not a run status: write {}", STATUSES.join(", "))).into());
    }
    let mut under_way = api::under_way(&app.cluster.catalog());
    let limit = limit(&params)?;
    let (mut wanted, mut values) = (Vec::new(), Vec::new());
    for (name, column) in [("table", "table_name"), ("status", "status")] {
        let before = values.len();
        values.extend(params.all(name).map(ScalarValue::from));
        let places: Vec<_> = (before..values.len()).map(|at| format!("${}", at + 1)).collect();
        wanted.extend((!places.is_empty()).then(|| format!("{column} in ({})", places.join(", "))));
    }
    params.all("table").try_for_each(|table| api::get(&app.cluster, table).map(drop))?;
    if params.get("table").is_some() {
        under_way.retain(|u| params.all("table").any(|table| u.table == table));
    }
    if params.get("status").is_some() {
        under_way.clear();
    }
    let wanted = if wanted.is_empty() { String::new() } else { format!("where {}", wanted.join(" and ")) };
    let query = format!("select * from {} {wanted} order by started_at desc, run desc limit {limit}", all_runs(&app));
    Ok(axum::Json(Runs { under_way, runs: query_objects(&app, &query, values).await? }))
}

/// Get one run: its windows, inputs and result.
#[utoipa::path(get, path = "/v1/runs/{run}", tag = "derived", params(("run" = u64, Path, description = "the run id")),
    responses((status = 200, body = Run), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(run): Path<u64>) -> Result<axum::Json<Run>, ApiError> {
    let under_way = api::under_way(&app.cluster.catalog()).into_iter().find(|u| u.run == run);
    let number = i64::try_from(run).map_err(|_| Error::not_found(format!("there is no run {run}")))?;
    // Runs lie by their tables: once it is known, nothing is read of others.
    let place =
        query_objects(&app, &format!("select table_name from {} where run = $1 limit 1", all_runs(&app)), vec![ScalarValue::from(number)])
            .await?;
    let (mut run, mut stages) = (None, Vec::new());
    if let Some(table) = place.first().and_then(|r| r["table_name"].as_str()) {
        let [runs, parts] = [RUNS_TABLE, STAGES_TABLE].map(|system| system_for(table, system));
        let of_run = || vec![ScalarValue::from(table), ScalarValue::from(number)];
        run = query_objects(&app, &format!("select * from {runs} where table_name = $1 and run = $2"), of_run()).await?.into_iter().next();
        stages =
            query_objects(&app, &format!("select * from {parts} where table_name = $1 and run = $2 order by position"), of_run()).await?;
    }
    let found = Run { under_way, run, stages };
    match (&found.under_way, &found.run) {
        (None, None) => Err(Error::not_found(format!("there is no run {number}, or none that is still in the log")).into()),
        _ => Ok(axum::Json(found)),
    }
}

/// The runs of all environments, as SQL can name them after `from`.
fn all_runs(app: &App) -> String {
    let catalog = app.cluster.catalog();
    let logs = catalog.tables.iter().filter(|table| table.kind == TableKind::System && split(&table.name).1 == RUNS_TABLE);
    format!("({}) as runs", logs.map(|log| format!("select * from {}", log.name)).collect::<Vec<_>>().join(" union all by name "))
}

/// Runs a query and returns its rows as JSON objects.
pub async fn query_objects(app: &App, query: &str, params: Vec<ScalarValue>) -> Result<Vec<Value>> {
    let batches: Vec<_> = app.sql.query(query, params).await?.try_collect().await.map_err(|e| from_datafusion(&e))?;
    let mut text = String::new();
    batches.iter().try_for_each(|batch| encode::ndjson(batch, &mut text))?;
    let row = |line| serde_json::from_str(line).map_err(|e| Error::internal(format!("a result row is not valid JSON: {e}")));
    text.lines().map(row).collect()
}

/// Cancel a run, wherever in the cluster it executes.
///
/// Its windows remain due. The request is idempotent.
#[utoipa::path(post, path = "/v1/runs/{run}/cancel", tag = "derived", params(("run" = u64, Path, description = "the run id")),
    request_body(content = Cancel, description = "optional; by default the run's table is paused until it is resumed"),
    responses((status = 200, body = Cancelled), (status = 404, body = Problem, description = "the run is not in progress")))]
pub async fn cancel(
    State(app): State<Arc<App>>,
    Path(run): Path<u64>,
    JsonOrDefault(Cancel { again }): JsonOrDefault<Cancel>,
) -> Result<axum::Json<Cancelled>, ApiError> {
    let table = api::table_of(&app.cluster, RunId(run))?;
    Ok(axum::Json(Cancelled { cancelled: api::cancel(&app.cluster, &table, Some(RunId(run)), !again).await? }))
}

/// Cancel all runs of a table, wherever in the cluster they execute.
///
/// Their windows remain due.
#[utoipa::path(post, path = "/v1/derived/{table}/cancel", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    request_body(content = Cancel, description = "optional; by default the table is paused until it is resumed"),
    responses((status = 200, body = Cancelled), (status = 404, body = Problem)))]
pub async fn cancel_all(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(Cancel { again }): JsonOrDefault<Cancel>,
) -> Result<axum::Json<Cancelled>, ApiError> {
    Ok(axum::Json(Cancelled { cancelled: api::cancel(&app.cluster, &name, None, !again).await? }))
}

/// List the runs of one table, newest first.
///
/// The table `system.runs` holds all runs. Each environment has its own run table, such as `system__dev.runs`.
#[utoipa::path(get, path = "/v1/derived/{table}/runs", tag = "derived",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("limit" = Option<usize>, Query, description = "maximum number of runs; default 50, up to 100,000")),
    responses((status = 200, body = serde_json::Value, description = "`{runs: […]}`"), (status = 404, body = Problem)))]
pub async fn of_table(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, ApiError> {
    let limit = limit(&params)?;
    api::get(&app.cluster, &name)?;
    let rows = JsonRows::new(app.cluster.table(&system_for(&name, RUNS_TABLE))?);
    // The name is that of an existing table, so it needs no escaping.
    let key = RowParams::parse(rows.table(), &format!("table_name={name}&limit={limit}"))?;
    let query = RowQuery::parse(&rows, &key)?;
    let spec = ReadSpec { row_limit: limit as u64, ..query.spec };
    let found: Vec<_> = app.cluster.read(rows.table(), spec, None).try_collect().await?;
    let mut out = String::from("{\"runs\":[");
    for (i, row) in found.iter().flatten().enumerate() {
        out.push_str(if i > 0 { "," } else { "" });
        rows.write(row, Shape::Values, &mut out)?;
    }
    out.push_str("]}");
    Ok(([(CONTENT_TYPE, JSON)], out).into_response())
}

/// Backfill a table: recompute all of it or a time range, regardless of its schedule.
///
/// `GET /v1/derived/{table}` shows the progress.
#[utoipa::path(post, path = "/v1/derived/{table}/backfill", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    request_body(content = Backfill, description = "optional; by default the whole table"), responses((status = 204), (status = 404, body = Problem)))]
pub async fn backfill(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(body): JsonOrDefault<Backfill>,
) -> Result<Response, ApiError> {
    let Backfill { from, to, hold_downstream } = body;
    api::backfill(&app.cluster, app.runner.as_ref(), &name, Range { from, to }.times()?, hold_downstream).await?;
    Ok(no_content())
}

/// Release the downstream tables that are waiting for a backfill to finish.
#[utoipa::path(post, path = "/v1/derived/{table}/release", tag = "derived", params(("table", description = "the table that is being backfilled, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn release(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    api::release(&app.cluster, &name).await?;
    Ok(no_content())
}

/// Invalidate a time range of a table, as if its inputs had changed there.
///
/// The windows are recomputed when the table's schedule and intervals allow.
#[utoipa::path(post, path = "/v1/derived/{table}/invalidate", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    request_body(content = Range, description = "optional; by default the whole table"),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem, description = "the table ignores late changes")))]
pub async fn invalidate(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(range): JsonOrDefault<Range>,
) -> Result<Response, ApiError> {
    api::invalidate(&app.cluster, app.runner.as_ref(), &name, range.times()?).await?;
    Ok(no_content())
}

/// Pause a derived table. Its last published version keeps serving.
#[utoipa::path(post, path = "/v1/derived/{table}/pause", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn pause(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    api::pause(&app.cluster, app.runner.as_ref(), &name, true).await?;
    Ok(no_content())
}

/// Resume a paused table, and retry its failed windows.
#[utoipa::path(post, path = "/v1/derived/{table}/resume", tag = "derived", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn resume(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    api::pause(&app.cluster, app.runner.as_ref(), &name, false).await?;
    Ok(no_content())
}
