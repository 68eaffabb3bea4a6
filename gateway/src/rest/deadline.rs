//! Request deadlines: middleware that enforces the `stele-timeout` header.

use super::problem::ApiError;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use std::time::Duration;

/// How long the sender of a request waits for its answer, in seconds. The response begins within this time, or is 504.
/// A query or a compilation is also stopped then if its response has begun.
pub const TIMEOUT_HEADER: &str = "stele-timeout";
/// The largest accepted timeout.
const MAX_TIMEOUT_SECONDS: f64 = 3600.0;

/// The time that a request allows, if it has the header.
pub fn allowed(headers: &HeaderMap) -> Result<Option<Duration>> {
    let Some(given) = headers.get(TIMEOUT_HEADER) else { return Ok(None) };
    let seconds = given.to_str().ok().and_then(|text| text.parse::<f64>().ok()).filter(|s| *s > 0.0 && *s <= MAX_TIMEOUT_SECONDS);
    let invalid = || Error::invalid(format!("header {TIMEOUT_HEADER}: write seconds above 0 and up to {MAX_TIMEOUT_SECONDS}, such as 2.5"));
    seconds.map(|seconds| Some(Duration::from_secs_f64(seconds))).ok_or_else(invalid)
}

/// Answers 504 to a request that is not answered within the time that it gives; what it waits for is given up.
pub async fn within(request: Request, next: Next) -> Response {
    let limit = match allowed(request.headers()) {
        Ok(Some(limit)) => limit,
        Ok(None) => return next.run(request).await,
        Err(e) => return ApiError(e).into_response(),
    };
    let seconds = limit.as_secs_f64();
    match tokio::time::timeout(limit, next.run(request)).await {
        Ok(answer) => answer,
        Err(_) => {
            let text = format!(
                "there is no answer within the {seconds} s of {TIMEOUT_HEADER}: the request was stopped; a write may have been applied"
            );
            ApiError(Error::deadline(text)).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::body::Body;
    use axum::http::StatusCode;
    use axum::routing::get;
    use tower::ServiceExt;

    async fn status(path: &str, timeout: Option<&str>) -> StatusCode {
        let router = Router::new()
            .route("/stuck", get(async || std::future::pending::<()>().await))
            .route("/quick", get(async || "done"))
            .layer(axum::middleware::from_fn(within));
        let mut request = Request::get(path);
        if let Some(timeout) = timeout {
            request = request.header(TIMEOUT_HEADER, timeout);
        }
        router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap().status()
    }

    #[tokio::test]
    async fn a_request_is_answered_within_its_time() {
        assert_eq!(status("/stuck", Some("0.01")).await, StatusCode::GATEWAY_TIMEOUT);
        assert_eq!(status("/quick", Some("60")).await, StatusCode::OK);
        assert_eq!(status("/quick", None).await, StatusCode::OK);
        for wrong in ["soon", "0", "-1", "NaN", "1e9"] {
            assert_eq!(status("/quick", Some(wrong)).await, StatusCode::BAD_REQUEST, "{wrong}");
        }
    }
}
