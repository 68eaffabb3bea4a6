//! The end marker of a session: a file of its own with the number of the last synced entry.
//!
//! A file of entries cannot prove where it ends, because damage there looks like a torn write. A replica therefore syncs a group, then
//! syncs the marker, and only then answers. Whatever is missing up to the marker is damage, and whatever follows it was never acknowledged.
//! One sync for both would not do: after a power loss, the marker could be ahead of a torn group.

use common::Result;
use common::envelope::{self, Magic};

const MAGIC: Magic = *b"STLN";
const FORMAT: u16 = 1;

/// The content of a marker. Its length is fixed and below a sector, so that a crash leaves the old or the new one.
pub(super) fn encode(last_entry: u64) -> Result<Vec<u8>> {
    envelope::encode(MAGIC, FORMAT, &last_entry.to_le_bytes())
}

/// The last entry that the replica may have acknowledged, or 0.
pub(super) fn decode(bytes: &[u8]) -> Result<u64> {
    envelope::decode(MAGIC, FORMAT, bytes).map(u64::from_le_bytes)
}
