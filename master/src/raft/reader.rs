//! Reads the log for one replication stream, in batches of bounded size.

use super::{Disk, StorageResult, TypeConfig};
use crate::offload;
use common::{Result, envelope};
use openraft::{Entry, OptionalSend, RaftLogReader, StorageError, StorageIOError};
use std::fmt::Debug;
use std::ops::RangeBounds;

pub(super) const ENTRY: envelope::Magic = *b"STRE";
pub(super) const FORMAT: u16 = 2;
/// Bytes of the entries of one append. A larger entry is sent alone.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// A reader of the log. It serves one leader term, during which entries do not change.
#[derive(Debug)]
pub struct LogReader {
    disk: Disk,
    /// The large entry that is being replicated. openraft asks for it again in each heartbeat interval.
    large: Option<Entry<TypeConfig>>,
}

impl LogReader {
    pub(super) fn new(disk: Disk) -> Self {
        Self { disk, large: None }
    }
}

/// All entries of `range`.
#[allow(clippy::result_large_err, reason = "openraft defines the error type")]
pub(super) fn read_entries(disk: &Disk, range: impl RangeBounds<u64>) -> StorageResult<Vec<Entry<TypeConfig>>> {
    disk.entries(range, usize::MAX).and_then(|encoded| decode_entries(&encoded)).map_err(reading)
}

fn decode_entries(encoded: &[Vec<u8>]) -> Result<Vec<Entry<TypeConfig>>> {
    encoded.iter().map(|bytes| envelope::decode(ENTRY, FORMAT, bytes)).collect()
}

pub(super) fn reading(e: common::Error) -> StorageError<u64> {
    StorageIOError::read_logs(openraft::AnyError::new(&e)).into()
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> StorageResult<Vec<Entry<TypeConfig>>> {
        read_entries(&self.disk, range)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> StorageResult<Vec<Entry<TypeConfig>>> {
        if let Some(entry) = self.large.as_ref().filter(|entry| entry.log_id.index == start) {
            return Ok(vec![entry.clone()]);
        }
        let encoded = self.disk.entries(start..end, MAX_BATCH_BYTES).map_err(reading)?;
        let large = encoded.first().is_some_and(|entry| entry.len() > offload::LARGE_BYTES);
        let entries = offload::run(large, move || decode_entries(&encoded)).await.map_err(reading)?;
        self.large = entries.first().filter(|_| large).cloned();
        Ok(entries)
    }
}
