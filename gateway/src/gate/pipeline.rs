//! The request pipeline of a gate: authentication, the route's rule, quotas, the handler, and the audit log, in this order.

use super::context::{Context, Source, Usage, missing_table};
use super::credentials;
use super::held_body::hold_until_end;
use super::route::Route;
use super::rules::Rule;
use super::state::Gate;
use auth::audit::{Entry, Event, Kind};
use auth::oidc::Relay;
use auth::{Directory, Identity};
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use common::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

/// After this wait for its audit row, an admin action runs anyway: it may be the one that repairs the cluster.
const ACTION_AUDIT_TIMEOUT: Duration = Duration::from_secs(2);
/// After this wait for its audit row, a read of tagged columns fails.
const READ_AUDIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The size of a relayed form, and the time for its arrival.
const MAX_RELAYED_BYTES: usize = 32 << 10;
const RELAYED_BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The routes whose handlers keep the token, to check it again while their stream is open.
const STREAMS: [&str; 2] = ["/google.bigtable.v2.Bigtable/ReadChangeStream", "/v1/tables/{table}/feed"];

impl Gate {
    /// Serves a request that has matched the route `template`. Only the handler of a change stream sees the credential.
    ///
    /// Rare waits are boxed, so that the future of a row read stays small.
    ///
    /// # Errors
    /// `Unauthenticated`, `PermissionDenied`, `ResourceExhausted` for a quota, and `Unavailable` if a read cannot be audited.
    pub async fn serve<F>(
        self: &Arc<Self>,
        template: Option<&str>,
        mut request: Request,
        handler: impl FnOnce(Request) -> F,
    ) -> Result<Response>
    where
        F: Future<Output = Response>,
    {
        let route = Route::of(template, &request);
        if route.rule == Some(Rule::Relay)
            && let Some(relay) = self.authenticator.relay()
        {
            return Box::pin(relay_login(relay, request)).await;
        }
        let headers = request.headers_mut();
        let header = if template.is_some_and(|route| STREAMS.contains(&route)) {
            headers.get(AUTHORIZATION).cloned()
        } else {
            headers.remove(AUTHORIZATION)
        };
        let header = if route.rule == Some(Rule::Series) { credentials::of_series_client(template, header, request.uri()) } else { header };
        if needs_no_principal(route.rule, header.as_ref()) {
            return self.finish_public(route.rule, header.as_ref(), handler(request).await);
        }
        let directory = self.authenticator.directory(&self.cluster.catalog());
        let identity = self.authenticate(&route, &directory, header.as_ref()).await?;
        let context = self.admit(&route, &identity, &directory)?;
        let action = if route.is_admin_action() { Some(Box::pin(self.begin_action(&route, &identity)).await) } else { None };
        let mut response = context.clone().scope(handler(request)).await;
        if route.rule == Some(Rule::Handshake) {
            let bearer = credentials::bearer(&credentials::token(header.as_ref(), true)?);
            response.headers_mut().extend(bearer.map(|bearer| (AUTHORIZATION, bearer)));
        }
        let Usage { reads, object, permits, .. } = context.take_usage();
        self.audit_outcome(&route, &identity, action, object, status_of(&response));
        if !reads.is_empty() {
            Box::pin(self.audit_reads(route.event(Kind::Read, Some(&identity), Some(response.status().as_u16())), reads)).await?;
        }
        if response.status() == StatusCode::NOT_FOUND && self.must_hide_suggestions(&route, &identity) {
            return Err(missing_table(&route.table()));
        }
        Ok(hold_until_end(response, permits))
    }

    fn finish_public(&self, rule: Option<Rule>, header: Option<&HeaderValue>, mut response: Response) -> Result<Response> {
        match rule {
            Some(Rule::Probe) if response.status().is_server_error() && !is_metrics_token(header) => {
                return Err(Error::unavailable("not ready: send the metrics token to see the reason"));
            }
            Some(Rule::ConsoleFile) => credentials::allow_provider(&mut response, &self.authenticator.provider_origins()),
            _ => {}
        }
        Ok(response)
    }

    pub(super) async fn authenticate(
        &self,
        route: &Route<'_>,
        directory: &Directory,
        header: Option<&HeaderValue>,
    ) -> Result<Arc<Identity>> {
        let outcome = match credentials::token(header, matches!(route.rule, Some(Rule::ApiDocs | Rule::Handshake))) {
            Ok(token) => self.authenticator.authenticate(directory, &token).await,
            Err(e) => Err(e),
        };
        let event = match &outcome {
            Ok(identity) if identity.mark_used() || matches!(route.rule, Some(Rule::Login | Rule::Handshake)) => {
                route.event(Kind::Login, Some(identity), None)
            }
            Err(e) if e.kind == ErrorKind::Unauthenticated => route.event(Kind::Denial, None, Some(e.kind.row().http)),
            _ => return outcome,
        };
        self.audit.record(event);
        outcome
    }

    pub(super) fn admit(self: &Arc<Self>, route: &Route<'_>, identity: &Arc<Identity>, directory: &Arc<Directory>) -> Result<Arc<Context>> {
        let (name, caller) = (&identity.principal.name, || self.sql.caller_for(Some(identity.principal.clone())));
        route.authorize(caller).inspect_err(|e| self.audit_outcome(route, identity, None, None, e.kind.row().http))?;
        let context = Context::new(Source::Client { gate: self.clone(), identity: identity.clone(), directory: directory.clone() });
        if let Some(quota) = directory.principal_quota(name).filter(|_| route.is_metered()) {
            context.usage.lock().admit(self, quota, name)?;
        }
        if !directory.table_quotas().is_empty() && route.uses_rows() {
            let table = route.table();
            // A principal must neither notice nor use up the quota of a hidden table.
            if directory.table_quotas().contains_key(&*table) && (route.rule != Some(Rule::HandlerRows) || caller().sees(&table)) {
                context.use_tables([&*table])?;
            }
        }
        Ok(context)
    }

    /// Writes the audit row ahead of an action, so that neither a crash nor a disconnect hides the action.
    pub(super) async fn begin_action(&self, route: &Route<'_>, identity: &Identity) -> Box<Entry> {
        let (entry, ticket) = self.audit.begin(route.event(Kind::Admin, Some(identity), None));
        if !self.audit.is_durable_within(ticket, ACTION_AUDIT_TIMEOUT).await {
            let Event { principal, action, object, .. } = &entry.event;
            tracing::warn!(?principal, ?action, ?object, "an admin action runs before its audit row is durable");
        }
        Box::new(entry)
    }

    pub(super) fn audit_outcome(
        &self,
        route: &Route<'_>,
        identity: &Identity,
        action: Option<Box<Entry>>,
        object: Option<String>,
        status: u16,
    ) {
        let is_denial = status == StatusCode::FORBIDDEN;
        if !is_denial && action.is_none() {
            return;
        }
        let mut event = route.event(if is_denial { Kind::Denial } else { Kind::Admin }, Some(identity), Some(status));
        event.object = object.unwrap_or(event.object);
        if let Some(mut entry) = action {
            entry.event = event;
            self.audit.complete(*entry);
        } else {
            self.audit.record(event);
        }
    }

    pub(super) async fn audit_reads(&self, event: Event, reads: Vec<(String, Vec<String>)>) -> Result<()> {
        let tickets: Vec<_> =
            reads.into_iter().map(|(object, columns)| self.audit.record(Event { object, columns, ..event.clone() })).collect();
        for ticket in tickets {
            if !self.audit.is_durable_within(ticket, READ_AUDIT_TIMEOUT).await {
                return Err(Error::unavailable("the response has tagged columns, and system.audit cannot be written: retry later"));
            }
        }
        Ok(())
    }

    /// The handlers of these rules do not know the caller.
    fn must_hide_suggestions(&self, route: &Route<'_>, identity: &Identity) -> bool {
        matches!(route.rule, Some(Rule::Table(_) | Rule::Inspect)) && !self.sql.caller_for(Some(identity.principal.clone())).is_admin()
    }
}

/// The gate answers by itself, so that anonymous callers use none of the handlers' memory budgets and slots.
async fn relay_login(relay: &Relay, request: Request) -> Result<Response> {
    let (head, body) = request.into_parts();
    let body = tokio::time::timeout(RELAYED_BODY_TIMEOUT, axum::body::to_bytes(body, MAX_RELAYED_BYTES)).await;
    let unreadable = || Error::invalid(format!("the form is incomplete or too large: send at most {MAX_RELAYED_BYTES} bytes"));
    let body = body.ok().and_then(Result::ok).ok_or_else(unreadable)?;
    let answer = relay.send(head.uri.path().rsplit('/').next().unwrap_or_default(), &body).await?;
    Ok(([(CACHE_CONTROL, "no-store")], axum::Json(answer)).into_response())
}

fn needs_no_principal(rule: Option<Rule>, header: Option<&HeaderValue>) -> bool {
    match rule {
        Some(Rule::Probe | Rule::ConsoleFile | Rule::Relay) => true,
        Some(Rule::Metrics) => is_metrics_token(header),
        _ => false,
    }
}

fn is_metrics_token(header: Option<&HeaderValue>) -> bool {
    header.is_some_and(|header| tls::is_metrics_token(header.as_bytes()))
}

fn is_grpc(response: &Response) -> bool {
    response.headers().get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}

/// The HTTP status, with 403 for a denied gRPC call.
fn status_of(response: &Response) -> u16 {
    let is_denied = |code: &HeaderValue| Code::from_bytes(code.as_bytes()) == Code::PermissionDenied;
    let is_denied_call = is_grpc(response) && response.headers().get("grpc-status").is_some_and(is_denied);
    if is_denied_call { StatusCode::FORBIDDEN } else { response.status() }.as_u16()
}
