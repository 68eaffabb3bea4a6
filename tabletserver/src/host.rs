//! What all parts of one tablet server share.

mod outcomes;

pub use outcomes::Outcomes;

use crate::heat::Recorder;
use crate::lease::LeaseGuard;
use crate::read_replicas::ReadReplicas;
use crate::registry::Registry;
use crate::replication::WalReplication;
use crate::volume::Volume;
use common::ids::{RunId, Seq};
use common::key::KeyRange;
use common::time::SharedClock;
use common::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use protocol::links::StoreProbe;
use protocol::rpc::master::Assessment;
use protocol::rpc::master::telemetry::ServerTelemetry;
use protocol::rpc::tablet::Target;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use storage::{Engine, Tablet};

/// The time that the object store has for a proof of ownership. It is below the time for which a gateway retries.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);

/// Engine, tablets, lease and clock of one server.
#[derive(Debug)]
pub struct Host {
    /// The engine.
    pub engine: Arc<Engine>,
    /// Its tablets.
    pub registry: Registry,
    /// Whether requests may be served.
    pub lease: LeaseGuard,
    /// Its local disks.
    pub volume: Volume,
    /// Its part in replicated WALs.
    pub replication: WalReplication,
    /// Its copies of other servers' tablets.
    pub read_replicas: ReadReplicas,
    /// Ends the transactions that its tablets have staged.
    pub outcomes: Outcomes,
    /// Time.
    pub clock: SharedClock,
    /// It is about to end: the master is asked to give its tablets to others.
    pub leaving: AtomicBool,
    /// Whether there are others, as the master last said.
    pub others: AtomicBool,
    /// The master has yet to assign this incarnation its first tablets, or, while it is leaving, to move its last ones.
    pub assigning: AtomicBool,
    /// The traffic of its tablets in the current telemetry interval.
    pub heat: Recorder,
    /// The telemetry message that the leader has yet to acknowledge. Held to set, copy or clear it.
    pub telemetry: Mutex<Option<Box<ServerTelemetry>>>,
    /// Whether it can use the object store.
    pub store_probe: StoreProbe,
    /// The leader's latest view of its links. Held to set or read it.
    pub assessment: Mutex<Assessment>,
}

impl Host {
    /// The tablet that a request names, if this server may serve it now. A read needs [`Self::readable_tablet`].
    ///
    /// # Errors
    /// `NotMine` too long after the lease or without the tablet, `InvalidArgument` without a target.
    pub fn tablet(&self, target: Option<Target>) -> Result<Tablet> {
        self.lease.check()?;
        self.registry.open(&protocol::rpc::tablet::required(target, "target")?)
    }

    /// As [`Self::tablet`], for a read. The tablet has every write that any owner acknowledged before this call.
    ///
    /// # Errors
    /// As there, and as [`Self::confirm_owner`].
    pub async fn readable_tablet(&self, target: Option<Target>) -> Result<Tablet> {
        let tablet = self.tablet(target)?;
        self.confirm_owner(&tablet).await?;
        Ok(tablet)
    }

    /// As [`Self::readable_tablet`], or the read replica if the target addresses it.
    ///
    /// # Errors
    /// As there; `NotMine` if the replica does not meet the target's conditions.
    pub async fn tablet_or_replica(&self, target: Option<Target>) -> Result<Tablet> {
        match target.zip(target.and_then(|target| target.replica)) {
            Some((target, read)) => Box::pin(self.read_replicas.readable(target, read, &self.clock)).await,
            None => self.readable_tablet(target).await,
        }
    }

    /// Confirms that no other server had taken `tablet` over when the call began: by the lease, or else through the object store.
    ///
    /// # Errors
    /// `NotMine`.
    pub async fn confirm_owner(&self, tablet: &Tablet) -> Result<()> {
        // Boxed, so that the futures of requests under a lease stay small.
        if self.lease.holds() { Ok(()) } else { Box::pin(self.prove_ownership(tablet)).await }
    }

    /// Must precede a read at `at`. One of the newest rows then has every committed transaction.
    ///
    /// # Errors
    /// Those of [`Outcomes::settle`].
    pub async fn settle(&self, tablet: &Tablet, ranges: &[KeyRange], at: Seq) -> Result<()> {
        if at == Seq::MAX { self.outcomes.settle(tablet, ranges).await.map_err(|e| self.refuse(tablet, e)) } else { Ok(()) }
    }

    async fn prove_ownership(&self, tablet: &Tablet) -> Result<()> {
        self.lease.check()?;
        let proof = tokio::time::timeout(PROOF_TIMEOUT, tablet.prove_ownership()).await;
        proof.unwrap_or_else(|_| Err(Error::deadline("no answer"))).map_err(|e| match e.kind {
            ErrorKind::Fenced | ErrorKind::NotMine => self.refuse(tablet, e),
            _ => Error::not_mine(format!("the server of tablet {} has no lease, and does not reach the object store: {e}", tablet.id())),
        })
    }

    /// As [`Self::tablet`], for a client's write that adds data.
    ///
    /// # Errors
    /// As there; `ResourceExhausted` while a local disk is almost full.
    pub fn writable_tablet(&self, target: Option<Target>) -> Result<Tablet> {
        let tablet = self.tablet(target)?;
        self.volume.admit(self.clock.monotonic())?;
        Ok(tablet)
    }

    /// Passes the result of a durable write on to its client, unless this server may be fenced.
    ///
    /// A WAL in the object store rejects a fenced writer itself. One on disk does not, and an operator may have given it up.
    ///
    /// # Errors
    /// `Unavailable` if its ownership cannot be confirmed: the write may or may not take effect.
    pub async fn acknowledge<T>(&self, target: Option<Target>, written: T) -> Result<T> {
        if self.volume.has_wal && !self.lease.holds() {
            let unconfirmed = |e| Error::unavailable(format!("this tablet server has lost its lease, and cannot confirm the write: {e}"));
            self.readable_tablet(target).await.map_err(unconfirmed)?;
        }
        Ok(written)
    }

    /// Applies published runs to a derived table's tablet, oldest first; the master is told at once how far it is.
    ///
    /// # Errors
    /// `Unavailable` if a version between the applied one and the last of `runs` is missing, else as the engine.
    pub async fn publish(&self, tablet: &Tablet, runs: &[(RunId, Seq)]) -> Result<()> {
        if runs.iter().all(|(_, version)| *version <= tablet.durable()) {
            return Ok(());
        }
        no_gap(tablet.visible(), runs).map_err(|e| e.context(format!("tablet {}", tablet.id())))?;
        tablet.apply(runs).await.map_err(|e| self.refuse(tablet, e))?;
        self.registry.note(tablet.id());
        Ok(())
    }

    /// The same for a reader, who does not wait for the log.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn show(&self, tablet: &Tablet, runs: &[(RunId, Seq)]) -> Result<()> {
        no_gap(tablet.visible(), runs).map_err(|e| e.context(format!("tablet {}", tablet.id())))?;
        tablet.show(runs).await.map_err(|e| self.refuse(tablet, e))
    }

    /// The answer to a client whose request failed so: a tablet that was fenced off is dropped at once
    /// and is somebody else's for the client. So is one that has left, whose next owner may have deleted the SSTables of a read.
    pub fn refuse(&self, tablet: &Tablet, e: Error) -> Error {
        // A replica that has lost its owner holds no SSTables. Only the owner can tell a deleted one from damage.
        if tablet.is_replica() && matches!(e.kind, ErrorKind::Corrupt | ErrorKind::NotFound) {
            return Error::not_mine(format!("the read replica of tablet {} cannot answer: {e}", tablet.id()));
        }
        if e.kind == ErrorKind::Corrupt && (tablet.has_ended() || !self.lease.holds()) {
            return Error::not_mine(format!("tablet {} has left this server during the read", tablet.id()));
        }
        if e.kind != ErrorKind::Fenced {
            return e;
        }
        tracing::warn!(tablet = tablet.id().0, epoch = tablet.epoch().0, error = %e, "tablet was fenced off");
        self.registry.lost(tablet);
        Error::not_mine(format!("tablet {} has a newer owner: {e}", tablet.id()))
    }
}

/// A table's versions count by one, so a gap is a run that its sender does not know of: applying the later ones
/// would pass over that run's rows for ever.
fn no_gap(applied: Seq, runs: &[(RunId, Seq)]) -> Result<()> {
    let mut at = applied;
    for &(run, version) in runs.iter().filter(|(_, version)| *version > applied) {
        if version > at.next() {
            return Err(Error::unavailable(format!(
                "run {run} made version {version}, but the run that made version {} is not known yet: read again",
                at.next()
            )));
        }
        at = at.max(version);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_applied_without_gaps() {
        let runs = |versions: &[u64]| versions.iter().map(|v| (RunId(100 + v), Seq(*v))).collect::<Vec<_>>();
        for whole in [&[3, 4][..], &[1, 2, 3], &[1], &[], &[2, 3, 3, 4]] {
            assert!(no_gap(Seq(2), &runs(whole)).is_ok(), "{whole:?}");
        }
        for gap in [&[4][..], &[3, 5], &[1, 2, 4]] {
            assert_eq!(no_gap(Seq(2), &runs(gap)).unwrap_err().kind, ErrorKind::Unavailable, "{gap:?}");
        }
    }
}
