//! Read consistency: middleware for the headers `stele-max-staleness`, `stele-version-token`, `stele-cut` and `stele-min-cut`.
//!
//! Only the handlers that call [`reader`] use the level. All others, and so all writes, read from owners.

use super::problem::ApiError;
use super::{authorized, durability};
use crate::app::App;
use axum::RequestExt;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use cluster_client::{CutLevel, CutOptions, CutRead, ReadLevel, VersionToken, read_warning};
use common::schema::Table;
use common::time::parse_duration;
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;

/// Lets a read replica answer that is at most so far behind.
pub const MAX_STALENESS_HEADER: &str = "stele-max-staleness";
/// A read sees the writes of this token. The response to a write has the token with that write added.
pub const VERSION_TOKEN_HEADER: &str = "stele-version-token";
/// In the response of a replica: an upper bound on its staleness, in seconds.
const STALENESS_HEADER: &str = "stele-staleness";

/// In a request, the level of its cut. In a response, the cut at which it was read.
pub const CUT_HEADER: &str = "stele-cut";
/// A read takes this cut or a later one.
pub const MIN_CUT_HEADER: &str = "stele-min-cut";
/// The response header with one notice or warning, in percent encoding.
pub const NOTICE_HEADER: &str = "stele-notice";
/// The most warnings of one read. Proxies limit the size of a response's headers.
const MAX_WARNINGS: usize = 8;

tokio::task_local! {
    static CUT: CutOptions;
    static READER: Arc<App>;
}

/// Marks the response to DML or DDL.
#[derive(Clone, Copy)]
pub struct SqlWritten;

/// The state with which the current request reads rows at its level.
pub fn reader(app: &Arc<App>) -> Arc<App> {
    READER.try_with(Arc::clone).unwrap_or_else(|_| app.clone())
}

/// What the current request asks of its cut.
pub fn cut_options() -> CutOptions {
    CUT.try_with(Clone::clone).unwrap_or_default()
}

/// The versions at which the current request reads these distinct tables.
pub async fn read_cut(app: &App, tables: &[Arc<Table>]) -> Result<CutRead> {
    let (options, caller) = (cut_options(), authorized::caller(app));
    match tables {
        [table] if !options.is_binding() => Ok(newest(app, table, &|name| caller.sees(name))),
        _ => Box::pin(app.cluster.read_cut(tables, &|_| false, &options, &|name| caller.sees(name))).await,
    }
}

/// A read of one table at its newest version.
pub fn newest(app: &App, table: &Table, sees: &(dyn Fn(&str) -> bool + Sync)) -> CutRead {
    CutRead { warnings: Vec::from_iter(read_warning(&app.cluster.catalog(), table, sees)), ..CutRead::default() }
}

/// A response with the cut and the warnings of its read.
pub fn with_cut(response: impl IntoResponse, read: &CutRead) -> Response {
    let mut response = response.into_response();
    read.cut.into_iter().for_each(|cut| set_header(&mut response, CUT_HEADER, cut.to_string()));
    for warning in read.warnings.iter().take(MAX_WARNINGS).filter_map(|warning| HeaderValue::try_from(warning).ok()) {
        response.headers_mut().append(NOTICE_HEADER, warning);
    }
    response
}

/// Runs a request at its level, and adds the response headers.
pub async fn apply(State(app): State<Arc<App>>, request: Request, next: Next) -> Result<Response, ApiError> {
    let level = header(request.headers(), CUT_HEADER, CutLevel::parse, "write recent, strict or fresh")?.unwrap_or_default();
    let min_cut =
        header(request.headers(), MIN_CUT_HEADER, |text| text.parse().ok(), "pass the stele-cut of a response")?.unwrap_or_default();
    CUT.scope(CutOptions { level, min_cut, ..CutOptions::default() }, with_token(app, request, next)).await
}

async fn with_token(app: Arc<App>, mut request: Request, next: Next) -> Result<Response, ApiError> {
    let max_staleness = header(request.headers(), MAX_STALENESS_HEADER, parse_staleness, "write a time of up to 1h, such as 10s or 500ms")?;
    let token = header(request.headers(), VERSION_TOKEN_HEADER, VersionToken::parse, "pass the token of a write unchanged, or new")?;
    let level = ReadLevel::of(max_staleness, token.clone()).filter(|_| !cut_options().is_binding());
    let Some(mut token) = token else { return Ok(run_at(&app, level, request, next).await) };
    token.check_history(&app.cluster.catalog())?;
    let name = if durability::writes_rows(&request) { request.extract_parts::<Path<String>>().await.ok().map(|path| path.0) } else { None };
    // The name may pass to another table during the request.
    let (id, mark) = (name.as_ref().and_then(|name| app.cluster.table(name).ok()).map(|table| table.id), app.cluster.write_mark());
    let mut response = run_at(&app, level, request, next).await;
    if name.is_some() || response.extensions().get::<SqlWritten>().is_some() {
        let concerns = |table: &Table| name.as_ref().is_none_or(|name| *name == table.name || id == Some(table.id));
        let written = authorized::version_token(&app, &authorized::caller(&app), app.cluster.written_since(mark), concerns);
        token.merge(&written, &app.cluster.catalog());
        set_header(&mut response, VERSION_TOKEN_HEADER, token.text());
    }
    Ok(response)
}

async fn run_at(app: &App, level: Option<ReadLevel>, request: Request, next: Next) -> Response {
    let Some(level) = level else { return next.run(request).await };
    let sql = app.sql.relaxed(level);
    let cluster = sql.cluster().clone();
    let mut response = READER.scope(Arc::new(App { cluster: cluster.clone(), sql, ..app.clone() }), next.run(request)).await;
    // A query worker's header describes the rows that are sent.
    if let Some(staleness) = cluster.staleness().filter(|_| !response.headers().contains_key(STALENESS_HEADER)) {
        set_header(&mut response, STALENESS_HEADER, format!("{:.3}", staleness.as_secs_f64()));
    }
    response
}

fn header<T>(headers: &HeaderMap, name: &'static str, parse: fn(&str) -> Option<T>, remedy: &str) -> Result<Option<T>> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(Error::invalid(format!("header {name}: send it only once")));
    }
    value.to_str().ok().and_then(parse).map(Some).ok_or_else(|| Error::invalid(format!("header {name}: {remedy}")))
}

/// A plain number is seconds, as in `stele-timeout`.
fn parse_staleness(text: &str) -> Option<Duration> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.or_else(|| parse_duration(text).ok()).filter(|bound| *bound <= ReadLevel::MAX_STALENESS)
}

fn set_header(response: &mut Response, name: &'static str, text: String) {
    if let Ok(value) = HeaderValue::try_from(text) {
        response.headers_mut().insert(name, value);
    }
}
