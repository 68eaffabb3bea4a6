//! The task that sends a WAL to one replica. It has one request in flight, and what queues meanwhile forms the next group commit.
//!
//! A request is never repeated. After a failure the session is over, and the server may join again with a new one.

use super::messages::{Action, Entry, Peer, ReplicaRequest, ReplicaTransport, SessionId};
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// A replica that takes longer for a request leaves the set.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle link sends a request this often, so that a dead replica is replaced before a write or a takeover needs it.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// A group commit takes no further entries above this size.
const GROUP_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(super) enum LinkJob {
    Append(Entry),
    /// The entries up to this one are in the object store.
    Trim(u64),
}

#[derive(Debug)]
pub(super) enum LinkEvent {
    Joined,
    Synced { last: u64, bytes: usize },
    Failed(Error),
}

/// The receiving end of a session.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(super) transport: Arc<dyn ReplicaTransport>,
    pub(super) peer: Peer,
    pub(super) session: SessionId,
}

impl Link {
    /// Runs until a request fails or `jobs` is closed.
    pub(super) async fn run(self, jobs: mpsc::UnboundedReceiver<LinkJob>, events: mpsc::UnboundedSender<(u64, LinkEvent)>) {
        let report = |event| drop(events.send((self.session.number, event)));
        if let Err(e) = self.send_all(jobs, report).await {
            report(LinkEvent::Failed(e));
        }
    }

    /// Lets the replica delete the session. If this fails, the replica learns it from the object store.
    pub(super) async fn leave(self) {
        let _ = self.call(Action::Leave).await;
    }

    async fn send_all(&self, mut jobs: mpsc::UnboundedReceiver<LinkJob>, report: impl Fn(LinkEvent)) -> Result<()> {
        self.call(Action::Join).await?;
        report(LinkEvent::Joined);
        while let Some(first) = timeout(PING_INTERVAL, jobs.recv()).await.unwrap_or(Some(LinkJob::Trim(0))) {
            let (mut next, mut entries, mut bytes, mut stored) = (Some(first), Vec::new(), 0, None);
            while let Some(job) = next {
                match job {
                    LinkJob::Append(entry) => {
                        bytes += entry.weight();
                        entries.push(entry);
                    }
                    LinkJob::Trim(last) => stored = Some(last),
                }
                next = if bytes < GROUP_BYTES { jobs.try_recv().ok() } else { None };
            }
            if let Some(last) = entries.last().map(|entry| entry.number) {
                self.call(Action::Append(entries)).await?;
                report(LinkEvent::Synced { last, bytes });
            }
            if let Some(stored) = stored {
                self.call(Action::Trim(stored)).await?;
            }
        }
        Ok(())
    }

    async fn call(&self, action: Action) -> Result<()> {
        let call = self.transport.call(&self.peer, ReplicaRequest { to: self.peer.server, session: self.session, action });
        timeout(REQUEST_TIMEOUT, call).await.map_err(|_| Error::deadline(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())))?
    }
}
