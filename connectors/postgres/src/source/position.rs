//! Positions in the WAL, written as `LSN@SYSTEM_ID/TIMELINE#SETTINGS.MEMBER`.

use connector_api::{Failure, Position, Result};
use tokio_postgres::types::PgLsn;

/// What an LSN is valid for. A publication that was changed and restored has omitted rows, and only these numbers show it.
pub(super) struct History {
    /// The server's system identifier and timeline.
    pub server: String,
    /// The transaction that last changed the publication's settings.
    pub settings: u32,
    /// The OID of the newest entry that puts a captured table into the publication.
    pub newest_member: u32,
}

pub(super) fn format(lsn: PgLsn, History { server, settings, newest_member }: &History) -> Position {
    format!("{lsn}@{server}#{settings}.{newest_member}")
}

pub(super) fn parse(position: &str) -> Result<(PgLsn, History)> {
    let parts = || {
        let [lsn, server, settings, member] = position.split(['@', '#', '.']).collect::<Vec<_>>()[..] else { return None };
        Some((
            lsn.parse().ok()?,
            History { server: server.to_owned(), settings: settings.parse().ok()?, newest_member: member.parse().ok()? },
        ))
    };
    parts().ok_or_else(|| Failure::history_lost("the stored position is not one of PostgreSQL"))
}
