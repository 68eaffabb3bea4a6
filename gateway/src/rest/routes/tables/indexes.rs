//! Routes for secondary indexes: list and rebuild those of any table, and add and drop those of a raw table.

use crate::rest::extract::Json;
use crate::rest::problem::{ApiError, Problem, no_content};
use crate::rest::{App, Role, authorized};
use access_policy::Right;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use cluster_client::IndexStatus;
use common::schema::{IndexSpec, Table, TableKind, TableSpec};
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::{Command, TableAdminCommand, TableAlteration};
use query::authorization::Caller;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// How often a change of a spec is tried while other requests change the same table.
const MAX_ATTEMPTS: usize = 8;

/// The status of a secondary index.
#[derive(Debug, Serialize, ToSchema)]
pub struct IndexInfo {
    /// The index name. That of an automatic index begins with `auto_`.
    name: String,
    /// The indexed columns, in order.
    columns: Vec<String>,
    /// Whether Stele has created the index for the runs of derived tables.
    automatic: bool,
    /// `building`, `ready` or `failed`.
    state: String,
    /// Whether the index has all changes of its table. Answers are exact either way. Null if that is unknown.
    up_to_date: Option<bool>,
    /// Whether a replacement is being built.
    rebuilding: bool,
    /// The derived tables whose runs need the index.
    used_by: Vec<String>,
    /// An upper bound of the number of entries. Null on a master, and if a tablet does not answer.
    entries: Option<u64>,
    /// The stored size. Null like `entries`.
    bytes: Option<u64>,
    /// The time at which the last build began.
    built_at: Option<String>,
    /// Why the index cannot be built or updated.
    error: Option<String>,
}

/// The indexes of a table.
#[derive(Debug, Serialize, ToSchema)]
pub struct IndexList {
    /// The indexes, ordered by name.
    indexes: Vec<IndexInfo>,
}

impl IndexInfo {
    fn of(index: IndexStatus, caller: &Caller) -> Self {
        Self {
            name: index.name,
            columns: index.columns,
            automatic: index.is_automatic,
            state: index.state.as_str().to_owned(),
            up_to_date: index.is_current,
            rebuilding: index.is_rebuilding,
            used_by: index.used_by.into_iter().filter(|name| caller.sees(name)).collect(),
            entries: index.rows,
            bytes: index.bytes,
            built_at: index.built_at.map(Micros::to_rfc3339),
            error: index.error,
        }
    }
}

/// List the indexes of a table.
///
/// The list has the declared and the automatic indexes. It needs unrestricted read access to the table.
#[utoipa::path(get, path = "/v1/tables/{table}/indexes", tag = "tables", params(("table", description = "the table name, as `dataset.name`")),
    responses((status = 200, body = IndexList), (status = 404, body = Problem)))]
pub async fn list_indexes(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<IndexList>, ApiError> {
    let (caller, table) = authorized::find_table(&app, &name, |caller| caller.require_unrestricted(&name)).await?;
    let indexes = match app.role {
        Role::Master => IndexStatus::of(&app.cluster.catalog(), table.id),
        Role::Gateway => app.cluster.index_statuses(&table).await,
    };
    Ok(axum::Json(IndexList { indexes: indexes.into_iter().map(|index| IndexInfo::of(index, &caller)).collect() }))
}

/// Add an index to a raw table.
///
/// The index becomes part of the table's spec, and is built in the background. The request is idempotent.
#[utoipa::path(post, path = "/v1/tables/{table}/indexes", tag = "tables", params(("table", description = "the table name, as `dataset.name`")),
    request_body(content = serde_json::Value, description = "`columns`, and optionally `name`", example = json!({"columns": ["customer_id"]})),
    responses((status = 201, body = IndexInfo), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the table is derived, or has another index with this name or these columns")))]
pub async fn add_index(State(app): State<Arc<App>>, Path(name): Path<String>, Json(index): Json<IndexSpec>) -> Result<Response, ApiError> {
    let add = |spec: &mut TableSpec| {
        match spec.indexes.iter().find(|old| old.name == index.name || old.columns == index.columns) {
            None => spec.indexes.push(index.clone()),
            Some(old) if *old == index => {}
            Some(IndexSpec { name: old, columns }) => {
                return Err(Error::already_exists(format!(
                    "table '{name}' has the index '{old}' on ({}): drop it first",
                    columns.join(", ")
                )));
            }
        }
        Ok(())
    };
    let (caller, table) = change_spec(&app, &name, add).await?;
    Ok((StatusCode::CREATED, axum::Json(IndexInfo::of(find(&app, &table, &index.name)?, &caller))).into_response())
}

/// Drop an index of a raw table.
///
/// An index that the runs of derived tables need stays as an automatic one.
#[utoipa::path(delete, path = "/v1/tables/{table}/indexes/{index}", tag = "tables",
    params(("table", description = "the table name, as `dataset.name`"), ("index", description = "the index name")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem, description = "the table is derived, or the index is automatic")))]
pub async fn drop_index(State(app): State<Arc<App>>, Path((name, index)): Path<(String, String)>) -> Result<Response, ApiError> {
    let (_, table) = find_changeable(&app, &name).await?;
    if find(&app, &table, &index)?.is_automatic {
        let remedy = "it is dropped when no derived table needs it; `refresh: full` ends a table's need";
        return Err(Error::refused(format!("index '{index}' of table '{name}' is automatic: {remedy}")).into());
    }
    let remove = |spec: &mut TableSpec| {
        spec.indexes.retain(|declared| declared.name != index);
        Ok(())
    };
    change_spec(&app, &name, remove).await?;
    Ok(no_content())
}

/// Rebuild an index.
///
/// The entries are dropped at once, and built again in the background. Reads scan the table meanwhile.
#[utoipa::path(post, path = "/v1/tables/{table}/indexes/{index}/rebuild", tag = "tables",
    params(("table", description = "the table name, as `dataset.name`"), ("index", description = "the index name")),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn rebuild_index(State(app): State<Arc<App>>, Path((name, index)): Path<(String, String)>) -> Result<Response, ApiError> {
    let (_, table) = find_changeable(&app, &name).await?;
    let serving = find(&app, &table, &index)?.stored;
    let stored = app.cluster.catalog().tables.indexes_of(table.id).filter(|other| other.index == serving.index).map(|t| t.id).collect();
    app.cluster.rebuild_indexes(stored, false).await?;
    Ok(no_content())
}

/// Errors name columns and indexes, so a caller must see all of the table.
async fn find_changeable(app: &App, name: &str) -> Result<(Caller, Arc<Table>)> {
    app.cluster.refresh_catalog().await;
    authorized::find_table(app, name, |caller| caller.require_on(Right::Deploy, name).and_then(|()| caller.require_unrestricted(name)))
        .await
}

fn find(app: &App, table: &Table, name: &str) -> Result<IndexStatus> {
    let found = IndexStatus::of(&app.cluster.catalog(), table.id).into_iter().find(|index| index.name == name);
    found.ok_or_else(|| Error::not_found(format!("table '{0}' has no index '{name}': see `stele table index list {0}`", table.name)))
}

/// Changes the spec of a raw table with compare-and-swap, so that no concurrent change is lost.
async fn change_spec(app: &App, name: &str, change: impl Fn(&mut TableSpec) -> Result<()>) -> Result<(Caller, Arc<Table>)> {
    let mut attempts = 0;
    loop {
        let (caller, table) = find_changeable(app, name).await?;
        match table.kind {
            TableKind::Raw => {}
            TableKind::Derived => {
                return Err(Error::refused(format!("table '{name}' is made by a definition: change `indexes` there, and apply it")));
            }
            TableKind::System => return Err(Error::refused(format!("table '{name}' belongs to Stele and takes no index"))),
        }
        let mut spec = table.spec.clone();
        change(&mut spec)?;
        spec.check_consistency()?;
        let alteration = TableAlteration { base: (table.id, table.schema_version), dropped_families: Vec::new(), spec, protected: None };
        attempts += 1;
        match app.cluster.submit(Command::TableAdmin { action: TableAdminCommand::Alter(Box::new(alteration)) }).await {
            Err(e) if e.kind == ErrorKind::FailedPrecondition && attempts < MAX_ATTEMPTS => {}
            outcome => return outcome.map(|_| (caller, table)),
        }
    }
}
