//! Appends that may take longer than a heartbeat interval.
//!
//! openraft cancels each append after one heartbeat interval, whatever its size, and then repeats it. A [`Transfer`] runs in its own
//! task, so the repeated request waits for the same RPC instead of starting again.

use super::TypeConfig;
use super::transport::{Call, Failure, Transport};
use crate::entry::Operation;
use crate::{json, offload};
use openraft::error::NetworkError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::{Entry, EntryPayload, LogId, Vote};
use std::time::Duration;
use tokio::task::JoinHandle;

/// Time for the round trip and the follower's fsync. The transport adds time for the size of the message.
const APPEND_TIMEOUT: Duration = Duration::from_millis(1500);

pub(super) type Append = AppendEntriesRequest<TypeConfig>;
pub(super) type Appended = Result<AppendEntriesResponse<u64>, Failure>;

/// An append RPC in flight. Dropping it cancels the RPC.
#[derive(Debug)]
pub(super) struct Transfer {
    vote: Vote<u64>,
    previous: Option<LogId<u64>>,
    last: Option<LogId<u64>>,
    task: JoinHandle<Appended>,
}

impl Transfer {
    pub(super) fn start(transport: Transport, request: Append) -> Self {
        let (vote, previous, last) = (request.vote, request.prev_log_id, last_log_id(&request));
        let task = tokio::spawn(async move {
            let encoder = transport.clone();
            let message = offload::run(request.entries.iter().any(is_large), move || encoder.encode(&request)).await;
            transport.send(Call::Append, message, APPEND_TIMEOUT).await
        });
        Self { vote, previous, last, task }
    }

    /// Whether this transfer carries the first entries of `request`. A leader never changes its own entries.
    pub(super) fn is_prefix_of(&self, request: &Append) -> bool {
        self.vote == request.vote && self.previous == request.prev_log_id && self.last <= last_log_id(request)
    }

    /// Waits for the response. A success covers only the entries that this transfer carries. Cancel safe; returns at most once.
    #[expect(clippy::result_large_err, reason = "openraft defines the error type")]
    pub(super) async fn response(&mut self) -> Appended {
        match (&mut self.task).await.map_err(|e| NetworkError::new(&e))?? {
            AppendEntriesResponse::Success => Ok(AppendEntriesResponse::PartialSuccess(self.last)),
            other => Ok(other),
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn last_log_id(request: &Append) -> Option<LogId<u64>> {
    request.entries.last().map(|entry| entry.log_id)
}

fn is_large(entry: &Entry<TypeConfig>) -> bool {
    let EntryPayload::Normal(entry) = &entry.payload else { return false };
    matches!(&entry.what, Operation::Command(command) if json::exceeds(&command.0, offload::LARGE_BYTES))
}
