//! Direct dispatch of row reads and short SQL requests. Each layer of the router costs a request several allocations and copies.
//!
//! A request is dispatched here only if no middleware would reject or change it. Any other request goes through the router, to the
//! same handlers. Both ways lead through the access gate.

use super::author::{COMMIT_HEADER, MESSAGE_HEADER, USER_HEADER};
use super::deadline::TIMEOUT_HEADER;
use super::origin::Policy;
use super::routes::rows;
use super::{App, gated, isolated, json, problem};
use crate::admission::Admission;
use crate::gate::Gate;
use crate::observe::observe_route;
use axum::Router;
use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::http::header::X_CONTENT_TYPE_OPTIONS;
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use common::Result;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tower::ServiceExt;

/// Headers that middleware acts on.
const MIDDLEWARE_HEADERS: [&str; 5] = [TIMEOUT_HEADER, USER_HEADER, MESSAGE_HEADER, COMMIT_HEADER, "content-encoding"];
/// The largest SQL request that is dispatched here. The budget of JSON bodies does not count a body of this size.
const MAX_SQL_BODY_BYTES: u64 = 16 << 10;
const READ_ROWS: &str = "/google.bigtable.v2.Bigtable/ReadRows";

/// Everything that a listener serves.
pub(crate) struct Routes {
    router: Router,
    hot: Option<HotRoutes>,
}

struct HotRoutes {
    app: Arc<App>,
    gate: Arc<Gate>,
    /// The gRPC services, without middleware.
    grpc: Router,
    policy: Policy,
    budget: Arc<Admission>,
    /// Set during the shutdown delay, which the router announces.
    is_closing: Arc<AtomicBool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HotRoute {
    Row,
    Rows,
    Sql,
    ReadRows,
}

impl From<Router> for Routes {
    fn from(router: Router) -> Self {
        Self { router, hot: None }
    }
}

impl Routes {
    /// The routes of a gateway. `router` must be guarded with the same `gate`, `listen` and `allowed_hosts`.
    ///
    /// # Errors
    /// `InvalidArgument` if an entry of `allowed_hosts` is not a host name.
    pub(crate) fn new(
        router: Router,
        grpc: Router,
        app: Arc<App>,
        gate: Arc<Gate>,
        listen: SocketAddr,
        allowed_hosts: &[String],
        is_closing: Arc<AtomicBool>,
    ) -> Result<Self> {
        Ok(Self {
            router,
            hot: Some(HotRoutes { app, gate, grpc, policy: Policy::new(listen, allowed_hosts)?, budget: json::budget(), is_closing }),
        })
    }

    /// Whether requests must carry their client's address, for the audit log.
    pub(crate) fn needs_peer(&self) -> bool {
        self.hot.as_ref().is_some_and(|hot| hot.gate.is_enforced())
    }

    /// Serves one request.
    pub(crate) fn respond(&self, request: Request) -> BoxFuture<'_, Response> {
        if let Some(hot) = &self.hot
            && let Some(route) = HotRoute::of(&request)
            && !hot.is_closing.load(Ordering::Relaxed)
            && hot.gate.check_serves_rows().is_ok()
            && hot.policy.check(&request).is_ok()
        {
            return hot.respond(route, request);
        }
        self.router.clone().oneshot(request).map(IntoResponse::into_response).boxed()
    }
}

impl HotRoutes {
    fn respond(&self, route: HotRoute, mut request: Request) -> BoxFuture<'_, Response> {
        let app = &self.app;
        match route {
            HotRoute::Row => self.serve("/v1/tables/{table}/row", request, move |request| async move {
                let (head, _) = request.into_parts();
                rows::read_one(app, table_name(head.uri.path()), head.uri.query().unwrap_or_default()).await.into_response()
            }),
            HotRoute::Rows => self.serve("/v1/tables/{table}/rows", request, move |request| async move {
                let (head, _) = request.into_parts();
                let (name, query) = (table_name(head.uri.path()), head.uri.query().unwrap_or_default());
                rows::read_range(app, name, query, &head.headers).await.into_response()
            }),
            HotRoute::ReadRows => {
                self.serve(READ_ROWS, request, |request| self.grpc.clone().oneshot(request).map(IntoResponse::into_response))
            }
            HotRoute::Sql => {
                json::attach_budget(self.budget.clone(), &mut request);
                self.serve(isolated::SQL_ROUTE, request, move |request| async move {
                    problem::normalise(isolated::forward_sql(State(app.clone()), request).await).await
                })
            }
        }
    }

    fn serve<'a, F>(
        &'a self,
        template: &'static str,
        request: Request,
        handler: impl FnOnce(Request) -> F + Send + 'a,
    ) -> BoxFuture<'a, Response>
    where
        F: Future<Output = Response> + Send + 'a,
    {
        if self.gate.is_enforced() {
            return observed(template, request, move |request| gated::serve(&self.gate, Some(template), request, handler));
        }
        observed(template, request, handler)
    }
}

/// Runs `handler` with the metrics, the span and the response header that the router would add.
fn observed<'a, F>(template: &'static str, request: Request, handler: impl FnOnce(Request) -> F + Send + 'a) -> BoxFuture<'a, Response>
where
    F: Future<Output = Response> + Send + 'a,
{
    let protect = |mut response: Response| {
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        response
    };
    observe_route(Some(template), request, handler).map(protect).boxed()
}

impl HotRoute {
    fn of(request: &Request) -> Option<Self> {
        let (method, uri) = (request.method(), request.uri());
        let route = if method == Method::GET {
            match split_table_path(uri.path())? {
                (_, "row") => Self::Row,
                (_, "rows") => Self::Rows,
                _ => return None,
            }
        } else if method == Method::POST && uri.path() == READ_ROWS {
            Self::ReadRows
        } else {
            let is_short = request.body().size_hint().exact().is_some_and(|bytes| bytes <= MAX_SQL_BODY_BYTES);
            (method == Method::POST && uri.path() == isolated::SQL_ROUTE && uri.query().is_none() && is_short).then_some(Self::Sql)?
        };
        request.headers().keys().all(|name| !MIDDLEWARE_HEADERS.contains(&name.as_str())).then_some(route)
    }
}

/// The table and the rest of a path below `/v1/tables/`, unless the name needs decoding.
fn split_table_path(path: &str) -> Option<(&str, &str)> {
    let (name, rest) = path.strip_prefix("/v1/tables/")?.split_once('/')?;
    (!name.is_empty() && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'.'))).then_some((name, rest))
}

fn table_name(path: &str) -> &str {
    split_table_path(path).map_or("", |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    fn route(method: &str, target: &str, header: &str, body_bytes: usize) -> Option<HotRoute> {
        let request = axum::http::Request::builder().method(method).uri(target).header(header, "1");
        HotRoute::of(&request.body(Body::from(vec![b' '; body_bytes])).unwrap())
    }

    #[test]
    fn only_requests_that_need_no_middleware_bypass_the_router() {
        assert_eq!(route("GET", "/v1/tables/raw.t_1/row?k=1", "accept", 0), Some(HotRoute::Row));
        assert_eq!(route("GET", "/v1/tables/raw.t/rows", "accept", 0), Some(HotRoute::Rows));
        assert_eq!(route("POST", "/v1/sql", "accept", 100), Some(HotRoute::Sql));
        for (method, target) in [
            ("HEAD", "/v1/tables/raw.t/row"),
            ("POST", "/v1/tables/raw.t/rows"),
            ("GET", "/v1/tables/raw%2Et/row"),
            ("GET", "/v1/tables//row"),
            ("GET", "/v1/tables/raw.t/row/check"),
            ("GET", "/v1/sql"),
            ("POST", "/v1/sql?x=1"),
        ] {
            assert_eq!(route(method, target, "accept", 0), None, "{method} {target}");
        }
        assert_eq!(route("POST", "/v1/sql", "accept", 1 << 20), None);
        assert!(MIDDLEWARE_HEADERS.iter().all(|header| route("GET", "/v1/tables/raw.t/row", header, 0).is_none()));
    }
}
