//! Request supervision: relays one response from a query worker, and meanwhile keeps the worker's catalog and spill threshold
//! current.

use super::memory::Account;
use super::quota::QuotaAccounts;
use super::wire::FromWorker;
use super::worker::Worker;
use crate::metrics::add_plan_counts;
use crate::process::pipe::decode;
use crate::process::{Exit, ExitCause};
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use bytesize::ByteSize;
use cluster_client::Cluster;
use common::{Error, Reason, Result};
use futures::{SinkExt, Stream, StreamExt};
use std::time::Duration;
use tokio::sync::mpsc;

/// How often the memory of a busy worker is sampled under a large limit. A process touches about 100 MiB of new pages in this time.
const MAX_SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// How often it is sampled under a small limit, where a container has little room for an overshoot.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// Between those bounds, the interval is 1 ms for each so many bytes of the limit.
const LIMIT_BYTES_PER_MILLISECOND: u64 = 32 << 20;
/// When a request that ran out of memory may be retried: other queries may have finished by then.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A piece of a response. The head comes first.
#[derive(Debug)]
pub enum Piece {
    Head(StatusCode, HeaderMap),
    Chunk(Bytes),
}

/// Why a request did not complete.
pub enum Failure {
    /// The worker reached the memory limit before its response began, so another worker can answer.
    OutOfMemory(Error),
    Other(Error),
}

/// What supervises a request.
pub struct Exchange<'a> {
    pub cluster: &'a Cluster,
    /// The limit of the pool, for messages.
    pub memory_bytes: u64,
    /// Whether a worker must be stopped because the pool is out of memory.
    pub must_stop: &'a (dyn Fn(&Account) -> bool + Sync),
    pub quotas: QuotaAccounts,
}

impl Exchange<'_> {
    /// Relays the response to the request that `worker` has been sent. After an error the worker must not be used again.
    pub async fn relay(&self, worker: &mut Worker, pieces: &mpsc::Sender<Piece>) -> Result<(), Failure> {
        let Worker { child, account, sent, .. } = worker;
        let interval =
            Duration::from_millis(self.memory_bytes / LIMIT_BYTES_PER_MILLISECOND).clamp(MIN_SAMPLE_INTERVAL, MAX_SAMPLE_INTERVAL);
        let supervise = async {
            loop {
                tokio::select! {
                    () = tokio::time::sleep(interval) => {}
                    _ = self.cluster.catalog_after(sent.catalog_version()) => {}
                }
                if let Err(e) = self.quotas.charge(account.sample()) {
                    return Failure::Other(e);
                }
                if (self.must_stop)(account) {
                    return Failure::OutOfMemory(self.out_of_memory());
                }
                // A worker that cannot be written to has exited, which the other branch reports with its cause.
                let _ = sent.update(&mut child.input, self.cluster.catalog(), self.quotas.spill_threshold(account)).await;
                let _ = SinkExt::<Bytes>::flush(&mut child.input).await;
            }
        };
        let mut has_begun = false;
        let completed = tokio::select! {
            completed = self.copy(&mut child.output, pieces, &mut has_begun) => completed.map_err(Failure::Other),
            failure = supervise => Err(failure),
        };
        let failure = match completed {
            Ok(true) => return Ok(()),
            Ok(false) => self.explain(&child.exit().await),
            Err(failure) => failure,
        };
        Err(match failure {
            Failure::OutOfMemory(error) if has_begun => Failure::Other(error),
            failure => failure,
        })
    }

    /// Copies a response to `pieces`; `false` if the worker exits before its end.
    async fn copy<M: Into<Bytes>>(
        &self,
        output: &mut (impl Stream<Item = std::io::Result<M>> + Unpin),
        pieces: &mpsc::Sender<Piece>,
        has_begun: &mut bool,
    ) -> Result<bool> {
        while let Some(Ok(message)) = output.next().await {
            let piece = match decode(&message.into())? {
                FromWorker::Head { status, headers } => {
                    Piece::Head(StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), headers.into_map()?)
                }
                FromWorker::Chunk => match output.next().await {
                    Some(Ok(chunk)) => Piece::Chunk(chunk.into()),
                    _ => break,
                },
                FromWorker::End { error, damaged, plans } => {
                    add_plan_counts(plans);
                    let catalog = self.cluster.catalog();
                    for table in damaged.into_iter().filter_map(|id| catalog.table_by_id(id)) {
                        self.cluster.suspect(table, &Error::corrupt("a query found a damaged object"));
                    }
                    return error.map_or(Ok(true), Err);
                }
            };
            *has_begun = true;
            pieces.send(piece).await.map_err(|_| Error::unavailable("the client has disconnected"))?;
        }
        Ok(false)
    }

    fn explain(&self, exit: &Exit) -> Failure {
        Failure::Other(match exit.cause() {
            ExitCause::OutOfMemory => return Failure::OutOfMemory(self.out_of_memory()),
            ExitCause::Killed => Error::exhausted(
                "the query worker was killed, probably because the machine or its container ran out of memory: retry, or lower \
                 query_memory_bytes",
                RETRY_AFTER,
            ),
            ExitCause::StackOverflow => Reason::StatementTooComplex
                .error("the SQL or its template is nested too deeply: split it into several queries or derived tables"),
            ExitCause::Finished | ExitCause::Crashed => Error::internal(format!("the query worker exited {exit}")),
        })
    }

    fn out_of_memory(&self) -> Error {
        let limit = ByteSize::b(self.memory_bytes).display().iec();
        let message = format!(
            "the query needs more memory than is free: all queries of a gateway share {limit}; make it smaller, retry later, or raise \
             query_memory_bytes"
        );
        Error::exhausted(message, RETRY_AFTER)
    }
}
