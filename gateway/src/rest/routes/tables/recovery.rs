//! Routes that undo mistakes with raw tables: list, bring back and purge dropped tables, and replace a table by its restored copy.

use super::TableInfo;
use crate::gate;
use crate::rest::App;
use crate::rest::extract::{Json, Params};
use crate::rest::problem::{ApiError, Problem, no_content};
use axum::extract::{Path, State};
use axum::response::Response;
use common::ids::TableId;
use common::schema::Table;
use common::{Error, Result};
use operations::api::check_replaced_input;
use operations::deploy::alterations::Alteration;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::UndoCommand;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// A dropped table that can be brought back.
#[derive(Debug, Serialize, ToSchema)]
pub struct DroppedTable {
    /// The table id, which tells dropped tables of one name apart.
    id: u64,
    /// The name that the table had.
    name: String,
    /// The time of the drop.
    dropped_at: String,
    /// The time at which the table is deleted for good.
    expires_at: String,
    /// The number of tablets.
    tablets: usize,
}

/// A list of dropped tables.
#[derive(Debug, Serialize, ToSchema)]
pub struct DroppedTables {
    /// The tables, newest drop first.
    tables: Vec<DroppedTable>,
}

/// A request to bring a dropped table back.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UndropRequest {
    /// The new name, as `dataset.name`. Default: the name that the table had.
    #[serde(default, rename = "as")]
    name: Option<String>,
    /// The table id. Default: the table of this name that was dropped last.
    #[serde(default)]
    id: Option<u64>,
}

/// A request to replace a table.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplaceRequest {
    /// A restored or cloned copy of the table, as `dataset.name`.
    with: String,
    /// Whether a metrics table keeps its present roll-ups of expired hours. By default, it takes those of the copy.
    #[serde(default)]
    keep_rollups: bool,
    /// Whether readers without windows may lose their results of expired rows.
    #[serde(default)]
    drop_frozen: bool,
}

/// The dropped tables of a name, newest drop first. There is at least one.
async fn find(app: &App, name: &str, id: Option<u64>) -> Result<Vec<TableId>> {
    gate::audit_object(name);
    app.cluster.refresh_catalog().await;
    let catalog = app.cluster.catalog();
    let all = catalog.tables.dropped().into_iter().filter(|(_, dropped)| dropped.name == name).map(|(table, _)| table.id);
    let found: Vec<_> = all.filter(|table| id.is_none_or(|id| id == table.0)).collect();
    if found.is_empty() {
        let id = id.map(|id| format!(" with id {id}")).unwrap_or_default();
        return Err(Error::not_found(format!("there is no dropped table '{name}'{id}: `stele admin dropped list` shows them")));
    }
    Ok(found)
}

/// Waits for the deletes of erased subjects, and describes the table.
async fn describe(app: &App, name: &str, since: u64) -> Result<axum::Json<TableInfo>> {
    let table = app.cluster.find_table(name).await?;
    let warnings = Vec::from_iter(operations::erasure::wait_for_ledger(&app.cluster, since).await);
    Ok(axum::Json(TableInfo { warnings, ..TableInfo::of(&table, &app.cluster.catalog()) }))
}

/// List the dropped tables that can be brought back.
#[utoipa::path(get, path = "/v1/admin/dropped-tables", tag = "admin", responses((status = 200, body = DroppedTables)))]
pub async fn list_dropped(State(app): State<Arc<App>>) -> axum::Json<DroppedTables> {
    let catalog = app.cluster.catalog();
    let tables = catalog.tables.dropped().into_iter().map(|(table, dropped)| DroppedTable {
        id: table.id.0,
        name: dropped.name.clone(),
        dropped_at: dropped.at.to_rfc3339(),
        expires_at: dropped.until.to_rfc3339(),
        tablets: catalog.tablets_of(table.id).len(),
    });
    axum::Json(DroppedTables { tables: tables.collect() })
}

/// Bring a dropped table back.
///
/// The table has its rows, history, tags and snapshot schedule again. The access policy of its former name applies to it.
#[utoipa::path(post, path = "/v1/admin/dropped-tables/{table}/undrop", tag = "admin",
    params(("table", Path, description = "the name that the table had")), request_body(content = UndropRequest, example = json!({})),
    responses((status = 200, body = TableInfo), (status = 404, body = Problem), (status = 409, body = Problem, description = "the name is taken")))]
pub async fn undrop(
    State(app): State<Arc<App>>,
    Path(former): Path<String>,
    Json(wanted): Json<UndropRequest>,
) -> Result<axum::Json<TableInfo>, ApiError> {
    let table = find(&app, &former, wanted.id).await?[0];
    let (name, since) = (wanted.name.unwrap_or(former), app.cluster.catalog().version);
    app.cluster.submit(UndoCommand::Undrop { table, name: name.clone() }.command()).await?;
    Ok(describe(&app, &name, since).await?)
}

/// Delete the dropped tables of a name for good.
///
/// Their files are deleted, except those that snapshots and clones share.
#[utoipa::path(delete, path = "/v1/admin/dropped-tables/{table}", tag = "admin",
    params(("table", Path, description = "the name that the table had"), ("id" = Option<u64>, Query, description = "only the table with this id")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn purge_dropped(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params) -> Result<Response, ApiError> {
    params.only(&["id"])?;
    let parse = |id: &str| id.parse::<u64>().map_err(|_| Error::invalid(format!("id: '{id}' is not a table id: write a number")));
    let id = params.get("id").map(parse).transpose()?;
    let tables = find(&app, &name, id).await?;
    app.cluster.submit(UndoCommand::Purge(tables).command()).await?;
    Ok(no_content())
}

/// Replace a raw table by a restored or cloned copy of it.
///
/// The copy atomically takes the table's name, spec and readers, which are then recomputed. The replaced table is dropped, and can
/// be brought back under another name. Feed cursors of the replaced table fail.
#[utoipa::path(post, path = "/v1/admin/tables/{table}/replace", tag = "admin",
    params(("table", Path, description = "the table name, as `dataset.name`")),
    request_body(content = ReplaceRequest, example = json!({"with": "raw.game_events_restored"})),
    responses((status = 200, body = TableInfo), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn replace(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Json(ReplaceRequest { with, keep_rollups, drop_frozen }): Json<ReplaceRequest>,
) -> Result<axum::Json<TableInfo>, ApiError> {
    gate::audit_object(&name);
    app.cluster.refresh_catalog().await;
    let (old, copy) = (app.cluster.find_table(&name).await?, app.cluster.find_table(&with).await?);
    check_constraints(&app, &old, &copy).await?;
    let catalog = app.cluster.catalog();
    if catalog.table(&name).is_none_or(|now| now.spec.table_constraints != old.spec.table_constraints) {
        return Err(Error::refused(format!("the constraints of '{name}' have changed while the copy was checked: try again")).into());
    }
    let recomputed = check_replaced_input(&catalog, &name, drop_frozen)?;
    let id = |name: String| catalog.table(&name).map(|table| table.id);
    let rollups = old.spec.rollups().into_keys().filter_map(|of| id(of.table_name(&name)).zip(id(of.table_name(&with))));
    let successors: Vec<_> = rollups.chain([(old.id, copy.id)]).collect();
    let mut writes = Vec::from_iter(kept_protection(&catalog, &successors)?);
    // The copy gets the constraints of the replaced table, which may be younger than its rows.
    let renamed = copy.with_column_changes_of(&old).ok();
    let alteration = renamed.as_ref().and_then(|copy| Alteration::new(copy, &old.spec, Vec::new()));
    if let Some(renamed) = &renamed {
        writes.extend(Box::pin(app.cluster.continued_sequences(&old, renamed)).await?);
    }
    writes.extend(alteration.as_ref().map(Alteration::record).transpose()?);
    app.cluster.submit(UndoCommand::Replace { table: name.clone(), with, keep_rollups }.command().with_records(writes)).await?;
    let failure = match alteration {
        Some(alteration) => alteration.finish(&app.cluster).await.err(),
        None => None,
    };
    let mut described = describe(&app, &name, catalog.version).await?;
    described.warnings.extend(failure.map(|e| e.message).into_iter().chain(recomputed));
    Ok(described)
}

/// The copy gets the `CHECK` and `UNIQUE` constraints of the replaced table, so its rows must satisfy them.
async fn check_constraints(app: &App, old: &Table, copy: &Table) -> Result<()> {
    match app.copy_checker {
        Some(check) => check(app, old, copy).await,
        None if old.spec.sql_constraints().all(|rule| copy.spec.table_constraints.contains(rule)) => Ok(()),
        None => Err(Error::refused("a master cannot check rows against CHECK and UNIQUE constraints: send the request to a gateway")),
    }
}

/// The write that gives each successor the row policy and the tags that are kept for the id of the table that it replaces.
fn kept_protection(catalog: &Catalog, successors: &[(TableId, TableId)]) -> Result<Option<RecordWrite>> {
    let Some(record) = catalog.record(access_policy::KEPT_RECORD) else { return Ok(None) };
    let mut kept: access_policy::Kept = record.parse()?;
    let passed: Vec<_> = successors.iter().filter_map(|(old, new)| Some((*new, kept.tables.get(old)?.clone()))).collect();
    if passed.is_empty() {
        return Ok(None);
    }
    kept.tables.extend(passed);
    Ok(Some(RecordWrite::put(access_policy::KEPT_RECORD, &kept)?.if_version(record.version)))
}
