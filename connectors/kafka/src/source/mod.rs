//! The Kafka source. It joins no consumer group: its offsets are the position of Stele's checkpoints.
//!
//! - `driver` has the entry points, `options` the settings of a topic, and `brokers` the connection that all parts share.
//! - `converter` turns a message into a change, with the `rows` of its table, its `headers` and `debezium`'s envelope.
//! - `discovery` proposes tables. `rewind` plans the read of a topic from its start.
//! - `stream` resumes at a `position`, and runs the `reader` on a thread. `topic` is the reader's state of one topic.
//! - `heads` finds the offsets at which the reader commits. `continuity` notices that a log was replaced.

mod brokers;
mod continuity;
mod converter;
mod debezium;
mod discovery;
mod driver;
mod headers;
mod heads;
mod options;
mod position;
mod reader;
mod rewind;
mod rows;
mod stream;
mod topic;

pub use driver::Driver;
