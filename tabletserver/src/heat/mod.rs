//! Key heat: measures the traffic of each tablet by key range, and finds its hot keys. Rows go in, and `TabletHeat` messages come out.
//!
//! - `sampler`: counts rows, and keeps a reservoir sample of their keys.
//! - `recorder`: the entry point of the request path, and the list of tablets with traffic.
//! - `keys`: leading key parts, and key ranges with bounded keys.
//! - `hot_keys`: tells hot keys from sampling noise.
//! - `buckets`: builds a histogram of key ranges from a sample.
//! - `summary`: turns the samples of an interval into a message of bounded size.

mod buckets;
mod hot_keys;
mod keys;
mod recorder;
mod sampler;
mod summary;
#[cfg(test)]
mod tests;

pub use recorder::{Access, Recorder, ScanTarget, Traffic};
pub use summary::Summarizer;
