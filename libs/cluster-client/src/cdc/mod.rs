//! Change data capture (CDC) for consumers outside the cluster. Both readers are resumable, and fail with `ChangesLost` instead of
//! skipping a change.
//!
//! - `stream`: every mutation of a raw table with a change stream, in commit order. `stream_cursor` is its position.
//! - `feed`: a snapshot of any table, and then the net change of each row. `feed_cursor` is its position.
//! - `shared_diffs`: one request for the feeds that read the same changes at the same time.
//! - `holds`: keeps the history that a named feed consumer needs.
//! - `token`: the encoding of cursors.
//! - `metrics`: the Prometheus counters.

mod feed;
mod feed_cursor;
mod holds;
mod metrics;
mod shared_diffs;
mod stream;
mod stream_cursor;
mod token;

pub use feed::{ChangeFeed, FeedChange, FeedPage, RowPolicy};
pub use feed_cursor::FeedCursor;
pub use metrics::register_metrics;
pub(crate) use shared_diffs::SharedDiffs;
pub use stream::{ChangeStream, StreamEvent, StreamStart};
pub use stream_cursor::StreamCursor;
