//! The change feed: a cursor goes in, and a page of upserts and deletes comes out, with the next cursor.

use crate::gate::Credential;
use crate::rest::App;
use crate::rest::authorized;
use crate::rest::consistency;
use crate::rest::extract::{JSON, JsonOrDefault, accepted};
use crate::rest::problem::{ApiError, Problem};
use crate::rest::subscription::{DEFAULT_PAGE_ROWS, Interest, OpenFeed, Page, Progress, Subscription};
use axum::body::Body;
use axum::extract::{ConnectInfo, Path, Query, State};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use cluster_client::cdc::ChangeFeed;
use cluster_client::rows::json::{JsonRows, Shape};
use common::row::{Columns, Row};
use common::time::Micros;
use common::{Error, Result};
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};

const EVENT_STREAM: &str = "text/event-stream";
/// The parameters of [`FeedRequest`]. All others select keys.
const OPTIONS: [&str; 4] = ["cursor", "limit", "wait", "consumer"];
const MAX_LIMIT: usize = 50_000;
const MAX_WAIT_SECONDS: u64 = 15;
const MAX_CONSUMER_BYTES: usize = 64;

/// How often a waiting request checks whether its table was replaced.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A read of a change feed.
#[derive(Debug, Default, Deserialize, IntoParams, ToSchema)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct FeedRequest {
    /// The `cursor` of the previous page, or `now` to skip the snapshot. Default: begin with a snapshot.
    cursor: Option<String>,
    /// The maximum number of changes, from 1 to 50,000. Default: 1,000.
    limit: Option<usize>,
    /// The seconds to wait if there is no change, up to 15. Default: 0.
    wait: Option<u64>,
    /// A name under which the cluster keeps the history after `cursor`, for up to 7 days.
    consumer: Option<String>,
}

/// A page of a change feed.
#[derive(Debug, Serialize, ToSchema)]
pub struct FeedResponse {
    /// The changes, in key order.
    changes: Vec<FeedEntry>,
    /// The position after this page.
    cursor: String,
    /// The position that returns this page again, whatever is written meanwhile.
    retry_cursor: String,
    /// Whether the page is part of the initial snapshot.
    snapshot: bool,
    /// Whether the consumer's copy now equals one version of the table. If not, more changes are ready.
    consistent: bool,
    /// That version, for a derived table.
    version: Option<u64>,
    /// It changes with the table's columns.
    schema_version: u64,
}

/// The final state of one row.
#[derive(Debug, Serialize, ToSchema)]
pub struct FeedEntry {
    /// `upsert` or `delete`.
    op: &'static str,
    /// An opaque identity of the row, also in a table without a unique key.
    id: String,
    /// The whole row of an upsert, or the key parts of a delete.
    #[schema(value_type = Object)]
    row: Box<RawValue>,
}

/// The named consumers of a change feed.
#[derive(Debug, Serialize, ToSchema)]
pub struct FeedConsumers {
    /// With authentication, each is `NAME@PRINCIPAL`.
    consumers: Vec<String>,
}

/// Read a table's change feed.
///
/// The feed begins with a snapshot, and then has the final upsert or delete of each changed row. Pass each `cursor` to the next request.
///
/// Key parts, `prefix`, `from` and `to` select keys, as in a read of rows.
///
/// With `Accept: text/event-stream`, the response stays open. Each page is a `changes` event, and each pass ends with a `progress` event.
/// The id of an event is its cursor, and `Last-Event-ID` resumes there.
#[utoipa::path(get, path = "/v1/tables/{table}/feed", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), FeedRequest),
    responses((status = 200, body = FeedResponse), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 410, body = Problem, description = "the feed cannot continue from the cursor: begin a new snapshot")))]
pub async fn get_feed(State(app): State<Arc<App>>, Path(name): Path<String>, head: Parts) -> Result<Response, ApiError> {
    let pairs = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let (options, keys): (Vec<&str>, Vec<&str>) = pairs.partition(|pair| OPTIONS.contains(&pair.split('=').next().unwrap_or_default()));
    let options: Uri =
        format!("/?{}", options.join("&")).parse().map_err(|e| Error::invalid(format!("the query string is invalid: {e}")))?;
    let Query(request) = Query::try_from_uri(&options).map_err(|e| Error::invalid(e.body_text()))?;
    Ok(answer(app, &head, name, keys.join("&"), request).await?)
}

/// Read a table's change feed, with the parameters in the body.
///
/// A cursor grows with the number of tablets, and can be too long for a URL.
#[utoipa::path(post, path = "/v1/tables/{table}/feed", tag = "rows", request_body = FeedRequest,
    params(("table", Path, description = "the table name, as `dataset.name`")),
    responses((status = 200, body = FeedResponse), (status = 400, body = Problem), (status = 404, body = Problem), (status = 410, body = Problem)))]
pub async fn post_feed(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    head: Parts,
    JsonOrDefault(request): JsonOrDefault<FeedRequest>,
) -> Result<Response, ApiError> {
    Ok(answer(app, &head, name, String::new(), request).await?)
}

/// List the named consumers of a change feed.
///
/// An admin sees all of them, and other principals their own.
#[utoipa::path(get, path = "/v1/tables/{table}/feed/consumers", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`")),
    responses((status = 200, body = FeedConsumers), (status = 404, body = Problem)))]
pub async fn list_consumers(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    let feed = OpenFeed::of(&app, &name, "").await?.feed;
    Ok(axum::Json(FeedConsumers { consumers: visible_consumers(&app, &feed) }).into_response())
}

/// Release the history that a named consumer holds.
#[utoipa::path(delete, path = "/v1/tables/{table}/feed/consumers/{consumer}", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("consumer", Path, description = "`NAME` or `NAME@PRINCIPAL`")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn release_consumer(State(app): State<Arc<App>>, Path((name, consumer)): Path<(String, String)>) -> Result<StatusCode, ApiError> {
    let feed = OpenFeed::of(&app, &name, "").await?.feed;
    let own = format!("{consumer}{}", owner_suffix(&app));
    let found = visible_consumers(&app, &feed).into_iter().find(|held| *held == own || *held == consumer);
    feed.release(&found.ok_or_else(|| Error::not_found(format!("table '{name}' has no feed consumer '{consumer}'")))?).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn owner_suffix(app: &App) -> String {
    authorized::caller(app).principal().map(|principal| format!("@{}", principal.name)).unwrap_or_default()
}

fn visible_consumers(app: &App, feed: &ChangeFeed) -> Vec<String> {
    let (is_admin, suffix) = (authorized::caller(app).is_admin(), owner_suffix(app));
    feed.consumers().into_iter().filter(|held| is_admin || held.trim_start_matches(|c| c != '@') == suffix).collect()
}

impl FeedRequest {
    fn check(&self) -> Result<()> {
        let is_name = |name: &str| {
            (1..=MAX_CONSUMER_BYTES).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
        };
        if let Some(limit) = self.limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit)) {
            return Err(Error::invalid(format!("limit {limit} is out of range: use 1 to {MAX_LIMIT}")));
        }
        if let Some(wait) = self.wait.filter(|wait| *wait > MAX_WAIT_SECONDS) {
            return Err(Error::invalid(format!("wait {wait} is out of range: use 0 to {MAX_WAIT_SECONDS} seconds")));
        }
        if !self.consumer.as_deref().is_none_or(is_name) {
            return Err(Error::invalid(format!("the consumer name is invalid: use 1 to {MAX_CONSUMER_BYTES} letters, digits, '_' or '-'")));
        }
        Ok(())
    }
}

async fn answer(app: Arc<App>, head: &Parts, table: String, keys: String, mut request: FeedRequest) -> Result<Response> {
    let mut open = OpenFeed::of(&app, &table, &keys).await?;
    request.check()?;
    let is_stream = accepted(&head.headers, &[JSON, EVENT_STREAM]).is_ok_and(|kind| kind == EVENT_STREAM);
    if let Some(id) = head.headers.get("last-event-id").filter(|id| is_stream && !id.is_empty()) {
        request.cursor = Some(String::from_utf8_lossy(id.as_bytes()).into_owned());
    }
    let cut = consistency::read_cut(&app, std::slice::from_ref(open.reader.rows.table())).await?;
    let (mut cursor, limit) = (open.position(&app, request.cursor.as_deref()).await?, request.limit.unwrap_or(DEFAULT_PAGE_ROWS));
    if let Some(consumer) = &request.consumer {
        open.feed.hold(&format!("{consumer}{}", owner_suffix(&app)), &cursor).await?;
    }
    if is_stream {
        return Ok(consistency::with_cut(subscribe(app, head, Interest { table, keys, cursor: request.cursor, limit }).await?, &cut));
    }
    let deadline = Instant::now() + Duration::from_secs(request.wait.unwrap_or(0));
    loop {
        let page = open.read(&app, &mut cursor, limit).await?;
        if !page.changes.is_empty() || page.is_snapshot || Instant::now() >= deadline {
            open.reader.audit(&Columns::All);
            return Ok(consistency::with_cut(axum::Json(FeedResponse::of(&page)?), &cut));
        }
        let _ = tokio::time::timeout_at(deadline.min(Instant::now() + RECHECK_INTERVAL), open.feed.changed(&cursor)).await;
        // The schema or the policy may have changed meanwhile.
        open = OpenFeed::of(&app, &table, &keys).await?;
    }
}

/// The first page is read before the response begins, so that a cursor that cannot continue gets its status code.
async fn subscribe(app: Arc<App>, head: &Parts, interest: Interest) -> Result<Response> {
    let address = head.extensions.get::<ConnectInfo<SocketAddr>>().map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.ip());
    let mut subscription =
        Subscription::open(app, Credential::of_header(head.headers.get(AUTHORIZATION).cloned(), address), interest).await?;
    let first = events(subscription.next().await?)?;
    let rest = stream::unfold(Some(subscription), async |subscription: Option<Subscription>| {
        let mut subscription = subscription?;
        Some(match subscription.next().await.and_then(events) {
            Ok(text) => (text, Some(subscription)),
            Err(error) => (format!("event: error\ndata: {}\n\n", json!(Problem::of(&error))), None),
        })
    });
    let headers = [("content-type", EVENT_STREAM), ("cache-control", "no-store"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>))).into_response())
}

/// A page as server-sent events.
fn events(page: Option<Page>) -> Result<String> {
    let Some(page) = page else { return Ok(": the table has no complete version yet\n\n".into()) };
    // A stored JSON value can have line breaks between its tokens, which would end the field.
    let event = |name: &str, data: String| format!("event: {name}\nid: {}\ndata: {}\n\n", page.cursor, data.replace(['\r', '\n'], " "));
    let mut text = String::new();
    if !page.changes.is_empty() {
        text = event("changes", serde_json::to_string(&FeedResponse::of(&page)?).map_err(|e| Error::internal(e.to_string()))?);
    }
    if let Some(Progress { version, cut, time }) = page.progress {
        text += &event("progress", json!({ "version": version, "cut": cut, "time": time.map(Micros::to_rfc3339) }).to_string());
    }
    Ok(text)
}

impl FeedResponse {
    fn of(page: &Page) -> Result<Self> {
        Ok(Self {
            changes: page.changes.iter().map(|(op, row)| entry(&page.rows, op, row)).collect::<Result<_>>()?,
            cursor: page.cursor.clone(),
            retry_cursor: page.retry_cursor.clone(),
            snapshot: page.is_snapshot,
            consistent: page.progress.is_some(),
            version: page.progress.and_then(|progress| progress.version),
            schema_version: page.rows.table().schema_version.0,
        })
    }
}

fn entry(rows: &JsonRows, op: &'static str, row: &Row) -> Result<FeedEntry> {
    let mut text = String::new();
    rows.write(row, Shape::Values, &mut text)?;
    let json = RawValue::from_string(text).map_err(|e| Error::internal(format!("a row was written as invalid JSON: {e}")))?;
    Ok(FeedEntry { op, id: Page::id_of(row), row: json })
}
