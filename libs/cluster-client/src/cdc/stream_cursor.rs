//! Change stream cursors: a map from key ranges to log positions, which stays valid across splits and merges.

use super::token;
use bytes::Bytes;
use common::ids::{TableId, TabletId};
use common::key::KeyRange;
use common::time::Micros;
use common::version::ChangePosition;
use common::{Error, Result};
use protocol::catalog::history::History;
use protocol::rpc::tablet::WireRange;

const TOKEN_KIND: &str = "stream cursor 1";

/// A reader's progress in one key range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) range: KeyRange,
    /// The first unread position. It alone decides what is delivered, so a wrong clock skips no change.
    pub(super) next: ChangePosition,
    /// All changes before this time were read. It keeps the cursor of an idle range from expiring.
    pub(super) watermark: Micros,
}

/// The position of a reader in one partition of a change stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamCursor {
    pub(super) table: TableId,
    pub(super) history: History,
    /// The tablet that the reader knows to hold the partition.
    pub(super) tablet: Option<TabletId>,
    /// At least one, with adjacent ranges in key order.
    pub(super) parts: Vec<Progress>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireCursor {
    #[prost(uint64, tag = "1")]
    table: u64,
    #[prost(uint64, optional, tag = "2")]
    tablet: Option<u64>,
    #[prost(message, repeated, tag = "3")]
    parts: Vec<WireProgress>,
    #[prost(fixed64, tag = "4")]
    lineage: u64,
    #[prost(fixed32, tag = "5")]
    start: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireProgress {
    #[prost(message, required, tag = "1")]
    range: WireRange,
    #[prost(bytes = "bytes", tag = "2")]
    next: Bytes,
    #[prost(sint64, tag = "3")]
    watermark: i64,
}

impl StreamCursor {
    /// `None` unless the parts form one range.
    pub(super) fn new(table: TableId, history: History, tablet: Option<TabletId>, mut parts: Vec<Progress>) -> Option<Self> {
        parts.sort_by(|a, b| a.range.start.cmp(&b.range.start));
        let are_adjacent = parts.windows(2).all(|pair| pair[0].range.end.as_ref() == Some(&pair[1].range.start));
        (are_adjacent && !parts.is_empty() && parts.iter().all(|part| !part.range.is_empty())).then_some(Self {
            table,
            history,
            tablet,
            parts,
        })
    }

    /// The partition.
    #[must_use]
    pub fn range(&self) -> KeyRange {
        let start = self.parts.first().map(|part| part.range.start.clone()).unwrap_or_default();
        KeyRange { start, end: self.parts.last().and_then(|part| part.range.end.clone()) }
    }

    /// Unread changes commit at this time or later, unless the partition moves to a server whose clock is behind.
    #[must_use]
    pub fn watermark(&self) -> Micros {
        self.parts.iter().map(|part| part.watermark).min().unwrap_or(Micros::MIN)
    }

    pub(super) fn is_unread(&self, position: &ChangePosition) -> bool {
        self.parts.iter().any(|part| part.range.contains(&position.key) && part.next <= *position)
    }

    /// Marks all positions before `next` as read.
    pub(super) fn advance(&mut self, next: &ChangePosition, watermark: Micros) {
        for part in &mut self.parts {
            part.next = next.max(&part.next).clone();
            part.watermark = part.watermark.max(watermark);
        }
        self.parts.dedup_by(|right, left| {
            let is_level = (&left.next, left.watermark) == (&right.next, right.watermark);
            if is_level {
                left.range.end = right.range.end.take();
            }
            is_level
        });
    }

    /// The part of the cursor within a tablet's range.
    pub(super) fn within(&self, tablet: TabletId, range: &KeyRange) -> Option<Self> {
        let clip = |part: &Progress| Some(Progress { range: part.range.intersect(range)?, ..part.clone() });
        Self::new(self.table, self.history, Some(tablet), self.parts.iter().filter_map(clip).collect())
    }

    /// An opaque token. It contains row keys.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let wire =
            |part: &Progress| WireProgress { range: part.range.clone().into(), next: part.next.encode(), watermark: part.watermark.0 };
        let parts = self.parts.iter().map(wire).collect();
        let History { lineage, start } = self.history;
        token::encode(TOKEN_KIND, &WireCursor { table: self.table.0, lineage, start, tablet: self.tablet.map(|tablet| tablet.0), parts })
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// `InvalidArgument` for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let part = |wire: WireProgress| {
            Some(Progress { range: wire.range.into(), next: ChangePosition::decode(&wire.next)?, watermark: Micros(wire.watermark) })
        };
        let cursor = |wire: WireCursor| {
            let history = History { lineage: wire.lineage, start: wire.start };
            Self::new(TableId(wire.table), history, wire.tablet.map(TabletId), wire.parts.into_iter().map(part).collect::<Option<_>>()?)
        };
        let decoded = token::decode(TOKEN_KIND, bytes).and_then(cursor);
        decoded.ok_or_else(|| Error::invalid("the continuation token is malformed: pass it exactly as the stream returned it"))
    }
}
