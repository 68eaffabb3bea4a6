use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{Problem, Refused, no_content};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::ErrorKind;
use runner::api::{self, Differences, EnvironmentView, Promotion};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// Environments of derived tables.
#[derive(Debug, Serialize, ToSchema)]
pub struct Environments {
    /// By name.
    environments: Vec<EnvironmentView>,
}

/// List environments: those that were chosen, changes that are being built, and what changes have replaced.
#[utoipa::path(get, path = "/v1/environments", tag = "derived", responses((status = 200, body = Environments)))]
pub async fn list(State(app): State<Arc<App>>) -> axum::Json<Environments> {
    axum::Json(Environments { environments: api::environments(&app.cluster.catalog()) })
}

/// Put an environment's tables in the place of production's.
///
/// What they replace is kept for 7 days in an environment `undo…`; promoting that takes the change back.
#[utoipa::path(post, path = "/v1/environments/{environment}/promote", tag = "derived", params(("environment", description = "its name")),
    responses((status = 204), (status = 202, description = "it had a sample of its windows and computes the others now: ask again once its tables are fresh"),
        (status = 404, body = Problem), (status = 409, body = Problem, description = "a table is not fresh")))]
pub async fn promote(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    Ok(match api::promote(&app.cluster, app.runner.as_ref(), &name).await? {
        Promotion::Done => no_content(),
        Promotion::Completing => StatusCode::ACCEPTED.into_response(),
    })
}

/// What differs between environments.
#[derive(Debug, Serialize, ToSchema)]
pub struct Diff {
    /// Tables that they do not share, by name.
    tables: Vec<Differences>,
}

/// Compare the tables of two environments, as they follow from the same rows.
///
/// Tables that have not followed all changes yet cannot be compared, and say so.
#[utoipa::path(get, path = "/v1/environments/{environment}/diff/{other}", tag = "derived",
    params(("environment", Path, description = "its name; `prod` is production"), ("other", Path, description = "as the first"),
        ("table" = Option<String>, Query, description = "only this one: `dataset.name`, as in production"),
        ("values" = Option<bool>, Query, description = "show the values of rows that differ, not only their keys")),
    responses((status = 200, body = Diff), (status = 404, body = Problem)))]
pub async fn diff(State(app): State<Arc<App>>, Path(names): Path<(String, String)>, params: Params) -> Result<axum::Json<Diff>, Refused> {
    params.only(&["table", "values"])?;
    let environments = [&names.0, &names.1].map(|name| if name == "prod" { "" } else { name.as_str() });
    let apart = api::tables_apart(&app.cluster.catalog(), environments)?;
    let wanted = params.get("table").map_or(apart, |table| vec![table.to_owned()]);
    let mut tables = Vec::new();
    for table in wanted {
        tables.push(match api::diff(&app.cluster, app.runner.as_ref(), &table, environments, params.flag("values")?).await {
            Ok(found) => found,
            Err(e) if e.kind == ErrorKind::FailedPrecondition => {
                Differences { table, incomparable: Some(e.message), ..Differences::default() }
            }
            Err(e) => return Err(e.into()),
        });
    }
    Ok(axum::Json(Diff { tables }))
}

/// Drop an environment with its tables.
#[utoipa::path(delete, path = "/v1/environments/{environment}", tag = "derived", params(("environment", description = "its name")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn discard(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, Refused> {
    api::discard(&app.cluster, &name).await?;
    Ok(no_content())
}
