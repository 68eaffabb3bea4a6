//! Direct dispatch of row reads, row writes and short SQL requests. Each layer of the router costs several allocations and copies.
//!
//! A request is dispatched here only if no middleware would reject or change it. Any other request goes through the router, to the
//! same handlers. Both ways lead through the access gate, unless the connection has the gate's decision on a read by key.

use super::author::{COMMIT_HEADER, MESSAGE_HEADER, USER_HEADER};
use super::consistency::{CUT_HEADER, MAX_STALENESS_HEADER, MIN_CUT_HEADER, VERSION_TOKEN_HEADER};
use super::deadline::TIMEOUT_HEADER;
use super::durability::DURABILITY_HEADER;
use super::origin::Policy;
use super::prepared_reads::PreparedReads;
use super::routes::{mutate, rows};
use super::row_query::plain_key;
use super::{App, gated, isolated, json, problem};
use crate::admission::Admission;
use crate::gate::Gate;
use crate::observe::observe_route;
use axum::Router;
use axum::body::HttpBody;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::X_CONTENT_TYPE_OPTIONS;
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use cluster_client::rows::json::{JsonRows, WriteMode};
use common::Result;
use common::key::KeyRange;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tower::ServiceExt;

/// Headers that middleware acts on.
const MIDDLEWARE_HEADERS: [&str; 10] = [
    CUT_HEADER,
    MIN_CUT_HEADER,
    TIMEOUT_HEADER,
    MAX_STALENESS_HEADER,
    VERSION_TOKEN_HEADER,
    DURABILITY_HEADER,
    USER_HEADER,
    MESSAGE_HEADER,
    COMMIT_HEADER,
    "content-encoding",
];
/// The largest SQL request that is dispatched here. The budget of JSON bodies does not count a body of this size.
const MAX_SQL_BODY_BYTES: u64 = 16 << 10;
const ROW: &str = "/v1/tables/{table}/row";
const ROWS: &str = "/v1/tables/{table}/rows";
const READ_ROWS: &str = "/google.bigtable.v2.Bigtable/ReadRows";

/// Everything that a listener serves.
pub(crate) struct Routes {
    router: Router,
    hot: Option<HotRoutes>,
}

/// What the requests of one connection share.
pub(crate) struct Session {
    /// The client's address, if the audit log needs it.
    peer: Option<SocketAddr>,
    reads: PreparedReads,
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
    Write(WriteMode),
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

    /// The state of a new connection. `peer` finds its client's address.
    pub(crate) fn session(&self, peer: impl FnOnce() -> Option<SocketAddr>) -> Session {
        let is_audited = self.hot.as_ref().is_some_and(|hot| hot.gate.is_enforced());
        Session { peer: is_audited.then(peer).flatten(), reads: PreparedReads::default() }
    }

    /// Serves one request.
    pub(crate) fn respond(&self, mut request: Request, session: &Session) -> BoxFuture<'_, Response> {
        let direct = self.direct(&request);
        if let Some((hot, HotRoute::Row)) = direct
            && let Some((codec, key)) = hot.prepared_read(&request, session)
        {
            let app = &hot.app;
            return observed(ROW, request, move |_| async move { rows::read_key(app, &codec, key).await.into_response() });
        }
        if let Some(peer) = session.peer {
            request.extensions_mut().insert(ConnectInfo(peer));
        }
        match direct {
            Some((hot, route)) => hot.respond(route, request),
            None => self.router.clone().oneshot(request).map(IntoResponse::into_response).boxed(),
        }
    }

    /// The route of a request that may bypass the router.
    fn direct(&self, request: &Request) -> Option<(&HotRoutes, HotRoute)> {
        let (hot, route) = (self.hot.as_ref()?, HotRoute::of(request)?);
        let is_open = !hot.is_closing.load(Ordering::Relaxed) && hot.gate.check_serves_rows().is_ok();
        (is_open && hot.policy.check(request).is_ok()).then_some((hot, route))
    }
}

impl HotRoutes {
    /// The codec and the key of a read that needs neither the gate nor the general parser.
    fn prepared_read(&self, request: &Request, session: &Session) -> Option<(Arc<JsonRows>, KeyRange)> {
        let uri = request.uri();
        let codec = session.reads.codec(&self.app, &self.gate, request.headers(), table_name(uri.path()))?;
        let key = plain_key(codec.table(), uri.query()?)?;
        Some((codec, key))
    }

    fn respond(&self, route: HotRoute, mut request: Request) -> BoxFuture<'_, Response> {
        // In a generic function, the compiler would prove again that the gate is `Sync`, which takes many seconds.
        macro_rules! serve {
            ($template:expr, $handler:expr) => {{
                let handler = $handler;
                if self.gate.is_enforced() {
                    observed($template, request, move |request| gated::serve(&self.gate, Some($template), request, handler))
                } else {
                    observed($template, request, handler)
                }
            }};
        }
        let app = &self.app;
        match route {
            HotRoute::Row => serve!(ROW, move |request: Request| async move {
                let (head, _) = request.into_parts();
                rows::read_one(app, table_name(head.uri.path()), head.uri.query().unwrap_or_default()).await.into_response()
            }),
            HotRoute::Rows => serve!(ROWS, move |request: Request| async move {
                let (head, _) = request.into_parts();
                let (name, query) = (table_name(head.uri.path()), head.uri.query().unwrap_or_default());
                rows::read_range(app, name, query, &head.headers).await.into_response()
            }),
            HotRoute::Write(mode) => serve!(ROWS, move |request: Request| async move {
                let (head, body) = request.into_parts();
                mutate::write_rows(app, table_name(head.uri.path()), mode, body).await.into_response()
            }),
            HotRoute::ReadRows => {
                serve!(READ_ROWS, |request: Request| self.grpc.clone().oneshot(request).map(IntoResponse::into_response))
            }
            HotRoute::Sql => {
                json::attach_budget(self.budget.clone(), &mut request);
                serve!(isolated::SQL_ROUTE, move |request: Request| async move {
                    problem::normalise(isolated::forward_sql(State(app.clone()), request).await).await
                })
            }
        }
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
        } else if method == Method::POST && matches!(split_table_path(uri.path()), Some((_, "rows"))) {
            Self::Write(uri.query().map_or(Some(WriteMode::Merge), |query| WriteMode::parse(query.strip_prefix("mode=")?).ok())?)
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
        assert_eq!(route("POST", "/v1/tables/raw.t/rows", "accept", 1 << 20), Some(HotRoute::Write(WriteMode::Merge)));
        assert_eq!(route("POST", "/v1/tables/raw.t/rows?mode=replace", "accept", 9), Some(HotRoute::Write(WriteMode::Replace)));
        for (method, target) in [
            ("HEAD", "/v1/tables/raw.t/row"),
            ("DELETE", "/v1/tables/raw.t/rows"),
            ("POST", "/v1/tables/raw.t/rows?mode=other"),
            ("POST", "/v1/tables/raw.t/rows?mode=merge&x=1"),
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
