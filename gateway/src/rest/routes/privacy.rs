//! Routes for erasures. Subjects travel only in request bodies, which are neither logged nor audited.

use crate::rest::App;
use crate::rest::extract::Json;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use operations::erasure::{self, Erasure, ErasureRequest};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// A list of erasures.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Erasures {
    /// The erasures, newest first.
    pub erasures: Vec<Erasure>,
}

/// Erase subjects from all tables and files.
///
/// The erasure continues in the background, and cannot be cancelled. Repeating the request returns the same erasure until it is done.
#[utoipa::path(post, path = "/v1/privacy/erasures", tag = "admin", request_body = ErasureRequest,
    responses((status = 202, body = Erasure), (status = 400, body = Problem), (status = 409, body = Problem, description = "the ledger is full")))]
pub async fn erase(
    State(app): State<Arc<App>>,
    Json(request): Json<ErasureRequest>,
) -> Result<(StatusCode, axum::Json<Erasure>), ApiError> {
    Ok((StatusCode::ACCEPTED, axum::Json(erasure::request(&app.cluster, &request).await?)))
}

/// List erasures.
#[utoipa::path(get, path = "/v1/privacy/erasures", tag = "admin", responses((status = 200, body = Erasures)))]
pub async fn erasures(State(app): State<Arc<App>>) -> Result<axum::Json<Erasures>, ApiError> {
    Ok(axum::Json(Erasures { erasures: erasure::list(&app.cluster.catalog())? }))
}

/// Get the progress or the receipt of an erasure.
#[utoipa::path(get, path = "/v1/privacy/erasures/{id}", tag = "admin", params(("id", description = "the erasure id")),
    responses((status = 200, body = Erasure), (status = 404, body = Problem)))]
pub async fn receipt(State(app): State<Arc<App>>, Path(id): Path<u64>) -> Result<axum::Json<Erasure>, ApiError> {
    Ok(axum::Json(erasure::find(&app.cluster.catalog(), id)?))
}
