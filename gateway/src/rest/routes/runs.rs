//! Routes for the runs of derived tables: run history, cancel, backfill, invalidate, pause and resume.

use crate::rest::encode;
use crate::rest::extract::{JSON, JsonOrDefault, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::rest::system_rows::{MAX_SEARCHED_ROWS, SystemRows};
use crate::rest::{App, Role};
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use common::ids::RunId;
use common::schema::TableKind;
use common::time::Micros;
use common::{Error, Result};
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use operations::api::{self, UnderWayView};
use protocol::catalog::{RUNS_TABLE, STAGES_TABLE};
use protocol::environment::{split, system_for};
use query::from_datafusion;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// The number of runs listed for a request without `limit`.
const DEFAULT_RUNS: usize = 50;
/// Runs that are listed at most: the answer is built in memory. SQL on `system.runs` streams any number.
const MAX_RUNS: usize = 100_000;
/// How much later than its first stage a run may seem to start, because of clock skew.
const START_SKEW: Duration = Duration::from_secs(60);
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
    /// Whether to include the windows that an earlier, shorter retention has frozen. They lose the results of expired rows, unless
    /// you have loaded those rows again.
    #[serde(default)]
    unfreeze: bool,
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
///
/// Without `table`, a master searches only the first 5,000 rows of each run log.
#[utoipa::path(get, path = "/v1/runs/{run}", tag = "derived",
    params(("run" = u64, Path, description = "the run id"), ("table" = Option<String>, Query, description = "the run's table, which makes the lookup faster")),
    responses((status = 200, body = Run), (status = 400, body = Problem, description = "the master needs `table`"), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(run): Path<u64>, params: Params) -> Result<axum::Json<Run>, ApiError> {
    let number = i64::try_from(run).map_err(|_| Error::not_found(format!("there is no run {run}")))?;
    let table = params.get("table");
    let under_way = match table {
        Some(table) => api::under_way_of(&app.cluster.catalog(), &api::definition(&app.cluster, table)?),
        None => api::under_way(&app.cluster.catalog()),
    };
    let under_way = under_way.into_iter().find(|u| u.run == run);
    let (record, stages) = match table.or(under_way.as_ref().map(|u| u.table.as_str())) {
        Some(table) => read_run(&app, table, number).await?,
        None if app.role == Role::Master => search_run(&app, number).await?,
        None => query_run(&app, number).await?,
    };
    if under_way.is_none() && record.is_none() {
        return Err(Error::not_found(format!("there is no run {number}, or none that is still in the log")).into());
    }
    Ok(axum::Json(Run { under_way, run: record, stages }))
}

/// A run's row of `system.runs`, if it has finished, and its rows of `system.run_stages`.
type Logged = (Option<Value>, Vec<Value>);

async fn read_stages(app: &App, table: &str, run: i64) -> Result<Vec<Value>> {
    let query = format!("table_name={table}&run={run}");
    let mut rows = SystemRows::read(&app.cluster, &system_for(table, STAGES_TABLE), &query, MAX_SEARCHED_ROWS)?;
    rows.search(MAX_SEARCHED_ROWS, |_| true).await
}

/// Reads a run of a known table. The log is ordered by start time, which the run's first stage gives approximately.
async fn read_run(app: &App, table: &str, run: i64) -> Result<Logged> {
    // An environment's log is created shortly after its first table.
    if app.cluster.catalog().table(&system_for(table, RUNS_TABLE)).is_none() {
        return Ok((None, Vec::new()));
    }
    let stages = read_stages(app, table, run).await?;
    let query = match stages.first().and_then(|stage| Micros::parse(stage["started_at"].as_str()?).ok()) {
        Some(started) => format!("table_name={table}&to={}", started.after(START_SKEW).to_rfc3339()),
        None => format!("table_name={table}"),
    };
    let mut rows = SystemRows::read(&app.cluster, &system_for(table, RUNS_TABLE), &query, MAX_SEARCHED_ROWS)?;
    let record = rows.search(1, |row| row["run"] == run).await?.pop();
    // Stages are written before their run. A run that ended between the two reads has them now.
    let stages = if record.is_some() && stages.is_empty() { read_stages(app, table, run).await? } else { stages };
    Ok((record, stages))
}

/// Searches the start of each run log for a run of an unknown table.
async fn search_run(app: &App, run: i64) -> Result<Logged> {
    let mut complete = true;
    for log in run_logs(app) {
        let mut rows = SystemRows::read(&app.cluster, &log, "", MAX_SEARCHED_ROWS)?;
        let record = rows.search(1, |row| row["run"] == run).await?.pop();
        if let Some(record) = record {
            let stages = read_stages(app, record["table_name"].as_str().unwrap_or_default(), run).await?;
            return Ok((Some(record), stages));
        }
        complete &= rows.count < MAX_SEARCHED_ROWS;
    }
    if complete {
        return Ok((None, Vec::new()));
    }
    Err(Error::invalid(format!("the run log is too long for a master to search for run {run}: add ?table=DATASET.NAME, or ask a gateway")))
}

/// Finds a run of an unknown table with SQL.
async fn query_run(app: &App, run: i64) -> Result<Logged> {
    // The logs are ordered by table: once it is known, no rows of other tables are read.
    let place =
        query_objects(app, &format!("select table_name from {} where run = $1 limit 1", all_runs(app)), vec![ScalarValue::from(run)])
            .await?;
    let Some(table) = place.first().and_then(|r| r["table_name"].as_str()) else { return Ok((None, Vec::new())) };
    let [runs, parts] = [RUNS_TABLE, STAGES_TABLE].map(|system| system_for(table, system));
    let of_run = || vec![ScalarValue::from(table), ScalarValue::from(run)];
    let record =
        query_objects(app, &format!("select * from {runs} where table_name = $1 and run = $2"), of_run()).await?.into_iter().next();
    let stages =
        query_objects(app, &format!("select * from {parts} where table_name = $1 and run = $2 order by position"), of_run()).await?;
    Ok((record, stages))
}

/// The names of the run logs of all environments.
fn run_logs(app: &App) -> Vec<String> {
    let catalog = app.cluster.catalog();
    let logs = catalog.tables.iter().filter(|table| table.kind == TableKind::System && split(&table.name).1 == RUNS_TABLE);
    logs.map(|log| log.name.clone()).collect()
}

/// The runs of all environments, as SQL can name them after `from`.
fn all_runs(app: &App) -> String {
    let selects: Vec<_> = run_logs(app).iter().map(|log| format!("select * from {log}")).collect();
    format!("({}) as runs", selects.join(" union all by name "))
}

/// Runs a query and returns its rows as JSON objects.
pub async fn query_objects(app: &App, query: &str, params: Vec<ScalarValue>) -> Result<Vec<Value>> {
    let batches = app.sql.query(query, params).await?;
    let batches: Vec<_> = batches.try_collect().await.map_err(|e| from_datafusion(&e))?;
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
    api::definition(&app.cluster, &name)?;
    // The name is that of an existing table, so it needs no escaping.
    let mut rows = SystemRows::read(&app.cluster, &system_for(&name, RUNS_TABLE), &format!("table_name={name}&limit={limit}"), limit)?;
    let mut runs = Vec::new();
    while let Some(batch) = rows.next_batch().await? {
        runs.extend(batch);
    }
    let out = format!("{{\"runs\":[{}]}}", runs.join(","));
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
    let Backfill { from, to, hold_downstream, unfreeze } = body;
    let options = api::BackfillOptions { hold: hold_downstream, unfreeze };
    api::backfill(&app.cluster, app.runner.as_ref(), &name, Range { from, to }.times()?, options).await?;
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
