//! Packed ingest: takes rows that `stele ingest` has encoded, checks them against the schema, and routes them without conversion.
//!
//! The route is private to `stele ingest`, so the OpenAPI document leaves it out. A client that gets 404, 405 or 409 from it sends the
//! same rows as NDJSON.

use super::{Ingested, LineError, MAX_REPORTED_ERRORS, columnar};
use crate::admission::{offload, receive, truncate_middle};
use crate::metrics::IngestCounters;
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, MAX_ROW_DETAIL_BYTES};
use axum::Json;
use axum::body::{Body, HttpBody};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cluster_client::is_row_rejection;
use cluster_client::rows::json::JsonRows;
use common::row::packed::{PACKED_FORMAT, PackedRows};
use common::schema::Table;
use common::{Error, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tokio::time::Instant;

/// Ends the `schema` parameter of a columnar load.
const COLUMNAR_SUFFIX: &str = ".columnar";

/// What a client needs to encode the rows of a table.
#[derive(Debug, Serialize, Deserialize)]
pub struct PackedLayout {
    /// The version of the packed format that the gateway reads.
    pub format: u8,
    /// The table, with the ids of its families and columns.
    pub table: Arc<Table>,
    /// The size of the columnar loads that the gateway wants. 0 if it takes none.
    #[serde(default)]
    pub load_bytes: usize,
}

impl PackedLayout {
    /// The `schema` parameter of a request with rows of `table`.
    #[must_use]
    pub fn schema_of(table: &Table) -> String {
        format!("{}.{}", table.id, table.schema_version)
    }

    /// The same for a request with columnar batches.
    #[must_use]
    pub fn columnar_schema_of(table: &Table) -> String {
        Self::schema_of(table) + COLUMNAR_SUFFIX
    }
}

/// Describes the encoding of a table's rows.
pub async fn layout(State(app): State<Arc<App>>, Path(name): Path<String>) -> Result<Json<PackedLayout>, ApiError> {
    let mut table = Arc::unwrap_or_clone(app.cluster.find_writable(&name).await?);
    // These tell of rows that a writer may not see, and the encoding does not need them.
    table.spec.split_at.clear();
    table.rollups_from.clear();
    (table.sample_expiry, table.grace, table.past_expiry) = (None, None, None);
    Ok(Json(PackedLayout { format: PACKED_FORMAT, table: Arc::new(table), load_bytes: columnar::load_bytes(&app.admission) }))
}

/// Writes packed rows, or a columnar load.
pub async fn write(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params, body: Body) -> Result<Response, ApiError> {
    let schema = params.get("schema");
    if !schema.is_some_and(|schema| schema.ends_with(COLUMNAR_SUFFIX)) {
        return Ok(write_packed(&app, &name, &params, body).await?.into_response());
    }
    params.only(&["schema"])?;
    let is_encoded_for = |table: &Table| schema == Some(PackedLayout::columnar_schema_of(table).as_str());
    let results = columnar::write(&app, &name, is_encoded_for, body).await?;
    let status = if results.iter().all(|done| done.failed == 0) { StatusCode::OK } else { StatusCode::MULTI_STATUS };
    Ok((status, Json(results)).into_response())
}

/// Writes one batch. The response is that of an NDJSON ingest, with row numbers as lines.
async fn write_packed(app: &App, name: &str, params: &Params, body: Body) -> Result<(StatusCode, Json<Ingested>), ApiError> {
    let arrived_at = Instant::now();
    // The body is read first, so that the client sees a refusal instead of a closed connection.
    let length = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
    let (pieces, room) = receive(body, &app.admission, |_| length).await?;
    params.only(&["schema"])?;
    let table = app.cluster.find_writable(name).await?;
    if params.get("schema") != Some(PackedLayout::schema_of(&table).as_str()) {
        return Err(Error::refused(format!("the rows are not encoded for the current schema of '{name}': send them as NDJSON")).into());
    }
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    let (slot, codec) = (app.admission.parse_slot().await?, JsonRows::new(table.clone()));
    let (rows, _room) = offload(bytes, move || {
        let rows = read(&codec, pieces);
        drop(slot);
        Ok((rows?, room))
    })
    .await?;
    let _permit = app.admission.acquire(rows.weight(), arrived_at).await?;
    let mut done = Ingested { bytes: bytes as u64, ..Ingested::default() };
    done.count_packed(&table, &rows, &app.cluster);
    let mut failure = None;
    for (result, line) in app.cluster.write_packed(&table, &rows).await?.into_iter().zip(1_u64..) {
        match result {
            Ok(_) => done.rows += 1,
            Err(e) if is_row_rejection(e.kind) => {
                done.failed += 1;
                if done.errors.len() < MAX_REPORTED_ERRORS {
                    done.errors.push(LineError { line, error: truncate_middle(&e.message, MAX_ROW_DETAIL_BYTES) });
                }
            }
            Err(e) => failure = failure.or(Some((line, e))),
        }
    }
    let counters = IngestCounters::packed();
    counters.stored.inc_by(done.rows);
    counters.rejected.inc_by(done.failed);
    if let Some((line, e)) = failure {
        return Err(e.context(format!("{} rows are stored, line {line} may not be", done.rows)).into());
    }
    Ok((if done.failed == 0 { StatusCode::OK } else { StatusCode::MULTI_STATUS }, Json(done)))
}

fn read(codec: &JsonRows, pieces: Vec<Bytes>) -> Result<PackedRows> {
    let rows = PackedRows::decode(&pieces.concat().into())?;
    codec.verify(&rows)?;
    Ok(rows)
}
