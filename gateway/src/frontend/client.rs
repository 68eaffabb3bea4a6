//! Sessions of the PostgreSQL protocol: a login, and then a pass through the access gate for each statement.

use super::handle::Frontend;
use crate::gate::{Credential, Gate};
use crate::metrics::Endpoint;
use crate::observe::Exchange;
use crate::rest::subscription::{Interest, Subscription};
use access_policy::Principal;
use auth::Permit;
use axum::http::{Method, StatusCode};
use common::{Error, Result};
use protocol::rpc::trace_context;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, LazyLock};

const LOGIN_ROUTE: &str = "postgres/login";
/// By [`Action`]. The routes label metrics and audit events.
static ENDPOINTS: LazyLock<[&Endpoint; 3]> = LazyLock::new(|| ["postgres/query", "postgres/describe", "postgres/write"].map(endpoint));

fn endpoint(route: &str) -> &'static Endpoint {
    Endpoint::of(Some(route), &Method::POST)
}

/// What a request of a session does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// It reads rows.
    Query,
    /// It plans a statement.
    Describe,
    /// It writes rows.
    Write,
}

/// A client that has logged in.
#[derive(Clone, Debug)]
pub struct Client {
    gate: Arc<Gate>,
    credential: Credential,
    principal: Option<Arc<Principal>>,
}

/// A request in flight. Dropping it releases its quotas and records its metrics.
pub struct RequestPermit {
    exchange: Exchange,
    quotas: Vec<Permit>,
}

impl Frontend {
    /// Authenticates a session. Without authentication, any token passes.
    ///
    /// # Errors
    /// `Unauthenticated`.
    pub async fn login(&self, token: Option<&str>, peer: IpAddr) -> Result<Client> {
        let mut request = RequestPermit::begin(endpoint(LOGIN_ROUTE));
        let mut client = Client { gate: self.gate().clone(), credential: Credential::new(token, peer), principal: None };
        if self.is_auth_enforced() {
            let identity = client.gate.login(LOGIN_ROUTE, &client.credential).await.inspect_err(|e| request.fail(e))?;
            client.principal = Some(identity.principal.clone());
        }
        request.succeed();
        Ok(client)
    }
}

impl Client {
    /// The principal at the time of the login, or `None` if authentication was off.
    #[must_use]
    pub fn principal(&self) -> Option<&Arc<Principal>> {
        self.principal.as_ref()
    }

    /// The address of the client.
    #[must_use]
    pub fn peer(&self) -> IpAddr {
        self.credential.address
    }

    /// Opens a subscription. The permit must outlive it.
    ///
    /// # Errors
    /// As [`Self::guard`], and those of a read of the feed.
    pub async fn subscribe(&self, frontend: &Frontend, interest: Interest) -> Result<(Subscription, RequestPermit)> {
        let open = async {
            let table = interest.table.clone();
            let subscription = Subscription::open(frontend.app().clone(), self.credential.clone(), interest).await?;
            crate::gate::use_tables([table.as_str()]).map(|()| subscription)
        };
        self.guard(Action::Query, Box::pin(open)).await
    }

    /// Runs `work` in a request context. The token is checked each time, so revocation and expiry reach open sessions.
    ///
    /// Keep the permit until the result is sent.
    ///
    /// # Errors
    /// `Unauthenticated`, `ResourceExhausted` for a quota, `Unavailable` if a read cannot be audited, and those of `work`.
    pub async fn guard<T>(&self, action: Action, work: impl Future<Output = Result<T>>) -> Result<(T, RequestPermit)> {
        let endpoint = ENDPOINTS[action as usize];
        let mut request = RequestPermit::begin(endpoint);
        self.gate.check_serves_rows().inspect_err(|e| request.fail(e))?;
        let work = pin!(work);
        let work = trace_context::in_span(&request.exchange.span, work);
        let outcome = if self.gate.is_enforced() {
            self.gate.guard(endpoint.route, &self.credential, work).await
        } else {
            work.await.map(|value| (value, Vec::new()))
        };
        let (value, quotas) = outcome.inspect_err(|e| request.fail(e))?;
        request.quotas = quotas;
        request.succeed();
        Ok((value, request))
    }
}

impl RequestPermit {
    fn begin(endpoint: &'static Endpoint) -> Self {
        Self { exchange: Exchange::of(endpoint), quotas: Vec::new() }
    }

    fn succeed(&mut self) {
        self.exchange.status = StatusCode::OK.as_u16();
    }

    /// Counts the request as failed.
    pub fn fail(&mut self, error: &Error) {
        self.exchange.status = error.kind.row().http;
    }
}
