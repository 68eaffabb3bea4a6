//! The steps of a write request: authorization, admission, decoding and storage.

use super::store::{Outcome, store};
use super::table;
use crate::failure::Failure;
use crate::metrics::Protocol;
use crate::request::{declared_length, joined};
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use common::schema::Table;
use gateway::frontend::{Frontend, Upload, offload, receive};
use series_wire::remote_write::{self, Version};
use series_wire::{Compression, Decoded, MAX_BODY_BYTES, influx};
use std::net::SocketAddr;
use tokio::time::Instant;

/// Remote write 1.0 decodes this many times faster per byte than the text for which [`offload`] is sized.
const V1_SPEEDUP: usize = 8;

pub enum Format {
    RemoteWrite(Version),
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
            Format::Influx(_) => Protocol::Influx,
        }
    }

    fn cost(&self, body: &[u8]) -> usize {
        self.compression.estimate(body) / if matches!(self.format, Format::RemoteWrite(Version::V1)) { V1_SPEEDUP } else { 1 }
    }

    fn decode(&self, body: &[u8]) -> series_wire::Result<Decoded> {
        self.compression.decode(body, MAX_BODY_BYTES, |plain| match &self.format {
            Format::RemoteWrite(version) => remote_write::decode(plain, *version),
            Format::Influx(options) => influx::decode(plain, options),
        })
    }
}

pub async fn write(frontend: &Frontend, name: &str, encoding: series_wire::Result<Encoding>, request: Request) -> Result<Outcome, Failure> {
    let peer = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0.ip());
    let body = request.into_body();
    let length = declared_length(&body, MAX_BODY_BYTES);
    let checks = async move {
        let (encoding, length) = (encoding?, length?);
        Ok::<_, Failure>((table::for_request(frontend.cluster(), name, peer).await?, encoding, length))
    };
    match checks.await {
        Ok((table, encoding, length)) => admit_and_store(frontend, &table, encoding, body, length).await,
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
    table: &Table,
    encoding: Encoding,
    body: Body,
    length: Option<usize>,
) -> Result<Outcome, Failure> {
    let (admission, protocol, arrived_at) = (frontend.admission(), encoding.protocol(), Instant::now());
    let (pieces, mut room) = receive(body, admission, |_| length).await?;
    let body = joined(pieces);
    let _permit = admission.acquire(body.len(), arrived_at).await?;
    let slot = admission.parse_slot().await?;
    let decoded = offload(encoding.cost(&body), move || {
        let _slot = slot;
        Ok(encoding.decode(&body))
    });
    let decoded = decoded.await??;
    admission.hold(&mut room, decoded.batch.memory_bytes())?;
    Ok(store(frontend.cluster(), table, decoded, protocol).await?)
}
