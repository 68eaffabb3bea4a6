//! Positions in the WAL, written as `LSN@SYSTEM_ID/TIMELINE#SETTINGS.MEMBER proof=ANCHOR`. A stored one may lack the anchor.

use connector_api::{Failure, PROOF_SEPARATOR, Result};
use std::fmt;
use tokio_postgres::types::PgLsn;

/// What an LSN is valid for. A publication that was changed and restored has omitted rows, and only these numbers show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct History {
    /// The server's system identifier and timeline.
    pub server: String,
    /// The transaction that last changed the publication's settings.
    pub settings: u32,
    /// The OID of the newest entry that puts a captured table into the publication. It counts for tables without an origin.
    pub newest_member: u32,
}

/// The last thing that was read before a position. No transaction has changed a published table between the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Anchor {
    pub end: PgLsn,
    /// The ID of a transaction, or `None` for a snapshot.
    pub transaction: Option<u32>,
    /// The time of the commit, or the start time of the snapshot's server. In microseconds. 0 if it is unknown.
    pub time: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WalPosition {
    pub lsn: PgLsn,
    pub history: History,
    pub anchor: Option<Anchor>,
}

impl WalPosition {
    pub fn parse(text: &str) -> Result<Self> {
        Self::split(text).ok_or_else(|| Failure::history_lost("the stored position is not one of PostgreSQL"))
    }

    fn split(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split(PROOF_SEPARATOR).flat_map(|part| part.split(['@', '#', '.'])).collect();
        let [lsn, server, settings, member, anchor @ ..] = parts.as_slice() else { return None };
        let anchor = match anchor {
            [] => None,
            [end, id, time] => Some(Anchor {
                end: end.parse().ok()?,
                transaction: Some(id.parse::<u32>().ok()?).filter(|id| *id != 0),
                time: time.parse().ok()?,
            }),
            _ => return None,
        };
        let history = History { server: (*server).to_owned(), settings: settings.parse().ok()?, newest_member: member.parse().ok()? };
        Some(Self { lsn: lsn.parse().ok()?, history, anchor })
    }
}

impl fmt::Display for WalPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let History { server, settings, newest_member } = &self.history;
        write!(f, "{}@{server}#{settings}.{newest_member}", self.lsn)?;
        self.anchor
            .map_or(Ok(()), |Anchor { end, transaction, time }| write!(f, "{PROOF_SEPARATOR}{end}.{}.{time}", transaction.unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_with_and_without_an_anchor_keep_their_text() {
        for text in ["0/1A@77/1#735.16400", "0/1A@77/1#735.0 proof=0/10.0.5", "1/1A@77/2#735.16400 proof=0/FF.812.1767225600000000"] {
            assert_eq!(WalPosition::parse(text).unwrap().to_string(), text);
        }
        assert!(WalPosition::parse("0/1A@77/1#735.0 proof=0/10").is_err());
    }
}
