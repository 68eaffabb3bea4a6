//! The steps of a write request: authorization, admission, decoding, deduplication and storage.

use super::replicas::Replicas;
use super::store::{Options, Outcome, store};
use super::table;
use crate::failure::Failure;
use crate::metrics::Protocol;
use crate::request::{declared_length, joined, parameter};
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use common::schema::Table;
use gateway::frontend::{Frontend, Upload, offload, receive};
use series_wire::remote_write::{self, Version};
use series_wire::{Compression, Decoded, MAX_BODY_BYTES, influx, otlp};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::time::Instant;

/// Remote write 1.0 decodes this many times faster per byte than the text for which [`offload`] is sized.
const V1_SPEEDUP: usize = 8;

pub enum Format {
    RemoteWrite(Version),
    Otlp(otlp::Encoding),
    Influx(influx::Options),
}

/// How to decode a body.
pub struct Encoding {
    pub format: Format,
    pub compression: Compression,
}

impl Encoding {
    fn protocol(&self) -> Protocol {
        match self.format {
            Format::RemoteWrite(Version::V1) => Protocol::RemoteWrite1,
            Format::RemoteWrite(Version::V2) => Protocol::RemoteWrite2,
            Format::Otlp(_) => Protocol::Otlp,
            Format::Influx(_) => Protocol::Influx,
        }
    }

    fn cost(&self, body: &[u8]) -> usize {
        self.compression.estimate(body) / if matches!(self.format, Format::RemoteWrite(Version::V1)) { V1_SPEEDUP } else { 1 }
    }

    fn decode(&self, body: &[u8], table: &Table) -> series_wire::Result<Decoded> {
        self.compression.decode(body, MAX_BODY_BYTES, |plain| match &self.format {
            Format::RemoteWrite(version) => remote_write::decode(plain, *version),
            Format::Otlp(encoding) => otlp::decode(plain, *encoding, otlp_options(table)),
            Format::Influx(options) => influx::decode(plain, options),
        })
    }
}

fn otlp_options(table: &Table) -> otlp::Options<'_> {
    let spec = table.spec.metrics.as_ref().and_then(|metrics| metrics.otlp.as_ref());
    spec.map(|spec| otlp::Options { promoted: &spec.promote_resource_attributes, keep_names: spec.keep_names }).unwrap_or_default()
}

pub async fn write(frontend: &Frontend, name: &str, encoding: series_wire::Result<Encoding>, request: Request) -> Result<Outcome, Failure> {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
    let all_replicas = parameter(request.uri(), "replicas").is_some_and(|given| given == "all");
    let options = Options { all_replicas, skips_overlaps: parameter(request.uri(), "overlap").is_some_and(|given| given == "skip") };
    let body = request.into_body();
    let length = declared_length(&body, MAX_BODY_BYTES);
    let checks = async move {
        let (encoding, length) = (encoding?, length?);
        Ok::<_, Failure>((table::for_request(frontend.cluster(), name, peer).await?, encoding, length))
    };
    match checks.await {
        Ok((table, encoding, length)) => admit_and_store(frontend, &table, encoding, body, length, options).await,
        Err(failure) => {
            // A client that is still sending would see a reset instead of the reason.
            Upload::new(body).discard().await;
            Err(failure)
        }
    }
}

/// The write permit comes before decoding, so that an overloaded gateway spends nothing on the requests that it sheds.
async fn admit_and_store(
    frontend: &Frontend,
    table: &Arc<Table>,
    encoding: Encoding,
    body: Body,
    length: Option<usize>,
    options: Options,
) -> Result<Outcome, Failure> {
    let (admission, protocol, arrived_at) = (frontend.admission(), encoding.protocol(), Instant::now());
    let (pieces, mut room) = receive(body, admission, |_| length).await?;
    let body = joined(pieces);
    let permit = admission.acquire(body.len(), arrived_at).await?;
    let (slot, target) = (admission.parse_slot().await?, table.clone());
    let decoded = offload(encoding.cost(&body), move || {
        let _slot = slot;
        Ok(encoding.decode(&body, &target))
    });
    let mut decoded = decoded.await??;
    admission.hold(&mut room, decoded.batch.memory_bytes())?;
    let (cluster, samples, histograms) = (frontend.cluster(), decoded.batch.len(), decoded.batch.composites().len());
    if let Some(spec) = table.spec.metrics.as_ref().and_then(|metrics| metrics.deduplicate.as_ref()) {
        Box::pin(Replicas { cluster, table, spec, accepts_all: options.all_replicas }.deduplicate(&mut decoded.batch)).await?;
    }
    // A standby's samples count as stored. It would otherwise report them as lost.
    let (samples, histograms) = (samples - decoded.batch.len(), histograms - decoded.batch.composites().len());
    let outcome = store(cluster, table, decoded, protocol, options, permit).await?;
    Ok(Outcome { stored: outcome.stored + samples, histograms: outcome.histograms + histograms, ..outcome })
}
