//! Routes for environments of derived tables: list, promote, compare and drop.

use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::rest::{authorized, builds};
use access_policy::{Right, Widening};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::ids::TableId;
use common::schema::TableSpec;
use common::{Error, ErrorKind};
use operations::api::{self, Differences, EnvironmentView, Promotion, RollbackPlan};
use operations::deploy::readers::totals_before_shortening;
use protocol::environment::undo::Effect;
use query::authorization::{Caller, ReadLog};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// A list of environments.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Environments {
    /// The environments, ordered by name.
    pub environments: Vec<EnvironmentView>,
    /// The changes that a rollback can name, oldest first. One that replaced no derived table or seed is not among `environments`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub rollbacks: Vec<RollbackView>,
    /// With the parameter `widens`: the effects of that promotion or rollback that widen access, each with `effect` and `confirm`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>, required = false)]
    pub widens: Vec<Widening>,
}

/// What the rollback of a change does besides restoring the tables of its environment.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RollbackView {
    /// The environment to promote.
    pub environment: String,
    /// The raw tables that get their earlier settings.
    pub sources: Vec<String>,
    /// The effects of the change that cannot be undone. If there are any, the rollback needs `partial`.
    pub irreversible: Vec<String>,
    /// The additions of the change, which stay.
    pub kept: Vec<String>,
    /// The later changes that the rollback undoes too, because it restores a definition as a whole.
    #[serde(default)]
    pub overwritten: Vec<String>,
}

impl RollbackView {
    fn of(plan: &RollbackPlan, caller: &Caller) -> Self {
        let is_visible = |effect: &&Effect| effect.table.as_ref().is_none_or(|table| caller.sees(table));
        let texts = |effects: &[Effect]| effects.iter().filter(is_visible).map(|effect| effect.text.clone()).collect::<Vec<_>>();
        let mut irreversible = texts(&plan.irreversible);
        if irreversible.len() < plan.irreversible.len() {
            irreversible.push("changes to other tables".into());
        }
        let sources = plan.sources.iter().map(|(_, spec)| spec.name.clone()).filter(|name| caller.sees(name)).collect();
        Self {
            environment: plan.environment.clone(),
            sources,
            irreversible,
            kept: texts(&plan.kept),
            overwritten: texts(&plan.overwritten),
        }
    }
}

/// List environments.
///
/// The list has environments created by users, rebuilds in progress, and the environments that keep replaced tables.
#[utoipa::path(get, path = "/v1/environments", tag = "derived",
    params(("widens" = Option<String>, Query, description = "an environment whose promotion is analysed for wider access")),
    responses((status = 200, body = Environments)))]
pub async fn list(State(app): State<Arc<App>>, params: Params) -> Result<axum::Json<Environments>, ApiError> {
    let (caller, catalog) = (authorized::caller(&app), app.cluster.catalog());
    let mut widens = Vec::new();
    if let Some(name) = params.get("widens") {
        authorized::check_deploy(&app, |rights| rights.check_promotion(name))?;
        widens = operations::deploy::access_policy::promotion(catalog.clone(), name, caller.clone()).await?.widens;
    }
    let mut environments = api::environments(&catalog);
    environments.retain_mut(|environment| {
        environment.tables.retain(|table| caller.sees(&table.table));
        environment.seeds.retain(|seed| caller.sees(&seed.table));
        !(environment.tables.is_empty() && environment.seeds.is_empty())
    });
    let plans = api::plan_rollbacks(&catalog, app.cluster.clock().now())?;
    let plans = plans.iter().filter(|plan| caller.require_in(Right::Deploy, &plan.environment).is_ok());
    Ok(axum::Json(Environments { environments, widens, rollbacks: plans.map(|plan| RollbackView::of(plan, &caller)).collect() }))
}

/// Promote an environment: replace production's tables with the environment's tables.
///
/// The replaced tables are kept for 7 days in an environment named `undo…`. Promote that environment to roll back. A rollback also restores
/// the settings of raw tables. It is refused if the change had effects that cannot be undone.
#[utoipa::path(post, path = "/v1/environments/{environment}/promote", tag = "derived",
    params(("environment", Path, description = "the environment name"),
        ("partial" = Option<bool>, Query, description = "roll back what can be undone, and leave the rest of the change")),
    responses((status = 204), (status = 202, description = "the environment was sampled and is computing its other windows: retry once its tables are fresh"),
        (status = 404, body = Problem), (status = 409, body = Problem, description = "a table is not fresh, or a rollback would be incomplete")))]
pub async fn promote(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, ApiError> {
    params.only(&["partial"])?;
    authorized::check_deploy(&app, |rights| rights.check_promotion(&name))?;
    let is_partial = params.flag("partial")?;
    let sources = check_rollback(&app, &name, is_partial)?;
    let totals: Vec<_> = sources.iter().flat_map(|(_, spec)| totals_before_shortening(&app.cluster.catalog(), spec)).collect();
    if let Some(loss) = Box::pin(builds::update_totals(&app, &totals)).await.filter(|_| !is_partial) {
        return Err(Error::refused(format!("nothing was rolled back, because {loss}. Roll back with --partial to accept that")).into());
    }
    Box::pin(operations::deploy::earlier_reads::record_promotion(&app.sql, &name)).await?;
    if api::promote(&app.cluster, app.runner.as_ref(), &name).await? == Promotion::Completing {
        return Ok(StatusCode::ACCEPTED.into_response());
    }
    for (table, _) in sources {
        super::tables::deploy_rollup(&app, table).await;
    }
    Ok(no_content())
}

/// Checks that the caller may roll a change back, and that nothing of it remains unasked. Returns the raw tables that change.
fn check_rollback(app: &App, environment: &str, is_partial: bool) -> common::Result<Vec<(TableId, TableSpec)>> {
    let plans = api::plan_rollbacks(&app.cluster.catalog(), app.cluster.clock().now())?;
    let Some(plan) = plans.iter().find(|plan| plan.environment == environment) else { return Ok(Vec::new()) };
    authorized::check_deploy(app, |rights| plan.sources.iter().try_for_each(|(_, spec)| rights.check_table(spec, "")))?;
    if !is_partial && !plan.irreversible.is_empty() {
        return Err(Error::refused(format!(
            "nothing was rolled back, because this would remain of {environment}: {}. Apply the earlier files or SQL, or roll back \
             the rest with --partial",
            RollbackView::of(plan, &authorized::caller(app)).irreversible.join("; ")
        )));
    }
    Ok(plan.sources.clone())
}

/// The differences between two environments.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Diff {
    /// The tables that the environments do not share, ordered by name.
    pub tables: Vec<Differences>,
}

/// Compare the tables of two environments, computed from the same input rows.
///
/// A table that has not processed all input changes yet is reported as incomparable.
#[utoipa::path(get, path = "/v1/environments/{environment}/diff/{other}", tag = "derived",
    params(("environment", Path, description = "the first environment; `prod` is production"), ("other", Path, description = "the second environment; `prod` is production"),
        ("table" = Option<String>, Query, description = "compare only this table, given by its production name"),
        ("values" = Option<bool>, Query, description = "show the values of rows that differ, not only their keys")),
    responses((status = 200, body = Diff), (status = 404, body = Problem)))]
pub async fn diff(State(app): State<Arc<App>>, Path(names): Path<(String, String)>, params: Params) -> Result<axum::Json<Diff>, ApiError> {
    params.only(&["table", "values"])?;
    let environments = [&names.0, &names.1].map(|name| if name == "prod" { "" } else { name.as_str() });
    let (caller, log) = (authorized::caller(&app), ReadLog::default());
    environments.iter().try_for_each(|environment| caller.require_in(Right::Read, environment))?;
    let catalog = authorized::catalog(&app, &caller);
    let mut apart = api::tables_apart(&catalog, environments)?;
    apart.retain(|table| caller.sees(table));
    let wanted = params.get("table").map_or(apart, |table| vec![table.to_owned()]);
    let mut tables = Vec::new();
    for table in wanted {
        // The comparison reads stored rows.
        caller.require_visible(&table)?;
        for side in environments.iter().filter_map(|environment| catalog.resolve(environment, &table)) {
            caller.require_inspect(&side.name)?;
            caller.read(side)?.inspect(|access| log.add(access, |_| true));
        }
        tables.push(match api::diff(&app.cluster, app.runner.as_ref(), &table, environments, params.flag("values")?).await {
            Ok(found) => found,
            Err(e) if e.kind == ErrorKind::FailedPrecondition => {
                Differences { table, incomparable: Some(e.message), ..Differences::default() }
            }
            Err(e) => return Err(e.into()),
        });
    }
    authorized::report(&log)?;
    Ok(axum::Json(Diff { tables }))
}

/// Drop an environment and its tables.
#[utoipa::path(delete, path = "/v1/environments/{environment}", tag = "derived", params(("environment", description = "the environment name")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn discard(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Response, ApiError> {
    authorized::check_deploy(&app, |rights| rights.check_removal(&name))?;
    api::discard(&app.cluster, &name).await?;
    Ok(no_content())
}
