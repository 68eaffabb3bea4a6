//! SQL statements of drivers: sends them to a query worker, lists them as running queries, and cancels them.

use super::handle::Frontend;
use super::results::ResultStream;
use super::wire::{self, Call, broken};
use crate::app::App;
use crate::gate;
use crate::queries::{Protocol, Registration, SqlPrefix, has_tag, session_of};
use crate::rest::isolated::query_in_worker;
use crate::rest::routes::queries::reported_gateways;
use crate::telemetry::ask;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use bytes::Bytes;
use common::Result;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::ScalarValue;
use protocol::rpc::master::telemetry::{RunningQuery, TelemetryRequest};
use protocol::rpc::trace_context;
use query::client::{Description, StatementOptions};
use query::isolation::body_error;
use std::collections::HashMap;
use std::time::Duration;

/// The longest time limit that a client can choose, as in REST.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

/// A SQL statement.
#[derive(Clone, Copy, Debug)]
pub struct Statement<'a> {
    /// The text.
    pub sql: &'a str,
    /// The session's settings.
    pub options: &'a StatementOptions,
    /// How it has arrived.
    pub protocol: Protocol,
    /// The user in the list of running queries, if authentication is off.
    pub user: &'a str,
    /// Letters and digits by which [`Frontend::cancel_tagged`] finds it. Admins see them in the query id.
    pub tag: Option<&'a str>,
    /// The process id of a PostgreSQL session.
    pub session: Option<i32>,
    /// Replaces the gateway's time limit.
    pub timeout: Option<Duration>,
}

impl Frontend {
    /// Plans a statement whose parameters have no values yet.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub async fn describe(&self, statement: &Statement<'_>) -> Result<Description> {
        self.app().describe_statement(statement, &[]).await
    }

    /// The schema that [`Self::run`] returns for these parameters.
    ///
    /// # Errors
    /// As there.
    pub async fn result_schema(&self, statement: &Statement<'_>, parameters: &[ScalarValue]) -> Result<SchemaRef> {
        let schema = self.app().plan(wire::SCHEMA_ROUTE, statement, parameters).await?;
        wire::take_schema(&mut &schema[..])
    }

    /// Runs a statement with the rights of the current request, and waits for its first batch.
    ///
    /// # Errors
    /// Those of the SQL, of access control and of the query workers' limits.
    pub async fn run(&self, statement: &Statement<'_>, parameters: Vec<ScalarValue>) -> Result<ResultStream> {
        self.app().run_statement(statement, parameters).await
    }

    /// Cancels the statements with this tag, and returns whether there was one. Other gateways report theirs once a second.
    pub async fn cancel_tagged(&self, tag: &str) -> bool {
        let queries = &self.app().queries;
        if queries.tagged(tag).iter().filter(|id| queries.cancel(id)).count() > 0 {
            return true;
        }
        let gateways = reported_gateways(self.app()).await.unwrap_or_default();
        let reported = gateways.into_iter().flat_map(|gateway| gateway.queries).map(|query| query.id);
        let ids: Vec<_> = reported.filter(|id| has_tag(id, tag) && !queries.is_own(id)).collect();
        let mut is_cancelled = false;
        for id in ids {
            is_cancelled |= self.cancel_remote(id).await;
        }
        is_cancelled
    }

    /// Asks another gateway to cancel a statement, and returns whether it was still listed. The caller checks the rights.
    pub async fn cancel_remote(&self, id: String) -> bool {
        ask(self.cluster(), TelemetryRequest::CancelQuery { id }).await.is_ok()
    }

    /// The running statements of this gateway that have a session, by its number.
    #[must_use]
    pub fn local_statements(&self) -> HashMap<i32, RunningQuery> {
        by_session(self.app().queries.oldest(usize::MAX))
    }

    /// As [`Self::local_statements`], from the last reports of the other gateways. `None` if no other gateway is known.
    pub async fn remote_statements(&self) -> Option<HashMap<i32, RunningQuery>> {
        let mut gateways = reported_gateways(self.app()).await.ok()?;
        gateways.retain(|gateway| gateway.id != self.app().queries.gateway_id());
        (!gateways.is_empty()).then(|| by_session(gateways.into_iter().flat_map(|gateway| gateway.queries)))
    }
}

impl App {
    /// See [`Frontend::describe`]. `inputs` are the rows of the statement's inputs.
    pub(super) async fn describe_statement(&self, statement: &Statement<'_>, inputs: &[ScalarValue]) -> Result<Description> {
        let schemas = self.plan(wire::DESCRIBE_ROUTE, statement, inputs).await?;
        let mut unread = &schemas[..];
        Ok(Description { parameters: wire::take_schema(&mut unread)?, columns: wire::take_schema(&mut unread)? })
    }

    /// See [`Frontend::run`].
    pub(super) async fn run_statement(&self, statement: &Statement<'_>, parameters: Vec<ScalarValue>) -> Result<ResultStream> {
        let mut registration = self.register(statement);
        let call = Box::pin(self.call_worker(wire::RUN_ROUTE, statement, &parameters));
        let response = registration.run(query::metrics::count_query(call)).await?;
        registration.answered(response.is_ok());
        let body = response?.into_body();
        ResultStream::open(registration.stream(body)).await
    }

    fn register(&self, statement: &Statement<'_>) -> Registration {
        let principal = gate::principal();
        let user = principal.as_ref().map_or(statement.user, |principal| &principal.name);
        let id_suffix = statement.protocol.id_suffix(statement.session, statement.tag);
        let registration = self.queries.register_with(&id_suffix, user, self.cluster.clock().now());
        registration.set_sql(SqlPrefix::of(statement.sql));
        registration
    }

    pub(super) async fn plan(&self, route: &str, statement: &Statement<'_>, parameters: &[ScalarValue]) -> Result<Bytes> {
        let response = self.register(statement).without_history().run(Box::pin(self.call_worker(route, statement, parameters))).await??;
        collect(response.into_body()).await
    }

    async fn call_worker(&self, route: &str, statement: &Statement<'_>, parameters: &[ScalarValue]) -> Result<Response> {
        let call = Call::encode(statement.sql, statement.options, parameters)?;
        let (mut head, body) = Request::post(route).body(call).map_err(broken)?.into_parts();
        trace_context::inject(&mut head.headers);
        let response = query_in_worker(self, &head, &body, statement.timeout.map(|limit| limit.min(MAX_TIMEOUT))).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(wire::decode_error(&collect(response.into_body()).await?).unwrap_or_else(|| broken(status)))
    }
}

/// Keeps the last statement of a session. The earlier ones are open cursors.
fn by_session(queries: impl IntoIterator<Item = RunningQuery>) -> HashMap<i32, RunningQuery> {
    queries.into_iter().filter_map(|query| Some((session_of(&query.id)?, query))).collect()
}

/// The worker's memory limit bounds the body.
async fn collect(body: Body) -> Result<Bytes> {
    axum::body::to_bytes(body, usize::MAX).await.map_err(|e| body_error(&e))
}
