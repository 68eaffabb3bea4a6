//! The export to a compacted topic. A row's key is the message's key, and a delete is a tombstone.
//!
//! - `target` has the entry points, and runs the `writer` on a thread. `options` are its settings.
//! - `producer` commits each batch together with the `marker`, which is in a topic of its own.
//! - `encoder` writes JSON or `avro`, and `partitioner` places a key as Java's producer does.
//! - `sweep` finds the keys that a snapshot has not written.

mod avro;
mod encoder;
mod marker;
mod options;
mod partitioner;
mod producer;
mod sweep;
mod target;
mod writer;

pub use target::ExportDriver;
