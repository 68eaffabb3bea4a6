//! Feed holds: keep the versions after a named consumer's cursor from being compacted, like a PostgreSQL replication slot.

use super::feed::ChangeFeed;
use super::feed_cursor::FeedCursor;
use common::version::VersionMap;
use common::{Error, Result};
use protocol::catalog::{Catalog, Record, RecordWrite, feed_holds};
use protocol::rpc::master::Command;
use std::time::Duration;

/// The holds of one table.
const MAX_HOLDS: usize = 64;
/// A hold advances at most this often, because that is a Raft write.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(60);

impl ChangeFeed {
    /// Keeps the history after `cursor` for up to 7 days. Call it with every cursor that the consumer has stored durably.
    ///
    /// # Errors
    /// `FailedPrecondition` if the table has too many consumers, `Unavailable` if no master can record a new hold.
    pub async fn hold(&self, consumer: &str, cursor: &FeedCursor) -> Result<()> {
        self.check(cursor)?;
        let Some(version) = cursor.oldest_version() else { return Ok(()) };
        let (catalog, key) = (self.cluster.catalog(), self.hold_key(consumer));
        match catalog.record(&key) {
            Some(held) if self.is_current(held, version)? => return Ok(()),
            None if self.consumers().len() >= MAX_HOLDS => {
                return Err(Error::refused(format!("table '{}' has {MAX_HOLDS} feed consumers: release one first", self.table.name)));
            }
            _ => {}
        }
        let writes = orphaned_holds(&catalog).chain([RecordWrite::put(key, version)?]).collect();
        self.cluster.submit(Command::WriteRecords { writes, with: None, note: None }).await.map(drop)
    }

    /// Removes a consumer's hold, if it has one.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn release(&self, consumer: &str) -> Result<()> {
        let writes = vec![RecordWrite::delete(self.hold_key(consumer))];
        self.cluster.submit(Command::WriteRecords { writes, with: None, note: None }).await.map(drop)
    }

    /// The consumers that have a hold.
    #[must_use]
    pub fn consumers(&self) -> Vec<String> {
        let prefix = feed_holds::prefix_of(self.table.id);
        self.cluster.catalog().records_under(&prefix).map(|record| record.key[prefix.len()..].to_owned()).collect()
    }

    fn hold_key(&self, consumer: &str) -> String {
        feed_holds::prefix_of(self.table.id) + consumer
    }

    /// Whether a hold protects `version`, and is not due to advance.
    fn is_current(&self, hold: &Record, version: &VersionMap) -> Result<bool> {
        let held: VersionMap = hold.parse()?;
        let is_recent = self.cluster.clock().now() < hold.written_at.after(ADVANCE_INTERVAL);
        Ok(held == *version || (is_recent && !version.is_behind(&held)))
    }
}

/// The deletes of the holds of dropped tables.
fn orphaned_holds(catalog: &Catalog) -> impl Iterator<Item = RecordWrite> {
    let is_orphaned = |key: &str| feed_holds::table_of(key).is_some_and(|table| catalog.table_by_id(table).is_none());
    catalog.records_under(feed_holds::PREFIX).filter(move |hold| is_orphaned(&hold.key)).map(|hold| RecordWrite::delete(hold.key.as_str()))
}
