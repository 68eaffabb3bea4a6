//! Validation of query parameters against the OpenAPI document: unknown and repeated ones are rejected before a handler runs.

use super::extract::Params;
use super::problem::ApiError;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use serde_json::Value;
use std::collections::HashSet;
use std::sync::Arc;

/// Reads and deletes on these routes name key parts as parameters. Their handlers check them against the table's schema.
const KEYED_ROUTES: [&str; 3] = ["/v1/tables/{table}/feed", "/v1/tables/{table}/row", "/v1/tables/{table}/rows"];

/// Middleware whose state is the OpenAPI document. A parameter may be repeated if it is declared as an array.
pub async fn validate(State(api): State<Arc<Value>>, route: MatchedPath, request: Request, next: Next) -> Response {
    match check_request(&api, route.as_str(), &request) {
        Ok(()) => next.run(request).await,
        Err(e) => ApiError(e).into_response(),
    }
}

fn check_request(api: &Value, route: &str, request: &Request) -> Result<()> {
    if request.uri().query().is_none() || (KEYED_ROUTES.contains(&route) && request.method() != Method::POST) {
        return Ok(());
    }
    let method = if request.method() == Method::HEAD { "get".to_owned() } else { request.method().as_str().to_lowercase() };
    // Without an operation the router answers 405.
    let Some(operation) = api["paths"][route].get(method) else { return Ok(()) };
    check(operation, &Params::of(request.uri())?)
}

fn check(operation: &Value, params: &Params) -> Result<()> {
    let declared: Vec<&Value> = operation["parameters"].as_array().into_iter().flatten().filter(|p| p["in"] == "query").collect();
    let mut seen = HashSet::new();
    for (name, _) in &params.0 {
        let Some(parameter) = declared.iter().find(|p| p["name"] == *name) else { return Err(unknown(name, &declared, operation)) };
        if !seen.insert(name) && parameter["schema"].get("items").is_none() {
            return Err(Error::invalid(format!("parameter '{name}' is repeated: give it once")));
        }
    }
    Ok(())
}

fn unknown(name: &str, declared: &[&Value], operation: &Value) -> Error {
    let names: Vec<_> = declared.iter().filter_map(|p| p["name"].as_str()).collect();
    let accepted = match names.is_empty() {
        false => names.join(", "),
        true if operation.get("requestBody").is_some() => "none, but a JSON body".to_owned(),
        true => "none".to_owned(),
    };
    Error::invalid(format!("unknown parameter '{name}': this takes {accepted}"))
}
