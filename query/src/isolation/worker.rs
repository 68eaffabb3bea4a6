//! The gateway's handle to one query worker: starts the process, sends it requests and catalog changes, and removes its spill
//! files.

use super::catalog_diff::diff;
use super::memory::{Account, Budget};
use super::wire::{Headers, Setup, ToWorker};
use crate::process::Child;
use crate::process::pipe::encode;
use axum::http::Request;
use bytes::Bytes;
use common::{Error, Result};
use futures::SinkExt;
use protocol::catalog::Catalog;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::process::ChildStdin;
use tokio_util::codec::{FramedWrite, LengthDelimitedCodec};

/// The hidden subcommand that runs a query worker.
const SUBCOMMAND: &str = "query-worker";

/// A query worker. Dropping it kills the process and removes its spill files.
#[derive(Debug)]
pub struct Worker {
    pub child: Child,
    pub account: Account,
    pub sent: Sent,
    /// Whether it holds the compiler's cache of a project.
    pub has_compiled: bool,
    _spill: SpillFolder,
}

/// The state that has been sent to a worker.
#[derive(Debug, Default)]
pub struct Sent {
    catalog: Arc<Catalog>,
    spill_at: u64,
}

/// The temporary folder of a worker. A killed worker cannot remove its own.
#[derive(Debug)]
struct SpillFolder(PathBuf);

type Input = FramedWrite<ChildStdin, LengthDelimitedCodec>;

impl Worker {
    pub async fn start(setup: Setup, budget: &Arc<Budget>) -> Result<Self> {
        let spill = SpillFolder(std::env::temp_dir().join(format!("stele-query-{:016x}", rand::random::<u64>())));
        let mut child = Child::spawn(SUBCOMMAND, &[("TMPDIR", spill.0.as_os_str())])?;
        enqueue(&mut child.input, &ToWorker::Setup(setup)).await?;
        Ok(Self { account: budget.open(child.pid), child, sent: Sent::default(), has_compiled: false, _spill: spill })
    }

    /// Sends the current catalog and a request.
    pub async fn send(&mut self, catalog: Arc<Catalog>, request: &Request<Bytes>) -> Result<()> {
        let input = &mut self.child.input;
        self.sent.update(input, catalog, self.account.spill_threshold()).await?;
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
        if catalog.version != self.catalog.version {
            enqueue(input, &ToWorker::Catalog(Box::new(diff(&self.catalog, &catalog)))).await?;
            self.catalog = catalog;
        }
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

impl Drop for SpillFolder {
    fn drop(&mut self) {
        let folder = std::mem::take(&mut self.0);
        // Deleting gigabytes takes too long for a request thread. The folder is missing if the worker could not create it.
        let remove = move || drop(std::fs::remove_dir_all(folder));
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}
