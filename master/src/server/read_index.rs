//! ReadIndex leadership check: confirms with a quorum that this node still leads, before it serves a read or renews a lease.
//!
//! Each request is answered by a quorum round that starts after the request. All waiting requests share one round.

use crate::raft::Raft;
use common::{Error, Result};
use openraft::error::{CheckIsLeaderError, RaftError};
use tokio::sync::{mpsc, oneshot};

/// Quorum rounds before a confirmation fails. openraft gives each 100 ms, which a follower that is writing to its disk can miss.
const MAX_ATTEMPTS: usize = 3;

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
    while let Some(first) = asked.recv().await {
        let mut waiters = vec![first];
        while let Ok(more) = asked.try_recv() {
            waiters.push(more);
        }
        let answer = confirm(&raft).await;
        for waiter in waiters {
            let _ = waiter.send(answer.clone());
        }
    }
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
