//! The control-plane routes: the subset of the REST API that masters serve. A route that is not listed here needs a gateway.

use crate::rest;
use axum::extract::{MatchedPath, Request};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use serde_json::Value;

/// Describes the serving process. It needs no catalog and no leader, so it is exempt from all waits and limits.
pub(super) const PROCESS: &str = "/v1/admin/process";
/// Masters serve all routes below these paths.
const PREFIXES: [&str; 3] = ["/v1/admin/", "/v1/auth/", "/v1/connectors"];
/// Masters serve only `GET` and `HEAD` of these routes.
const READS: [&str; 16] = [
    "/v1/changes",
    "/v1/cluster",
    "/v1/dag",
    "/v1/dag/status",
    "/v1/derived",
    "/v1/derived/{table}",
    "/v1/derived/{table}/details",
    "/v1/derived/{table}/explain",
    "/v1/derived/{table}/lineage",
    "/v1/derived/{table}/render",
    "/v1/derived/{table}/runs",
    "/v1/environments",
    "/v1/runs/{run}",
    "/v1/tables",
    "/v1/tables/{table}",
    "/v1/tables/{table}/indexes",
];
/// Masters serve all methods of these routes.
const ACTIONS: [&str; 7] = [
    "/v1/derived/{table}/backfill",
    "/v1/derived/{table}/cancel",
    "/v1/derived/{table}/invalidate",
    "/v1/derived/{table}/pause",
    "/v1/derived/{table}/release",
    "/v1/derived/{table}/resume",
    "/v1/runs/{run}/cancel",
];

/// Whether masters serve `method`, in upper or lower case, of the route with this template.
fn is_served(method: &str, route: &str) -> bool {
    let is_read = method.eq_ignore_ascii_case("GET") || method.eq_ignore_ascii_case("HEAD");
    PREFIXES.iter().any(|prefix| route.starts_with(prefix)) || ACTIONS.contains(&route) || (is_read && READS.contains(&route))
}

/// Middleware that answers all other routes with 421.
pub(super) async fn reject_gateway_routes(route: MatchedPath, request: Request, next: Next) -> Response {
    if is_served(request.method().as_str(), route.as_str()) {
        return next.run(request).await;
    }
    let detail =
        format!("this is a master, and only gateways serve {} {}: send the request to a gateway", request.method(), route.as_str());
    rest::reject(StatusCode::MISDIRECTED_REQUEST, &detail)
}

/// The OpenAPI document of a master.
pub(super) fn document() -> Value {
    let mut api = rest::document();
    api["info"]["title"] = "Stele master: control-plane routes".into();
    let Some(paths) = api["paths"].as_object_mut() else { return api };
    paths.retain(|route, item| {
        let Some(operations) = item.as_object_mut() else { return false };
        operations.retain(|method, _| is_served(method, route));
        !operations.is_empty()
    });
    let operations = paths.values().filter_map(Value::as_object).flat_map(|operations| operations.values());
    let used: Vec<Value> = operations.map(|operation| operation["tags"][0].clone()).collect();
    if let Some(tags) = api["tags"].as_array_mut() {
        tags.retain(|tag| used.contains(&tag["name"]));
    }
    api
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_has_the_listed_routes_and_no_data_routes() {
        let api = document();
        let has = |method: &str, route: &str| api["paths"][route][method].is_object();
        for route in READS.into_iter().chain([PROCESS]) {
            assert!(has("get", route), "{route}");
        }
        for route in ACTIONS {
            assert!(has("post", route), "{route}");
        }
        assert!(has("put", "/v1/admin/servers/{server}/drain"));
        assert!(!has("post", "/v1/tables") && !has("delete", "/v1/tables/{table}"));
        for route in ["/v1/sql", "/v1/tables/{table}/rows", "/v1/derived/apply", "/v1/runs", "/metrics"] {
            assert!(api["paths"].get(route).is_none(), "{route}");
        }
        let tags: Vec<_> = api["tags"].as_array().unwrap().iter().map(|tag| tag["name"].as_str().unwrap()).collect();
        assert!(tags.contains(&"admin") && !tags.contains(&"rows"), "{tags:?}");
    }
}
