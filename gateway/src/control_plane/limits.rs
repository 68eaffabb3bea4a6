//! Admission control for the control-plane routes of a master: bounds concurrent requests, their bodies and their duration.

use super::routes::PROCESS;
use crate::admission::Upload;
use crate::rest::ApiError;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Enough for about ten open consoles whose requests all wait for a leader.
const MAX_CONCURRENT_REQUESTS: usize = 64;
/// The largest bodies hold a row key or a backup location.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Longer than one attempt of a master command (30 s) and the wait for its effect (10 s).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of [`enforce`].
pub(super) fn slots() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS))
}

/// Middleware that applies the limits.
pub(super) async fn enforce(State(slots): State<Arc<Semaphore>>, request: Request, next: Next) -> Result<Response, ApiError> {
    if request.uri().path() == PROCESS {
        return Ok(next.run(request).await);
    }
    let Ok(_slot) = slots.try_acquire_owned() else {
        let message = format!("this master already serves {MAX_CONCURRENT_REQUESTS} requests: retry, or use a gateway or another master");
        return Err(Error::exhausted(message, Duration::from_secs(1)).into());
    };
    let Ok(response) = tokio::time::timeout(REQUEST_TIMEOUT, serve(request, next)).await else {
        let seconds = REQUEST_TIMEOUT.as_secs();
        let message = format!("a master stops a request after {seconds} s: check whether it took effect, or send it to a gateway");
        return Err(Error::deadline(message).into());
    };
    Ok(response?)
}

async fn serve(request: Request, next: Next) -> Result<Response> {
    let (head, body) = request.into_parts();
    let (mut upload, mut bytes) = (Upload::new(body), Vec::<u8>::new());
    while let Some(chunk) = upload.next(None).await? {
        if bytes.len() + chunk.len() > MAX_BODY_BYTES {
            upload.discard().await;
            return Err(Error::invalid(format!("a master accepts a request body of {MAX_BODY_BYTES} bytes at most: send it to a gateway")));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(next.run(Request::from_parts(head, Body::from(bytes))).await)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::middleware::from_fn_with_state;
    use axum::routing::post;
    use futures::FutureExt;
    use tower::ServiceExt;

    fn router() -> Router {
        Router::new()
            .route("/stuck", post(async || std::future::pending::<()>().await))
            .route("/quick", post(async || "done"))
            .route(PROCESS, post(async || "done"))
            .route_layer(from_fn_with_state(slots(), enforce))
    }

    async fn status(router: &Router, path: &str, body_bytes: usize) -> u16 {
        let request = axum::http::Request::post(path).body(Body::from(vec![b' '; body_bytes])).unwrap();
        router.clone().oneshot(request).await.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn requests_beyond_the_limit_are_rejected_until_a_slot_is_free() {
        let router = router();
        let mut stuck: Vec<_> = (0..MAX_CONCURRENT_REQUESTS).map(|_| Box::pin(status(&router, "/stuck", 0))).collect();
        assert!(stuck.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!([status(&router, "/quick", 0).await, status(&router, PROCESS, 0).await], [429, 200]);
        stuck.pop();
        assert_eq!(status(&router, "/quick", 0).await, 200);
    }

    #[tokio::test(start_paused = true)]
    async fn large_bodies_and_long_requests_fail() {
        let router = router();
        assert_eq!(status(&router, "/quick", MAX_BODY_BYTES).await, 200);
        assert_eq!(status(&router, "/quick", MAX_BODY_BYTES + 1).await, 400);
        assert_eq!(status(&router, "/stuck", 0).await, 504);
    }
}
