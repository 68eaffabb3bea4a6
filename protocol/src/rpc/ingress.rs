//! Middleware on the RPC port of masters and tablet servers: health probes and the cluster identity check.

use super::peer_check::{CLUSTER_HEADER, reject};
use super::readiness::SharedReadiness;
use common::identity::ClusterId;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, StatusCode, Version, header};
use tower::{Layer, Service};

/// Answers `/healthz` and `/readyz`, and rejects calls from other clusters. The server must accept HTTP/1.
#[derive(Clone, Debug)]
pub struct IngressLayer {
    /// The cluster of this server.
    pub cluster: ClusterId,
    /// The check behind `/readyz`.
    pub readiness: SharedReadiness,
}

impl<S> Layer<S> for IngressLayer {
    type Service = Ingress<S>;

    fn layer(&self, inner: S) -> Ingress<S> {
        Ingress { inner, layer: self.clone(), cluster_header: HeaderValue::from_str(self.cluster.as_str()).ok() }
    }
}

/// The service of an [`IngressLayer`].
#[derive(Clone, Debug)]
pub struct Ingress<S> {
    inner: S,
    layer: IngressLayer,
    cluster_header: Option<HeaderValue>,
}

impl<S> Service<Request<Body>> for Ingress<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: Send + 'static, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let now = |response| std::future::ready(Ok(response)).boxed();
        let response = match request.uri().path() {
            "/healthz" => now(text(StatusCode::OK, "ok")),
            "/readyz" => ready(self.layer.readiness.clone()).map(Ok).boxed(),
            _ if request.version() != Version::HTTP_2 => now(text(StatusCode::NOT_FOUND, "this RPC port serves only /healthz and /readyz")),
            _ => match reject(request.headers(), &self.layer.cluster) {
                Some(status) => now(status.into_http()),
                None => self.inner.call(request).boxed(),
            },
        };
        let cluster = self.cluster_header.clone();
        let stamp = |mut response: Response<Body>| {
            if let Some(cluster) = cluster {
                response.headers_mut().insert(CLUSTER_HEADER, cluster);
            }
            response
        };
        response.map_ok(stamp).boxed()
    }
}

async fn ready(readiness: SharedReadiness) -> Response<Body> {
    match readiness.check().await {
        Ok(()) => text(StatusCode::OK, "ready"),
        Err(reason) => text(StatusCode::SERVICE_UNAVAILABLE, &reason.message),
    }
}

fn text(status: StatusCode, line: &str) -> Response<Body> {
    let mut response = Response::new(Body::new(format!("{line}\n")));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
