use crate::rest::App;
use crate::rest::encode;
use crate::rest::extract::{JSON, JsonOrDefault, Params};
use crate::rest::problem::{Problem, Refused, no_content};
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

/// Runs that are listed, if the client does not say.
const RUNS: usize = 50;
/// Runs that are listed at most: the answer is built in memory. SQL on `system.runs` streams any number.
const MAX_RUNS: usize = 100_000;
/// How runs end.
const STATUSES: [&str; 5] = ["published", "unchanged", "failed", "abandoned", "cancelled"];

/// Times of a table.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Range {
    /// RFC 3339; default: the beginning.
    #[serde(default)]
    from: Option<String>,
    /// RFC 3339, exclusive; default: the end.
    #[serde(default)]
    to: Option<String>,
}

/// Times to compute anew.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backfill {
    /// RFC 3339; default: the beginning.
    #[serde(default)]
    from: Option<String>,
    /// RFC 3339, exclusive; default: the end.
    #[serde(default)]
    to: Option<String>,
    /// Whether tables that read these times wait until all of them are published, or the table rests or fails for good.
    #[serde(default)]
    hold_downstream: bool,
}

/// How to end runs.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Cancel {
    /// Whether they may begin again at once; else the table rests until it is resumed.
    #[serde(default)]
    again: bool,
}

/// Runs.
#[derive(Debug, Serialize, ToSchema)]
pub struct Runs {
    /// Those under way, anywhere in the cluster.
    under_way: Vec<UnderWayView>,
    /// Those that have ended, newest first, as `system.runs` has them.
    #[schema(value_type = Vec<Object>)]
    runs: Vec<Value>,
}

/// A run.
#[derive(Debug, Serialize, ToSchema)]
pub struct Run {
    /// If it is under way.
    under_way: Option<UnderWayView>,
    /// If it has ended: as `system.runs` has it.
    #[schema(value_type = Option<Object>)]
    run: Option<Value>,
    /// Its parts, as `system.run_stages` has them.
    #[schema(value_type = Vec<Object>)]
    stages: Vec<Value>,
}

/// Runs that were ended.
#[derive(Debug, Serialize, ToSchema)]
pub struct Cancelled {
    /// None, if none was under way.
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
    let Some(text) = params.get("limit") else { return Ok(RUNS) };
    let limit = text.parse().ok().filter(|limit| *limit <= MAX_RUNS);
    limit.ok_or_else(|| Error::invalid(format!("limit: '{text}' is not a number up to {MAX_RUNS}: query system.runs for more")))
}

/// List runs: those under way, and the newest that have ended.
#[utoipa::path(get, path = "/v1/runs", tag = "derived",
    params(("table" = Option<Vec<String>>, Query, description = "only of this table; may be repeated"), ("status" = Option<Vec<String>>, Query, description = "only these: `published`, `unchanged`, `failed`, `abandoned`, `cancelled`"),
        ("limit" = Option<usize>, Query, description = "runs at most; default 50, up to 100,000")),
    responses((status = 200, body = Runs)))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<Runs>, Refused> {
    if let Some(unknown) = params.all("status").find(|status| !STATUSES.contains(status)) {
        return Err(Error::invalid(format!("status: no run ends as '{unknown}': write {}", STATUSES.join(", "))).into());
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
    Ok(axum::Json(Runs { under_way, runs: logged(&app, &query, values).await? }))
}

/// Get one run: what it computed from which inputs, and how it ended.
#[utoipa::path(get, path = "/v1/runs/{run}", tag = "derived", params(("run" = u64, Path, description = "its number")),
    responses((status = 200, body = Run), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(run): Path<u64>) -> Result<axum::Json<Run>, Refused> {
    let under_way = api::under_way(&app.cluster.catalog()).into_iter().find(|u| u.run == run);
    let number = i64::try_from(run).map_err(|_| Error::not_found(format!("there is no run {run}")))?;
    // Runs lie by their tables: once it is known, nothing is read of others.
    let place =
        logged(&app, &format!("select table_name from {} where run = $1 limit 1", all_runs(&app)), vec![ScalarValue::from(number)]).await?;
    let (mut run, mut stages) = (None, Vec::new());
    if let Some(table) = place.first().and_then(|r| r["table_name"].as_str()) {
        let [runs, parts] = [RUNS_TABLE, STAGES_TABLE].map(|system| system_for(table, system));
        let of_run = || vec![ScalarValue::from(table), ScalarValue::from(number)];
        run = logged(&app, &format!("select * from {runs} where table_name = $1 and run = $2"), of_run()).await?.into_iter().next();
        stages = logged(&app, &format!("select * from {parts} where table_name = $1 and run = $2 order by position"), of_run()).await?;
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

/// Rows of a query as objects.
pub async fn logged(app: &App, query: &str, params: Vec<ScalarValue>) -> Result<Vec<Value>> {
    let batches: Vec<_> = app.sql.query(query, params).await?.try_collect().await.map_err(|e| from_datafusion(&e))?;
    let mut text = String::new();
    batches.iter().try_for_each(|batch| encode::ndjson(batch, &mut text))?;
    let row = |line| serde_json::from_str(line).map_err(|e| Error::internal(format!("a run is written as what is no JSON: {e}")));
    text.lines().map(row).collect()
}

/// End a run, wherever it is. What it computed stays due.
///
/// The same again changes nothing.
#[utoipa::path(post, path = "/v1/runs/{run}/cancel", tag = "derived", params(("run" = u64, Path, description = "its number")),
    request_body(content = Cancel, description = "may be left out: its table then rests until it is resumed"),
    responses((status = 200, body = Cancelled), (status = 404, body = Problem, description = "it is not under way")))]
pub async fn cancel(
    State(app): State<Arc<App>>,
    Path(run): Path<u64>,
    JsonOrDefault(Cancel { again }): JsonOrDefault<Cancel>,
) -> Result<axum::Json<Cancelled>, Refused> {
    let table = api::table_of(&app.cluster, RunId(run))?;
    Ok(axum::Json(Cancelled { cancelled: api::cancel(&app.cluster, &table, Some(RunId(run)), !again).await? }))
}

/// End the runs of a table, wherever they are. What they computed stays due.
#[utoipa::path(post, path = "/v1/derived/{table}/cancel", tag = "derived", params(("table", description = "`dataset.name`")),
    request_body(content = Cancel, description = "may be left out: the table then rests until it is resumed"),
    responses((status = 200, body = Cancelled), (status = 404, body = Problem)))]
pub async fn cancel_all(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(Cancel { again }): JsonOrDefault<Cancel>,
) -> Result<axum::Json<Cancelled>, Refused> {
    Ok(axum::Json(Cancelled { cancelled: api::cancel(&app.cluster, &name, None, !again).await? }))
}

/// The runs of one table, newest first.
///
/// All runs are in the table `system.runs`; those of an environment in its own, such as `system__dev.runs`.
#[utoipa::path(get, path = "/v1/derived/{table}/runs", tag = "derived",
    params(("table", Path, description = "`dataset.name`"), ("limit" = Option<usize>, Query, description = "runs at most; default 50, up to 100,000")),
    responses((status = 200, body = serde_json::Value, description = "`{runs: […]}`"), (status = 404, body = Problem)))]
pub async fn of_table(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, Refused> {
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

/// Compute a table anew, or some of its times, whatever its schedule says.
///
/// `GET /v1/derived/{table}` shows how far it is.
#[utoipa::path(post, path = "/v1/derived/{table}/backfill", tag = "derived", params(("table", description = "`dataset.name`")),
    request_body(content = Backfill, description = "may be left out: all of it"), responses((status = 204), (status = 404, body = Problem)))]
pub async fn backfill(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(body): JsonOrDefault<Backfill>,
) -> Result<Response, Refused> {
    let Backfill { from, to, hold_downstream } = body;
    api::backfill(&app.cluster, app.runner.as_ref(), &name, Range { from, to }.times()?, hold_downstream).await?;
    Ok(no_content())
}

/// Let tables that wait for the end of a backfill go on.
#[utoipa::path(post, path = "/v1/derived/{table}/release", tag = "derived", params(("table", description = "`dataset.name`, which is backfilled")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn release(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    api::release(&app.cluster, &name).await?;
    Ok(no_content())
}

/// Make a table's times due as if its inputs had changed there: they run when its schedule and intervals say.
#[utoipa::path(post, path = "/v1/derived/{table}/invalidate", tag = "derived", params(("table", description = "`dataset.name`")),
    request_body(content = Range, description = "may be left out: all of it"),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem, description = "it ignores late changes")))]
pub async fn invalidate(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    JsonOrDefault(range): JsonOrDefault<Range>,
) -> Result<Response, Refused> {
    api::invalidate(&app.cluster, app.runner.as_ref(), &name, range.times()?).await?;
    Ok(no_content())
}

/// Let a table rest: its last good version serves.
#[utoipa::path(post, path = "/v1/derived/{table}/pause", tag = "derived", params(("table", description = "`dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn pause(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    api::pause(&app.cluster, app.runner.as_ref(), &name, true).await?;
    Ok(no_content())
}

/// End a table's rest, and try failed windows again.
#[utoipa::path(post, path = "/v1/derived/{table}/resume", tag = "derived", params(("table", description = "`dataset.name`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn resume(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    api::pause(&app.cluster, app.runner.as_ref(), &name, false).await?;
    Ok(no_content())
}
