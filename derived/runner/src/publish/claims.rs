//! Claim lifecycle: a claim on a run's windows is renewed while the run continues, and released when it is dropped.

use cluster_client::Cluster;
use common::ids::{ClaimId, RunId, Seq, TableId};
use common::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use protocol::rpc::master::{Command, Reply, SHORT_CLAIM_TTL};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The claims of one runner.
#[derive(Debug)]
pub struct Claims {
    cluster: Arc<Cluster>,
    /// A plain lock, as it is held for an insert, a removal or a copy only.
    live: Mutex<BTreeSet<ClaimId>>,
    /// The tables whose last run lost its claim. Held like `live`.
    lost: Mutex<BTreeSet<TableId>>,
}

/// One live claim. Dropped before [`Claim::settle`], its run is abandoned.
#[derive(Debug)]
pub struct Claim {
    claims: Arc<Claims>,
    /// Its number.
    pub id: ClaimId,
    /// The run.
    pub run: RunId,
    /// The version that the run's difference is taken against.
    pub base: Seq,
    table: TableId,
    /// From then on the master may end the claim because its run is published.
    publishing: AtomicBool,
    settled: bool,
}

impl Claims {
    /// No claims.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { cluster, live: Mutex::default(), lost: Mutex::default() })
    }

    /// Whether the next claim on `table` gets the short TTL. The retry of a run that lost its claim gets the long one, so that a
    /// runner which stalls under load still finishes.
    pub fn wants_short_ttl(&self, table: TableId) -> bool {
        !self.lost.lock().remove(&table)
    }

    /// Asks for a claim.
    ///
    /// # Errors
    /// `FailedPrecondition` if another run has some of the windows or the definition has changed.
    pub async fn claim(self: &Arc<Self>, table: TableId, command: Command) -> Result<Claim> {
        match self.cluster.submit(command).await? {
            Reply::Claimed { claim, run, base } => {
                self.with(|live| live.insert(claim));
                Ok(Claim { claims: self.clone(), id: claim, run, base, table, publishing: AtomicBool::new(false), settled: false })
            }
            other => Err(Error::internal(format!("unexpected reply to a claim: {other:?}"))),
        }
    }

    /// Tells the master, until it is dropped, that the claims live.
    pub async fn keep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SHORT_CLAIM_TTL / 6).await;
            let claims = self.live();
            if claims.is_empty() {
                continue;
            }
            match self.cluster.submit(Command::KeepClaims { claims }).await {
                Ok(_) => {}
                // Published just now, as a rule. Who has lost his claim otherwise learns it from `Claim::cancelled`.
                Err(e) if e.kind == ErrorKind::FailedPrecondition => tracing::debug!(error = %e, "some claims have ended"),
                Err(e) => tracing::warn!(error = %e, "cannot renew claims; their runs may have to be repeated"),
            }
        }
    }

    /// The claims that live now.
    #[must_use]
    pub fn live(&self) -> Vec<ClaimId> {
        self.with(|live| live.iter().copied().collect())
    }

    /// Ends claims, so that nobody has to wait until they end by themselves.
    pub async fn end(&self, claims: Vec<ClaimId>) {
        for claim in claims {
            if let Err(e) = self.cluster.submit(Command::Abandon { claim, record: None }).await {
                tracing::debug!(%claim, error = %e, "cannot release a claim; it will expire");
            }
        }
    }

    fn with<T>(&self, f: impl FnOnce(&mut BTreeSet<ClaimId>) -> T) -> T {
        f(&mut self.live.lock())
    }
}

impl Claim {
    /// The run is about to be published.
    pub fn publishing(&self) {
        self.publishing.store(true, Ordering::Relaxed);
    }

    /// Waits until the claim has ended although its run was not published: somebody has cancelled it.
    pub async fn cancelled(&self) {
        let cluster = &self.claims.cluster;
        let (mut catalog, mut seen) = (cluster.catalog(), false);
        loop {
            let goes_on = catalog.published(self.table).is_some_and(|p| p.under_way.iter().any(|u| u.run == self.run));
            if seen && !goes_on && !self.publishing.load(Ordering::Relaxed) {
                return;
            }
            seen |= goes_on;
            catalog = cluster.catalog_after(catalog.version).await;
        }
    }

    /// Records that the master has ended the claim of a run that was still wanted, unless an operator has cancelled the run.
    pub fn note_lost(&self) {
        if self.claims.cluster.catalog().published(self.table).is_some_and(|p| !p.cancelled.contains(&self.run)) {
            self.claims.lost.lock().insert(self.table);
        }
    }

    /// The master has ended this claim, by a publish or otherwise.
    pub fn settle(mut self) {
        self.settled = true;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.claims.with(|live| live.remove(&self.id));
        if self.settled {
            return;
        }
        let (claim, claims) = (self.id, self.claims.clone());
        // Without a runtime the process is ending: the claim ends by itself.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { claims.end(vec![claim]).await });
        }
    }
}
