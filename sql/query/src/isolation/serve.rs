//! The main loop of a query worker: reads requests and catalog changes from stdin, and writes responses to stdout.

use super::wire::{FromWorker, Headers, ToWorker};
use crate::process::{introduce, limit, pipe};
use crate::{metrics, spill};
use axum::Router;
use axum::body::Body;
use axum::http::Request;
use cluster_client::{CatalogFeed, Cluster};
use common::time::SystemClock;
use common::{Error, Result};
use futures::{FutureExt, StreamExt};
use protocol::catalog::Catalog;
use protocol::runtime::RuntimeEnv;
use std::io::{BufWriter, Write, stdin};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;
use tower::ServiceExt;

/// Bytes of one body message at most.
const MAX_CHUNK_BYTES: usize = 1 << 20;

/// Serves the gateway's requests until it closes stdin, then exits the process.
///
/// `routes` gets the cluster, and the bytes that operators may hold before they spill, which the gateway keeps current.
/// The future blocks its thread while it plans and while the gateway reads slowly, so run it with `block_on`.
///
/// # Errors
/// If the worker cannot be set up, or cannot write to the gateway.
pub async fn serve(routes: impl FnOnce(Arc<Cluster>, Arc<AtomicU64>) -> Result<Router>) -> Result<()> {
    introduce("stele-query");
    let Some(ToWorker::Setup(setup)) = next_message()? else { return Ok(()) };
    limit(setup.memory_bytes, None)?;
    // Running out of memory is an expected way to exit, and a core dump would be gigabytes.
    let _ = rlimit::Resource::CORE.set(0, 0);
    spill::inherit();
    let (cluster, shown) = Cluster::shown_with_masters(&setup.masters, &RuntimeEnv::machine(SystemClock::shared()))?;
    let spill_at = Arc::new(AtomicU64::new(0));
    let mut requests = listen(shown, spill_at.clone())?;
    let router = routes(cluster.clone(), spill_at)?;
    // Not `Stdout`, which flushes at every newline.
    let stdout = std::io::stdout().as_fd().try_clone_to_owned().map_err(|e| Error::unavailable(format!("cannot open stdout: {e}")))?;
    let mut output = BufWriter::new(std::fs::File::from(stdout));
    while let Some(request) = requests.recv().await {
        let Ok(response) = router.clone().oneshot(request).await;
        let (head, body) = response.into_parts();
        write(&mut output, &FromWorker::Head { status: head.status.as_u16(), headers: Headers::of(&head.headers) })?;
        let error = write_body(&mut output, body).await?;
        let damaged = cluster.take_suspects().now_or_never().unwrap_or_default().into_iter().collect();
        write(&mut output, &FromWorker::End { error, damaged, plans: metrics::take_plan_counts() })?;
        pipe::flush(&mut output)?;
    }
    Ok(())
}

/// Writes a body; returns the error that cut it off, if any.
async fn write_body(output: &mut impl Write, body: Body) -> Result<Option<Error>> {
    let mut chunks = body.into_data_stream();
    while let Some(chunk) = chunks.next().await {
        match chunk {
            Err(e) => return Ok(Some(body_error(&e))),
            Ok(chunk) => {
                for piece in chunk.chunks(MAX_CHUNK_BYTES) {
                    write(output, &FromWorker::Chunk)?;
                    pipe::write(output, piece)?;
                }
                pipe::flush(output)?;
            }
        }
    }
    Ok(None)
}

/// The error that has ended a response body, with its kind.
#[must_use]
pub fn body_error(error: &axum::Error) -> Error {
    let mut causes = std::iter::successors(std::error::Error::source(error), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<Error>().cloned()).unwrap_or_else(|| Error::internal(error.to_string()))
}

fn write(output: &mut impl Write, message: &FromWorker) -> Result<()> {
    pipe::write(output, &pipe::encode(message)?)
}

fn next_message() -> Result<Option<ToWorker>> {
    pipe::read(&mut stdin().lock()).map(|message| pipe::decode(&message)).transpose()
}

/// Reads messages on a thread of its own, so that the process exits with its gateway even in the middle of a query.
fn listen(shown: CatalogFeed, spill_at: Arc<AtomicU64>) -> Result<mpsc::Receiver<Request<Body>>> {
    let (sender, requests) = mpsc::channel(1);
    let thread = std::thread::Builder::new().name("gateway".into()).spawn(move || {
        let result = receive(&shown, &spill_at, &sender);
        if let Err(e) = &result {
            eprintln!("{e}");
        }
        std::process::exit(i32::from(result.is_err()));
    });
    thread.map(|_| requests).map_err(|e| Error::unavailable(format!("cannot start a thread: {e}")))
}

fn receive(shown: &CatalogFeed, spill_at: &AtomicU64, requests: &mpsc::Sender<Request<Body>>) -> Result<()> {
    let mut catalog = Catalog::default();
    while let Some(message) = next_message()? {
        match message {
            ToWorker::Setup(_) => return Err(Error::internal("a query worker was set up twice")),
            ToWorker::SpillAt(bytes) => spill_at.store(bytes, Ordering::Relaxed),
            ToWorker::Catalog(changes) => {
                catalog = catalog.after(*changes).ok_or_else(|| Error::internal("a query worker missed a catalog change"))?;
                shown.show(catalog.clone());
            }
            ToWorker::Request { target, headers } => {
                let Some(body) = pipe::read(&mut stdin().lock()) else { break };
                let mut request = Request::post(target).body(Body::from(body)).map_err(|e| Error::internal(e.to_string()))?;
                *request.headers_mut() = headers.into_map()?;
                if requests.blocking_send(request).is_err() {
                    break;
                }
            }
        }
    }
    Ok(())
}
