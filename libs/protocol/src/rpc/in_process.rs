//! In-process transport: roles in the same process call each other without a network connection.
//!
//! A role adds its service to the [`ServiceRegistry`] under its address. A client calls a [`Peer`], which is either such a service
//! or a channel.

use super::local_read::SharedReader;
use super::local_write::SharedWriter;
use super::metrics::Call;
use super::readiness::SharedReadiness;
use super::trace_context;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::{Service, StdError, http};
use tonic::transport::Channel;
use tower::util::BoxCloneSyncService;

/// A role's service, whichever it is.
pub type LocalService = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

type ByAddress = BTreeMap<String, Offer>;

#[derive(Debug)]
struct Offer {
    service: LocalService,
    readiness: SharedReadiness,
    /// Only a tablet server has these.
    reader: Option<SharedReader>,
    writer: Option<SharedWriter>,
}

/// The services that roles of one process offer each other.
#[derive(Clone, Debug, Default)]
pub struct ServiceRegistry(Arc<Mutex<ByAddress>>);

/// A service that is offered, until this is dropped.
#[derive(Debug)]
pub struct Registration {
    all: ServiceRegistry,
    address: String,
}

impl ServiceRegistry {
    fn all(&self) -> MutexGuard<'_, ByAddress> {
        // Held for one look or change, so nothing is left half done.
        self.0.lock()
    }

    /// Registers the service of the role at `address` (`host:port`) for callers in this process.
    #[must_use]
    pub fn register(&self, address: String, service: LocalService, readiness: SharedReadiness) -> Registration {
        self.all().insert(address.clone(), Offer { service, readiness, reader: None, writer: None });
        Registration { all: self.clone(), address }
    }

    /// The service of the role at this address, if it is of this process.
    #[must_use]
    pub fn find(&self, address: &str) -> Option<LocalService> {
        self.all().get(address).map(|offer| offer.service.clone())
    }

    /// The tablet server at this address, if it is of this process.
    #[must_use]
    pub fn reader(&self, address: &str) -> Option<SharedReader> {
        self.all().get(address)?.reader.clone()
    }

    /// As [`Self::reader`], for writes.
    #[must_use]
    pub fn writer(&self, address: &str) -> Option<SharedWriter> {
        self.all().get(address)?.writer.clone()
    }

    /// The readiness checks of the roles in this process.
    #[must_use]
    pub fn readiness(&self) -> Vec<SharedReadiness> {
        self.all().values().map(|offer| offer.readiness.clone()).collect()
    }
}

impl Registration {
    /// Also offers small reads and writes that bypass gRPC.
    #[must_use]
    pub fn with_rows(self, reader: SharedReader, writer: SharedWriter) -> Self {
        if let Some(offer) = self.all.all().get_mut(&self.address) {
            (offer.reader, offer.writer) = (Some(reader), Some(writer));
        }
        self
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.all.all().remove(&self.address);
    }
}

/// The transport through which a generated client calls another role. It passes the current trace on.
#[derive(Clone, Debug)]
pub enum Peer {
    /// A service in this process. It runs on the caller's task.
    Local(LocalService),
    /// A network connection.
    Remote(Channel),
}

impl Service<http::Request<Body>> for Peer {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Self::Response, StdError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        match self {
            Self::Local(service) => service.poll_ready(cx).map_err(Into::into),
            Self::Remote(channel) => channel.poll_ready(cx).map_err(Into::into),
        }
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // This runs on the caller's task, unlike the layers of a channel.
        trace_context::inject(request.headers_mut());
        match self {
            Self::Local(service) => {
                let call = Call::begin(&request);
                call.observe(service.call(request)).map_err(Into::into).boxed()
            }
            Self::Remote(channel) => channel.call(request).map_err(Into::into).boxed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tower::{ServiceExt, service_fn};

    #[derive(Debug)]
    struct Ready;

    #[async_trait::async_trait]
    impl crate::rpc::readiness::Readiness for Ready {
        async fn check(&self) -> common::Result<()> {
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_service_is_found_as_long_as_it_is_offered() {
        let offers = ServiceRegistry::default();
        let service = service_fn(|_| async { Ok(http::Response::new(Body::empty())) });
        let offer = offers.register("localhost:1".into(), LocalService::new(service), Arc::new(Ready));
        assert!(offers.find("localhost:2").is_none());
        let peer = Peer::Local(offers.find("localhost:1").unwrap());
        assert_eq!(peer.oneshot(http::Request::new(Body::empty())).await.unwrap().status(), 200);
        drop(offer);
        assert!(offers.find("localhost:1").is_none());
    }
}
