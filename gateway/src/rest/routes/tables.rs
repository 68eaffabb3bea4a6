//! Routes for table schemas: create, change, list, get and drop tables, and set the watermark of a raw table.

pub(crate) mod indexes;
pub(crate) mod recovery;

use crate::gate;
use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::rest::{authorized, builds};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::{Micros, SystemClock};
use common::{Error, Result};
use derived::due::returning_rows_warning;
use operations::api::stream_history_warning;
use operations::deploy::alterations::Alteration;
use operations::deploy::{column_changes, readers};
use protocol::catalog::Catalog;
use protocol::rpc::master::{Command, Reply, UndoCommand};
use query::authorization::Caller;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The schema and status of a table.
#[derive(Debug, Serialize, ToSchema)]
pub struct TableInfo {
    /// The table name, as `dataset.name`.
    name: String,
    /// `raw`, `derived` or `system`.
    #[schema(value_type = String)]
    kind: TableKind,
    /// The number of tablets.
    tablets: usize,
    /// The number of open tablets.
    open: usize,
    /// The time before which the table's data is complete, if a loader or a run has set it.
    watermark: Option<String>,
    /// For a metrics table: earlier times have only roll-ups.
    #[serde(skip_serializing_if = "Option::is_none")]
    raw_samples_from: Option<String>,
    /// For a metrics table: the major version of Prometheus whose PromQL results it gives. Always 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    promql_version: Option<u8>,
    /// After a retention or GC rule was shortened: the time until which the hidden data is kept, and the change can be taken back.
    #[serde(skip_serializing_if = "Option::is_none")]
    grace_until: Option<String>,
    /// For a table with a `history`: the earliest time that it can be read and restored as of. An erasure can make that later.
    #[serde(skip_serializing_if = "Option::is_none")]
    history_from: Option<String>,
    /// Whether a bulk ingest is open.
    ingesting: bool,
    /// Whether the table is protected from being dropped.
    protected: bool,
    /// The table spec, as declared.
    #[schema(value_type = Object)]
    spec: TableSpec,
    /// The number of `split_at` keys that this listing omits. `GET /v1/tables/{table}` returns all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    split_at_left_out: Option<usize>,
    /// The effects of a schema change on existing rows. Present only in the response to a change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    warnings: Vec<String>,
}

/// The maximum number of `split_at` keys per table in a listing. A spec may have 19,999.
const MAX_LISTED_SPLITS: usize = 10;

/// A list of all tables.
#[derive(Debug, Serialize, ToSchema)]
pub struct TableList {
    /// The tables, ordered by name.
    tables: Vec<TableInfo>,
}

/// A new watermark for a raw table.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Watermark {
    /// An RFC 3339 time. All rows with an earlier event time have been written.
    #[schema(example = "2026-01-31T00:00:00Z")]
    at: String,
}

impl TableInfo {
    fn of(table: &Table, catalog: &Catalog) -> Self {
        let tablets = catalog.tablets_of(table.id);
        let watermark = catalog.watermarks.get(&table.id).map(|at| at.to_rfc3339());
        Self {
            name: table.name.clone(),
            kind: table.kind,
            tablets: tablets.len(),
            open: tablets.iter().filter(|t| t.open).count(),
            watermark,
            raw_samples_from: table.sample_expiry.map(|expiry| expiry.sealed_before.to_rfc3339()),
            promql_version: table.is_metrics().then_some(common::schema::PROMQL_VERSION),
            grace_until: table.grace_at(SystemClock::shared().now()).map(|grace| grace.until.to_rfc3339()),
            history_from: catalog
                .table_by_id(table.id)
                .and_then(|table| table.history_start(SystemClock::shared().now()))
                .map(Micros::to_rfc3339),
            ingesting: catalog.ingesting.contains(&table.id),
            protected: catalog.protected.contains(&table.id),
            spec: table.spec.clone(),
            split_at_left_out: None,
            warnings: Vec::new(),
        }
    }

    /// A table as the caller may see it. A restricted table appears as one tablet, because splits depend on hidden rows.
    fn visible(table: &Arc<Table>, catalog: &Catalog, caller: &Caller) -> Option<Self> {
        let redacted = caller.redacted(table)?;
        let info = Self::of(&redacted, catalog);
        Some(if Arc::ptr_eq(&redacted, table) {
            info
        } else {
            Self { tablets: 1, open: usize::from(info.open == info.tablets), watermark: None, raw_samples_from: None, ..info }
        })
    }

    /// As it is listed among others.
    fn abridged(mut self) -> Self {
        self.split_at_left_out = self.spec.split_at.len().checked_sub(MAX_LISTED_SPLITS).filter(|left_out| *left_out > 0);
        self.spec.split_at.truncate(MAX_LISTED_SPLITS);
        self
    }
}

/// Create a table.
///
/// The request is idempotent: it succeeds if the table exists with the same spec. A different spec is a conflict.
#[utoipa::path(post, path = "/v1/tables", tag = "tables", request_body(content = serde_json::Value, description = "a table spec",
    example = json!({"name": "raw.game_events", "key": [{"user_id": "string"}, {"at": "timestamp desc"}, {"event_id": "string"}],
        "columns": {"event_type": "string", "price": "float64"}, "time_column": "at", "lateness": "1h"})),
    responses((status = 201, body = TableInfo), (status = 409, body = Problem, description = "the table exists with a different spec"), (status = 400, body = Problem)))]
pub async fn create(State(app): State<Arc<App>>, Json(spec): Json<TableSpec>) -> Result<Response, ApiError> {
    gate::audit_object(&spec.name);
    authorized::check_deploy(&app, |rights| rights.check_table(&spec, ""))?;
    spec.check()?;
    let Reply::Table { table, .. } = app.cluster.submit(Command::CreateTable { spec }).await? else {
        return Err(Error::internal("unexpected reply from the master to a table creation").into());
    };
    deploy_rollup(&app, table.id).await;
    Ok((StatusCode::CREATED, axum::Json(TableInfo::of(&table, &app.cluster.catalog()))).into_response())
}

/// Change the schema of a raw table.
///
/// The body is the complete new spec. It may add columns and families, and change the GC rules, indexes, lateness and description.
/// `renamed_columns` and `dropped_columns` rename and drop columns. Rows are not rewritten, so the key and the types cannot change.
#[utoipa::path(put, path = "/v1/tables/{table}", tag = "tables", params(("table", description = "the table name, as `dataset.name`")),
    request_body(content = serde_json::Value, description = "a table spec"),
    responses((status = 200, body = TableInfo), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the change would require rewriting rows")))]
pub async fn change(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Json(mut spec): Json<TableSpec>,
) -> Result<axum::Json<TableInfo>, ApiError> {
    if spec.name != name {
        return Err(Error::invalid(format!(
            "the spec names table '{}', but the path names '{name}': use the same name in both",
            spec.name
        ))
        .into());
    }
    if !authorized::caller(&app).is_admin() {
        // The check must see tags that were just added through another gateway.
        app.cluster.refresh_catalog().await;
    }
    spec.origin = app.cluster.catalog().table(&name).and_then(|old| old.spec.origin.clone());
    authorized::check_deploy(&app, |rights| {
        rights.check_table(&spec, "").and_then(|()| column_changes::check_policy(rights.catalog, &spec))
    })?;
    if !spec.constraints.is_empty() {
        spec.check()?;
        column_changes::check_spec(&app.cluster, &spec).await?;
    }
    let mut warnings = Vec::new();
    if let Some(old) = app.cluster.catalog().table(&name) {
        warnings.extend(old.spec.change_warnings(&spec));
        warnings.extend(operations::deploy::copy_subjects::warnings(&app.cluster.catalog(), &spec, &authorized::caller(&app)));
        warnings.extend(stream_history_warning(&old.spec, &spec));
        warnings.extend(returning_rows_warning(&app.cluster.catalog(), &spec, app.cluster.clock().now()));
        warnings.extend(access_policy::spec_losses(&old.spec, &spec));
    }
    let totals = readers::totals_before_shortening(&app.cluster.catalog(), &spec);
    warnings.extend(Box::pin(builds::update_totals(&app, &totals)).await);
    let since = app.cluster.catalog().version;
    let alteration = Alteration::of_spec(&app.cluster.catalog(), &spec);
    let records = alteration.iter().map(Alteration::record).collect::<common::Result<_>>()?;
    let Reply::Table { table, .. } = app.cluster.submit(Command::ChangeTable { spec }.with_records(records)).await? else {
        return Err(Error::internal("unexpected reply from the master to a table change").into());
    };
    deploy_rollup(&app, table.id).await;
    warnings.extend(column_changes::wait_for_tablets(&app.cluster, &name).await.err().map(|e| e.message));
    warnings.extend(operations::erasure::wait_for_ledger(&app.cluster, since).await);
    if let Some(alteration) = alteration {
        alteration.finish(&app.cluster).await?;
    }
    // The master's reply lacks the grace period that the change begins.
    let catalog = app.cluster.catalog();
    let table: &Table = catalog.table_by_id(table.id).filter(|stored| stored.spec == table.spec).map_or(&*table, |stored| &**stored);
    Ok(axum::Json(TableInfo { warnings, ..TableInfo::of(table, &catalog) }))
}

/// Lets the client use the roll-up of a metrics table as soon as it has the response.
pub(super) async fn deploy_rollup(app: &App, table: TableId) {
    if let Err(e) = operations::retention::deploy_rollup(&app.cluster, &app.sql, table).await {
        tracing::debug!(%table, error = %e, "the roll-up is left to the runner");
    }
}

/// List all tables.
#[utoipa::path(get, path = "/v1/tables", tag = "tables", responses((status = 200, body = TableList)))]
pub async fn list(State(app): State<Arc<App>>) -> Result<axum::Json<TableList>, ApiError> {
    let caller = authorized::caller(&app);
    let catalog = authorized::catalog(&app, &caller);
    let mut tables: Vec<_> =
        catalog.tables.iter().filter_map(|t| TableInfo::visible(t, &catalog, &caller)).map(TableInfo::abridged).collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(axum::Json(TableList { tables }))
}

/// Get one table.
#[utoipa::path(get, path = "/v1/tables/{table}", tag = "tables", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 200, body = TableInfo), (status = 404, body = Problem)))]
pub async fn get(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<TableInfo>, ApiError> {
    let (caller, table) = authorized::find_table(&app, &name, |caller| caller.require_visible(&name)).await?;
    let catalog = authorized::catalog(&app, &caller);
    Ok(axum::Json(TableInfo::visible(&table, &catalog, &caller).ok_or_else(|| caller.not_found(&catalog, &name))?))
}

/// Drop a table.
///
/// The table can be brought back for 7 days, until the time in the response header `stele-undrop-until`. Without that header, the
/// drop is final. The request fails if a definition reads the table, or if the table is protected.
#[utoipa::path(delete, path = "/v1/tables/{table}", tag = "tables",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("purge" = Option<bool>, Query, description = "drop the table for good, and delete its files at once")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn delete(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, ApiError> {
    let is_final = params.flag("purge")?;
    let id = app.cluster.find_table(&name).await?.id;
    authorized::check_deploy(&app, |rights| rights.check_drop(&name))?;
    app.cluster.submit(if is_final { UndoCommand::DropForGood(name).command() } else { Command::DropTable { name } }).await?;
    let until = app.cluster.catalog().tables.stored(id).and_then(|table| Some(table.dropped.as_ref()?.until.to_rfc3339()));
    let mut response = no_content();
    if let Some(until) = until.and_then(|until| axum::http::HeaderValue::try_from(until).ok()) {
        response.headers_mut().insert("stele-undrop-until", until);
    }
    Ok(response)
}

/// Set the watermark of a raw table.
///
/// The watermark declares that all rows before a time have been written. It never moves backwards.
#[utoipa::path(put, path = "/v1/tables/{table}/watermark", tag = "tables", params(("table", description = "the table name, as `dataset.name`")),
    request_body = Watermark, responses((status = 204), (status = 400, body = Problem), (status = 404, body = Problem)))]
pub async fn set_watermark(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Json(body): Json<Watermark>,
) -> Result<Response, ApiError> {
    app.cluster.find_writable(&name).await?;
    let at = Micros::parse(&body.at).map_err(|e| Error::invalid(format!("at: {e}")))?;
    app.cluster.submit(Command::SetWatermark { name, at }).await?;
    Ok(no_content())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn listed(splits: usize) -> serde_json::Value {
        let split_at = (0..splits).map(|n| vec![json!(format!("{n:05}"))]).collect();
        let spec = TableSpec { split_at, ..TableSpec::named("raw.t") };
        let table = Table::create(TableId(1), TableKind::Raw, spec).unwrap();
        let whole = TableInfo::of(&table, &Catalog::default());
        assert_eq!(whole.spec.split_at.len(), splits);
        serde_json::to_value(whole.abridged()).unwrap()
    }

    #[test]
    fn a_list_says_what_it_leaves_out() {
        let few = listed(MAX_LISTED_SPLITS);
        assert_eq!((few["spec"]["split_at"].as_array().unwrap().len(), &few["split_at_left_out"]), (10, &json!(null)));
        let many = listed(19_999);
        assert_eq!((many["spec"]["split_at"].as_array().unwrap().len(), &many["split_at_left_out"]), (10, &json!(19_989)));
        assert_eq!(many["spec"]["split_at"][9], json!(["00009"]));
    }
}
