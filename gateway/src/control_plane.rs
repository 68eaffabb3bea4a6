//! The control-plane API: the admin console and the REST routes that a master serves on its RPC port, without any gateway.
//!
//! - `routes` selects those routes, and describes them in OpenAPI.
//! - `catalog` feeds the cluster client from the master's applied state.
//! - `limits` bounds the number, size and duration of requests.
//! - `security` connects the access gate to the catalog.
//!
//! Requests are not counted in the `stele_http_*` metrics. Those measure client traffic, and alerts depend on them.

mod catalog;
mod limits;
mod routes;
mod security;

use crate::app::{App, Role};
use crate::gate::Gate;
use crate::rest::{self, ApiError};
use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::IntoResponse;
use catalog::CatalogFollower;
use cluster_client::Cluster;
use common::threads::Pool;
use common::{Error, Result};
use futures::future::BoxFuture;
use protocol::config::MasterConfig;
use protocol::rpc::http_api::{CatalogSource, HttpApi};
use protocol::runtime::RuntimeEnv;
use query::Sql;
use security::FollowedGate;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;
use tonic::body::Body as RpcBody;
use tower::ServiceExt;

/// Two, so that one busy thread does not block all requests.
const THREADS: usize = 2;
/// No route uses the SQL engine, so it allocates none of this.
const SQL_MEMORY_BYTES: usize = 16 << 20;

/// The HTTP API of one master. Its threads stop when it is dropped.
#[derive(Debug)]
pub struct ControlPlane {
    router: Router,
    gate: Arc<Gate>,
    _gate_task: AbortOnDropHandle<()>,
    /// Handlers must never delay Raft or the renewal of leases.
    threads: Pool,
}

impl ControlPlane {
    /// The API of the master that listens on `listen` and has the catalog `source`.
    ///
    /// # Errors
    /// `InvalidArgument` for `allowed_hosts` or an authentication setting; `Unavailable` if no threads can be started.
    pub fn new(listen: SocketAddr, config: &MasterConfig, source: Arc<dyn CatalogSource>, env: &RuntimeEnv) -> Result<Self> {
        let (cluster, feed) = Cluster::in_master(&own_address(listen).to_string(), env)?;
        let follower = Arc::new(CatalogFollower::new(source, cluster.clone(), feed));
        let app = App::new(Role::Master, cluster.clone(), Sql::within(cluster, SQL_MEMORY_BYTES)?);
        let name = config.advertise.clone().unwrap_or_else(|| listen.to_string());
        let gate = Gate::new(&config.auth, app.cluster.clone(), app.sql.clone(), name)?;
        let followed = FollowedGate { gate: gate.clone(), follower: follower.clone() };
        let document = routes::document();
        // The last layer runs first.
        let api = rest::api_routes(Arc::new(app), &document)
            .route_layer(from_fn_with_state(follower, catalog::keep_current))
            .route_layer(from_fn_with_state(limits::slots(), limits::enforce))
            .route_layer(from_fn(routes::reject_gateway_routes));
        let router = rest::guard_unobserved(rest::site(api, document), gate.clone(), listen, &config.allowed_hosts)?;
        let router = router.layer(from_fn_with_state(followed.clone(), security::prepare));
        let threads = Pool::new(env.threads, "control-plane", THREADS)?;
        let token_folder = config.auth.generates_first_token().then(|| config.data_dir.clone());
        Ok(Self { router, gate, _gate_task: AbortOnDropHandle::new(threads.spawn(followed.run(token_folder))), threads })
    }

    /// A future that writes the remaining audit events. Await it just before the master stops.
    pub fn final_audit_flush(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.gate.clone().flush_audit())
    }
}

impl HttpApi for ControlPlane {
    fn serve(&self, request: Request<RpcBody>) -> BoxFuture<'static, Response<RpcBody>> {
        let request: Request<Body> = request.map(Body::new);
        // A client that disconnects cancels its request.
        let handler = AbortOnDropHandle::new(self.threads.spawn(self.router.clone().oneshot(request)));
        Box::pin(async move {
            let response = match handler.await {
                Ok(Ok(response)) => response,
                Ok(Err(never)) => match never {},
                Err(e) => ApiError(Error::internal(format!("the request's handler has stopped: {e}"))).into_response(),
            };
            response.map(RpcBody::new)
        })
    }
}

/// The address at which a process reaches its own listener. The advertised name is not used, because it depends on DNS.
fn own_address(listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port())),
        IpAddr::V6(ip) if ip.is_unspecified() => SocketAddr::from((Ipv6Addr::LOCALHOST, listen.port())),
        _ => listen,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_listener_is_reached_on_loopback() {
        for (listen, own) in [("0.0.0.0:7", "127.0.0.1:7"), ("[::]:7", "[::1]:7"), ("127.0.0.2:7", "127.0.0.2:7")] {
            assert_eq!(own_address(listen.parse().unwrap()).to_string(), own);
        }
    }
}
