//! The load turn: a lease on a table, with which a client checks for existing rows and writes its own without a race.
//!
//! It is advisory: only its takers exclude each other. It is a replicated record, so it survives a change of the master leader.

use crate::rest::App;
use crate::rest::problem::{ApiError, Problem, no_content};
use axum::extract::{Path, State};
use axum::response::Response;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use protocol::catalog::RecordWrite;
use protocol::catalog::ddl::load_turn_key;
use protocol::rpc::master::{Command, INGEST_TTL};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// Bytes of the name of a bulk ingest, which the masters keep in their state.
const MAX_NAME_BYTES: usize = 256;
const RETRY_AFTER: Duration = Duration::from_millis(200);

#[derive(Default, Serialize, Deserialize)]
struct TurnRecord {
    ingest: String,
    number: u64,
    until: Micros,
}

/// A turn that was taken.
#[derive(Debug, Serialize, ToSchema)]
pub struct LoadTurn {
    /// It changes whenever another bulk ingest has had the turn.
    number: u64,
}

/// Take the table's load turn, or keep it for another 10 s.
///
/// One bulk ingest has the turn at a time, and the others get 429. `stele ingest` takes it to check and write numbered rows. It
/// blocks no write.
#[utoipa::path(put, path = "/v1/tables/{table}/ingests/{ingest}/turn", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("ingest", Path, description = "the name of the bulk ingest")),
    responses((status = 200, body = LoadTurn), (status = 404, body = Problem), (status = 429, body = Problem)))]
pub async fn take_turn(
    State(app): State<Arc<App>>,
    Path((name, ingest)): Path<(String, String)>,
) -> Result<axum::Json<LoadTurn>, ApiError> {
    check_name(&ingest)?;
    let take = |old: TurnRecord, now: Micros| match old.ingest == ingest {
        false if now < old.until => Err(busy(&name)),
        is_own => Ok(TurnRecord { ingest: ingest.clone(), number: old.number + u64::from(!is_own), until: now.after(INGEST_TTL) }),
    };
    Ok(axum::Json(LoadTurn { number: update(&app, &name, &take).await? }))
}

/// End a load turn. The status is 409 if another bulk ingest has taken it meanwhile.
#[utoipa::path(delete, path = "/v1/tables/{table}/ingests/{ingest}/turn", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"), ("ingest", Path, description = "the name of the bulk ingest")),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem), (status = 429, body = Problem)))]
pub async fn end_turn(State(app): State<Arc<App>>, Path((name, ingest)): Path<(String, String)>) -> Result<Response, ApiError> {
    let end = |old: TurnRecord, _: Micros| match old.ingest == ingest {
        true => Ok(TurnRecord { until: Micros::default(), ..old }),
        false => Err(Error::refused(format!("this load does not have the turn of table '{name}'"))),
    };
    update(&app, &name, &end).await?;
    Ok(no_content())
}

/// Replaces the record with compare-and-swap, and returns its number.
async fn update(app: &App, name: &str, change: &(dyn Fn(TurnRecord, Micros) -> Result<TurnRecord> + Sync)) -> Result<u64> {
    let key = load_turn_key(app.cluster.find_writable(name).await?.id);
    let attempt = || async {
        let catalog = app.cluster.catalog();
        let (old, version) = match catalog.record(&key) {
            Some(record) => (record.parse()?, record.version),
            None => Default::default(),
        };
        let new = change(old, app.cluster.clock().now())?;
        match app.cluster.submit(Command::write_records(vec![RecordWrite::put(&key, &new)?.if_version(version)])).await {
            Err(e) if e.kind == ErrorKind::FailedPrecondition => Err(busy(name)),
            outcome => outcome.map(|_| new.number),
        }
    };
    if let Ok(number) = attempt().await {
        return Ok(number);
    }
    // The last change may have come through another gateway.
    app.cluster.refresh_catalog().await;
    attempt().await
}

fn busy(table: &str) -> Error {
    Error::exhausted(format!("another load has the turn of table '{table}'"), RETRY_AFTER)
}

pub(super) fn check_name(ingest: &str) -> Result<()> {
    if ingest.len() > MAX_NAME_BYTES {
        return Err(Error::invalid(format!("the name of the ingest has {} bytes: use at most {MAX_NAME_BYTES}", ingest.len())));
    }
    Ok(())
}
