//! The request pipeline for work without an HTTP route: the statements of a session, and admin actions within another request.

use super::context::{Context, Source, Usage};
use super::credentials;
use super::route::Route;
use super::rules::Rule;
use super::state::Gate;
use auth::audit::Kind;
use auth::{Identity, Permit};
use axum::http::{HeaderValue, StatusCode};
use common::Result;
use std::net::IpAddr;
use std::sync::Arc;

/// The token and the address of a session's client.
#[derive(Clone, Debug)]
pub struct Credential {
    /// Marked as sensitive, so it is never printed.
    header: Option<HeaderValue>,
    pub address: IpAddr,
}

impl Credential {
    pub fn new(token: Option<&str>, address: IpAddr) -> Self {
        Self { header: token.and_then(credentials::bearer), address }
    }

    /// That of an HTTP request with this `Authorization` header.
    pub fn of_header(mut header: Option<HeaderValue>, address: IpAddr) -> Self {
        header.iter_mut().for_each(|header| header.set_sensitive(true));
        Self { header, address }
    }
}

impl Gate {
    /// Authenticates a new session, and audits the attempt.
    ///
    /// # Errors
    /// `Unauthenticated`.
    pub async fn login(&self, action: &str, credential: &Credential) -> Result<Arc<Identity>> {
        let route = Route::direct(Rule::Login, action, Some(credential.address));
        let directory = self.authenticator.directory(&self.cluster.catalog());
        self.authenticate(&route, &directory, credential.header.as_ref()).await
    }

    /// Checks the `Authorization` header of an open stream again.
    ///
    /// # Errors
    /// `Unauthenticated` if the token has expired or was revoked.
    pub async fn reauthenticate(&self, header: Option<&HeaderValue>) -> Result<Arc<Identity>> {
        let directory = self.authenticator.directory(&self.cluster.catalog());
        self.authenticator.authenticate(&directory, &credentials::token(header, false)?).await
    }

    /// Runs `work` as [`Self::serve`] runs a handler that authorizes its own request. The permits must outlive the result's delivery.
    ///
    /// # Errors
    /// As [`Self::serve`], and those of `work`.
    pub async fn guard<T>(
        self: &Arc<Self>,
        action: &str,
        credential: &Credential,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Vec<Permit>)> {
        let route = Route::direct(Rule::Handler, action, Some(credential.address));
        let directory = self.authenticator.directory(&self.cluster.catalog());
        let identity = self.authenticate(&route, &directory, credential.header.as_ref()).await?;
        self.audited(&route, &identity, self.admit(&route, &identity, &directory)?, work).await
    }

    /// As [`Self::guard`], for a later step of a stream that holds its permits.
    ///
    /// # Errors
    /// `Unauthenticated` if the token has expired or was revoked, and those of `work`.
    pub async fn resume<T>(self: &Arc<Self>, action: &str, credential: &Credential, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.check_serves_rows()?;
        if !self.is_enforced() {
            return work.await;
        }
        let route = Route::direct(Rule::Handler, action, Some(credential.address));
        let directory = self.authenticator.directory(&self.cluster.catalog());
        let identity = self.authenticate(&route, &directory, credential.header.as_ref()).await?;
        let context = Context::new(Source::Client { gate: self.clone(), identity: identity.clone(), directory });
        Ok(self.audited(&route, &identity, context, work).await?.0)
    }

    async fn audited<T>(
        &self,
        route: &Route<'_>,
        identity: &Identity,
        context: Arc<Context>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Vec<Permit>)> {
        let outcome = context.clone().scope(work).await;
        let (Usage { reads, object, permits, .. }, status) = (context.take_usage(), status_of(&outcome));
        self.audit_outcome(route, identity, None, object, status);
        if !reads.is_empty() {
            Box::pin(self.audit_reads(route.event(Kind::Read, Some(identity), Some(status)), reads)).await?;
        }
        Ok((outcome?, permits))
    }
}

/// Audits `work` as an admin action on `object`, within a request whose route is not audited.
///
/// # Errors
/// Those of `work`.
pub async fn admin_action<T>(action: &str, object: &str, address: Option<IpAddr>, work: impl Future<Output = Result<T>>) -> Result<T> {
    let context = Context::current();
    let Some(Source::Client { gate, identity, .. }) = context.as_ref().map(|context| &context.source) else { return work.await };
    let route = Route::direct(Rule::HandlerChange, action, address);
    let entry = gate.begin_action(&route, identity).await;
    let outcome = work.await;
    gate.audit_outcome(&route, identity, Some(entry), Some(object.to_owned()), status_of(&outcome));
    outcome
}

fn status_of<T>(outcome: &Result<T>) -> u16 {
    outcome.as_ref().map_or_else(|e| e.kind.row().http, |_| StatusCode::OK.as_u16())
}
