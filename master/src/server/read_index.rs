//! ReadIndex leadership check: confirms with a quorum that this node still leads, before it serves a read or renews a lease.
//!
//! Each request is answered by a quorum round that starts after the request. All waiting requests share one round.

use crate::raft::Raft;
use common::{Error, Result};
use openraft::error::{CheckIsLeaderError, RaftError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Quorum rounds before a confirmation fails. openraft gives each 100 ms, which a follower that is writing to its disk can miss.
const MAX_ATTEMPTS: usize = 3;
/// The time for a restarted leader to commit the end of its log again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

type Waiter = oneshot::Sender<Result<()>>;

/// Confirms leadership with a quorum round that starts after the request. Waiting requests share one round.
#[derive(Clone, Debug)]
pub(super) struct ReadIndex {
    ask: mpsc::UnboundedSender<Waiter>,
}

impl ReadIndex {
    /// Ends with the last handle.
    pub(super) fn start(raft: Raft) -> Self {
        let (ask, asked) = mpsc::unbounded_channel();
        tokio::spawn(serve(raft, asked));
        Self { ask }
    }

    /// Returns once a quorum has confirmed that this node leads.
    ///
    /// # Errors
    /// `Unavailable`, if this node does not lead or reaches no quorum.
    pub(super) async fn confirm_leadership(&self) -> Result<()> {
        let (waiter, answer) = oneshot::channel();
        let gone = || Error::unavailable("this master is shutting down");
        self.ask.send(waiter).map_err(|_| gone())?;
        answer.await.map_err(|_| gone())?
    }
}

async fn serve(raft: Raft, mut asked: mpsc::UnboundedReceiver<Waiter>) {
    let mut has_caught_up = false;
    while let Some(first) = asked.recv().await {
        let mut waiters = vec![first];
        while let Ok(more) = asked.try_recv() {
            waiters.push(more);
        }
        let mut answer = confirm(&raft).await;
        if answer.is_ok() && !has_caught_up {
            answer = catch_up(&raft).await;
            has_caught_up = answer.is_ok();
        }
        for waiter in waiters {
            let _ = waiter.send(answer.clone());
        }
    }
}

/// Waits until the whole log is applied. After a restart, openraft resumes a leader's term without a new entry, and confirms reads at
/// the stored commit index, which can lack the last commands that were acknowledged.
async fn catch_up(raft: &Raft) -> Result<()> {
    let last = raft.metrics().borrow().last_log_index;
    let applied = raft.wait(Some(CATCH_UP_TIMEOUT)).applied_index_at_least(last, "first read").await;
    applied.map(drop).map_err(|_| Error::unavailable("this master has restarted, and has not applied its whole log yet: retry"))
}

fn no_quorum(raft: &Raft) -> Error {
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    let others = metrics.membership_config.membership().nodes().filter(|(id, _)| **id != metrics.id);
    let addresses: Vec<&str> = others.map(|(_, node)| node.addr.as_str()).collect();
    Error::unavailable(format!("this master reaches no quorum: check the other masters, at {}", addresses.join(", ")))
}

async fn confirm(raft: &Raft) -> Result<()> {
    let mut attempt = 1;
    loop {
        match raft.ensure_linearizable().await {
            Ok(_) => return Ok(()),
            Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) if attempt < MAX_ATTEMPTS => attempt += 1,
            Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => return Err(no_quorum(raft)),
            Err(e) => return Err(Error::unavailable(format!("this master cannot confirm that it leads: {e}"))),
        }
    }
}
