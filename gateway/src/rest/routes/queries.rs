//! Routes that list and cancel the running SQL queries of all gateways.

use crate::app::{App, Role};
use crate::queries::protocol_of;
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::telemetry::ask;
use axum::extract::{Path, State};
use axum::response::Response;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::telemetry::{self as reported, GatewayView, TelemetryReply, TelemetryRequest};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// The number of its own queries that a gateway lists. The oldest are listed.
const MAX_OWN_QUERIES: usize = 1000;

/// A SQL query that is queued, computing or sending its result.
#[derive(Debug, Serialize, ToSchema)]
pub struct RunningQuery {
    /// The query id, as in the `stele-query-id` header of its response.
    id: String,
    /// The name of the gateway that runs it.
    gateway: String,
    /// `rest`, `postgres` or `flight`.
    protocol: String,
    /// The first 2 KiB of the SQL text, without parameter values. Empty until the request body has arrived.
    sql: String,
    /// The `stele-user` header of the request.
    user: Option<String>,
    /// When the request arrived.
    started_at: String,
    /// Milliseconds since then.
    elapsed_ms: u64,
}

/// The running queries of a cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct QueryList {
    /// Oldest first.
    queries: Vec<RunningQuery>,
    /// Why the queries of other gateways are missing. Present only if the master leader did not answer.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// List running SQL queries.
///
/// The queries of the gateway that answers are current. Those of other gateways are as of their last report, which they send every
/// second. If the master leader does not answer, a gateway lists only its own queries.
#[utoipa::path(get, path = "/v1/admin/queries", tag = "admin",
    responses((status = 200, body = QueryList), (status = 503, body = Problem, description = "a master has no answer from the leader")))]
pub async fn list(State(app): State<Arc<App>>) -> Result<axum::Json<QueryList>, ApiError> {
    let (mut gateways, warning) = match reported_gateways(&app).await {
        Ok(gateways) => (gateways, None),
        Err(e) if app.role == Role::Gateway => (Vec::new(), Some(format!("only the queries of this gateway are listed: {e}"))),
        Err(e) => return Err(e.into()),
    };
    gateways.retain(|gateway| gateway.id != app.queries.gateway_id());
    let (name, queries) = (app.queries.gateway_name().to_owned(), app.queries.oldest(MAX_OWN_QUERIES));
    gateways.push(GatewayView { name, queries, ..GatewayView::default() });
    Ok(axum::Json(QueryList { queries: oldest_first(&gateways, app.cluster.clock().now()), warning }))
}

/// Cancel a running SQL query.
///
/// A query of the gateway that answers stops at once. A query of another gateway stops with that gateway's next report. Its client
/// gets status 409, or a response that is cut off if it has begun.
#[utoipa::path(delete, path = "/v1/admin/queries/{query}", tag = "admin", params(("query", description = "the query id")),
    responses((status = 204, description = "the query is cancelled"), (status = 404, body = Problem), (status = 503, body = Problem)))]
pub async fn cancel(State(app): State<Arc<App>>, Path(id): Path<String>) -> Result<Response, ApiError> {
    if app.queries.is_own(&id) {
        return if app.queries.cancel(&id) { Ok(no_content()) } else { Err(not_running(&id).into()) };
    }
    match ask(&app.cluster, TelemetryRequest::CancelQuery { id: id.clone() }).await {
        Ok(_) => Ok(no_content()),
        Err(e) if e.kind == ErrorKind::NotFound => Err(not_running(&id).into()),
        Err(e) => Err(e.into()),
    }
}

fn not_running(id: &str) -> Error {
    Error::not_found(format!("no running query with id '{id}' is known: it may have ended; list queries with `stele admin queries`"))
}

pub(crate) async fn reported_gateways(app: &App) -> Result<Vec<GatewayView>> {
    match ask(&app.cluster, TelemetryRequest::Gateways).await? {
        TelemetryReply::Gateways { gateways } => Ok(gateways),
        _ => Err(Error::internal("the master leader sent an unexpected reply to a request for its gateways")),
    }
}

fn oldest_first(gateways: &[GatewayView], now: Micros) -> Vec<RunningQuery> {
    let mut queries: Vec<_> = gateways.iter().flat_map(|gateway| gateway.queries.iter().map(move |query| (gateway, query))).collect();
    queries.sort_by_key(|(_, query)| query.started_at);
    queries.into_iter().map(|(gateway, query)| describe(&gateway.name, query, now)).collect()
}

fn describe(gateway: &str, query: &reported::RunningQuery, now: Micros) -> RunningQuery {
    RunningQuery {
        id: query.id.clone(),
        gateway: gateway.to_owned(),
        protocol: protocol_of(&query.id).to_owned(),
        sql: query.sql.clone(),
        user: Some(query.user.clone()).filter(|user| !user.is_empty()),
        started_at: query.started_at.to_rfc3339(),
        // The clock of another gateway may be ahead of this one.
        elapsed_ms: u64::try_from(now.0.saturating_sub(query.started_at.0) / 1000).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gateway(name: &str, started_ms: &[i64]) -> GatewayView {
        let query = |ms: &i64| reported::RunningQuery { started_at: Micros(ms * 1000), ..reported::RunningQuery::default() };
        GatewayView { name: name.to_owned(), queries: started_ms.iter().map(query).collect(), ..GatewayView::default() }
    }

    #[test]
    fn the_queries_of_all_gateways_are_merged_oldest_first() {
        let queries = oldest_first(&[gateway("a", &[2, 15]), gateway("b", &[1, 7])], Micros(10_000));
        let listed: Vec<_> = queries.iter().map(|query| (query.gateway.as_str(), query.elapsed_ms)).collect();
        assert_eq!(listed, [("b", 9), ("a", 8), ("b", 3), ("a", 0)]);
        assert_eq!(queries[0].user, None);
    }
}
