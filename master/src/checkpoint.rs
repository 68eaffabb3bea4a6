//! Metadata checkpoints: copies of the cluster state in the object store, from which lost masters are restored.
//!
//! Each version, `cluster/raft/{n:020}`, holds the whole state at one Raft index, so a restore needs no log. The leader writes a
//! checkpoint [`CHECKPOINT_INTERVAL`] after a change, or immediately if a caller waits in [`Checkpointer::wait`].

use crate::raft::{Applied, NodeId, Raft};
use crate::state::RESTORE_GAP;
use crate::succession::Holder;
use crate::timing::CHECKPOINT_INTERVAL;
use common::register::Register;
use common::store::SharedStore;
use common::{Error, ErrorKind, Result};
use object_store::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A waiter fails after this long. Its change stays committed.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay after a failed write, and between leadership checks on a follower.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Checkpoints between deletions of old versions, which need a list request.
const CHECKPOINTS_PER_TRIM: u64 = 16;

/// A handle for requesting a checkpoint and waiting for it.
#[derive(Clone, Debug)]
pub struct Checkpointer {
    wanted: watch::Sender<u64>,
    copied: watch::Receiver<u64>,
}

/// The background task that writes checkpoints while its node leads.
pub struct CheckpointTask {
    register: Register,
    raft: Raft,
    id: NodeId,
    /// The term that `next` and what was copied are known for.
    term: Option<u64>,
    applied: watch::Receiver<Arc<Applied>>,
    wanted: watch::Receiver<u64>,
    copied: watch::Sender<u64>,
    /// Set once another group has been restored from a checkpoint.
    fenced: watch::Sender<Option<Error>>,
    /// The version that the next put creates.
    next: u64,
    /// The claim of a node that started as the only voter. No peer would stop it from leading beside a copy of itself.
    sole_holder: Option<Holder>,
}

/// The copies.
pub(crate) fn register(store: SharedStore) -> Register {
    Register::new(store, Path::from(common::identity::CHECKPOINT_PREFIX))
}

/// A copier of this node's state. A node that is `alone` has all that was ever committed, so a copy that is ahead of it says
/// that the data folder is an old one.
///
/// # Errors
/// `Unavailable`, `Corrupt` for a damaged copy, `FailedPrecondition` for one that is ahead.
pub async fn open(
    store: SharedStore,
    raft: Raft,
    id: NodeId,
    applied: watch::Receiver<Arc<Applied>>,
    alone: bool,
    holder: Option<Holder>,
) -> Result<(Checkpointer, CheckpointTask)> {
    let register = register(store);
    let (next, done, _) = newest(&register).await?;
    let here = applied.borrow().index();
    if alone && done > here {
        return Err(Error::refused(format!(
            "the object store has a copy of the cluster's state at entry {done}, this data folder ends at {here}: it is an old copy of \
             the folder; restore the newest one"
        )));
    }
    let (wanted, want_seen) = watch::channel(0);
    let (copied, copy_seen) = watch::channel(done);
    let fenced = watch::Sender::new(None);
    Ok((
        Checkpointer { wanted, copied: copy_seen },
        CheckpointTask {
            register,
            raft,
            id,
            term: None,
            applied,
            wanted: want_seen,
            copied,
            fenced,
            next,
            sole_holder: holder.filter(|_| alone),
        },
    ))
}

/// The version that the next put creates, the entry that the newest copy ends with, and the term that it was put in.
async fn newest(register: &Register) -> Result<(u64, u64, u64)> {
    let newest = register.newest().await?;
    let (next, epoch) = newest.as_ref().map_or((1, 0), |newest| (newest.number + 1, newest.epoch));
    let done = newest.map(|newest| Applied::decode(&newest.content)).transpose()?.map_or(0, |copy| copy.index());
    Ok((next, done, epoch))
}

async fn trim(register: Register, newest: u64) {
    if let Err(e) = register.trim(newest).await {
        tracing::warn!(error = %e, "cannot delete old checkpoints; will retry after a later checkpoint");
    }
}

impl Checkpointer {
    /// Returns once the state at `index` or a later one is in the object store.
    ///
    /// # Errors
    /// `Unavailable` after a while without.
    pub async fn wait(&self, index: u64) -> Result<()> {
        self.wanted.send_if_modified(|wanted| {
            let more = *wanted < index;
            *wanted = index.max(*wanted);
            more
        });
        let mut copied = self.copied.clone();
        let waited = tokio::time::timeout(WAIT_TIMEOUT, copied.wait_for(|done| *done >= index)).await;
        if matches!(waited, Ok(Ok(_))) {
            return Ok(());
        }
        Err(Error::unavailable(
            "the change is committed but not yet copied to the object store, which does not respond: repeat the command",
        ))
    }
}

impl CheckpointTask {
    /// Gets an error once a restored group or a copy of this node has replaced it. The node must then stop.
    #[must_use]
    pub fn fenced(&self) -> watch::Sender<Option<Error>> {
        self.fenced.clone()
    }

    /// Copies until `stop`, and once more then if something has changed.
    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        loop {
            let stopped = tokio::select! {
                _ = stop.wait_for(|stop| *stop) => true,
                () = self.due() => false,
            };
            if let Err(e) = self.copy().await {
                if e.kind == ErrorKind::Fenced {
                    tracing::error!(error = %e, "this group of masters has been replaced");
                    self.fenced.send_replace(Some(e));
                    return;
                }
                tracing::warn!(error = %e, "cannot write a checkpoint to the object store");
                let _ = tokio::time::timeout(RETRY_DELAY, stop.wait_for(|stop| *stop)).await;
            }
            if stopped {
                return;
            }
        }
    }

    /// Returns when a copy is wanted at once, or a change has waited long enough.
    async fn due(&mut self) {
        let copied = *self.copied.borrow();
        let waited_for = self.wanted.wait_for(|wanted| *wanted > copied);
        let changed_long_ago = async {
            let _ = self.applied.wait_for(|applied| applied.index() > copied).await;
            tokio::time::sleep(CHECKPOINT_INTERVAL).await;
        };
        tokio::select! {
            _ = waited_for => {}
            () = changed_long_ago => {}
        }
    }

    async fn copy(&mut self) -> Result<()> {
        let Some(term) = self.leads_in() else {
            // Whoever leads copies; this node looks again now and then.
            self.term = None;
            tokio::time::sleep(RETRY_DELAY).await;
            return Ok(());
        };
        if self.term != Some(term) {
            self.take_over(term).await?;
            self.term = Some(term);
        }
        let applied = self.applied.borrow().clone();
        while applied.index() > *self.copied.borrow() {
            if let Some(holder) = &self.sole_holder {
                holder.check().await?;
            }
            if self.register.put(self.next, term, &applied.encode()?).await? {
                self.next += 1;
                self.copied.send_replace(applied.index());
                if self.next.is_multiple_of(CHECKPOINTS_PER_TRIM) {
                    // In the background: splits and schema changes wait for the next copy.
                    tokio::spawn(trim(self.register.clone(), self.next - 1));
                }
                return Ok(());
            }
            // A put of an earlier leader: what it holds may be older than this state, but never is the copy to go back.
            self.take_over(term).await?;
        }
        Ok(())
    }

    /// Goes on from the newest copy, whoever has put it, unless that was a master of a later term.
    async fn take_over(&mut self, term: u64) -> Result<()> {
        let (next, done, epoch) = newest(&self.register).await?;
        if epoch >= term.saturating_add(RESTORE_GAP / 2) {
            return Err(Error::fenced(format!(
                "the cluster's state was restored from its copy, in term {epoch}; this group's term {term} is over: stop it, and let new \
                 masters join the restored one"
            )));
        }
        if epoch > term {
            return Err(Error::unavailable(format!("a master with a term above {term} has written a checkpoint to this object store")));
        }
        self.next = next;
        self.copied.send_replace(done);
        Ok(())
    }

    fn leads_in(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        (metrics.current_leader == Some(self.id)).then_some(metrics.current_term)
    }
}
