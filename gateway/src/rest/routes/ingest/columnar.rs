//! Columnar ingest: takes a load that `stele ingest` has encoded, checks it against the schema, and routes it without conversion.
//!
//! It shares the route of `packed`. The response has one result for each batch, so a load reports what its batches would one by one.

use super::load::store;
use super::{Ingested, LineError, MAX_REPORTED_ERRORS};
use crate::admission::{Admission, offload, receive, truncate_middle};
use crate::metrics::IngestCounters;
use crate::rest::App;
use crate::rest::problem::MAX_ROW_DETAIL_BYTES;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use cluster_client::Cluster;
use cluster_client::rows::json::JsonRows;
use common::row::columnar::{ColumnarRows, MAX_LOAD_BYTES};
use common::schema::Table;
use common::{Error, Result};
use std::time::Duration;
use tokio::time::Instant;

/// How long a load waits for room in the write buffer. A refusal would close the connection while the client still sends.
const MAX_ROOM_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The size of a load that a client should send. Two of them leave a quarter of the write buffer to other requests.
pub(super) fn load_bytes(admission: &Admission) -> usize {
    (admission.limit_bytes() / 8 * 3).min(MAX_LOAD_BYTES)
}

/// Writes one load. `is_encoded_for` says whether its rows have the schema of a table.
pub(super) async fn write(app: &App, name: &str, is_encoded_for: impl Fn(&Table) -> bool, body: Body) -> Result<Vec<Ingested>> {
    let length = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
    wait_for_room(&app.admission, length.unwrap_or(0)).await;
    let arrived_at = Instant::now();
    let (pieces, room) = receive(body, &app.admission, |_| length).await?;
    let table = app.cluster.find_writable(name).await?;
    if !is_encoded_for(&table) {
        return Err(Error::refused(format!("the rows are not encoded for the current schema of '{name}': send them as NDJSON")));
    }
    let bytes: usize = pieces.iter().map(Bytes::len).sum();
    let (slot, codec, cluster) = (app.admission.parse_slot().await?, JsonRows::new(table.clone()), app.cluster.clone());
    let ((batches, mut results), _room) = offload(bytes, move || {
        let read = read(&codec, pieces, &cluster);
        drop(slot);
        Ok((read?, room))
    })
    .await?;
    for (at, error) in store(app, &table, &batches, Some(arrived_at)).await?.rejected {
        let done = &mut results[at.batch as usize];
        (done.rows, done.failed) = (done.rows - 1, done.failed + 1);
        if done.errors.len() < MAX_REPORTED_ERRORS {
            done.errors.push(LineError { line: u64::from(at.row) + 1, error: truncate_middle(&error.message, MAX_ROW_DETAIL_BYTES) });
        }
    }
    let counters = IngestCounters::packed();
    counters.stored.inc_by(results.iter().map(|done| done.rows).sum());
    counters.rejected.inc_by(results.iter().map(|done| done.failed).sum());
    Ok(results)
}

async fn wait_for_room(admission: &Admission, bytes: usize) {
    let (deadline, limit) = (Instant::now() + MAX_ROOM_WAIT, admission.limit_bytes() / 8 * 7);
    while admission.used_bytes() + bytes.min(limit / 2) > limit && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The batches of a body, each with the result that it has if all its rows are stored.
fn read(codec: &JsonRows, pieces: Vec<Bytes>, cluster: &Cluster) -> Result<(Vec<ColumnarRows>, Vec<Ingested>)> {
    let body = Bytes::from(pieces.concat());
    drop(pieces);
    let batches = ColumnarRows::decode_all(&body)?;
    batches.iter().try_for_each(|rows| codec.verify_columnar(rows))?;
    let stored = |rows: &ColumnarRows| {
        let mut done = Ingested { rows: rows.rows() as u64, bytes: rows.encoded().len() as u64, ..Ingested::default() };
        done.count_columnar(codec.table(), rows, cluster);
        done
    };
    let results = batches.iter().map(stored).collect();
    Ok((batches, results))
}
