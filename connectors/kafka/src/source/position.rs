//! Positions: the cluster's id, a cursor for each partition, and what is known of each topic's past, as JSON.

use super::debezium::Order;
use connector_api::{Failure, Position, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LogPosition {
    pub cluster: String,
    pub topics: BTreeMap<String, Vec<Cursor>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notes: BTreeMap<String, Notes>,
}

/// The progress in one partition.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    /// All messages before this offset have been sent.
    pub next: i64,
    /// The offset and the timestamp of the last of them. A resumed stream reads it again, to notice a replaced or truncated log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<(i64, Option<i64>)>,
    /// A digest of its key and value, because producers can repeat timestamps. It is too short to reveal them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<u16>,
}

impl Cursor {
    pub fn at(next: i64) -> Self {
        Self { next, last: None, digest: None }
    }

    /// The offset at which a consumer starts.
    pub fn resume_offset(&self) -> i64 {
        self.last.map_or(self.next, |(offset, _)| offset)
    }
}

/// What is known of one topic. Lists have an offset for each partition, and a missing one is 0.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notes {
    /// The id of the topic that the cursors belong to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The table may have rows of the messages from here on.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub first: Vec<i64>,
    /// The option `start`, and the offsets that it stood for when it was set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<(String, Vec<i64>)>,
    /// The end of its snapshot, until that is reached.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub end: Vec<i64>,
    /// Every unread tombstone that matters was written after this time, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub landmark: Option<Landmark>,
    /// Debezium's last truncate, in a topic with several partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub truncated: Option<Order>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caveat: Option<Caveat>,
    /// Whether the stream of this position does not read the topic.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_skipped: bool,
}

/// A partition, an offset and a time in milliseconds: all messages before that offset are older. Compaction and retention keep this true.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Landmark(pub i32, pub i64, pub i64);

/// Why a table may differ from its topic, although the topic was read again or could not repair it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Caveat {
    Replaced,
    MissedTombstones,
}

impl Caveat {
    pub fn text(self) -> String {
        let cause = match self {
            Self::Replaced => {
                "the topic was replaced or truncated, and was read again: rows of its former messages remain, unless their key or \
                 offset was used again"
            }
            Self::MissedTombstones => "the source was behind for longer than delete.retention.ms: rows of deleted keys may remain",
        };
        format!("{cause}. Capture the topic under a new name to drop them, or run `stele source resnapshot` to clear this warning")
    }
}

impl LogPosition {
    /// A position of another cluster loses its cursors, so that each topic counts as replaced.
    pub fn parse(text: &str, cluster: &str) -> Result<Self> {
        let stored: Self = serde_json::from_str(text).map_err(|_| Failure::history_lost("the stored position is not one of Kafka"))?;
        if stored.cluster == cluster {
            return Ok(stored);
        }
        let replaced = Notes { caveat: Some(Caveat::Replaced), ..Notes::default() };
        let notes = stored.topics.into_keys().chain(stored.notes.into_keys()).map(|name| (name, replaced.clone())).collect();
        Ok(Self { cluster: cluster.to_owned(), topics: BTreeMap::new(), notes })
    }

    pub fn to_text(&self) -> Position {
        serde_json::to_string(self).expect("a position has only text keys")
    }

    /// Topics that have left the source, or are skipped, do not count.
    pub fn has_reached(&self, target: &Self) -> bool {
        let read = target.topics.iter().filter(|(name, _)| !self.notes.get(*name).is_some_and(|notes| notes.is_skipped));
        let mut shared = read.filter_map(|(name, ends)| Some((self.topics.get(name)?, ends)));
        shared.all(|(cursors, ends)| have_reached(cursors, ends.iter().map(|end| end.next)))
    }
}

/// Whether each partition of a topic is read up to its end.
pub(super) fn have_reached(cursors: &[Cursor], ends: impl Iterator<Item = i64>) -> bool {
    ends.enumerate().all(|(partition, end)| cursors.get(partition).map_or(0, |cursor| cursor.next) >= end)
}

/// Whether each offset's partition exists, and does not end before it.
pub(super) fn are_within(offsets: impl Iterator<Item = i64>, ends: &[i64]) -> bool {
    offsets.enumerate().all(|(partition, offset)| ends.get(partition).is_some_and(|end| offset <= *end))
}
