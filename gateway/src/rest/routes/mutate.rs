//! Batch row mutations: a JSON list of sets and deletes goes in, and one result per row comes out.

use crate::admission::{offload, take, write_each};
use crate::rest::App;
use crate::rest::extract::{Params, parsed};
use crate::rest::problem::{ApiError, Problem, RowProblem};
use axum::body::{Body, HttpBody};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use cluster_client::rows::bounded::list;
use cluster_client::rows::json::{Change, JsonRows, WriteMode};
use common::limits::MAX_MUTATIONS_PER_REQUEST;
use common::row::{Committed, Mutation, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use operations::deploy::totals::write_notices;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// A batch of row mutations.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Changes {
    /// The mutations. Each is atomic for its row, but the batch is not atomic.
    #[schema(value_type = Vec<Object>, example = json!([{"set": {"user_id": "u1", "at": "2026-01-15T18:00:00Z", "event_id": "e1", "price": 4.99}},
        {"key": {"user_id": "u1", "at": "2026-01-15T18:00:00Z", "event_id": "e2"}, "delete": "row"},
        {"key": {"user_id": "u1", "at": "2026-01-15T18:00:00Z", "event_id": "e3"}, "delete": {"columns": ["price"]}, "set": {"item_id": "sword"}}]))]
    #[serde(deserialize_with = "list::<_, _, MAX_MUTATIONS_PER_REQUEST>")]
    rows: Vec<Change>,
}

/// The results of a batch of row mutations.
#[derive(Debug, Serialize, ToSchema)]
pub struct Changed {
    /// One result per row, in request order.
    results: Vec<RowOutcome>,
    /// The number of rows that were rejected, or whose outcome is unknown.
    failed: usize,
    /// The number of written rows with a value that the retention already hides. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired: Option<usize>,
    /// Set if lifetime totals do not count a written row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// The result for one row.
#[derive(Debug, Serialize, ToSchema)]
pub struct RowOutcome {
    /// The row's position in the request, starting at 0.
    index: usize,
    /// Whether the mutation is known to be applied.
    ok: bool,
    /// True if the mutation may have been applied despite its error. Otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome_unknown: Option<bool>,
    /// The sequence number of the write within its tablet.
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    /// The server's time of the write. Cells get this timestamp, unless the key has an event time or the column had a later cell.
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<String>,
    /// The reason for a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<RowProblem>,
}

/// Write or delete rows.
///
/// For each row, `delete` is applied first, then `set`. `delete` is `"row"`, or an object with `columns` or `families`. Its
/// `from` and `to` restrict `columns` to a range of cell timestamps.
///
/// By default, columns that `set` omits or sets to null keep their values. With `mode=replace`, they become null.
///
/// Each row has its own result. The status is 200 if all rows succeeded, and 207 if some failed. If the cluster temporarily
/// accepts none of the rows, the response is a problem document (429 or 503) that says when to retry.
///
/// If a tablet server does not answer, its rows may have been applied. The status is then 503, unless other rows were written.
/// In that case it is 207, and those rows have `outcome_unknown`.
#[utoipa::path(post, path = "/v1/tables/{table}/rows", tag = "rows", params(("table", Path, description = "the table name, as `dataset.name`"),
        ("mode" = Option<String>, Query, description = "`merge` (default), or `replace` to make each `set` the whole row")),
    request_body = Changes, responses((status = 200, body = Changed), (status = 207, body = Changed, description = "some rows were rejected, or have an unknown outcome"),
        (status = 400, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem, description = "the table is not a raw table"),
        (status = 429, body = Problem), (status = 503, body = Problem)))]
pub async fn mutate(State(app): State<Arc<App>>, Path(name): Path<String>, params: Params, body: Body) -> Result<Response, ApiError> {
    let mode = params.get("mode").map_or(Ok(WriteMode::Merge), WriteMode::parse)?;
    write_rows(&app, &name, mode, body).await
}

/// [`mutate`] without extractors.
pub async fn write_rows(app: &App, name: &str, mode: WriteMode, body: Body) -> Result<Response, ApiError> {
    let table = app.cluster.find_writable(name).await?;
    let length = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
    let (pieces, _held) = take(body, &app.admission, |_| length).await?;
    let parse_slot = app.admission.wait_for_parse_slot().await;
    let (bytes, codec) = (pieces.iter().map(Bytes::len).sum(), app.codecs.of(table.clone()));
    let convert = move || {
        let _parse_slot = parse_slot;
        match pieces.as_slice() {
            [whole] => changed(codec, mode, whole),
            _ => changed(codec, mode, &pieces.concat()),
        }
    };
    let rows = offload(bytes, convert).await?;
    let now = app.cluster.clock().now();
    let is_late = |at: &usize| rows[*at].as_ref().is_ok_and(|row| sets_expired_values(&table, &row.mutations, now));
    let late: Vec<_> = (0..rows.len()).filter(is_late).collect();
    let warnings = totals_warnings(app, &table, rows.iter().flatten().map(|row| &row.key));
    let results = write_each(&app.cluster, &table, rows).await?;
    check_any_known(&results)?;
    let expired = Some(late.into_iter().filter(|at| results[*at].is_ok()).count()).filter(|count| *count > 0);
    let results: Vec<_> = results.into_iter().enumerate().map(|(index, result)| RowOutcome::of(index, result)).collect();
    let failed = results.iter().filter(|r| !r.ok).count();
    let status = if failed == 0 { StatusCode::OK } else { StatusCode::MULTI_STATUS };
    Ok((status, axum::Json(Changed { results, failed, expired, warnings })).into_response())
}

/// The warnings of the lifetime totals of `table` for a change of these rows.
pub(super) fn totals_warnings<'a>(app: &App, table: &Table, keys: impl IntoIterator<Item = &'a Bytes>) -> Vec<String> {
    let schema = table.key_schema();
    if !schema.has_time() {
        return Vec::new();
    }
    write_notices(&app.cluster.catalog(), table, keys.into_iter().filter_map(|key| schema.event_time(key)), app.cluster.clock().now())
}

/// Whether one of `mutations` writes a value that the retention of its family already hides.
pub(super) fn sets_expired_values(table: &Table, mutations: &[Mutation], now: Micros) -> bool {
    mutations.iter().any(|mutation| {
        let Mutation::Set { family, timestamp: Some(time), .. } = mutation else { return false };
        table.family_by_id(*family).and_then(|family| family.gc.max_age()).is_some_and(|age| *time < now.before(Duration::from_secs(age)))
    })
}

fn is_unknown(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded)
}

/// Fails if no row is known to be written, but some may be.
fn check_any_known(results: &[Result<Committed>]) -> Result<()> {
    match results.iter().filter_map(|result| result.as_ref().err()).find(|error| is_unknown(error)) {
        Some(unknown) if results.iter().all(Result::is_err) => Err(unknown.clone()),
        _ => Ok(()),
    }
}

/// The rows that a body changes, each by itself right or wrong.
fn changed(codec: Arc<JsonRows>, mode: WriteMode, body: &[u8]) -> Result<Vec<Result<RowMutation>>> {
    let changes = parsed::<Changes>(body)?;
    let rows = match mode {
        WriteMode::Merge => codec,
        WriteMode::Replace => Arc::new(JsonRows::new(codec.table().clone()).with_mode(mode)?),
    };
    let (mut changed, mut count) = (Vec::with_capacity(changes.rows.len()), 0);
    for change in &changes.rows {
        let row = rows.change(change);
        count += row.as_ref().map_or(0, |row| row.mutations.len());
        if count > MAX_MUTATIONS_PER_REQUEST {
            return Err(Error::invalid(format!(
                "too many changes in one request; at most {MAX_MUTATIONS_PER_REQUEST} are allowed: send them in parts"
            )));
        }
        changed.push(row);
    }
    Ok(changed)
}

impl RowOutcome {
    fn of(index: usize, result: Result<Committed>) -> Self {
        let outcome_unknown = result.as_ref().is_err_and(is_unknown).then_some(true);
        let (seq, timestamp, error) = match result {
            Ok(c) => (Some(c.seq.0), Some(c.timestamp.to_rfc3339()), None),
            Err(e) => (None, None, Some(e.into())),
        };
        Self { index, ok: error.is_none(), outcome_unknown, seq, timestamp, error }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_is_never_a_rejection() {
        let (unknown, rejected) = (Err(Error::unavailable("no answer")), Err(Error::invalid("bad")));
        let written = Ok(Committed { seq: common::ids::Seq(1), timestamp: common::time::Micros(1) });
        assert_eq!(check_any_known(&[rejected.clone(), unknown.clone()]), Err(Error::unavailable("no answer")));
        let mixed = [written, rejected, unknown];
        assert_eq!((check_any_known(&mixed), check_any_known(&mixed[1..2])), (Ok(()), Ok(())));
        assert_eq!(mixed.map(|result| RowOutcome::of(0, result).outcome_unknown), [None, None, Some(true)]);
    }
}
