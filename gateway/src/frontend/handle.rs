//! The handle through which a protocol frontend uses its gateway.

use crate::admission::Admission;
use crate::app::App;
use crate::gate::Gate;
use crate::rest::authorized;
use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use cluster_client::Cluster;
use common::Result;
use protocol::config::AuthConfig;
use query::authorization::Caller;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A gateway, as a protocol frontend sees it. Cloning is cheap.
#[derive(Clone)]
pub struct Frontend(Arc<Shared>);

struct Shared {
    app: Arc<App>,
    gate: Arc<Gate>,
    stop: CancellationToken,
}

impl Frontend {
    pub(crate) fn new(app: Arc<App>, gate: Arc<Gate>, stop: CancellationToken) -> Self {
        Self(Arc::new(Shared { app, gate, stop }))
    }

    /// A frontend without a listener and with default settings, for tests of routers.
    ///
    /// # Errors
    /// If the access gate cannot be set up.
    pub fn detached(app: Arc<App>) -> Result<Self> {
        let gate = Gate::new(&AuthConfig::default(), app.cluster.clone(), app.sql.clone(), String::new())?;
        Ok(Self::new(app, gate, CancellationToken::new()))
    }

    /// The state that all handlers share.
    #[must_use]
    pub fn app(&self) -> &Arc<App> {
        &self.0.app
    }

    /// The cluster client. It checks no rights.
    #[must_use]
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.0.app.cluster
    }

    /// Admission control for writes.
    #[must_use]
    pub fn admission(&self) -> &Arc<Admission> {
        &self.0.app.admission
    }

    /// The text that `/metrics` serves.
    pub async fn exposition(&self) -> String {
        crate::rest::routes::metrics::exposition(self.app()).await
    }

    /// Whether clients must authenticate.
    #[must_use]
    pub fn is_auth_enforced(&self) -> bool {
        self.0.gate.is_enforced()
    }

    /// Cancelled when the gateway stops accepting requests.
    #[must_use]
    pub fn stopping(&self) -> &CancellationToken {
        &self.0.stop
    }

    /// The rights of the current request.
    #[must_use]
    pub fn caller(&self) -> Caller {
        authorized::caller(&self.0.app)
    }

    /// The present rights of a request whose response has begun, from the request's headers.
    ///
    /// # Errors
    /// `Unauthenticated` if its token is no longer valid.
    pub async fn reauthenticate(&self, headers: &HeaderMap) -> Result<Caller> {
        let identity = if self.is_auth_enforced() { Some(self.0.gate.reauthenticate(headers.get(AUTHORIZATION)).await?) } else { None };
        Ok(self.0.app.sql.caller_for(identity.map(|identity| identity.principal.clone())))
    }

    pub(super) fn gate(&self) -> &Arc<Gate> {
        &self.0.gate
    }
}
