//! The route of recent audit events. Masters serve it too, so it reads rows and runs no SQL.

use crate::app::App;
use crate::rest::extract::Params;
use crate::rest::problem::ApiError;
use crate::rest::system_rows::{MAX_SEARCHED_ROWS, SystemRows};
use auth::audit::Kind;
use axum::Json;
use axum::extract::State;
use common::{Error, Result};
use protocol::catalog::AUDIT_TABLE;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use utoipa::ToSchema;

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

/// Recent audit events.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct AuditEvents {
    /// Rows of `system.audit`, newest first.
    #[schema(value_type = Vec<Object>)]
    events: Vec<Value>,
    /// Whether the search stopped before it had found `limit` events or reached the oldest one.
    truncated: bool,
}

/// List recent logins, denials, admin actions and reads of tagged columns.
///
/// The request searches the newest 5,000 events. Query `system.audit` with SQL for older ones.
#[utoipa::path(get, path = "/v1/auth/audit", tag = "auth",
    params(("principal" = Option<String>, Query, description = "filter by principal"),
        ("kind" = Option<String>, Query, description = "filter by kind: `login`, `denial`, `admin` or `read`"),
        ("limit" = Option<usize>, Query, description = "maximum number of events; default 100, up to 1,000")),
    responses((status = 200, body = AuditEvents)))]
pub async fn list_audit_events(State(app): State<Arc<App>>, params: Params) -> Result<Json<AuditEvents>, ApiError> {
    let limit = params.get("limit").map_or(Ok(DEFAULT_LIMIT), parse_limit)?;
    if let Some(unknown) = params.get("kind").filter(|kind| !Kind::ALL.map(Kind::as_str).contains(kind)) {
        return Err(Error::invalid(format!("kind: '{unknown}' is unknown: write login, denial, admin or read")).into());
    }
    if app.cluster.catalog().table(AUDIT_TABLE).is_none() {
        return Ok(Json(AuditEvents::default()));
    }
    let matches = |row: &Value| ["principal", "kind"].into_iter().all(|name| params.get(name).is_none_or(|wanted| row[name] == wanted));
    let mut rows = SystemRows::read(&app.cluster, AUDIT_TABLE, "", MAX_SEARCHED_ROWS)?;
    let events = rows.search(limit, matches).await?;
    Ok(Json(AuditEvents { truncated: events.len() < limit && rows.count >= MAX_SEARCHED_ROWS, events }))
}

fn parse_limit(text: &str) -> Result<usize> {
    let limit = text.parse().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit));
    limit.ok_or_else(|| Error::invalid(format!("limit: '{text}' is not a number from 1 to {MAX_LIMIT}")))
}
