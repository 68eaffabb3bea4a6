//! Change streams: `GenerateInitialChangeStreamPartitions` and `ReadChangeStream`, on [`cluster_client::cdc::ChangeStream`].
//!
//! - `service` authorizes the calls, and sends changes and heartbeats.
//! - `request` validates a request.
//! - `partitions` converts partitions and continuation tokens.
//! - `data_change` converts a row mutation, and cuts it into messages.

mod data_change;
mod partitions;
mod request;
mod service;

pub use service::routes;
