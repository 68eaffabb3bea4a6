//! Export checkpoints: the current pass and the feed cursor, as a text that the target stores.

use cluster_client::cdc::FeedCursor;
use connector_api::export::{Pass, Schema};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const SHAPE_BYTES: usize = 12;

/// The progress of the latest pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The version that the pass leads to.
    pub version: u64,
    /// The version that it starts from. A snapshot has none.
    pub base: Option<u64>,
    /// [`Pass::stamp`].
    pub stamp: i64,
    /// The stamp of the latest snapshot.
    pub snapshot_stamp: i64,
    /// The batches that it has written.
    pub batches: u64,
    /// The changes in these batches.
    pub rows: u64,
    /// The [`shape`] under which it was written.
    pub shape: String,
    /// The last erasure request before the pass began.
    pub erasure: Option<u64>,
    #[serde(serialize_with = "write_cursor", deserialize_with = "read_cursor")]
    pub cursor: FeedCursor,
}

impl Checkpoint {
    /// `None` for a damaged checkpoint, which a snapshot replaces.
    pub fn decode(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    pub fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }

    pub fn pass(&self) -> Pass {
        Pass { stamp: self.stamp, is_snapshot: self.base.is_none(), version: self.version }
    }

    pub fn is_complete(&self) -> bool {
        self.cursor.version().is_some()
    }
}

/// A hash of the columns and of an operator's last request for a snapshot. A checkpoint of another shape is not continued.
pub(super) fn shape(schema: &Schema, resnapshot: Option<u64>) -> String {
    let text = serde_json::json!([schema.columns, schema.key_len, resnapshot]).to_string();
    hex::encode(&ring::digest::digest(&ring::digest::SHA256, text.as_bytes()).as_ref()[..SHAPE_BYTES])
}

fn write_cursor<S: Serializer>(cursor: &FeedCursor, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&hex::encode(cursor.encode()))
}

fn read_cursor<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FeedCursor, D::Error> {
    FeedCursor::decode(&hex::decode(String::deserialize(deserializer)?).map_err(D::Error::custom)?).map_err(D::Error::custom)
}
