//! Ends staged transactions without their gateway, by their rows in `system.commits`.

use cluster_client::{Cluster, Outcome};
use common::Result;
use common::key::KeyRange;
use common::metrics::{Counter, counter};
use common::transaction::{Action, Request};
use futures::future::try_join_all;
use protocol::runtime::RuntimeEnv;
use std::sync::{Arc, LazyLock};
use storage::{Tablet, Undecided};
use tokio::sync::OnceCell;

static ABANDONED: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_abandoned_transactions", "Staged transactions that a tablet has ended without their gateway"));

/// A client of `system.commits`. It connects when a tablet first needs an outcome.
#[derive(Debug)]
pub struct Outcomes {
    masters: Vec<String>,
    env: RuntimeEnv,
    cluster: OnceCell<Arc<Cluster>>,
}

impl Outcomes {
    /// A client of the cluster of these masters.
    pub fn new(masters: Vec<String>, env: RuntimeEnv) -> Self {
        LazyLock::force(&ABANDONED);
        Self { masters, env, cluster: OnceCell::new() }
    }

    /// Returns once `ranges` show every transaction that had committed before. It waits for no undecided one.
    ///
    /// # Errors
    /// `Unavailable` if an outcome cannot be read, and the errors of a write.
    pub async fn settle(&self, tablet: &Tablet, ranges: &[KeyRange]) -> Result<()> {
        let undecided = tablet.undecided(ranges);
        if undecided.is_empty() {
            return Ok(());
        }
        try_join_all(undecided.into_iter().map(|transaction| Box::pin(self.resolve(tablet, transaction)))).await.map(drop)
    }

    async fn resolve(&self, tablet: &Tablet, transaction: Undecided) -> Result<()> {
        let outcome = tokio::select! {
            biased;
            ended = tablet.transaction_ended(transaction.id) => return ended,
            outcome = self.outcome(transaction) => outcome.map_err(|e| e.context("cannot read the outcome of a transaction"))?,
        };
        let Some(outcome) = outcome else { return Ok(()) };
        if transaction.is_overdue {
            ABANDONED.inc();
            tracing::warn!(tablet = tablet.id().0, transaction = transaction.id.0, ?outcome, "ending a transaction without its gateway");
        }
        let action = if outcome == Outcome::Committed { Action::Apply } else { Action::Abort };
        tablet.transact(Request::of(transaction.id, action)).await.map(drop)
    }

    async fn outcome(&self, Undecided { id, is_overdue }: Undecided) -> Result<Option<Outcome>> {
        let cluster = self.cluster.get_or_try_init(|| Cluster::connect_for_outcomes(&self.masters, &self.env)).await?;
        if is_overdue { cluster.decide(id, Outcome::Aborted).await.map(Some) } else { cluster.outcome(id).await }
    }
}
