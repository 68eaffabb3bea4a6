//! The table listing for operators: size, load and availability of each table, with search, ordering and pagination.

use super::response::json_off_thread;
use super::{leader, params};
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::{Path, State};
use axum::response::Response;
use common::Error;
use common::limits::MAX_TABLE_NAME_BYTES;
use common::schema::TableKind;
use protocol::catalog::Catalog;
use protocol::rpc::master::telemetry::{self, TableOrder, TableQuery};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// The page size of a request without `limit`.
const DEFAULT_PAGE: u32 = 100;
/// The maximum page size.
const MAX_PAGE: u32 = 1_000;
const KINDS: [(&str, TableKind); 3] = [("raw", TableKind::Raw), ("derived", TableKind::Derived), ("system", TableKind::System)];
const ORDERS: [(&str, TableOrder); 7] = [
    ("name", TableOrder::Name),
    ("bytes", TableOrder::Bytes),
    ("reads", TableOrder::Reads),
    ("writes", TableOrder::Writes),
    ("tablets", TableOrder::Tablets),
    ("unavailable", TableOrder::Unavailable),
    ("debt", TableOrder::Debt),
];

/// A table with the totals of its tablets.
#[derive(Debug, Serialize, ToSchema)]
pub struct TableSummary {
    /// The table name.
    name: String,
    /// `raw`, `derived` or `system`.
    #[schema(value_type = String)]
    kind: TableKind,
    /// Whether it is a view. A view has the kind `derived`, and stores no rows.
    view: bool,
    /// The description from the table's spec.
    description: Option<String>,
    /// Whether the table is protected from being dropped.
    protected: bool,
    /// The number of tablets.
    tablets: u64,
    /// The number of tablets that are not open, except those that a procedure is operating on.
    unavailable_tablets: u64,
    /// The size of the SSTables and memtables, in bytes.
    bytes: u64,
    /// Rows read per second, over the last few seconds.
    reads: u64,
    /// Rows written per second, over the last few seconds.
    writes: u64,
    /// The number of SSTables.
    sstables: u64,
    /// The number of bytes that are waiting for compaction.
    compaction_debt_bytes: u64,
}

/// A page of tables.
#[derive(Debug, Serialize, ToSchema)]
pub struct TableSummaries {
    /// The number of matching tables on all pages.
    total: u64,
    /// The tables of this page.
    tables: Vec<TableSummary>,
}

impl TableSummary {
    /// `None` if the catalog lacks the table, because it was just created or dropped.
    fn new(catalog: &Catalog, totals: telemetry::TableSummary) -> Option<Self> {
        let found = catalog.table_by_id(totals.table)?;
        Some(Self {
            name: totals.name,
            kind: found.kind,
            view: found.spec.is_view(),
            description: found.spec.description.clone(),
            protected: catalog.protected.contains(&found.id),
            tablets: totals.tablets,
            unavailable_tablets: totals.unavailable_tablets,
            bytes: totals.bytes,
            reads: totals.reads,
            writes: totals.writes,
            sstables: totals.sstables,
            compaction_debt_bytes: totals.compaction_debt_bytes,
        })
    }
}

/// List tables with their size and load, one page at a time.
#[utoipa::path(get, path = "/v1/admin/tables", tag = "admin", params(
        ("search" = Option<String>, Query, description = "only names that contain this text, ignoring case"),
        ("kind" = Option<String>, Query, description = "only tables of this kind: `raw`, `derived` or `system`"),
        ("order" = Option<String>, Query,
            description = "`name` (default), or largest first by `bytes`, `reads`, `writes`, `tablets`, `unavailable` or `debt`"),
        ("offset" = Option<u32>, Query, description = "number of tables to skip; default 0"),
        ("limit" = Option<u32>, Query, description = "maximum number of tables; default 100, up to 1,000")),
    responses((status = 200, body = TableSummaries), (status = 400, body = Problem), (status = 503, body = Problem)))]
pub async fn tables(State(app): State<Arc<App>>, query: Params) -> Result<Response, ApiError> {
    let search = query.get("search").unwrap_or_default().to_owned();
    if search.len() > MAX_TABLE_NAME_BYTES {
        return Err(
            Error::invalid(format!("search has {} bytes, but a table name has at most {MAX_TABLE_NAME_BYTES}", search.len())).into()
        );
    }
    let page = TableQuery {
        search,
        kind: params::choice(&query, "kind", &KINDS)?,
        order: params::choice(&query, "order", &ORDERS)?.unwrap_or_default(),
        offset: params::number(&query, "offset", 0, 0..=u32::MAX)?,
        limit: params::number(&query, "limit", DEFAULT_PAGE, 1..=MAX_PAGE)?,
        ..TableQuery::default()
    };
    let (total, found) = leader::tables(&app.cluster, page).await?;
    let catalog = app.cluster.catalog();
    json_off_thread(move || TableSummaries { total, tables: found.into_iter().filter_map(|t| TableSummary::new(&catalog, t)).collect() })
        .await
}

/// Show the size and load of one table.
#[utoipa::path(get, path = "/v1/admin/tables/{table}", tag = "admin", params(("table" = String, Path, description = "the table name")),
    responses((status = 200, body = TableSummary), (status = 404, body = Problem), (status = 503, body = Problem)))]
pub async fn table(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<axum::Json<TableSummary>, ApiError> {
    let id = app.cluster.table(&name)?.id;
    let (_, found) = leader::tables(&app.cluster, TableQuery { table: Some(id), limit: 1, ..TableQuery::default() }).await?;
    let summary = found.into_iter().next().and_then(|totals| TableSummary::new(&app.cluster.catalog(), totals));
    Ok(axum::Json(summary.ok_or_else(|| Error::not_found(format!("table '{name}' does not exist")))?))
}
