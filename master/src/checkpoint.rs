//! Metadata checkpoints: copies of the cluster state in the object store, from which lost masters are restored.
//!
//! Each version, `cluster/raft/{n:020}`, gives the state at one Raft index, so a restore needs no log. The leader writes the whole state
//! within [`Timing::checkpoint_interval`] of a change. For a caller of [`Checkpointer::wait`] it writes at once, and of a large state
//! only an `increment` to the preceding version. No version is deleted before a later full one exists.

mod increment;

use crate::offload;
use crate::raft::{Applied, NodeId, Raft};
use crate::state::RESTORE_GAP;
use crate::succession::Holder;
use common::register::{Register, Version};
use common::store::SharedStore;
use common::time::Timing;
use common::{Error, ErrorKind, Result};
use futures::{StreamExt, stream};
use increment::Increment;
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
/// A smaller state is always written whole.
const MIN_BASE_BYTES: usize = 128 << 10;
/// The most increments that a restore has to read.
const MAX_INCREMENTS: u64 = 1000;
const MAX_CONCURRENT_READS: usize = 16;

/// The last full checkpoint of this leader, and its increments.
struct Chain {
    base: u64,
    base_bytes: usize,
    increment_bytes: usize,
    /// The state of the newest version.
    last: Arc<Applied>,
}

impl Chain {
    fn takes(&self, number: u64) -> bool {
        self.base_bytes >= MIN_BASE_BYTES.max(self.increment_bytes) && number - self.base <= MAX_INCREMENTS
    }
}

/// The newest version. All is 0 if there is none.
#[derive(Default)]
struct Head {
    number: u64,
    term: u64,
    /// Its last Raft entry.
    index: u64,
    is_increment: bool,
}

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
    chain: Option<Chain>,
    /// Whether the newest version is an increment. A full checkpoint is then due, so that a restore reads one object.
    ends_in_increment: bool,
    /// The newest version at the last deletion of old ones.
    trimmed: u64,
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
    let Head { number, index: done, is_increment, .. } = head(&register).await?;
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
            next: number + 1,
            chain: None,
            ends_in_increment: is_increment,
            trimmed: number - number % CHECKPOINTS_PER_TRIM,
            sole_holder: holder.filter(|_| alone),
        },
    ))
}

async fn head(register: &Register) -> Result<Head> {
    let Some(Version { number, epoch, content }) = register.newest().await? else { return Ok(Head::default()) };
    let changed = Increment::decode(&content)?.map(|increment| increment.changed);
    Ok(Head { number, term: epoch, is_increment: changed.is_some(), index: Applied::decode(&changed.unwrap_or(content))?.index() })
}

/// The state of a version.
///
/// # Errors
/// `Unavailable`; `Corrupt` if an object of its chain is damaged or missing.
pub(crate) async fn load(register: &Register, version: &Version) -> Result<Applied> {
    let named = |number: u64, e: Error| e.context(format!("object '{}'", register.path(number)));
    let base = Increment::decode(&version.content).map_err(|e| named(version.number, e))?.map_or(version.number, |last| last.base);
    let mut chain = stream::iter(base..=version.number).map(|number| register.read(number)).buffered(MAX_CONCURRENT_READS);
    let (mut applied, mut number) = (Applied::default(), base);
    while let Some(found) = chain.next().await {
        let content = found?.ok_or_else(|| named(number, Error::corrupt("it is missing, and the newest checkpoint builds on it")))?.content;
        let next = Increment::decode(&content).and_then(|increment| match increment {
            Some(increment) => increment.apply(applied),
            None => Applied::decode(&content),
        });
        applied = next.map_err(|e| named(number, e))?;
        number += 1;
    }
    Ok(applied)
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
            let is_awaited = *self.wanted.borrow() > *self.copied.borrow();
            let may_increment = is_awaited && !stopped;
            if let Err(e) = self.copy(may_increment).await {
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
        let (copied, ends_in_increment) = (*self.copied.borrow(), self.ends_in_increment);
        let waited_for = self.wanted.wait_for(|wanted| *wanted > copied);
        let changed_long_ago = async {
            let _ = self.applied.wait_for(|applied| ends_in_increment || applied.index() > copied).await;
            tokio::time::sleep(Timing::current().checkpoint_interval).await;
        };
        tokio::select! {
            _ = waited_for => {}
            () = changed_long_ago => {}
        }
    }

    async fn copy(&mut self, may_increment: bool) -> Result<()> {
        let Some(term) = self.leads_in() else {
            // Whoever leads copies; this node looks again now and then.
            (self.term, self.chain) = (None, None);
            tokio::time::sleep(RETRY_DELAY).await;
            return Ok(());
        };
        if self.term != Some(term) {
            self.take_over(term).await?;
            self.term = Some(term);
        }
        let applied = self.applied.borrow().clone();
        while applied.index() + u64::from(self.ends_in_increment) > *self.copied.borrow() {
            if let Some(holder) = &self.sole_holder {
                holder.check().await?;
            }
            if self.put(term, applied.clone(), may_increment).await? {
                return Ok(());
            }
            // A put of an earlier leader: what it holds may be older than this state, but never is the copy to go back.
            self.take_over(term).await?;
        }
        Ok(())
    }

    /// False if another put has created the version. After that or an error, the next checkpoint is a full one.
    async fn put(&mut self, term: u64, last: Arc<Applied>, may_increment: bool) -> Result<bool> {
        let (number, state) = (self.next, last.clone());
        let is_large = self.chain.as_ref().is_some_and(|chain| chain.base_bytes > offload::LARGE_BYTES);
        let chain = self.chain.take().filter(|chain| may_increment && chain.takes(number));
        let bytes = match &chain {
            Some(chain) => Increment::encode(chain.base, &chain.last, &state)?,
            None => offload::run(is_large, move || state.encode()).await?,
        };
        if !self.register.put(number, term, &bytes).await? {
            return Ok(false);
        }
        (self.next, self.ends_in_increment) = (number + 1, chain.is_some());
        self.copied.send_replace(last.index());
        self.chain = Some(match chain {
            Some(chain) => Chain { increment_bytes: chain.increment_bytes + bytes.len(), last, ..chain },
            None => Chain { base: number, base_bytes: bytes.len(), increment_bytes: 0, last },
        });
        if !self.ends_in_increment && number >= self.trimmed + CHECKPOINTS_PER_TRIM {
            self.trimmed = number;
            // In the background: splits and schema changes wait for the next copy.
            tokio::spawn(trim(self.register.clone(), number));
        }
        Ok(true)
    }

    /// Goes on from the newest copy, whoever has put it, unless that was a master of a later term.
    async fn take_over(&mut self, term: u64) -> Result<()> {
        let Head { number, term: epoch, index, is_increment } = head(&self.register).await?;
        if epoch >= term.saturating_add(RESTORE_GAP / 2) {
            return Err(Error::fenced(format!(
                "the cluster's state was restored from its copy, in term {epoch}; this group's term {term} is over: stop it, and let new \
                 masters join the restored one"
            )));
        }
        if epoch > term {
            return Err(Error::unavailable(format!("a master with a term above {term} has written a checkpoint to this object store")));
        }
        (self.next, self.chain, self.ends_in_increment) = (number + 1, None, is_increment);
        self.copied.send_replace(index);
        Ok(())
    }

    fn leads_in(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        (metrics.current_leader == Some(self.id)).then_some(metrics.current_term)
    }
}
