//! The shutdown delay: the gateway still serves all requests, but asks load balancers and clients to go elsewhere.
//!
//! `/readyz` fails, and each HTTP/1 response closes its connection. HTTP/2 clients get a `GOAWAY` after the delay, which loses no
//! request.

use crate::rest::ApiError;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Version};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use common::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The longest delay in seconds.
const MAX_SECONDS: u64 = 3600;

/// The shutdown delay of one gateway.
#[derive(Debug)]
pub struct ShutdownDelay {
    length: Duration,
    has_begun: Arc<AtomicBool>,
}

impl ShutdownDelay {
    /// A delay that has not begun. Fails if it is longer than [`MAX_SECONDS`].
    pub fn new(seconds: u64) -> Result<Self> {
        if seconds > MAX_SECONDS {
            return Err(Error::invalid(format!("shutdown_delay_seconds is {seconds}: set it to {MAX_SECONDS} at most")));
        }
        Ok(Self { length: Duration::from_secs(seconds), has_begun: Arc::default() })
    }

    /// Makes `router` announce the shutdown during the delay.
    pub fn announce_in(&self, router: Router) -> Router {
        if self.length.is_zero() { router } else { router.layer(from_fn_with_state(self.has_begun.clone(), announce)) }
    }

    /// A flag that is set when the delay begins.
    pub fn flag(&self) -> Arc<AtomicBool> {
        self.has_begun.clone()
    }

    /// Begins the delay, and waits for its end.
    pub async fn pass(&self) {
        if !self.length.is_zero() {
            self.has_begun.store(true, Ordering::Relaxed);
            tracing::info!("shutting down: /readyz fails, and requests are served for {} s more", self.length.as_secs());
            tokio::time::sleep(self.length).await;
        }
    }
}

async fn announce(State(has_begun): State<Arc<AtomicBool>>, request: Request, next: Next) -> Response {
    let is_http1 = request.version() < Version::HTTP_2;
    let fails = has_begun.load(Ordering::Relaxed) && request.uri().path() == "/readyz";
    let mut response =
        if fails { ApiError(Error::unavailable("this gateway is shutting down")).into_response() } else { next.run(request).await };
    // The delay may have begun while the request was served.
    if is_http1 && has_begun.load(Ordering::Relaxed) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::routing::get;
    use futures::FutureExt;
    use tower::ServiceExt;

    #[tokio::test]
    async fn during_the_delay_only_readiness_fails_and_http1_connections_close() {
        let delay = ShutdownDelay::new(MAX_SECONDS).unwrap();
        let router = delay.announce_in(Router::new().route("/readyz", get(async || "ready")).route("/rows", get(async || "rows")));
        let call = async |path: &str, version: Version| {
            let request = axum::http::Request::get(path).version(version).body(Body::empty()).unwrap();
            let response = router.clone().oneshot(request).await.unwrap();
            (response.status().as_u16(), response.headers().contains_key(CONNECTION))
        };
        assert_eq!(call("/readyz", Version::HTTP_11).await, (200, false));
        assert!(delay.pass().now_or_never().is_none());
        assert_eq!(call("/readyz", Version::HTTP_11).await, (503, true));
        assert_eq!(call("/rows", Version::HTTP_11).await, (200, true));
        assert_eq!(call("/rows", Version::HTTP_2).await, (200, false));
    }

    #[test]
    fn an_excessive_delay_is_refused() {
        assert!(ShutdownDelay::new(MAX_SECONDS + 1).unwrap_err().message.contains("shutdown_delay_seconds"));
    }
}
