//! The route that lists recent and slow SQL queries.

use super::leader;
use crate::queries::protocol_of;
use crate::rest::App;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use protocol::rpc::master::telemetry::{FinishedQuery, QueryOutcome, SLOW_QUERY_MS};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// A SQL query that has ended.
#[derive(Debug, Serialize, ToSchema)]
pub struct PastQuery {
    /// The query id, as in the `stele-query-id` header of its response.
    id: String,
    /// The name of the gateway that ran it.
    gateway: String,
    /// `rest`, `postgres` or `flight`.
    protocol: String,
    /// The first 2 KiB of the SQL text, with `?` for each literal and without comments.
    sql: String,
    /// The principal, or else the user that the client named.
    user: Option<String>,
    /// When the request arrived.
    started_at: String,
    /// Milliseconds until its result was sent.
    duration_ms: u64,
    /// `completed`, `failed` or `cancelled`.
    outcome: String,
}

/// The SQL queries of the last 24 hours. Each list has at most 100, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub struct QueryHistory {
    /// The last queries. Each gateway reports at most 20 fast and 20 slow ones per second.
    recent: Vec<PastQuery>,
    /// The last queries that took at least `slow_ms`.
    slow: Vec<PastQuery>,
    /// The duration from which a query is slow, in milliseconds.
    slow_ms: u64,
}

impl From<FinishedQuery> for PastQuery {
    fn from(query: FinishedQuery) -> Self {
        let outcome = match query.outcome {
            QueryOutcome::Completed => "completed",
            QueryOutcome::Failed => "failed",
            QueryOutcome::Cancelled => "cancelled",
        };
        Self {
            protocol: protocol_of(&query.id).to_owned(),
            id: query.id,
            gateway: query.gateway,
            sql: query.sql,
            user: Some(query.user).filter(|user| !user.is_empty()),
            started_at: query.started_at.to_rfc3339(),
            duration_ms: query.duration_ms,
            outcome: outcome.to_owned(),
        }
    }
}

/// List recent and slow SQL queries.
///
/// The master leader keeps the lists in memory. A change of leader or an erasure empties them.
#[utoipa::path(get, path = "/v1/admin/query-history", tag = "admin", responses((status = 200, body = QueryHistory), (status = 503, body = Problem)))]
pub async fn query_history(State(app): State<Arc<App>>) -> Result<axum::Json<QueryHistory>, ApiError> {
    let (recent, slow) = leader::query_history(&app.cluster).await?;
    let describe = |queries: Vec<FinishedQuery>| -> Vec<PastQuery> { queries.into_iter().map(Into::into).collect() };
    Ok(axum::Json(QueryHistory { recent: describe(recent), slow: describe(slow), slow_ms: SLOW_QUERY_MS }))
}
