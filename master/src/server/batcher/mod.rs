//! Group commit: concurrent claims and publishes share a Raft entry, and with it a sync and a message to each watcher.
//!
//! Commands queue while an entry is in flight, and form the next one. Each gets its own reply.
//!
//! - `siblings` decides whether a batch also waits for the commands of other runs.

mod siblings;

#[cfg(test)]
mod tests;

use crate::entry::{Operation, Outcome};
use crate::raft::Applied;
use crate::{json, offload};
use common::envelope::AsJson;
use common::time::Micros;
use common::{Error, Result};
use protocol::rpc::master::{Command, Reply};
use siblings::Siblings;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

/// Commands in one entry. Snapshots are taken by the number of entries, so this also bounds the replay at startup.
const MAX_COMMANDS: usize = 32;
/// Bytes of JSON at which a batch is closed. A larger command gets its own entry.
const FULL_BYTES: usize = 256 << 10;
/// The longest wait for the entry in flight. A leader that has lost its quorum may never learn the outcome.
const MAX_IN_FLIGHT_WAIT: Duration = Duration::from_millis(50);

// Replication encodes a batch inline.
const _: () = assert!(2 * FULL_BYTES < offload::LARGE_BYTES);

/// The Raft log and its state machine.
#[async_trait::async_trait]
pub(super) trait Log: Send + Sync {
    /// The time that an entry would get.
    fn now(&self) -> Micros;

    fn applied(&self) -> Arc<Applied>;

    /// Commits and applies an entry, and returns its index too. Fails if it was not committed or the outcome is unknown.
    async fn write(&self, what: Operation) -> Result<(u64, Outcome)>;
}

/// A command that waits for its entry.
struct Queued {
    command: Command,
    bytes: usize,
    arrived: Instant,
    reply: oneshot::Sender<Result<(u64, Reply)>>,
}

/// Proposes the entries of one master.
pub(super) struct Batcher {
    log: Arc<dyn Log>,
    queue: mpsc::UnboundedSender<Queued>,
}

impl Batcher {
    /// Starts a task that ends when the batcher is dropped.
    pub(super) fn start(log: Arc<dyn Log>) -> Self {
        let (queue, queued) = mpsc::unbounded_channel();
        tokio::spawn(serve(log.clone(), queued));
        Self { log, queue }
    }

    /// Commits a command, and returns the index of its entry too. A claim or a publish may share the entry.
    ///
    /// # Errors
    /// The command's own; `Unavailable` if it was not committed or the outcome is unknown.
    pub(super) async fn propose(&self, command: Command) -> Result<(u64, Reply)> {
        let may_share = matches!(command, Command::Claim { .. } | Command::Publish(_));
        let bytes = if may_share { json::size_within(&command, FULL_BYTES) } else { None };
        let Some(bytes) = bytes else { return self.propose_alone(Operation::Command(AsJson(command))).await };
        let (reply, replied) = oneshot::channel();
        let gone = || Error::unavailable("this master is shutting down");
        self.queue.send(Queued { command, bytes, arrived: Instant::now(), reply }).map_err(|_| gone())?;
        replied.await.map_err(|_| gone())?
    }

    /// Commits one command or change in an entry of its own.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub(super) async fn propose_alone(&self, what: Operation) -> Result<(u64, Reply)> {
        let (index, Outcome(mut results)) = self.log.write(what).await?;
        let reply = results.pop().ok_or_else(|| Error::internal(format!("Raft entry {index} has no result")))??;
        Ok((index, reply))
    }
}

async fn serve(log: Arc<dyn Log>, mut queued: mpsc::UnboundedReceiver<Queued>) {
    let mut siblings = Siblings::default();
    while let Some(first) = queued.recv().await {
        let batch = gather(log.as_ref(), &mut siblings, first, &mut queued).await;
        // The commit goes on after the timeout.
        let _ = timeout(MAX_IN_FLIGHT_WAIT, tokio::spawn(commit(log.clone(), batch))).await;
    }
}

/// Collects the commands of one entry. All waiting counts from the arrival of the first.
async fn gather(log: &dyn Log, siblings: &mut Siblings, first: Queued, queued: &mut mpsc::UnboundedReceiver<Queued>) -> Vec<Queued> {
    let (since, mut next) = (first.arrived, Some(first));
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while let Some(member) = next.take() {
        siblings.note(&log.applied().state, &member.command, log.now().before(member.arrived.elapsed()));
        bytes += member.bytes;
        batch.push(member);
        if batch.len() >= MAX_COMMANDS || bytes >= FULL_BYTES {
            break;
        }
        next = queued.try_recv().ok();
        if next.is_none() {
            let commands: Vec<&Command> = batch.iter().map(|member| &member.command).collect();
            let wait = siblings.wait(&log.applied().state, &commands, log.now().before(since.elapsed()));
            if since.elapsed() < wait {
                next = timeout_at(since + wait, queued.recv()).await.ok().flatten();
            }
        }
    }
    batch
}

async fn commit(log: Arc<dyn Log>, batch: Vec<Queued>) {
    // A caller that has given up no longer delays a leadership transfer, and nobody would renew its claim.
    let wanted = batch.into_iter().filter(|member| !member.reply.is_closed());
    let (mut commands, replies): (Vec<_>, Vec<_>) = wanted.map(|member| (AsJson(member.command), member.reply)).unzip();
    let what = match commands.len() {
        0 => return,
        1 => Operation::Command(commands.remove(0)),
        _ => Operation::Batch(commands),
    };
    let (index, results) = match log.write(what).await {
        Ok((index, Outcome(results))) => (index, results),
        Err(error) => (0, vec![Err(error); replies.len()]),
    };
    for (reply, result) in replies.into_iter().zip(results) {
        let _ = reply.send(result.map(|reply| (index, reply)));
    }
}
