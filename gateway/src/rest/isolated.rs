//! The routes that evaluate user SQL or templates. A gateway forwards them to a query worker, which runs their handlers.
//!
//! The gateway answers SQL key lookups itself, and coordinates DML and DDL. See [`query::lookup`].

use super::problem::ApiError;
use super::routes::{definitions, derived, sql};
use super::{App, author, consistency, deadline, extract};
use crate::admission::offload;
use crate::queries::Registration;
use crate::{gate, planning_lock};
use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{from_fn, from_fn_with_state, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use common::{Error, Result};
use protocol::rpc::trace_context;
use query::isolation::Workload;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The route whose requests are listed as running queries.
pub(super) const SQL_ROUTE: &str = "/v1/sql";
const APPLY_ROUTE: &str = "/v1/derived/apply";
/// The response header with the id of a query.
const QUERY_ID_HEADER: &str = "stele-query-id";

fn handlers() -> [(&'static str, Workload, MethodRouter<Arc<App>>); 9] {
    [
        (SQL_ROUTE, Workload::Query, post(sql::run)),
        ("/v1/derived/{table}/audit", Workload::Query, post(derived::audit)),
        ("/v1/derived/validate", Workload::Compilation, post(derived::validate)),
        ("/v1/derived/plan", Workload::Compilation, post(derived::plan)),
        ("/v1/derived/preview", Workload::Compilation, post(derived::preview)),
        (APPLY_ROUTE, Workload::Compilation, post(derived::apply)),
        ("/v1/derived/lint", Workload::Compilation, post(definitions::lint)),
        ("/v1/derived/bounds", Workload::Compilation, post(definitions::bounds)),
        ("/v1/derived/test", Workload::Compilation, post(definitions::unit_tests)),
    ]
}

/// These routes as a gateway serves them.
pub fn forwarding() -> Router<Arc<App>> {
    handlers().into_iter().fold(Router::new(), |router, (path, workload, _)| match path {
        SQL_ROUTE => router.route(path, post(forward_sql)),
        _ => router.route(path, post(move |State(app): State<Arc<App>>, request: Request| forward(app, request, workload))),
    })
}

/// These routes as a query worker serves them, together with the `internal` ones that no client can call.
pub fn in_worker(app: Arc<App>, internal: Router<Arc<App>>) -> Router {
    let router = handlers().into_iter().fold(internal, |router, (path, _, handler)| router.route(path, handler));
    let router = router.layer(from_fn_with_state(app.clone(), consistency::apply));
    router.with_state(app).layer(from_fn(author::with_author)).layer(from_fn(gate::worker::adopt)).layer(map_request(join_trace))
}

/// Makes the worker's RPCs children of the gateway's span for this request.
async fn join_trace(request: Request) -> Request {
    trace_context::adopt_for_process(request.headers());
    request
}

/// Forwards a SQL query, which can be listed and cancelled until its response has ended.
pub(super) async fn forward_sql(State(app): State<Arc<App>>, request: Request) -> Response {
    let user = request.headers().get(author::USER_HEADER).map(|user| String::from_utf8_lossy(user.as_bytes()).into_owned());
    let user = gate::principal().map(|principal| principal.name.clone()).or(user);
    let mut registration = app.queries.register(&user.unwrap_or_default(), app.cluster.clock().now());
    let mut response = answer_sql(&app, request, &registration).await.into_response();
    registration.answered(response.status().is_success());
    if let Ok(id) = HeaderValue::from_str(registration.id()) {
        response.headers_mut().insert(QUERY_ID_HEADER, id);
    }
    // A body of known length is already complete.
    let is_streamed = response.status().is_success() && response.body().size_hint().exact().is_none();
    if is_streamed { response.map(|body| registration.stream(body)) } else { response }
}

async fn answer_sql(app: &Arc<App>, request: Request, registration: &Registration) -> Result<Response, ApiError> {
    let (head, body, timeout) = registration.run(pin!(receive(request))).await??;
    let query = sql::Query::of_short_body(&body);
    let (listed, is_write) = match &query {
        Some(query) => query.listed(),
        None => {
            let text = body.clone();
            offload(body.len(), move || Ok(sql::statement_of(&text))).await?
        }
    };
    registration.set_sql(listed);
    if is_write {
        let mut response = Box::pin(sql::write::run(app, &head, body, registration)).await.into_response();
        response.extensions_mut().insert(consistency::SqlWritten);
        return Ok(response);
    }
    // Pinned here, because each wrapper of a future holds two copies of it.
    let answer = pin!(async {
        if let Some(query) = &query
            && !consistency::cut_options().is_binding()
            && let Some(response) = sql::look_up(&consistency::reader(app), &head.headers, query, timeout.or(app.query_timeout)).await?
        {
            return Ok(response);
        }
        // Boxed, so that key lookups do not carry this future.
        Box::pin(query_in_worker(app, &head, &body, timeout)).await
    });
    Ok(registration.run(query::metrics::count_query(answer)).await??)
}

async fn forward(app: Arc<App>, request: Request, workload: Workload) -> Result<Response, ApiError> {
    let (head, body, timeout) = receive(request).await?;
    if workload == Workload::Compilation {
        let compile = Box::pin(async {
            // A plan must see what was just applied or created through another gateway.
            app.cluster.refresh_catalog().await;
            call_worker(&app, &head, &body, workload, timeout).await
        });
        return Ok(if head.uri.path() == APPLY_ROUTE { planning_lock::with_apply(compile).await? } else { compile.await? });
    }
    Ok(query::metrics::count_query(query_in_worker(&app, &head, &body, timeout)).await?)
}

/// The head, the whole body and the time limit of a request. A slow upload must not occupy a worker.
async fn receive(request: Request) -> Result<(Parts, Bytes, Option<Duration>)> {
    let (mut head, body) = request.into_parts();
    let timeout = deadline::allowed(&head.headers)?;
    trace_context::inject(&mut head.headers);
    let body = extract::buffered(&head, body).await?;
    Ok((head, body, timeout))
}

/// Runs a query again if it names a table that only a newer catalog has.
pub async fn query_in_worker(app: &App, head: &Parts, body: &Bytes, timeout: Option<Duration>) -> Result<Response> {
    let version = app.cluster.catalog().version;
    let response = call_worker(app, head, body, Workload::Query, timeout).await?;
    if response.status() != StatusCode::NOT_FOUND {
        return Ok(response);
    }
    app.cluster.refresh_catalog().await;
    if app.cluster.catalog().version == version { Ok(response) } else { call_worker(app, head, body, Workload::Query, timeout).await }
}

/// Has a query worker serve a request, with the rights of its caller.
pub async fn call_worker(app: &App, head: &Parts, body: &Bytes, workload: Workload, timeout: Option<Duration>) -> Result<Response> {
    let workers = app.sql.workers().ok_or_else(|| Error::internal("this gateway has no query workers"))?;
    gate::worker::delegate(Request::from_parts(head.clone(), body.clone()), |request| workers.call(request, workload, timeout)).await
}
