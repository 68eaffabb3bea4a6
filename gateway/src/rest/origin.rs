//! Protection against cross-site request forgery (CSRF) and DNS rebinding.
//!
//! A web page can send a `POST` to any address without a preflight, so writes from other origins are rejected. A page can also point its
//! own host name at 127.0.0.1 and then read, so a loopback listener accepts only host names that it knows.

use super::gated;
use super::problem::reject;
use crate::gate::Gate;
use crate::metrics;
use crate::observe::observe;
use crate::timeseries::OtlpEncoding;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN, X_CONTENT_TYPE_OPTIONS};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode, Version};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use common::{Error, Result};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// Load balancers send any `Host` to these, and they reveal no data.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];
/// In `allowed_hosts`, turns the `Host` check off. It allows no origin.
const ANY_HOST: &str = "*";

/// The checks in front of all routes of a listener.
struct Checks {
    policy: Policy,
    gate: Arc<Gate>,
}

/// Adds the origin and host checks and `gate` to all routes of a gateway that listens on `listen`, and observes their requests.
///
/// # Errors
/// `InvalidArgument` if an entry of `allowed_hosts` is not a host name.
pub(crate) fn guard(router: Router, gate: Arc<Gate>, listen: SocketAddr, allowed_hosts: &[String]) -> Result<Router> {
    metrics::register();
    Ok(router.layer(from_fn_with_state(Arc::new(Checks { policy: Policy::new(listen, allowed_hosts)?, gate }), observe_and_enforce)))
}

/// As [`guard`], without request metrics and traces.
pub(crate) fn guard_unobserved(router: Router, gate: Arc<Gate>, listen: SocketAddr, allowed_hosts: &[String]) -> Result<Router> {
    Ok(router.layer(from_fn_with_state(Arc::new(Checks { policy: Policy::new(listen, allowed_hosts)?, gate }), only_enforce)))
}

/// Validates one entry of `allowed_hosts`.
///
/// # Errors
/// `InvalidArgument` if it is neither a host name nor `*`.
pub fn check_allowed_host(host: &str) -> Result<()> {
    if host == ANY_HOST { Ok(()) } else { parse_allowed_host(host).map(drop) }
}

fn parse_allowed_host(host: &str) -> Result<String> {
    let invalid = || Error::invalid(format!("allowed_hosts: '{host}' is not a host name: write it like stele.example.com"));
    host_name(host).filter(|name| !name.contains('*')).ok_or_else(invalid)
}

async fn only_enforce(State(checks): State<Arc<Checks>>, request: Request, next: Next) -> Response {
    enforce(checks, request, next).await
}

/// One layer does both, because each layer costs several allocations a request.
async fn observe_and_enforce(State(checks): State<Arc<Checks>>, request: Request, next: Next) -> Response {
    observe(request, move |request| enforce(checks, request, next)).await
}

async fn enforce(checks: Arc<Checks>, request: Request, next: Next) -> Response {
    let template = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let otlp = OtlpEncoding::of(template, request.headers());
    let mut response = match (checks.gate.check_serves_route(request.method(), template), checks.policy.check(&request)) {
        (Err(held), _) => gated::refusal(&checks.gate, template, held),
        (_, Ok(())) if checks.gate.is_enforced() => {
            let route = request.extensions().get::<MatchedPath>().cloned();
            // Boxed, so that a cluster without authentication does not carry this future.
            Box::pin(gated::serve(&checks.gate, route.as_ref().map(MatchedPath::as_str), request, |request| next.run(request))).await
        }
        (_, Ok(())) => next.run(request).await,
        (_, Err(detail)) => reject(StatusCode::FORBIDDEN, &detail),
    };
    otlp.into_iter().for_each(|encoding| encoding.encode_error(&mut response));
    // Responses hold user text, which a browser must not take for a page or a script.
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// The origin and host checks of one listener.
pub(super) struct Policy {
    checks_host: bool,
    /// Normalized by [`host_name`].
    allowed_hosts: Vec<String>,
}

impl Policy {
    pub(super) fn new(listen: SocketAddr, allowed_hosts: &[String]) -> Result<Self> {
        let checks_host = listen.ip().to_canonical().is_loopback() && !allowed_hosts.iter().any(|host| host == ANY_HOST);
        let allowed_hosts = allowed_hosts.iter().filter(|host| *host != ANY_HOST).map(|host| parse_allowed_host(host));
        Ok(Self { checks_host, allowed_hosts: allowed_hosts.collect::<Result<_>>()? })
    }

    pub(super) fn check(&self, request: &Request) -> Result<(), String> {
        if self.checks_host && !is_grpc(request) && !PROBES.contains(&request.uri().path()) {
            self.check_host(request)?;
        }
        if request.method().is_safe() { Ok(()) } else { self.check_origin(request) }
    }

    fn check_host(&self, request: &Request) -> Result<(), String> {
        let is_known = |host: &str| {
            is_usual_loopback(host) || host_name(host).is_some_and(|name| is_local(&name) || self.allowed_hosts.contains(&name))
        };
        match authorities(request).find(|host| !is_known(host)) {
            None => Ok(()),
            Some(host) => Err(format!("host '{host}' is not accepted on a loopback listener: use localhost, or add it to allowed_hosts")),
        }
    }

    /// Browsers send `Sec-Fetch-Site` only to secure origins; elsewhere `Origin` decides. Other clients send neither.
    fn check_origin(&self, request: &Request) -> Result<(), String> {
        let origin = request.headers().get(ORIGIN).map(text);
        let is_allowed = match request.headers().get("sec-fetch-site").map(text) {
            Some("same-origin") => true,
            Some("none") | None => origin.is_none_or(|origin| self.is_own_origin(origin, request)),
            Some(_) => false,
        };
        if is_allowed {
            return Ok(());
        }
        let origin = origin.unwrap_or("another site");
        Err(format!("a cross-origin write from '{origin}' is rejected: send it from the server's own origin, or not from a browser"))
    }

    fn is_own_origin(&self, origin: &str, request: &Request) -> bool {
        let Some(authority) = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://")) else { return false };
        authorities(request).any(|host| host.eq_ignore_ascii_case(authority))
            || host_name(authority).is_some_and(|name| self.allowed_hosts.contains(&name))
    }
}

/// No browser speaks HTTP/2 without TLS, and gRPC clients may name any authority.
fn is_grpc(request: &Request) -> bool {
    request.version() == Version::HTTP_2 && request.headers().get(CONTENT_TYPE).is_some_and(|t| text(t).starts_with("application/grpc"))
}

/// The `host:port` values of a request: HTTP/2 has one in the URI, HTTP/1.1 in the header.
fn authorities(request: &Request) -> impl Iterator<Item = &str> {
    request.uri().authority().map(Authority::as_str).into_iter().chain(request.headers().get_all(HOST).iter().map(text))
}

fn text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or("(not ASCII)")
}

/// The host of `host:port`, in lower case and without a trailing dot.
fn host_name(authority: &str) -> Option<String> {
    let parsed: Authority = authority.parse().ok().filter(|_| !authority.contains('@'))?;
    Some(parsed.host().trim_end_matches('.').to_ascii_lowercase())
}

/// The common cases of [`is_local`], without parsing or allocation.
fn is_usual_loopback(authority: &str) -> bool {
    let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
    matches!(host, "localhost" | "127.0.0.1") && port.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_local(name: &str) -> bool {
    let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    name == "localhost" || name.ends_with(".localhost") || address.is_ok_and(|a| a.to_canonical().is_loopback() || a.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    fn allows(listen: &str, method: &str, headers: &[(&str, &str)]) -> bool {
        let policy = Policy::new(listen.parse().unwrap(), &["Proxy.example".to_owned()]).unwrap();
        let request = headers.iter().fold(Request::builder().method(method).uri("/v1/sql"), |r, (name, value)| r.header(*name, *value));
        policy.check(&request.body(Body::empty()).unwrap()).is_ok()
    }

    #[test]
    fn a_loopback_listener_accepts_only_known_hosts() {
        for host in ["localhost", "LOCALHOST.:80", "app.localhost", "127.9.9.9:1", "[::1]:8080", "proxy.example:443"] {
            assert!(allows("127.0.0.1:1", "GET", &[("host", host)]), "{host}");
        }
        for host in [
            "other.example",
            "localhost.other.example",
            "127.0.0.1.other.example",
            "x@localhost",
            "localhost:1@a.example",
            "notlocalhost",
            "10.0.0.1",
        ] {
            assert!(!allows("[::1]:1", "GET", &[("host", host)]), "{host}");
            assert!(allows("0.0.0.0:1", "GET", &[("host", host)]), "{host}");
        }
    }

    #[test]
    fn only_the_own_origin_may_write() {
        let cases: [(&[(&str, &str)], bool); 9] = [
            (&[], true),
            (&[("origin", "http://localhost:1")], true),
            (&[("origin", "http://proxy.example")], true),
            (&[("origin", "https://rewritten.example"), ("sec-fetch-site", "same-origin")], true),
            (&[("origin", "http://localhost:2")], false),
            (&[("origin", "http://other.example"), ("sec-fetch-site", "none")], false),
            (&[("origin", "null")], false),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("sec-fetch-site", "same-site")], false),
        ];
        for (headers, allowed) in cases {
            let headers = [headers, &[("host", "localhost:1")]].concat();
            assert_eq!(allows("0.0.0.0:1", "POST", &headers), allowed, "{headers:?}");
            assert!(allows("0.0.0.0:1", "GET", &headers), "{headers:?}");
        }
    }

    #[test]
    fn allowed_hosts_are_validated() {
        let policy = |host: &str| Policy::new("127.0.0.1:1".parse().unwrap(), &[host.to_owned()]);
        assert!(!policy("*").unwrap().checks_host);
        assert!(["https://a.example", "*.example", ""].into_iter().all(|host| policy(host).is_err()));
    }
}
