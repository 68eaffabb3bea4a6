//! The wire formats of time series clients. This crate does no I/O.
//!
//! - [`remote_write`], [`influx`] and [`exposition`] decode requests into a batch of samples.
//! - `collector` builds that batch within limits, and records the samples that it rejects.
//! - [`remote_read`] decodes queries and encodes their results.
//! - `compression` decompresses bodies, and `protobuf` reads messages without copying.

mod collector;
mod compression;
mod error;
pub mod exposition;
pub mod influx;
mod protobuf;
pub mod remote_read;
pub mod remote_write;

pub use collector::{Decoded, Rejections};
pub use compression::{Compression, MAX_BODY_BYTES};
pub use error::{Error, Result};
