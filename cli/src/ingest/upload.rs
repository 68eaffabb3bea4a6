//! Sends batches to the gateway under a bulk-load lease, retries on backpressure, and reports failed rows.

use super::batch::{Batch, Batches};
use super::identity::check_table_id;
use super::lease::IngestLease;
use super::load;
use super::numbers::NumberGuard;
use super::packed::needs_json;
use super::progress::{Progress, Unit};
use super::rejects::Rejects;
use super::retry::with_retries;
use crate::client::{Client, ErrorResponse, NDJSON};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::ids::TableId;
use common::time::Micros;
use futures::{StreamExt, TryStreamExt, stream};
use gateway::api::{Ingested, PackedLayout};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Body, Method, RequestBuilder};
use std::collections::HashSet;
use std::convert::Infallible;
use std::time::Duration;
use tokio_stream::wrappers::ReceiverStream;

/// Failed rows that are shown one by one; the rest is counted.
const MAX_SHOWN_ERRORS: u64 = 100;
/// The content type of packed and columnar rows.
const BINARY: &str = "application/octet-stream";

/// What to upload and how.
#[derive(Default)]
pub struct Upload {
    /// dataset.name
    pub table: String,
    /// The table's id at the start of the load, if known. The upload fails if the id changes.
    pub table_id: Option<TableId>,
    /// Requests at a time, at least 1.
    pub parallel: usize,
    /// For the progress bar.
    pub total: Option<u64>,
    /// Of `total` and of the source's position.
    pub unit: Unit,
    /// If all rows are stored, nothing older than this is expected any more.
    pub complete_until: Option<Micros>,
    /// Whether each row replaces the whole stored row.
    pub replaces: bool,
    /// Receives the rejected records.
    pub rejects: Option<Rejects>,
    /// Checks each batch before it is sent.
    pub guard: Option<NumberGuard>,
}

/// What became of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// Rows stored.
    pub stored: u64,
    /// Rows that failed.
    pub failed: u64,
    /// Rows whose event time lies more than 10 minutes after now.
    pub ahead: u64,
    /// Rows that are older than the retention.
    pub expired: u64,
    /// Rows that have the key of an earlier row of the input, and other values.
    pub overwritten: u64,
    /// Bytes of rows sent.
    pub bytes: u64,
    /// Lines taken from the source.
    pub lines: u64,
    /// From the first byte to the last answer.
    pub took: Duration,
}

/// Sends all batches with a bulk ingest open; errors go to stderr by file and line. `stored` is called after
/// each batch that is durable, in order, with the lines so far.
pub async fn upload(client: &Client, job: &Upload, batches: Batches, stored: impl Fn(u64) -> Result<()>) -> Result<Summary> {
    let lease = with_retries(|| IngestLease::open(client, &job.table)).await?;
    let progress = Progress::start(job.total, job.unit)?;
    let (mut summary, mut warned) = (Summary::default(), HashSet::new());
    let answers = ReceiverStream::new(load::join(batches.receiver, batches.load_bytes)).map(|load| async {
        let (load, mut answers) = (load?, Vec::new());
        let sending = Box::pin(send(client, job, &load, &mut answers));
        let outcome = match &job.guard {
            Some(guard) => guard.protect(client, &load, sending).await,
            None => sending.await,
        };
        anyhow::Ok((load, answers, outcome))
    });
    let mut answers = std::pin::pin!(answers.buffered(job.parallel));
    let outcome = 'loads: loop {
        let (load, answers, outcome) = match answers.try_next().await {
            Ok(Some(sent)) => sent,
            Ok(None) => break Ok(()),
            Err(e) => break Err(e),
        };
        for (batch, answer) in load.iter().zip(&answers) {
            summary.add(batch, answer, &progress);
            for warning in answer.warnings.iter().filter(|&warning| warned.insert(warning.clone())) {
                progress.say(&format!("warning: {warning}"));
            }
            progress.update(batch.position, summary.stored, summary.bytes);
            if let Some(Err(e)) = job.rejects.as_ref().map(|rejects| rejects.add(batch, answer)) {
                break 'loads Err(e);
            }
            stored(summary.lines)?;
        }
        if outcome.is_err() {
            break outcome;
        }
    };
    summary.took = progress.finish();
    if summary.failed > MAX_SHOWN_ERRORS {
        eprintln!("… and {} more rows failed", summary.failed - MAX_SHOWN_ERRORS);
    }
    let ended = || format!("the ingest into {} ended after {}", job.table, summary.sentence());
    outcome.with_context(ended)?;
    if let Some(at) = job.complete_until.filter(|_| summary.failed == 0) {
        check_table_id(client, &job.table, job.table_id).await.with_context(ended)?;
        // Before its readers go on: without a watermark, a table counts as complete up to now.
        set_watermark(client, &job.table, at).await.with_context(ended)?;
    }
    lease.close().await.with_context(ended)?;
    // Closing the lease brings the gateway's catalog up to date, so this check also sees a drop through another gateway.
    check_table_id(client, &job.table, job.table_id).await.with_context(ended)?;
    Ok(summary)
}

async fn set_watermark(client: &Client, table: &str, at: Micros) -> Result<()> {
    let body = serde_json::json!({ "at": at.to_rfc3339() });
    client.done(client.request(Method::PUT, &["tables", table, "watermark"]).json(&body)).await
}

/// Sends the batches of a load. `answers` receives the answer of each batch that is stored, in order.
async fn send(client: &Client, job: &Upload, load: &[Batch], answers: &mut Vec<Ingested>) -> Result<()> {
    match send_columnar(client, job, load).await {
        Ok(Some(all)) => answers.extend(all),
        Ok(None) => {}
        Err(e) if needs_json(&e) => tracing::debug!("a load is sent again as NDJSON: {e:#}"),
        Err(e) => return Err(e),
    }
    for batch in &load[answers.len()..] {
        answers.push(if batch.origins.is_empty() { Ingested::default() } else { with_retries(|| attempt(client, job, batch)).await? });
    }
    Ok(())
}

/// Sends all batches in one request, and returns the answer of each. `None` if they are not columnar.
async fn send_columnar(client: &Client, job: &Upload, load: &[Batch]) -> Result<Option<Vec<Ingested>>> {
    let Some(Batch { codec: Some(codec), columnar: Some(_), .. }) = load.first() else { return Ok(None) };
    let pieces: Vec<Bytes> = load.iter().filter(|batch| batch.columnar.is_some()).map(|batch| batch.body.clone()).collect();
    let (schema, length) = (PackedLayout::columnar_schema_of(codec.table()), pieces.iter().map(Bytes::len).sum::<usize>());
    let post = |body: Body| client.json::<Vec<Ingested>>(binary_request(client, job, &schema, body).header(CONTENT_LENGTH, length));
    // A stream spares a copy of the pieces, but it cannot follow a redirect.
    let answers = match with_retries(|| post(Body::wrap_stream(stream::iter(pieces.clone()).map(Ok::<_, Infallible>)))).await {
        Err(e) if e.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status.is_redirection()) => {
            with_retries(|| post(pieces.concat().into())).await?
        }
        answers => answers?,
    };
    ensure!(answers.len() == pieces.len(), "the gateway has answered for {} of {} batches", answers.len(), pieces.len());
    let mut answers = answers.into_iter();
    Ok(Some(load.iter().map(|batch| batch.columnar.as_ref().and_then(|_| answers.next()).unwrap_or_default()).collect()))
}

fn binary_request(client: &Client, job: &Upload, schema: &str, body: Body) -> RequestBuilder {
    let request = client.request(Method::POST, &["tables", &job.table, "ingest", "packed"]);
    request.query(&[("schema", schema)]).header(CONTENT_TYPE, BINARY).body(body)
}

async fn attempt(client: &Client, job: &Upload, batch: &Batch) -> Result<Ingested> {
    if let (Some(codec), None) = (&batch.codec, &batch.columnar) {
        match client.json::<Ingested>(binary_request(client, job, &PackedLayout::schema_of(codec.table()), batch.body.clone().into())).await
        {
            Err(e) if needs_json(&e) => tracing::debug!("a batch is sent again as NDJSON: {e:#}"),
            answer => return answer,
        }
    }
    // The gateway refuses packed rows of another table id, but an NDJSON request carries no id.
    check_table_id(client, &job.table, job.table_id).await?;
    let request = client.request(Method::POST, &["tables", &job.table, "ingest"]);
    let request = request.query(&[("mode", if job.replaces { "replace" } else { "merge" })]);
    client.json(request.header(CONTENT_TYPE, NDJSON).body(batch.ndjson()?)).await
}

impl Summary {
    fn add(&mut self, batch: &Batch, answer: &Ingested, progress: &Progress) {
        batch.warnings.iter().for_each(|warning| progress.say(&format!("warning: {warning}")));
        self.overwritten = batch.overwritten;
        let errors = answer.errors.iter().map(|e| format!("{}: {}", batch.origin(e.line), e.error));
        let bad = batch.bad.iter().map(|(name, line, why)| format!("{name}:{line}: {why}"));
        let room = MAX_SHOWN_ERRORS.saturating_sub(self.failed) as usize;
        errors.chain(bad).take(room).for_each(|line| progress.say(&line));
        self.stored += answer.rows;
        self.failed += answer.failed + batch.bad.len() as u64;
        self.ahead += answer.ahead;
        self.expired += answer.expired;
        self.bytes += batch.body.len() as u64;
        self.lines += batch.lines();
    }
}
