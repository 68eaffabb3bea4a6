//! Routes that set, list and remove the quotas of principals and tables.

use super::session::authenticated_name;
use crate::app::App;
use crate::rest::extract::Json;
use crate::rest::problem::{ApiError, Problem, no_content};
use auth::quota::{self, Quota, Scope};
use axum::extract::{Path, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The limits of a quota. Each gateway applies them to its own requests. Null is no limit.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QuotaLimits {
    /// The sustained rate, which is also the size of a burst.
    requests_per_second: Option<u32>,
    /// Requests whose response has not ended.
    concurrency: Option<u32>,
    /// The memory of all running queries together, at least 64 MiB.
    memory_bytes: Option<u64>,
}

/// The quotas of a cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct QuotaList {
    /// Each has `scope`, `name`, `requests_per_second`, `concurrency` and `memory_bytes`.
    #[schema(value_type = Vec<Object>)]
    quotas: Vec<Quota>,
}

/// List quotas.
#[utoipa::path(get, path = "/v1/auth/quotas", tag = "auth", responses((status = 200, body = QuotaList)))]
pub async fn list_quotas(State(app): State<Arc<App>>) -> axum::Json<QuotaList> {
    axum::Json(QuotaList { quotas: quota::list(&app.cluster.catalog()) })
}

/// Set the quota of a principal or a table, replacing all its limits.
#[utoipa::path(put, path = "/v1/auth/quotas/{scope}/{name}", tag = "auth", request_body = QuotaLimits,
    params(("scope" = String, Path, description = "`principal` or `table`"),
        ("name" = String, Path, description = "its name; the principal `*` is the default for each principal")),
    responses((status = 204), (status = 409, body = Problem, description = "authentication is off, or there are too many quotas")))]
pub async fn set_quota(
    State(app): State<Arc<App>>,
    Path(owner): Path<(Scope, String)>,
    Json(limits): Json<QuotaLimits>,
) -> Result<Response, ApiError> {
    authenticated_name()?;
    let ((scope, name), QuotaLimits { requests_per_second, concurrency, memory_bytes }) = (owner, limits);
    quota::set(&app.cluster, &Quota { scope, name, requests_per_second, concurrency, memory_bytes }).await?;
    Ok(no_content())
}

/// Remove the quota of a principal or a table.
#[utoipa::path(delete, path = "/v1/auth/quotas/{scope}/{name}", tag = "auth",
    params(("scope" = String, Path, description = "`principal` or `table`"), ("name" = String, Path, description = "its name")),
    responses((status = 204)))]
pub async fn remove_quota(State(app): State<Arc<App>>, Path(owner): Path<(Scope, String)>) -> Result<Response, ApiError> {
    quota::remove(&app.cluster, owner.0, &owner.1).await?;
    Ok(no_content())
}
