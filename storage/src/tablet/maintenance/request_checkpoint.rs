//! Request checkpoint: after a flush, repeats the recent request ids in the WAL.
//!
//! Without one, recovery reads a minute of flushed rows for their ids. The record carries the flushed seq, and counts only with a
//! manifest of that seq. It is never required, so nothing waits for it.

use crate::format::{LogBody, Outcome};
use crate::tablet::state::inner::Inner;
use crate::tablet::state::request_dedup::answered;
use crate::wal::EncodedRecords;
use common::Result;

/// About 600 KiB. Writers wait while the ids are collected.
const MAX_REQUESTS: usize = 1 << 14;

impl Inner {
    pub(crate) async fn checkpoint_requests(&self) -> Result<()> {
        // First, so that every request up to this seq is among those below.
        let flushed = self.manifest.lock().await.current().flushed;
        let recent = self.numbering.lock().requests.recent(self.shared.config.clock.monotonic(), MAX_REQUESTS);
        let mut entries = Vec::new();
        for result in recent.unwrap_or_default() {
            entries.push(answered(result).await?.as_ref().clone());
        }
        // Other results hold cells or keys, whose copy could outlast an erasure.
        let is_plain =
            entries.iter().all(|entry| entry.refused.is_empty() && matches!(entry.outcome, Outcome::Written | Outcome::Checked(_)));
        if is_plain && !entries.is_empty() {
            let record = EncodedRecords::one(&self.record(flushed, flushed, LogBody::Requests(entries)))?;
            let _open = self.begin_numbering()?;
            drop(self.shared.log.append(record));
        }
        Ok(())
    }
}
