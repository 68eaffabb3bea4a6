//! Positions in the WAL, written as `LSN@SYSTEM_ID/TIMELINE`.

use connector_api::{Failure, Position, Result};
use tokio_postgres::types::PgLsn;

/// `history` identifies the server and its timeline. An LSN means nothing in another history.
pub(super) fn format(lsn: PgLsn, history: &str) -> Position {
    format!("{lsn}@{history}")
}

/// The LSN and the history.
pub(super) fn parse(position: &str) -> Result<(PgLsn, &str)> {
    let parsed = position.split_once('@').and_then(|(lsn, history)| Some((lsn.parse().ok()?, history)));
    parsed.ok_or_else(|| Failure::history_lost("the stored position is not one of PostgreSQL"))
}
