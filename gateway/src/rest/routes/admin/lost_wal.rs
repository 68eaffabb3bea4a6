//! The route that gives up the WAL of a dead tablet server, and reports the writes that may be lost with it.

use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::{Path, State};
use common::Error;
use common::ids::ServerId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use protocol::catalog::{Catalog, erasure};
use protocol::connectors::captured::Owner;
use protocol::rpc::master::{Command, LostWrites, Reply};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The tablets that wait for a lost or damaged WAL.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LostWal {
    /// Whether the WAL was given up. Without `confirm`, nothing has changed.
    pub abandoned: bool,
    /// The tablets, by table.
    pub tablets: Vec<LostWalTablet>,
}

/// What one tablet loses with its WAL.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LostWalTablet {
    /// The tablet id.
    pub tablet: u64,
    /// Its table, as `dataset.name`.
    pub table: String,
    /// Whether it may lose writes. If not, its SSTables have all of them.
    pub may_lose_writes: bool,
    /// The time of its last flushed write, in RFC 3339. Null if it has flushed none, or loses nothing.
    pub flushed_until: Option<String>,
    /// The consequence, in words.
    pub effect: String,
}

/// Give up the WAL on the lost volume of a dead server, and reopen its tablets from their flushed data.
///
/// Writes that the server acknowledged and did not flush are lost for good. Without `confirm`, the response only lists them.
/// A replicated WAL that has lost two replicas keeps the writes that are in the object store or on the remaining replica.
/// A WAL in the object store is given up only by the tablets that cannot replay it, also if the server has restarted.
#[utoipa::path(post, path = "/v1/admin/servers/{server}/abandon-wal", tag = "admin",
    params(("server" = u64, Path, description = "the server id"),
        ("confirm" = Option<bool>, Query, description = "give up the WAL; default: only list what may be lost")),
    responses((status = 200, body = LostWal), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the server is running")))]
pub async fn abandon_wal(State(app): State<Arc<App>>, Path(id): Path<u64>, params: Params) -> Result<axum::Json<LostWal>, ApiError> {
    params.only(&["confirm"])?;
    let (server, abandoned) = (ServerId(id), params.flag("confirm")?);
    let Reply::LostWrites { tablets } = app.cluster.submit(Command::ListLostWrites { server }).await? else {
        return Err(Error::internal("the master has sent an unexpected reply to a request for lost writes").into());
    };
    if abandoned {
        let damaged = tablets.iter().filter_map(|lost| Some((lost.tablet, lost.damaged?))).collect();
        app.cluster.submit(Command::AbandonWal { server, damaged }).await?;
    }
    let catalog = app.cluster.catalog();
    let mut tablets: Vec<_> =
        tablets.iter().filter_map(|lost| Some(describe(&catalog, catalog.tables.stored(lost.table)?, lost))).collect();
    tablets.sort_by(|a, b| (&a.table, a.tablet).cmp(&(&b.table, b.tablet)));
    Ok(axum::Json(LostWal { abandoned, tablets }))
}

fn describe(catalog: &Catalog, table: &Table, lost: &LostWrites) -> LostWalTablet {
    let flushed_until = lost.lost_after.filter(|at| *at != Micros::MIN).map(|at| at.to_rfc3339());
    let writes = flushed_until.as_ref().map_or_else(|| "all its writes".to_owned(), |at| format!("writes after {at}"));
    let writes = if lost.tail_only { "writes that had not reached the object store".to_owned() } else { writes };
    let mut effect = match (table.kind, Owner::of(catalog, &table.name)) {
        _ if lost.lost_after.is_none() => "nothing is lost".to_owned(),
        (TableKind::Derived, _) => format!("it is recomputed; scd2 history, frozen windows and results of expired rows may lose {writes}"),
        (_, Some(owner)) => format!("{writes} may be lost; source '{}' copies the table again", owner.source),
        _ => format!("{writes} may be lost"),
    };
    if let Some(id) = erasure::unpurged(catalog, table.id).filter(|_| lost.lost_after.is_some()) {
        effect = format!("{effect}; rows of erasure {id} can be read until it has deleted them again");
    }
    let table = table.dropped.as_ref().map_or_else(|| table.name.clone(), |dropped| format!("{} (dropped)", dropped.name));
    LostWalTablet { tablet: lost.tablet.0, table, may_lose_writes: lost.lost_after.is_some(), flushed_until, effect }
}
