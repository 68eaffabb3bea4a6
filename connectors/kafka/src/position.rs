//! Positions: the cluster's id and a cursor for each partition, as JSON.

use connector_api::{Failure, Position, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogPosition {
    pub cluster: String,
    pub topics: BTreeMap<String, Vec<Cursor>>,
}

/// The progress in one partition.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// All messages before this offset have been sent.
    pub next: i64,
    /// The offset and the timestamp of the last of them. A resumed stream reads it again, to notice a replaced or truncated log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<(i64, Option<i64>)>,
}

impl Cursor {
    pub fn at(next: i64) -> Self {
        Self { next, last: None }
    }

    /// The offset at which a consumer starts.
    pub fn resume_offset(&self) -> i64 {
        self.last.map_or(self.next, |(offset, _)| offset)
    }
}

impl LogPosition {
    /// Fails with `HistoryLost` unless the text is a position in this cluster.
    pub fn parse(text: &str, cluster: &str) -> Result<Self> {
        let position = serde_json::from_str::<Self>(text).ok().filter(|position| position.cluster == cluster);
        position.ok_or_else(|| Failure::history_lost("the stored offsets are of another cluster"))
    }

    pub fn to_text(&self) -> Position {
        serde_json::to_string(self).expect("a position has only text keys")
    }

    /// Topics that have left the source do not count.
    pub fn has_reached(&self, target: &Self) -> bool {
        let mut shared = target.topics.iter().filter_map(|(name, ends)| Some((self.topics.get(name)?, ends)));
        shared.all(|(cursors, ends)| have_reached(cursors, ends.iter().map(|end| end.next)))
    }
}

/// Whether each partition of a topic is read up to its end.
pub(crate) fn have_reached(cursors: &[Cursor], ends: impl Iterator<Item = i64>) -> bool {
    ends.enumerate().all(|(partition, end)| cursors.get(partition).map_or(0, |cursor| cursor.next) >= end)
}
