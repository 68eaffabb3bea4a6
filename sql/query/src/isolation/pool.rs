//! The pool of query workers: admission, worker reuse and cancellation.

use super::exchange::{Exchange, Failure, Piece};
use super::memory::{Account, Budget};
use super::quota::{MemoryQuota, QuotaAccounts, QuotaBudgets};
use super::wire::Setup;
use super::worker::{Mode, Worker};
use axum::body::Body;
use axum::http::{Request, Response};
use boxed::boxed;
use bytes::Bytes;
use cluster_client::Cluster;
use common::{Error, Result};
use futures::stream;
use parking_lot::{Mutex, MutexGuard};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// How long a request waits for a free worker.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Workers that are idle for this long are stopped, except the most recently used one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A worker that holds more than this share of the memory limit after a request is stopped, as its heap is fragmented.
const RETAINED_SHARE: u64 = 4;
/// Response pieces buffered between a worker and a slow client.
const BUFFERED_PIECES: usize = 4;

/// The limits of a pool.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Requests that run at once; at least one.
    pub workers: usize,
    /// Bytes of all workers together.
    pub memory_bytes: u64,
    /// The time limit of a request that has none of its own.
    pub timeout: Option<Duration>,
}

/// What a request does, which decides the worker that it prefers, and whether it may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// It runs a query, which gets a second attempt if its worker runs out of memory.
    Query,
    /// It may change the catalog.
    Ddl,
    /// It compiles a project, which is incremental on the worker that compiled the previous version.
    Compilation,
}

/// Starts query workers on demand and reuses them.
#[derive(Debug)]
pub struct QueryWorkers {
    cluster: Arc<Cluster>,
    limits: Limits,
    /// One permit for each running request.
    slots: Semaphore,
    budget: Arc<Budget>,
    quotas: QuotaBudgets,
    /// With the time of their last request, oldest first. Held only to add or remove workers.
    idle: Mutex<Vec<(Instant, Worker)>>,
    _reaper: AbortOnDropHandle<()>,
}

impl QueryWorkers {
    /// A pool without workers yet. Must be called on a runtime.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, limits: Limits) -> Arc<Self> {
        crate::metrics::register();
        Arc::new_cyclic(|pool| Self {
            cluster,
            limits,
            slots: Semaphore::new(limits.workers.clamp(1, Semaphore::MAX_PERMITS)),
            budget: Budget::new(limits.memory_bytes),
            quotas: QuotaBudgets::default(),
            idle: Mutex::default(),
            _reaper: AbortOnDropHandle::new(tokio::spawn(reap(pool.clone()))),
        })
    }

    /// Has a worker serve a `POST` request. Dropping the future, or the body before its end, kills the worker.
    ///
    /// `timeout` replaces that of the pool. It covers the queue and the whole response.
    ///
    /// # Errors
    /// `ResourceExhausted` if no worker becomes free or memory runs out, `DeadlineExceeded`, and `InvalidArgument` for a stack overflow.
    /// Once the response has begun, these errors end its body instead.
    #[boxed]
    pub async fn call(self: &Arc<Self>, request: Request<Bytes>, workload: Workload, timeout: Option<Duration>) -> Result<Response<Body>> {
        let (sender, mut pieces) = mpsc::channel(BUFFERED_PIECES);
        let pool = self.clone();
        // A task of its own, so that the limits are enforced while the client reads nothing.
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let serve = pool.serve(request, workload, &sender);
            match timeout.or(pool.limits.timeout) {
                None => serve.await,
                Some(limit) => tokio::time::timeout(limit, serve).await.unwrap_or_else(|_| Err(timed_out(limit))),
            }
        }));
        let Some(Piece::Head(status, headers)) = pieces.recv().await else {
            return Err(outcome(task).await.err().unwrap_or_else(|| Error::internal("a query worker sent no response")));
        };
        let body = stream::try_unfold((pieces, task), |(mut pieces, task)| async move {
            match pieces.recv().await {
                Some(Piece::Chunk(chunk)) => Ok(Some((chunk, (pieces, task)))),
                Some(Piece::Head(..)) => Err(Error::internal("a query worker sent two responses")),
                None => outcome(task).await.map(|()| None).inspect_err(|e| tracing::warn!(error = %e, "a response was cut off")),
            }
        });
        let mut response = Response::new(Body::from_stream(body));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }

    async fn serve(&self, request: Request<Bytes>, workload: Workload, pieces: &mpsc::Sender<Piece>) -> Result<()> {
        let _slot = tokio::time::timeout(MAX_QUEUE_TIME, self.slots.acquire()).await.map_err(|_| self.saturated())?;
        let _busy = crate::metrics::BusyWorker::start();
        let mut outcome = self.attempt(&request, workload, Mode::Fast, pieces).await;
        if workload == Workload::Query && matches!(outcome, Err(Failure::OutOfMemory(_))) {
            crate::metrics::count_low_memory_attempt();
            outcome = self.attempt(&request, workload, Mode::LowMemory, pieces).await;
        }
        outcome.map_err(|(Failure::OutOfMemory(error) | Failure::Other(error))| error)
    }

    async fn attempt(&self, request: &Request<Bytes>, workload: Workload, mode: Mode, pieces: &mpsc::Sender<Piece>) -> Result<(), Failure> {
        let (mut worker, quotas) = self.dispatch(request, workload, mode).await.map_err(Failure::Other)?;
        let must_stop = |account: &Account| self.must_stop(account);
        let exchange = Exchange { cluster: &self.cluster, memory_bytes: self.limits.memory_bytes, must_stop: &must_stop, quotas };
        exchange.relay(&mut worker, pieces).await?;
        // Closes the quota accounts before another request can take the worker.
        drop(exchange);
        worker.has_compiled |= workload == Workload::Compilation;
        if mode == Mode::Fast && worker.account.sample() <= self.limits.memory_bytes / RETAINED_SHARE {
            self.idle().push((Instant::now(), worker));
        }
        Ok(())
    }

    /// Sends the request to an idle worker, or else to a new one.
    async fn dispatch(&self, request: &Request<Bytes>, workload: Workload, mode: Mode) -> Result<(Worker, QuotaAccounts)> {
        let quotas = request.extensions().get::<Vec<MemoryQuota>>().map_or(&[][..], Vec::as_slice);
        while mode == Mode::Fast
            && let Some(mut worker) = self.take_idle(workload)
        {
            // The heap that earlier requests have left would count against the quota.
            if quotas.iter().any(|quota| worker.account.sample() > quota.bytes / 2) {
                continue;
            }
            let accounts = self.quotas.open(quotas, worker.child.pid);
            // A worker that died while it was idle has not seen the request.
            if worker.child.is_alive() && worker.send(self.cluster.catalog(), request, &accounts).await.is_ok() {
                return Ok((worker, accounts));
            }
        }
        let setup = Setup { masters: self.cluster.masters(), memory_bytes: self.limits.memory_bytes };
        let mut worker = Worker::start(setup, mode, &self.budget).await?;
        let accounts = self.quotas.open(quotas, worker.child.pid);
        // If it has exited already, reading its response reports why.
        let _ = worker.send(self.cluster.catalog(), request, &accounts).await;
        Ok((worker, accounts))
    }

    /// The most recently used worker, so that the others time out. Queries spare the compiler's cache if they can.
    fn take_idle(&self, workload: Workload) -> Option<Worker> {
        let mut idle = self.idle();
        let preferred = idle.iter().rposition(|(_, worker)| worker.has_compiled == (workload == Workload::Compilation));
        let at = preferred.or(idle.len().checked_sub(1))?;
        Some(idle.remove(at).1)
    }

    /// Over the memory limit, idle workers are stopped first, then the largest busy one.
    fn must_stop(&self, account: &Account) -> bool {
        if self.budget.is_exceeded() {
            self.idle().clear();
        }
        self.budget.is_exceeded() && account.is_largest()
    }

    fn saturated(&self) -> Error {
        let (workers, seconds) = (self.limits.workers.max(1), MAX_QUEUE_TIME.as_secs());
        Error::exhausted(format!("all {workers} query workers were busy for {seconds} s: retry later, or raise query_workers"), RETRY_AFTER)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, Worker)>> {
        self.idle.lock()
    }
}

async fn outcome(task: AbortOnDropHandle<Result<()>>) -> Result<()> {
    task.await.unwrap_or_else(|e| Err(Error::internal(format!("the task that supervises a query failed: {e}"))))
}

fn timed_out(limit: Duration) -> Error {
    let seconds = limit.as_secs_f64();
    Error::deadline(format!("the request was stopped after {seconds} s: allow more time with stele-timeout or query_timeout_seconds"))
}

/// Stops workers that have been idle for [`IDLE_TIMEOUT`].
async fn reap(pool: Weak<QueryWorkers>) {
    loop {
        tokio::time::sleep(IDLE_TIMEOUT / 4).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut idle = pool.idle();
        let expired = idle.iter().take_while(|(since, _)| since.elapsed() >= IDLE_TIMEOUT).count().min(idle.len().saturating_sub(1));
        idle.drain(..expired);
    }
}
