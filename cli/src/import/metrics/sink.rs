//! The destination of an import: collects samples into remote write requests, and saves the position after each.

use super::checkpoint::{Checkpoint, Position};
use super::options::MetricsArgs;
use super::retry::{retried, status, warn};
use crate::client::Client;
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common::time::Micros;
use reqwest::header::{CONTENT_ENCODING, CONTENT_TYPE};
use reqwest::{Method, StatusCode};
use series_wire::client::WriteRequest;
use std::time::{Duration, Instant};

/// A request is sent at this uncompressed size, which is about 450,000 samples.
const REQUEST_BYTES: usize = 8 << 20;
/// A slow source still gets a checkpoint and a line of progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Sink<'a> {
    args: &'a MetricsArgs,
    client: Client,
    checkpoint: Checkpoint,
    pub(super) request: WriteRequest,
    /// A source advances it only past samples that it has added to `request`.
    pub(super) position: Position,
    samples: u64,
    /// The samples that overlap a roll-up.
    skipped: u64,
    partial_requests: u64,
    reported_at: Instant,
}

impl<'a> Sink<'a> {
    /// Loads the checkpoint, and tests the table with an empty write.
    pub(super) async fn open(args: &'a MetricsArgs) -> Result<Self> {
        let (client, checkpoint, mut request) = (Client::new(&args.url.url)?, Checkpoint::of(args), WriteRequest::new(&args.labels));
        let resumed = if args.restart { None } else { checkpoint.load()? };
        match send(&client, &args.table, request.take()?.0.into()).await {
            Err(error) if status(&error) != Some(StatusCode::SERVICE_UNAVAILABLE) => return Err(error),
            _ if resumed.is_some() => eprintln!("resuming from {}", checkpoint.path.display()),
            _ => {}
        }
        let position = resumed.unwrap_or_default();
        checkpoint.save(&position)?;
        Ok(Self { args, client, checkpoint, request, position, samples: 0, skipped: 0, partial_requests: 0, reported_at: Instant::now() })
    }

    pub(super) async fn flush_if_due(&mut self) -> Result<()> {
        let reports = self.reported_at.elapsed() >= PROGRESS_INTERVAL;
        if reports || self.request.bytes() >= REQUEST_BYTES {
            self.flush().await?;
        }
        if reports {
            let Position { source, lines, next } = &self.position;
            let place = next.as_ref().map_or_else(|| format!("line {lines}"), |(_, millis)| Micros(millis * 1000).to_rfc3339());
            eprintln!("sent {} samples; source {} of {} is at {place}", self.samples, source + 1, self.args.sources.len());
            self.reported_at = Instant::now();
        }
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<()> {
        let (body, samples) = self.request.take()?;
        let body = Bytes::from(body);
        match retried(|| send(&self.client, &self.args.table, body.clone())).await {
            Err(error) if status(&error) == Some(StatusCode::BAD_REQUEST) => {
                if !self.args.skip_rejected {
                    bail!("{error}; to import the other samples, add --skip-rejected");
                }
                warn(&error.to_string());
                self.partial_requests += 1;
            }
            outcome => self.skipped += outcome?,
        }
        self.samples += samples;
        self.checkpoint.save(&self.position)
    }

    pub(super) fn finish(self) -> Result<()> {
        let (samples, table, path) = (self.samples.saturating_sub(self.skipped), &self.args.table, &self.checkpoint.path);
        if self.skipped > 0 {
            warn(&format!("skipped {} samples at times for which {table} has roll-ups of their series already", self.skipped));
        }
        match self.partial_requests {
            0 => println!("imported {samples} samples into {table}"),
            requests => println!("sent {samples} samples to {table}, which rejected some in {requests} of the requests"),
        }
        std::fs::remove_file(path).with_context(|| format!("cannot delete the checkpoint {}", path.display()))
    }
}

/// Returns the number of skipped samples. History takes no part in the election of a replica.
async fn send(client: &Client, table: &str, body: Bytes) -> Result<u64> {
    let request =
        client.request_under("timeseries", Method::POST, &[table, "api", "v1", "write"]).query(&[("replicas", "all"), ("overlap", "skip")]);
    let response =
        client.send(request.header(CONTENT_TYPE, "application/x-protobuf").header(CONTENT_ENCODING, "snappy").body(body)).await?;
    Ok(response.headers().get("x-stele-samples-skipped").and_then(|count| count.to_str().ok()?.parse().ok()).unwrap_or(0))
}
