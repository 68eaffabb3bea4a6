//! The Kafka client. All its calls block, so async code goes through [`blocking`].
//!
//! `settings` configures librdkafka, and `observer` receives its callbacks. `cluster` reads metadata and offsets, and `scanner` messages.

mod cluster;
pub(crate) mod observer;
mod scanner;
pub(crate) mod settings;

pub(crate) use cluster::{Cluster, Policy, TIMEOUT};
use connector_api::{Failure, Result};
pub(crate) use scanner::Scanner;

/// The start of the topics that hold the markers of exports.
pub(crate) const MARKER_PREFIX: &str = "_stele.";

pub(crate) async fn blocking<T: Send + 'static>(call: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(call).await.map_err(|_| Failure::transient("a call to Kafka panicked: see the log"))?
}
