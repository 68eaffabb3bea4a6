//! Route authorization: checks a request against its rule, and describes it for the audit log.

use super::rules::Rule;
use crate::admission::truncate_middle;
use access_policy::Right;
use auth::Identity;
use auth::audit::{Event, Kind};
use axum::extract::{ConnectInfo, Request};
use axum::http::{Method, Uri};
use common::{Error, Result};
use percent_encoding::percent_decode_str;
use query::authorization::Caller;
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};

/// The most bytes that a client's text takes in a column of the audit log.
const MAX_AUDITED_BYTES: usize = 256;

/// A request's route, as the router has matched it.
pub(super) struct Route<'a> {
    /// `None` refuses the request.
    pub rule: Option<Rule>,
    template: &'a str,
    method: Method,
    uri: Uri,
    address: Option<IpAddr>,
}

impl<'a> Route<'a> {
    /// Without a `template`, no handler runs, and a principal may learn that the path does not exist.
    pub fn of(template: Option<&'a str>, request: &Request) -> Self {
        Self {
            rule: template.map_or(Some(Rule::Authenticated), |template| Rule::of(request.method(), template)),
            template: template.unwrap_or("(unknown path)"),
            method: request.method().clone(),
            uri: request.uri().clone(),
            address: request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip()),
        }
    }

    /// A request without an HTTP route. The audit log calls it `action`.
    pub fn direct(rule: Rule, action: &'a str, address: Option<IpAddr>) -> Self {
        Self { rule: Some(rule), template: action, method: Method::POST, uri: Uri::default(), address }
    }

    /// The path parameters, decoded as for the handler.
    fn parameters(&self) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
        let segments = self.template.split('/').zip(self.uri.path().split('/'));
        segments.filter(|(name, _)| name.starts_with('{')).map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy()))
    }

    /// The table in the path, or an empty name.
    pub fn table(&self) -> Cow<'_, str> {
        self.parameters().find(|(name, _)| *name == "{table}").map(|(_, table)| table).unwrap_or_default()
    }

    pub fn is_admin_action(&self) -> bool {
        !self.method.is_safe() && self.rule.is_some_and(Rule::is_audited)
    }

    /// Whether the request reads or writes the rows of [`Self::table`]. The lease of an ingest must not lapse because of a quota.
    pub fn uses_rows(&self) -> bool {
        matches!(self.rule, Some(Rule::HandlerRows | Rule::Table(Right::Write))) && self.is_metered()
    }

    pub fn is_metered(&self) -> bool {
        self.rule.is_some_and(Rule::is_metered) && !self.template.contains("/ingests/{ingest}")
    }

    /// The outcome does not depend on whether the table exists.
    pub fn authorize(&self, caller: impl FnOnce() -> Caller) -> Result<()> {
        let Some(rule) = self.rule else {
            return Err(Error::denied(format!("no access rule allows {}: see /docs for the methods of this path", self.action())));
        };
        match rule {
            Rule::Probe | Rule::ConsoleFile | Rule::ApiDocs | Rule::Login | Rule::Handshake | Rule::Authenticated => Ok(()),
            Rule::Handler | Rule::HandlerRows | Rule::HandlerChange | Rule::Series | Rule::Relay => Ok(()),
            Rule::Metrics => caller().require(Right::Monitor),
            Rule::Compile | Rule::Apply => caller().require(Right::Deploy),
            Rule::Table(right) => caller().require_on(right, &self.table()),
            Rule::Inspect => caller().require_inspect(&self.table()),
            Rule::Admin => caller().require(Right::Admin),
        }
    }

    fn action(&self) -> String {
        truncate_middle(&format!("{} {}", self.method, self.template), MAX_AUDITED_BYTES)
    }

    /// The audit event of this request. The path of an unauthenticated client is not recorded.
    pub fn event(&self, kind: Kind, identity: Option<&Identity>, status: Option<u16>) -> Event {
        // A user may pass a token where its id belongs, so the handlers of those routes name their object themselves.
        let has_object = identity.is_some() && kind != Kind::Login && !self.template.starts_with("/v1/auth/tokens/");
        let object: Vec<_> = self.parameters().filter(|_| has_object).map(|(_, value)| value).collect();
        Event {
            kind,
            principal: identity.map(|identity| identity.principal.name.clone()).unwrap_or_default(),
            credential: identity.map(|identity| identity.credential.clone()).unwrap_or_default(),
            action: self.action(),
            object: truncate_middle(&object.join("/"), MAX_AUDITED_BYTES),
            columns: Vec::new(),
            status,
            address: self.address,
        }
    }
}
