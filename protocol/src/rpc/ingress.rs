//! Middleware on the RPC port of masters and tablet servers: health probes, metrics, and the checks of cluster and RPC version.

use super::metrics::{self, Call};
use super::peer_check::{self, CLUSTER_HEADER};
use super::readiness::SharedReadiness;
use super::{probes, version};
use common::identity::ClusterId;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryFutureExt};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response, Version};
use tower::{Layer, Service};

/// Answers `/healthz`, `/readyz` and `/metrics`, and rejects calls from other clusters and distant releases.
///
/// The server must accept HTTP/1.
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
        metrics::register();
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
        let cluster = self.cluster_header.clone();
        let stamp = move |mut response: Response<Body>| {
            if let Some(cluster) = cluster {
                response.headers_mut().insert(CLUSTER_HEADER, cluster);
            }
            version::stamp(response.headers_mut());
            response
        };
        if let Some(response) = probes::answer(request.uri().path(), &self.layer.readiness) {
            return response.map(stamp).map(Ok).boxed();
        }
        if request.version() != Version::HTTP_2 {
            return ready(Ok(stamp(probes::not_found()))).boxed();
        }
        let call = Call::begin(&request);
        match peer_check::reject(request.headers(), &self.layer.cluster).or_else(|| version::reject(request.headers())) {
            Some(status) => {
                version::log_rejection(&status);
                call.observe(ready(Ok::<Response<Body>, S::Error>(status.into_http()))).map_ok(stamp).boxed()
            }
            None => call.observe(self.inner.call(request)).map_ok(stamp).boxed(),
        }
    }
}
