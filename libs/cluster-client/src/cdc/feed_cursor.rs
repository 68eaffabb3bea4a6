//! Change feed cursors: the table version that a consumer has, and its progress towards the next one.

use super::token;
use bytes::Bytes;
use common::ids::{Seq, TableId};
use common::key::KeyRange;
use common::version::VersionMap;
use common::{Error, Result};
use protocol::catalog::history::History;

const TOKEN_KIND: &str = "feed cursor 1";

/// The position of a consumer in a change feed. It has the keys before `next_key` at `target`, and the others at `base`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedCursor {
    pub(super) table: TableId,
    pub(super) history: History,
    /// A hash of the policy under which the consumer has read, and of the keys that it has selected.
    pub(super) policy: Vec<u8>,
    /// The table's family ids. Dropping a family deletes cells without a new version.
    pub(super) families: Vec<u32>,
    /// For each family, the seconds after which its newest cells expire, or `u64::MAX`. Raising it revives cells without a new version.
    pub(super) max_ages: Vec<u64>,
    /// `None` until the snapshot is complete.
    pub(super) base: Option<VersionMap>,
    /// `None` between passes.
    pub(super) target: Option<VersionMap>,
    pub(super) next_key: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireCursor {
    #[prost(uint64, tag = "1")]
    table: u64,
    #[prost(bytes = "vec", tag = "2")]
    policy: Vec<u8>,
    #[prost(uint32, repeated, tag = "3")]
    families: Vec<u32>,
    #[prost(message, repeated, tag = "4")]
    base: Vec<WireEntry>,
    #[prost(message, repeated, tag = "5")]
    target: Vec<WireEntry>,
    #[prost(bytes = "bytes", tag = "6")]
    next_key: Bytes,
    #[prost(uint64, repeated, tag = "7")]
    max_ages: Vec<u64>,
    #[prost(fixed64, tag = "8")]
    lineage: u64,
    #[prost(fixed32, tag = "9")]
    start: u32,
}

/// The seq of the keys from `start` to the start of the next entry.
#[derive(Clone, PartialEq, prost::Message)]
struct WireEntry {
    #[prost(bytes = "bytes", tag = "1")]
    start: Bytes,
    #[prost(uint64, tag = "2")]
    seq: u64,
}

impl FeedCursor {
    /// The table version that the consumer's copy equals, or `None` within a pass.
    #[must_use]
    pub fn version(&self) -> Option<&VersionMap> {
        self.base.as_ref().filter(|_| self.target.is_none())
    }

    /// The oldest version that must stay readable.
    pub(super) fn oldest_version(&self) -> Option<&VersionMap> {
        self.base.as_ref().or(self.target.as_ref())
    }

    /// An opaque token. It contains row keys, so encrypt it for a caller whose rows are filtered.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { table, history: History { lineage, start }, policy, families, max_ages, base, target, next_key } = self.clone();
        token::encode(
            TOKEN_KIND,
            &WireCursor {
                table: table.0,
                lineage,
                start,
                policy,
                families,
                max_ages,
                base: entries(base),
                target: entries(target),
                next_key,
            },
        )
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// `InvalidArgument` for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let is_valid = |map: &[WireEntry]| {
            map.first().is_none_or(|first| first.start.is_empty()) && map.windows(2).all(|pair| pair[0].start < pair[1].start)
        };
        let wire = token::decode::<WireCursor>(TOKEN_KIND, bytes).filter(|wire| is_valid(&wire.base) && is_valid(&wire.target));
        let WireCursor { table, lineage, start, policy, families, max_ages, base, target, next_key } =
            wire.ok_or_else(|| Error::invalid("the cursor is malformed: pass it exactly as the feed returned it"))?;
        let history = History { lineage, start };
        Ok(Self { table: TableId(table), history, policy, families, max_ages, base: version(&base), target: version(&target), next_key })
    }
}

fn entries(version: Option<VersionMap>) -> Vec<WireEntry> {
    version.unwrap_or_default().entries().iter().map(|(range, seq)| WireEntry { start: range.start.clone(), seq: seq.0 }).collect()
}

fn version(entries: &[WireEntry]) -> Option<VersionMap> {
    let ends = entries.iter().skip(1).map(|next| Some(next.start.clone())).chain([None]);
    let ranges = entries.iter().zip(ends).map(|(entry, end)| (KeyRange { start: entry.start.clone(), end }, Seq(entry.seq)));
    (!entries.is_empty()).then(|| VersionMap::from_ranges(ranges.collect()))
}
