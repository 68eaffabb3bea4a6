//! Verifies that the server's WAL is the one in which stored positions were taken.
//!
//! A server that is restored from a disk snapshot keeps its identifier, its timeline and the slot, whose confirmed position goes back.
//! A crash moves that position back too. Stele tells them apart by decoding again from there: it must find the anchor of each stored
//! position, and no transaction between the anchor and the position.

use super::position::{Anchor, WalPosition};
use connector_api::{Failure, Result};
use tokio_postgres::types::PgLsn;

struct Expected {
    anchor: Anchor,
    is_found: bool,
    position: PgLsn,
}

/// The positions that the stream has yet to pass.
#[derive(Default)]
pub(super) struct Replay(Vec<Expected>);

impl Replay {
    /// `confirmed` is the slot's position, up to which the server has the history that Stele has seen. Returns false for a snapshot
    /// that cannot be verified, because the server has restarted since. `started` is the server's start time.
    pub fn expect(&mut self, position: &WalPosition, confirmed: PgLsn, started: i64) -> bool {
        let Some(anchor) = position.anchor.filter(|_| position.lsn > confirmed) else { return true };
        let is_found = anchor.end <= confirmed || (anchor.transaction.is_none() && [started, 0].contains(&anchor.time));
        let is_verifiable = is_found || anchor.transaction.is_some();
        if is_verifiable && self.0.iter().all(|known| (known.anchor, known.position) != (anchor, position.lsn)) {
            self.0.push(Expected { anchor, is_found, position: position.lsn });
        }
        is_verifiable
    }

    pub fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes a transaction with changes, whose commit record starts at `commit`.
    pub fn transaction(&mut self, commit: PgLsn, transaction: Anchor) -> Result<()> {
        for expected in &mut self.0 {
            expected.is_found |= expected.anchor == transaction;
            if expected.anchor.end <= commit && commit < expected.position {
                return Err(restored());
            }
        }
        Ok(())
    }

    /// Takes the position up to which the server has sent everything.
    pub fn reach(&mut self, reached: PgLsn) -> Result<()> {
        if self.0.iter().any(|expected| !expected.is_found && expected.anchor.end <= reached) {
            return Err(restored());
        }
        self.0.retain(|expected| reached < expected.position);
        Ok(())
    }
}

pub(super) fn restored() -> Failure {
    Failure::history_lost("the server was restored: its WAL does not have the changes that were read")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(end: u64, id: u32) -> Anchor {
        Anchor { end: end.into(), transaction: Some(id), time: 5 }
    }

    fn replay(transactions: &[Anchor]) -> Result<bool> {
        let mut replay = Replay::default();
        assert!(replay.expect(&WalPosition::parse("0/40@7/1#1.1 proof=0/20.9.5")?, 0x10_u64.into(), 1));
        for transaction in transactions {
            replay.transaction((u64::from(transaction.end) - 4).into(), *transaction)?;
            replay.reach(transaction.end)?;
        }
        replay.reach(0x50_u64.into()).map(|()| replay.is_done())
    }

    #[test]
    fn only_the_same_wal_passes() {
        assert_eq!(replay(&[commit(0x18, 8), commit(0x20, 9), commit(0x44, 10)]), Ok(true));
        for other in [&[][..], &[commit(0x20, 8)], &[commit(0x20, 9), commit(0x30, 10)], &[commit(0x20, 9), commit(0x42, 10)]] {
            assert_eq!(replay(other), Err(restored()), "{other:?}");
        }
    }

    #[test]
    fn an_unconfirmed_snapshot_needs_a_server_that_has_not_restarted() {
        let snapshot = WalPosition::parse("0/20@7/1#1.1 proof=0/20.0.5").unwrap();
        let verifies = |confirmed: u64, started| Replay::default().expect(&snapshot, confirmed.into(), started);
        assert_eq!([verifies(0x10, 5), verifies(0x10, 6), verifies(0x20, 6)], [true, false, true]);
    }
}
