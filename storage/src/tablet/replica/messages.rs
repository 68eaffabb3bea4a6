//! The messages between a read replica and its tablet's owner. Only a [`Change`] is also stored, in backups.

use crate::codec::Damaged;
use crate::format::{NO_SEGMENT, Rows, SstableName, SstableRef};
use crate::memtable::{Batch, JournalEntry, Memtable};
use crate::range_delete::RangeDelete;
use bytes::Bytes;
use common::envelope::{self, Magic};
use common::ids::{Epoch, Seq};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use serde::{Deserialize, Serialize};

const CURSOR_MAGIC: Magic = *b"STFC";
const UPDATE_MAGIC: Magic = *b"STFU";
const FORMAT: u16 = 1;

/// What a replica has.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplicaCursor {
    pub(super) epoch: Epoch,
    /// It has all changes up to this seq.
    pub seq: Seq,
    /// The digest of its list of SSTables. `None` before the first update.
    pub digest: Option<u64>,
    /// The SSTables that have left that list, and that its reads still hold.
    pub(super) still_read: Vec<SstableName>,
    /// Whether its server has memory for more rows.
    pub has_room: bool,
    /// Asks the owner for a flush, which frees the replica's memtables too.
    pub wants_flush: bool,
}

/// What brings a replica from its cursor to a later state of the owner.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplicaUpdate {
    /// The visible seq afterwards. It is at least `floor`.
    pub(super) seq: Seq,
    /// Whether that was the owner's visible seq.
    pub is_complete: bool,
    pub(super) floor: Seq,
    pub(super) points: Vec<Seq>,
    pub(super) digest: u64,
    /// All SSTables with their caps, unless the cursor has their digest.
    pub(super) sstables: Option<Vec<(SstableRef, Option<VersionMap>)>>,
    /// The memtables, oldest first, each with its first seq and its changes after the cursor.
    pub(super) memtables: Vec<(Seq, Vec<Change>)>,
}

/// A [`JournalEntry`] on the wire.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Change {
    Rows { first: Seq, last: Seq, timestamp: Micros, columns: Bytes, data: Bytes },
    Range(RangeDelete),
}

impl From<JournalEntry> for Change {
    fn from(entry: JournalEntry) -> Self {
        match entry {
            JournalEntry::Rows { first, last, buffer } => {
                let (columns, data, timestamp) = buffer.parts();
                Self::Rows { first, last, timestamp, columns: Bytes::copy_from_slice(columns), data: data.clone() }
            }
            JournalEntry::Range(delete) => Self::Range(*delete),
        }
    }
}

impl Change {
    /// Inserts it into a memtable. `prepare` sees its rows first.
    pub(super) fn apply(self, memtable: &Memtable, prepare: impl FnOnce(&mut Rows)) -> Result<()> {
        match self {
            Self::Range(delete) => memtable.insert_range_delete(delete, NO_SEGMENT),
            Self::Rows { first, last, timestamp, columns, data } => {
                let mut rows = Rows::decode(columns, data).map_err(|Damaged(why)| Error::corrupt(format!("copied rows: {why}")))?;
                prepare(&mut rows);
                let batch = if first == last { Batch::of(first, timestamp, rows) } else { Batch::rising(first, timestamp, rows) };
                if batch.last() != Some(last) {
                    return Err(Error::corrupt(format!("copied rows do not have the seqs {first} to {last}")));
                }
                memtable.insert(batch, NO_SEGMENT);
            }
        }
        Ok(())
    }
}

impl ReplicaCursor {
    /// The message in its envelope.
    pub fn encode(&self) -> Result<Bytes> {
        envelope::encode(CURSOR_MAGIC, FORMAT, self).map(Bytes::from)
    }

    /// The reverse of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        envelope::decode(CURSOR_MAGIC, FORMAT, bytes)
    }
}

impl ReplicaUpdate {
    /// The message in its envelope.
    pub fn encode(&self) -> Result<Bytes> {
        envelope::encode(UPDATE_MAGIC, FORMAT, self).map(Bytes::from)
    }

    /// The reverse of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        envelope::decode(UPDATE_MAGIC, FORMAT, bytes)
    }
}
