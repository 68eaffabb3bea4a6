//! The gateway's handle to one query worker: starts the process, and sends it requests and catalog changes.

use super::catalog_diff::diff;
use super::memory::{Account, Budget};
use super::quota::QuotaAccounts;
use super::wire::{Headers, Setup, ToWorker};
use crate::process::pipe::encode;
use crate::process::{Allocator, Child, threads_for};
use axum::http::Request;
use bytes::Bytes;
use common::{Error, Result};
use futures::SinkExt;
use protocol::catalog::Catalog;
use std::sync::Arc;
use tokio::process::ChildStdin;
use tokio_util::codec::{FramedWrite, LengthDelimitedCodec};

/// The hidden subcommand that runs a query worker.
const SUBCOMMAND: &str = "query-worker";

/// How a worker trades speed for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Fast,
    /// For the second attempt of one query. An aggregate doubles its tables before it reserves them, so operators spill at half the
    /// usual threshold.
    LowMemory,
}

/// A query worker. Dropping it kills the process, which frees its spill files.
#[derive(Debug)]
pub struct Worker {
    pub child: Child,
    pub account: Account,
    pub sent: Sent,
    /// Whether it holds the compiler's cache of a project.
    pub has_compiled: bool,
}

/// The state that has been sent to a worker.
#[derive(Debug)]
pub struct Sent {
    mode: Mode,
    catalog: Arc<Catalog>,
    spill_at: u64,
}

type Input = FramedWrite<ChildStdin, LengthDelimitedCodec>;

impl Worker {
    pub async fn start(setup: Setup, mode: Mode, budget: &Arc<Budget>) -> Result<Self> {
        let allocator = if mode == Mode::Fast { Allocator::PerThread } else { Allocator::smallest(setup.memory_bytes) };
        let mut child = Child::spawn(SUBCOMMAND, threads_for(setup.memory_bytes), allocator)?;
        enqueue(&mut child.input, &ToWorker::Setup(setup)).await?;
        Ok(Self { account: budget.open(child.pid), child, sent: Sent { mode, catalog: Arc::default(), spill_at: 0 }, has_compiled: false })
    }

    /// Sends the current catalog and a request.
    pub async fn send(&mut self, catalog: Arc<Catalog>, request: &Request<Bytes>, quotas: &QuotaAccounts) -> Result<()> {
        let input = &mut self.child.input;
        self.sent.update(input, catalog, quotas.spill_threshold(&self.account)).await?;
        let target = request.uri().path_and_query().map_or("/", |target| target.as_str()).to_owned();
        enqueue(input, &ToWorker::Request { target, headers: Headers::of(request.headers()) }).await?;
        input.send(request.body().clone()).await.map_err(closed)
    }
}

impl Sent {
    pub fn catalog_version(&self) -> u64 {
        self.catalog.version
    }

    /// Enqueues what has changed. Cancel-safe: a change is recorded only once its message is buffered whole.
    pub async fn update(&mut self, input: &mut Input, catalog: Arc<Catalog>, spill_at: u64) -> Result<()> {
        if catalog.version != self.catalog.version || catalog.stage_workers != self.catalog.stage_workers {
            enqueue(input, &ToWorker::Catalog(Box::new(diff(&self.catalog, &catalog)))).await?;
            self.catalog = catalog;
        }
        let spill_at = if self.mode == Mode::Fast { spill_at } else { spill_at / 2 };
        if spill_at != self.spill_at {
            enqueue(input, &ToWorker::SpillAt(spill_at)).await?;
            self.spill_at = spill_at;
        }
        Ok(())
    }
}

async fn enqueue(input: &mut Input, message: &ToWorker) -> Result<()> {
    input.feed(encode(message)?).await.map_err(closed)
}

fn closed(error: std::io::Error) -> Error {
    Error::unavailable(format!("cannot write to a query worker: {error}"))
}
