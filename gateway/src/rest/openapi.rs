//! Error responses and the security scheme in the OpenAPI document.
//!
//! Most errors come from middleware, extractors or the cluster rather than from one handler, so they are added to every operation here.

use super::problem::PROBLEM;
use serde_json::{Map, Value, json};

/// Any operation can fail in these ways.
const COMMON: [(&str, &str); 8] = [
    ("400", "a parameter, a header or the body is invalid"),
    ("401", "the token is missing, unknown or expired"),
    ("403", "a missing right, a cross-origin write, or a Host header that this server does not accept"),
    ("429", "the gateway or the cluster is overloaded, or a quota is reached"),
    ("500", "an internal error, or damaged stored data"),
    ("503", "a part of the cluster is unavailable"),
    ("504", "the deadline has passed"),
    ("default", "any other error; `kind` says what to do next"),
];
const WITH_PATH_PARAMETER: [(&str, &str); 1] = [("404", "the path names something that does not exist")];
const WITH_BODY: [(&str, &str); 2] =
    [("408", "the body arrived too slowly"), ("415", "the body is compressed; only ingest takes gzip and zstd")];

/// Describes all errors of every operation as problem documents.
pub fn with_errors(mut api: Value) -> Value {
    for (path, item) in api["paths"].as_object_mut().into_iter().flatten() {
        for operation in item.as_object_mut().into_iter().flat_map(Map::values_mut) {
            let mut errors = COMMON.to_vec();
            errors.extend(WITH_PATH_PARAMETER.iter().filter(|_| path.contains('{')));
            errors.extend(WITH_BODY.iter().filter(|_| operation.get("requestBody").is_some()));
            if let Some(responses) = operation.get_mut("responses").and_then(Value::as_object_mut) {
                describe(responses, &errors);
            }
        }
    }
    api
}

/// Declares the bearer token. It is optional, because authentication may be off.
pub fn with_security(mut api: Value) -> Value {
    api["components"]["securitySchemes"] =
        json!({ "token": { "type": "http", "scheme": "bearer", "description": "an API token or a JWT" } });
    api["security"] = json!([{ "token": [] }, {}]);
    api
}

fn describe(responses: &mut Map<String, Value>, errors: &[(&str, &str)]) {
    for (status, description) in errors {
        let response = responses.entry(*status).or_insert_with(|| json!({}));
        if response["description"].as_str().is_none_or(str::is_empty) {
            response["description"] = json!(description);
        }
    }
    for (status, response) in responses.iter_mut().filter(|(status, _)| !status.starts_with(['2', '3'])) {
        let mut content = Map::from_iter([(PROBLEM.to_owned(), json!({ "schema": { "$ref": "#/components/schemas/Problem" } }))]);
        // A handler's own annotation also lists the document as `application/json`, which generated clients depend on.
        content.extend(response.get("content").and_then(Value::as_object).cloned().unwrap_or_default());
        response["content"] = content.into();
        if status == "429" || status == "503" {
            response["headers"] = json!({ "Retry-After": { "description": "seconds to wait", "schema": { "type": "integer" } } });
        }
    }
    responses.sort_keys();
}
