//! Routes that issue, list, rotate and revoke API tokens.

use super::session::authenticated_name;
use crate::app::App;
use crate::gate;
use crate::rest::extract::{Json, JsonOrDefault};
use crate::rest::problem::{ApiError, Problem, no_content};
use auth::tokens::{self, Issued, Token, TokenSpec};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::{IntoResponse, Response};
use common::time::{Micros, parse_duration};
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

const DEFAULT_LIFETIME: &str = "90d";
const DEFAULT_GRACE: &str = "1h";

/// A request for an API token.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// The person or service that the token authenticates.
    principal: String,
    /// Roles of the access policy, or `admin`. The principal also has the roles that list it as a member.
    #[serde(default)]
    roles: Vec<String>,
    /// The purpose of the token.
    description: Option<String>,
    /// A duration such as `12h`, or `never`. Default: `90d`.
    expires_in: Option<String>,
}

/// A request to replace an API token.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotationRequest {
    /// How long the old token stays valid. Default: `1h`.
    grace: Option<String>,
}

/// An API token.
#[derive(Serialize, ToSchema)]
pub struct TokenInfo {
    /// The public id.
    id: String,
    /// The person or service that the token authenticates.
    principal: String,
    /// The roles that the token carries.
    roles: Vec<String>,
    /// `active`, `expired`, or `rotated` during the grace period of a rotation.
    status: &'static str,
    /// When the token expires, in RFC 3339. Null if it never does.
    expires_at: Option<String>,
    /// The principal that issued it.
    created_by: String,
    /// When it was issued, in RFC 3339.
    created_at: String,
    /// The purpose of the token.
    description: String,
    /// The secret. Only the response that issues a token has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

/// The API tokens of a cluster.
#[derive(Serialize, ToSchema)]
pub struct TokenList {
    /// Oldest first.
    tokens: Vec<TokenInfo>,
}

/// List API tokens, without their secrets.
#[utoipa::path(get, path = "/v1/auth/tokens", tag = "auth", responses((status = 200, body = TokenList)))]
pub async fn list_tokens(State(app): State<Arc<App>>) -> axum::Json<TokenList> {
    let now = app.cluster.clock().now();
    axum::Json(TokenList { tokens: tokens::list(&app.cluster.catalog()).into_iter().map(|token| describe(token, now)).collect() })
}

/// Issue an API token.
///
/// The response has the only copy of the secret. The cluster stores its hash.
#[utoipa::path(post, path = "/v1/auth/tokens", tag = "auth", request_body = TokenRequest,
    responses((status = 201, body = TokenInfo), (status = 409, body = Problem, description = "authentication is off, or there are too many tokens")))]
pub async fn issue_token(State(app): State<Arc<App>>, Json(body): Json<TokenRequest>) -> Result<Response, ApiError> {
    let lifetime = match body.expires_in.as_deref().unwrap_or(DEFAULT_LIFETIME) {
        "never" => None,
        text => Some(duration("expires_in", text)?),
    };
    let spec = TokenSpec { principal: body.principal, roles: body.roles, description: body.description.unwrap_or_default(), lifetime };
    let issued = tokens::issue(&app.cluster, spec, &authenticated_name()?).await?;
    gate::audit_object(&issued.token.id);
    Ok(created(issued))
}

/// Replace an API token by a new one with the same principal, roles and lifetime.
#[utoipa::path(post, path = "/v1/auth/tokens/{id}/rotate", tag = "auth", params(("id", description = "the token's id")),
    request_body = Option<RotationRequest>,
    responses((status = 201, body = TokenInfo), (status = 409, body = Problem, description = "the token has been replaced already")))]
pub async fn rotate_token(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    JsonOrDefault(body): JsonOrDefault<RotationRequest>,
) -> Result<Response, ApiError> {
    let grace = duration("grace", body.grace.as_deref().unwrap_or(DEFAULT_GRACE))?;
    let issued = tokens::rotate(&app.cluster, &id, grace, &authenticated_name()?).await?;
    gate::audit_object(&id);
    Ok(created(issued))
}

/// Revoke an API token.
#[utoipa::path(delete, path = "/v1/auth/tokens/{id}", tag = "auth", params(("id", description = "the token's id")), responses((status = 204)))]
pub async fn revoke_token(State(app): State<Arc<App>>, Path(id): Path<String>) -> Result<Response, ApiError> {
    tokens::revoke(&app.cluster, &id).await?;
    gate::audit_object(&id);
    Ok(no_content())
}

fn duration(field: &str, text: &str) -> Result<Duration> {
    parse_duration(text).map_err(|reason| Error::invalid(reason).context(field))
}

fn created(Issued { token, secret }: Issued) -> Response {
    let now = token.created_at;
    (StatusCode::CREATED, [(CACHE_CONTROL, "no-store")], axum::Json(TokenInfo { token: Some(secret), ..describe(token, now) }))
        .into_response()
}

fn describe(token: Token, now: Micros) -> TokenInfo {
    TokenInfo {
        status: match token.replaced_by {
            _ if token.is_expired(now) => "expired",
            Some(_) => "rotated",
            None => "active",
        },
        id: token.id,
        principal: token.principal,
        roles: token.roles,
        expires_at: token.expires_at.map(Micros::to_rfc3339),
        created_by: token.created_by,
        created_at: token.created_at.to_rfc3339(),
        description: token.description,
        token: None,
    }
}
