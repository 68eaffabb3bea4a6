//! Atomic single-row writes: check-and-mutate and read-modify-write.

use super::mutate::{sets_expired_values, totals_warnings};
use crate::gate;
use crate::rest::App;
use crate::rest::authorized;
use crate::rest::extract::Json;
use crate::rest::problem::{ApiError, Problem};
use access_policy::Right;
use axum::extract::{Path, State};
use cluster_client::rows::json::{Check, JsonRows, ModifyRow, Shape};
use common::row::Row;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::tablet::{Conditional, ConditionalResponse};
use serde::Serialize;
use serde_json::value::RawValue;
use std::sync::Arc;
use utoipa::ToSchema;

/// The result of a conditional write.
#[derive(Debug, Serialize, ToSchema)]
pub struct Checked {
    /// Whether the row met the condition.
    matched: bool,
    /// The sequence number of the write within its tablet. Absent if nothing was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    /// The server's time of the write. Cells get this timestamp, unless the key has an event time or the column had a later cell.
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<String>,
    /// True if the retention already hides a value that was written. Otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired: Option<bool>,
    /// Set if lifetime totals do not count a written row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// The result of a read-modify-write.
#[derive(Debug, Serialize, ToSchema)]
pub struct Modified {
    /// The key parts, and the changed columns with their new values.
    #[schema(value_type = Object)]
    row: Box<RawValue>,
    /// The sequence number of the write within its tablet.
    seq: u64,
    /// The timestamp of the new cells, or the earliest one if they differ.
    timestamp: String,
    /// Set if lifetime totals do not count a written row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// Tablets evaluate these writes on stored values, and the outcome reveals them. So they count as unrestricted reads.
async fn find(app: &App, name: &str) -> Result<Arc<Table>> {
    let (caller, table) = authorized::find_table(app, name, |caller| caller.require_on(Right::Write, name)).await?;
    caller.require_unrestricted(name)?;
    if let Some(access) = caller.read(&table)? {
        gate::audit_read(name, access.tagged_columns().cloned().collect());
    }
    app.cluster.writable(name)
}

fn time(response: &ConditionalResponse) -> String {
    Micros(response.timestamp).to_rfc3339()
}

/// Write a row conditionally (check-and-mutate).
///
/// `if` lists the values that columns must have, with null for no value. `exists` tests whether the row exists. If all conditions
/// hold, `then` is applied, otherwise `else`. Each takes `set` and `delete`, as in `POST /v1/tables/{table}/rows`. The check and
/// the write are atomic.
#[utoipa::path(post, path = "/v1/tables/{table}/row/check", tag = "rows", params(("table", Path, description = "the table name, as `dataset.name`")),
    request_body(content = Object, example = json!({"key": {"job": "j1"}, "if": {"owner": null}, "then": {"set": {"owner": "w7"}}})),
    responses((status = 200, body = Checked), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 503, body = Problem, description = "the outcome is unknown: the write may have been applied")))]
pub async fn check(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Json(body): Json<Check>,
) -> Result<axum::Json<Checked>, ApiError> {
    let table = find(&app, &name).await?;
    let (wanted, now) = (JsonRows::new(table.clone()).check_and_mutate(body)?, app.cluster.clock().now());
    let [then, otherwise] = [&wanted.then, &wanted.otherwise].map(|mutations| sets_expired_values(&table, mutations, now));
    let key = wanted.key.clone();
    let done = app.cluster.write_conditionally(&table, &Conditional::Check(wanted)).await?;
    let warnings = totals_warnings(&app, &table, done.seq.map(|_| &key));
    let expired = (if done.matched { then } else { otherwise }).then_some(true);
    Ok(axum::Json(Checked { matched: done.matched, seq: done.seq, timestamp: done.seq.map(|_| time(&done)), expired, warnings }))
}

/// Increment numbers or append to strings (read-modify-write).
///
/// The newest value of each column is read, changed and written back atomically.
#[utoipa::path(post, path = "/v1/tables/{table}/row/modify", tag = "rows", params(("table", Path, description = "the table name, as `dataset.name`")),
    request_body(content = Object, example = json!({"key": {"page": "home"}, "increment": {"views": 1}, "append": {"log": "x"}})),
    responses((status = 200, body = Modified), (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 503, body = Problem, description = "the outcome is unknown: the write may have been applied")))]
pub async fn modify(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Json(body): Json<ModifyRow>,
) -> Result<axum::Json<Modified>, ApiError> {
    let table = find(&app, &name).await?;
    let rows = JsonRows::new(table.clone());
    let wanted = rows.read_modify_write(&body, app.cluster.clock().now())?;
    let warnings = totals_warnings(&app, &table, [&wanted.key]);
    let done = app.cluster.write_conditionally(&table, &Conditional::Modify(wanted)).await?;
    let (Some(row), Some(seq)) = (done.row, done.seq) else {
        return Err(Error::internal("the response to a read-modify-write has no row").into());
    };
    let row = Row::from(row);
    let timestamp = row.cells.iter().map(|cell| cell.timestamp).min().unwrap_or(Micros(done.timestamp)).to_rfc3339();
    let mut text = String::new();
    rows.write(&row, Shape::Values, &mut text)?;
    let row = RawValue::from_string(text).map_err(|e| Error::internal(format!("a row is not valid JSON: {e}")))?;
    Ok(axum::Json(Modified { row, seq, timestamp, warnings }))
}
