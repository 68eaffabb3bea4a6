//! Positions in a change log, and the changes at them.

use crate::ids::Seq;
use crate::row::Mutation;
use crate::time::Micros;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A position in a change log. Positions only rise within a key range, also across splits and merges.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangePosition {
    /// The commit time.
    pub time: Micros,
    /// The sequence number.
    pub seq: Seq,
    /// The row key. It orders the rows of a range delete, and ties between tablets that have merged.
    pub key: Bytes,
}

impl ChangePosition {
    /// The position before all changes that commit at `time`.
    #[must_use]
    pub fn at(time: Micros) -> Self {
        Self { time, ..Self::default() }
    }

    /// The position after all rows of a commit.
    #[must_use]
    pub fn after_commit(time: Micros, seq: Seq) -> Self {
        Self { time, seq: seq.next(), key: Bytes::new() }
    }

    /// The lowest position above this one.
    #[must_use]
    pub fn next(&self) -> Self {
        Self { key: [&self.key[..], &[0]].concat().into(), ..*self }
    }

    /// Bytes that sort as the positions do.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        [&(self.time.0 ^ i64::MIN).to_be_bytes()[..], &self.seq.0.to_be_bytes(), &self.key].concat().into()
    }

    /// The inverse of [`Self::encode`]. `None` if the bytes are too short.
    #[must_use]
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let (time, rest) = bytes.split_first_chunk()?;
        let (seq, key) = rest.split_first_chunk()?;
        Some(Self { time: Micros(i64::from_be_bytes(*time) ^ i64::MIN), seq: Seq(u64::from_be_bytes(*seq)), key: bytes.slice_ref(key) })
    }
}

/// A committed row mutation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedChange {
    /// Its commit time, seq and row key.
    pub position: ChangePosition,
    /// Deletes, followed by sets. Every set has its timestamp.
    pub mutations: Vec<Mutation>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn position() -> impl Strategy<Value = ChangePosition> {
        let parts = (-2i64..2, 254u64..258, proptest::collection::vec(0u8..2, 0..3));
        parts.prop_map(|(time, seq, key)| ChangePosition { time: Micros(time), seq: Seq(seq), key: key.into() })
    }

    proptest! {
        #[test]
        fn the_encoding_keeps_the_order(a in position(), b in position()) {
            prop_assert_eq!(a.encode().cmp(&b.encode()), a.cmp(&b));
            prop_assert_eq!(a < b, a.next() <= b);
            prop_assert_eq!(ChangePosition::decode(&a.encode()), Some(a));
        }
    }
}
