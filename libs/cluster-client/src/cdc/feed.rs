//! Change feeds: a snapshot of a table, and then one upsert or delete for each row that differs between two versions.
//!
//! A feed is a sequence of *passes*. Each pass walks the keys in order, and brings the consumer to the version that was current when
//! the pass began. It reads MVCC versions, so the table needs no change stream.

use super::feed_cursor::FeedCursor;
use super::metrics::{FEED_CHANGES, lost};
use super::shared_diffs::DiffKey;
use super::token::checksum;
use crate::call::Client;
use crate::erasure::ErasedRows;
use crate::{Cluster, version};
use boxed::boxed;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, ErrorKind, Result};
use futures::{FutureExt, TryStreamExt};
use protocol::catalog::history::History;
use protocol::rpc::tablet::cdc::RowDiffRequest;
use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// A page ends with the row that exceeds this size.
const PAGE_BYTES: usize = 16 << 20;
/// The rows of one snapshot read.
const SNAPSHOT_ROWS: u64 = 1_024;

/// The time between two looks for changes of a raw table.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The rows and values that a consumer may see.
pub trait RowPolicy: Debug + Send + Sync {
    /// Masks a row, or returns `None` if it is hidden.
    ///
    /// # Errors
    /// If the row does not decode.
    fn enforce(&self, row: Row) -> Result<Option<Row>>;

    /// A text that changes whenever the policy does. A cursor is valid for one policy only.
    fn fingerprint(&self) -> String;
}

/// The final state of a row in a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedChange {
    /// The whole row, with the newest cell of each column.
    Upsert(Row),
    /// The key of a row that was deleted, or that the policy now hides.
    Delete(Bytes),
}

/// Consecutive changes of one pass.
#[derive(Debug)]
pub struct FeedPage {
    /// The changes, in key order.
    pub changes: Vec<FeedChange>,
    /// The position after them. It has a [version](FeedCursor::version) if the pass is complete.
    pub cursor: FeedCursor,
    /// Whether the pass is the initial snapshot.
    pub is_snapshot: bool,
}

/// The change feed of one table, under one schema and policy. It is cheap to create one for each page.
#[derive(Debug)]
pub struct ChangeFeed {
    pub(super) cluster: Arc<Cluster>,
    pub(super) table: Arc<Table>,
    policy: Option<Arc<dyn RowPolicy>>,
    /// As of before any version was read, so that a cursor never names a later history than its versions.
    history: History,
    /// The keys that it has, in order. `None`: all.
    ranges: Option<Vec<KeyRange>>,
}

/// Old and new images of consecutive rows.
struct Images {
    rows: Vec<(Option<Row>, Option<Row>)>,
    /// The first key that was not examined, or `None` at the end of the table.
    next: Option<Bytes>,
}

impl ChangeFeed {
    /// Without a policy, the consumer sees all rows and values.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>, table: Arc<Table>, policy: Option<Arc<dyn RowPolicy>>) -> Self {
        Self { history: History::of(&cluster.catalog(), table.id), cluster, table, policy, ranges: None }
    }

    /// The feed of only these keys. Its cursors are valid for no other selection.
    #[must_use]
    pub fn within(self, ranges: Vec<KeyRange>) -> Self {
        Self { ranges: Some(crate::rows::ranges::merged(ranges)), ..self }
    }

    /// Returns once a read from `cursor` may find changes. A raw table announces none, so it is polled.
    pub async fn changed(&self, cursor: &FeedCursor) {
        let (Some(version), mut catalog) = (cursor.version(), self.cluster.catalog()) else { return };
        if self.table.kind == TableKind::Derived {
            loop {
                if catalog.published(self.table.id).is_none_or(|state| Some(state.version) > version.single()) {
                    return;
                }
                let known = catalog.version;
                catalog = self.cluster.catalog_after(known).await;
                if catalog.version == known {
                    break;
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    /// The cursor before a snapshot of the current version.
    ///
    /// # Errors
    /// As [`Cluster::snapshot`].
    pub async fn snapshot_cursor(&self) -> Result<FeedCursor> {
        Ok(self.cursor(None, Some(self.cluster.snapshot(&self.table).await?)))
    }

    /// The cursor of a consumer that has this version of the whole table.
    #[must_use]
    pub fn cursor_at(&self, version: VersionMap) -> FeedCursor {
        self.cursor(Some(version), None)
    }

    /// The cursor before a pass between two versions of the whole table.
    #[must_use]
    pub fn cursor_between(&self, from: VersionMap, to: VersionMap) -> FeedCursor {
        self.cursor(Some(from), Some(to))
    }

    fn cursor(&self, base: Option<VersionMap>, target: Option<VersionMap>) -> FeedCursor {
        let policy = self.policy.as_ref().map(|policy| checksum("policy", policy.fingerprint().as_bytes())).unwrap_or_default();
        let bounds = self.ranges.iter().flatten().flat_map(|range| [range.start.clone(), range.end.clone().unwrap_or_default()]);
        let policy = bounds.fold(policy, |hash, bound| checksum("keys", &[&hash[..], &bound[..]].concat()));
        let families = self.table.families.iter().map(|family| family.id.0).collect();
        let max_ages = self.table.families.iter().map(|family| family.gc.max_age().unwrap_or(u64::MAX)).collect();
        FeedCursor { table: self.table.id, history: self.history, policy, families, max_ages, base, target, next_key: Bytes::new() }
    }

    /// Fixes the version that the next pass leads to. Reads from the result are repeatable. Within a pass, the cursor is unchanged.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn begin_pass(&self, cursor: &FeedCursor) -> Result<FeedCursor> {
        self.check(cursor)?;
        let target = match &cursor.target {
            Some(target) => target.clone(),
            None => {
                let current = self.cluster.snapshot(&self.table).await?;
                // Another gateway may have seen a later version of a derived table.
                let is_ahead = |base: &VersionMap| base.single().zip(current.single()).is_some_and(|(base, current)| base > current);
                cursor.base.clone().filter(is_ahead).unwrap_or(current)
            }
        };
        Ok(FeedCursor { next_key: cursor.next_key.clone(), ..self.cursor(cursor.base.clone(), Some(target)) })
    }

    /// Reads up to `limit` changes of the cursor's pass, or of a new one.
    ///
    /// A consumer that cannot store changes and cursor atomically must store the result of [`Self::begin_pass`] before it applies a
    /// change. Otherwise a retry leads to a later version, and skips the rows that have returned to their old values.
    ///
    /// # Errors
    /// `ChangesLost` if the consumer must begin again with a snapshot. After `Unavailable`, the call can be repeated.
    #[boxed]
    pub async fn read(&self, cursor: &FeedCursor, limit: usize) -> Result<FeedPage> {
        let begun = self.begin_pass(cursor).await?;
        let mut page = FeedPage { changes: Vec::new(), is_snapshot: begun.base.is_none(), cursor: begun };
        match self.fill(&mut page, limit.max(1)).await {
            Err(e) if matches!(e.kind, ErrorKind::ChangesLost | ErrorKind::SnapshotTooOld) => {
                return Err(self.lost("its version is no longer retained"));
            }
            outcome => outcome?,
        }
        // The read may have waited for a tablet that was then rewound.
        self.check(&page.cursor)?;
        FEED_CHANGES.inc_by(page.changes.len() as u64);
        Ok(page)
    }

    pub(super) fn check(&self, cursor: &FeedCursor) -> Result<()> {
        let current = self.cursor(None, None);
        if cursor.table != current.table {
            return Err(self.lost("it is of another table, or the table was replaced"));
        }
        if !cursor.history.continues_in(&self.cluster.catalog(), cursor.table) {
            return Err(self.lost("it is from before a restore, or of another cluster"));
        }
        if cursor.policy != current.policy {
            return Err(self.lost("the access policy has changed, or it is for other keys"));
        }
        if cursor.families.iter().any(|id| *id <= self.table.last_family_id().0 && !current.families.contains(id)) {
            return Err(self.lost("a column family was dropped"));
        }
        let max_ages: HashMap<u32, u64> = current.families.into_iter().zip(current.max_ages).collect();
        if cursor.families.iter().zip(&cursor.max_ages).any(|(id, old)| max_ages.get(id).is_some_and(|new| new > old)) {
            return Err(self.lost("a GC rule was relaxed, which can bring back expired cells"));
        }
        Ok(())
    }

    fn lost(&self, reason: &str) -> Error {
        lost(format!("the change feed of '{}' cannot continue from this cursor, because {reason}: begin a new snapshot", self.table.name))
    }

    /// Adds changes until the page is full or the pass is complete.
    async fn fill(&self, page: &mut FeedPage, limit: usize) -> Result<()> {
        let mut erased = ErasedRows::of(&self.cluster.catalog(), self.table.id);
        let mut bytes = 0;
        loop {
            let images = self.images(&page.cursor).await?;
            for (old, new) in images.rows {
                let new = new.filter(|row| !erased.as_mut().is_some_and(|erased| erased.contains(row)));
                let (key, size, change) = match (self.visible(old)?, self.visible(new)?) {
                    (Some(old), Some(new)) if self.policy.is_some() && old.has_same_values(&new) => continue,
                    (_, Some(new)) => (new.key.clone(), new.bytes(), FeedChange::Upsert(new)),
                    (Some(old), None) => (old.key.clone(), old.key.len(), FeedChange::Delete(old.key)),
                    (None, None) => continue,
                };
                if page.changes.len() == limit || bytes > PAGE_BYTES {
                    page.cursor.next_key = key;
                    return Ok(());
                }
                bytes += size;
                page.changes.push(change);
            }
            let Some(next) = images.next else { break };
            page.cursor.next_key = next;
        }
        page.cursor = self.cursor(page.cursor.target.take(), None);
        Ok(())
    }

    fn visible(&self, row: Option<Row>) -> Result<Option<Row>> {
        match (row, &self.policy) {
            (Some(row), Some(policy)) => policy.enforce(row),
            (row, _) => Ok(row),
        }
    }

    /// The next images, from a key range in which each version has a single seq.
    async fn images(&self, cursor: &FeedCursor) -> Result<Images> {
        let unread = self.table.key_schema().data_range().intersect(&KeyRange::new(cursor.next_key.clone(), None));
        let unread = match &self.ranges {
            Some(ranges) => unread.and_then(|unread| ranges.iter().find_map(|range| range.intersect(&unread))),
            None => unread,
        };
        let (Some(unread), Some(target)) = (unread, &cursor.target) else { return Ok(Images { rows: Vec::new(), next: None }) };
        let (range, to) = first_entry(target, &unread)?;
        let Some(base) = &cursor.base else { return self.snapshot_images(range, to).await };
        let (range, from) = first_entry(base, &range)?;
        if from >= to { Ok(Images { rows: Vec::new(), next: range.end }) } else { self.diff_images(range, from, to).await }
    }

    async fn snapshot_images(&self, range: KeyRange, at: Seq) -> Result<Images> {
        let spec = ReadSpec { cells_per_column: 1, row_limit: SNAPSHOT_ROWS, ..ReadSpec::range(range.clone()) };
        let mut batches = self.cluster.read(&self.table, spec, Some(VersionMap::whole(at)));
        while let Some(rows) = batches.try_next().await? {
            if let Some(next) = rows.last().map(|last| KeyRange::single(&last.key).end) {
                return Ok(Images { rows: rows.into_iter().map(|row| (None, Some(row))).collect(), next });
            }
        }
        Ok(Images { rows: Vec::new(), next: range.end })
    }

    async fn diff_images(&self, range: KeyRange, from: Seq, to: Seq) -> Result<Images> {
        let (cluster, table) = (&self.cluster, &self.table);
        let first = cluster.view().tablets(table)?.iter().find_map(|tablet| Some((tablet.id, tablet.range.intersect(&range)?)));
        let (tablet, range) = first.ok_or_else(|| Error::unavailable(format!("table '{}' has no tablets yet: retry", table.name)))?;
        let (history, old_cells) = ((self.history.lineage, self.history.start), self.policy.is_some());
        let key = DiffKey { tablet, schema_version: table.schema_version.0, history, range: range.clone(), seqs: (from, to), old_cells };
        let to = version::read_at(cluster, table, Some(&VersionMap::whole(to)), &range).await?;
        let send = |mut client: Client, target| {
            let (to, range) = (Some(to.clone()), Some(range.clone().into()));
            let request = RowDiffRequest { target: Some(target), from: from.0, to, range, old_cells };
            async move { client.row_diff(request).await }
        };
        let (answer, call) = (cluster.diffs.join(key), cluster.call(table.id, tablet, send).boxed());
        let answered = answer.get_or_init(|| call).await.clone();
        let page = match answered {
            // After a split or merge, the next call asks the successor.
            Err(_) if cluster.view().tablet(table.id, tablet).is_none() => return Ok(Images { rows: Vec::new(), next: Some(range.start) }),
            page => page?,
        };
        let rows = page.rows.into_iter().map(|row| (row.old.map(Into::into), row.new.map(Into::into))).collect();
        Ok(Images { rows, next: page.next.or(range.end) })
    }
}

/// The longest prefix of `range` that has one seq in `version`, and that seq.
fn first_entry(version: &VersionMap, range: &KeyRange) -> Result<(KeyRange, Seq)> {
    let entries = version.entries();
    let before = &entries[..entries.partition_point(|(entry, _)| entry.start <= range.start)];
    let found = before.last().and_then(|(entry, seq)| Some((entry.intersect(range)?, *seq)));
    found.ok_or_else(|| Error::invalid("the version of a feed cursor does not cover the whole table"))
}
