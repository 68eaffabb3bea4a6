//! The wire formats of time series clients. This crate does no I/O.
//!
//! - [`remote_write`], [`otlp`], [`influx`] and [`exposition`] decode requests into a batch of samples.
//! - `collector` builds that batch within limits, and records the samples that it rejects.
//! - [`remote_read`] decodes queries and encodes their results.
//! - `histogram` is the message of a native histogram, and `metadata` lists the descriptions of metrics.
//! - [`client`] is the other side of remote read and remote write, for imports.
//! - `compression` decompresses bodies, and `protobuf` reads messages without copying.

pub mod client;
mod collector;
mod compression;
mod error;
pub mod exposition;
mod histogram;
pub mod influx;
mod metadata;
pub mod otlp;
mod protobuf;
pub mod remote_read;
pub mod remote_write;

pub use collector::{Decoded, Rejections};
pub use compression::{Compression, MAX_BODY_BYTES};
pub use error::{Error, Result};
pub use metadata::{Metadata, MetadataList};
