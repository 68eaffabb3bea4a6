//! Change streams: read the change log of one partition, which is a key range within a tablet.
//!
//! Moves and failovers are retried. A split or merge ends the stream with the cursors of the new partitions.

use super::metrics::{STREAM_CHANGES, lost};
use super::stream_cursor::{Progress, StreamCursor};
use crate::Cluster;
use crate::call::{Client, RETRY_TIMEOUT};
use crate::erasure::ErasedRows;
use bytes::Bytes;
use common::key::KeyRange;
use common::row::{Cell, Mutation, Row};
use common::schema::Table;
use common::time::Micros;
use common::version::{ChangePosition, LoggedChange};
use common::{Error, Result};
use protocol::catalog::Tablet;
use protocol::catalog::history::History;
use protocol::rpc::tablet::cdc::{ChangeLogRequest, ChangeLogResponse};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait of one poll at a tablet server.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// How far a start time may be ahead of this process's clock.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(10);

/// Where a stream begins.
#[derive(Debug)]
pub enum StreamStart {
    /// After the last committed change.
    Now,
    /// At this commit time, inclusive.
    Time(Micros),
    /// At these cursors, which together cover the partition exactly.
    Cursors(Vec<StreamCursor>),
}

/// The result of one poll.
#[derive(Debug)]
pub enum StreamEvent {
    /// Changes in commit order, each with the cursor after it. There may be none.
    Changes(Vec<(LoggedChange, StreamCursor)>),
    /// The partition was split or merged. Each new partition comes with the cursor of its intersection with the old one.
    Repartitioned(Vec<(KeyRange, StreamCursor)>),
    /// All changes up to the end time were returned.
    Finished,
}

/// A reader of one partition. It applies no access policy, so the caller must be allowed to read all cells.
#[derive(Debug)]
pub struct ChangeStream {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    cursor: StreamCursor,
    end: Micros,
}

impl ChangeStream {
    /// The current partitions, in key order.
    ///
    /// # Errors
    /// `FailedPrecondition` if the table has no change stream, `NotFound` if it is gone.
    pub fn partitions(cluster: &Cluster, table: &Table) -> Result<Vec<KeyRange>> {
        retention(table)?;
        Ok(cluster.tablets_in(table, &[KeyRange::ALL])?.into_iter().map(|tablet| tablet.range).collect())
    }

    /// Opens a partition. `end` is the last commit time to read.
    ///
    /// # Errors
    /// `InvalidArgument` for a start that does not fit, `ChangesLost` if it is older than the retention, and as [`Self::partitions`].
    pub async fn open(cluster: Arc<Cluster>, table: Arc<Table>, range: KeyRange, start: StreamStart, end: Option<Micros>) -> Result<Self> {
        let (now, name) = (cluster.clock().now(), &table.name);
        let oldest = now.before(retention(&table)?);
        let history = History::of(&cluster.catalog(), table.id);
        let (tablet, parts) = match start {
            StreamStart::Now => (None, log_ends(&cluster, &table, &range).await?),
            StreamStart::Time(time) if time > now.after(MAX_CLOCK_SKEW) => {
                return Err(Error::invalid(format!("the start time {} is in the future", time.to_rfc3339())));
            }
            StreamStart::Time(time) => (None, vec![Progress { range: range.clone(), next: ChangePosition::at(time), watermark: time }]),
            StreamStart::Cursors(cursors) if cursors.iter().any(|cursor| cursor.table != table.id) => {
                return Err(Error::invalid(format!("a continuation token is of another table than '{name}', or of one that was dropped")));
            }
            StreamStart::Cursors(cursors) => {
                cursors.iter().try_for_each(|cursor| check_history(&cluster, &table, cursor))?;
                (cursors.first().and_then(|cursor| cursor.tablet), cursors.into_iter().flat_map(|cursor| cursor.parts).collect())
            }
        };
        let cursor = StreamCursor::new(table.id, history, tablet, parts).filter(|cursor| cursor.range() == range);
        let cursor = cursor.ok_or_else(|| Error::invalid("the continuation tokens must cover the partition exactly, without overlap"))?;
        if cursor.watermark() < oldest {
            return Err(history_lost(&table, oldest));
        }
        Ok(Self { cluster, table, cursor, end: end.unwrap_or(Micros::MAX) })
    }

    /// The position after all returned changes.
    #[must_use]
    pub fn cursor(&self) -> &StreamCursor {
        &self.cursor
    }

    /// Reads the next changes. If there are none, it waits for `wait` or one second, whichever is shorter.
    ///
    /// # Errors
    /// `ChangesLost` if unread changes are gone. After `Unavailable`, the call can be repeated.
    pub async fn poll(&mut self, wait: Duration) -> Result<StreamEvent> {
        if self.cursor.watermark() > self.end {
            return Ok(StreamEvent::Finished);
        }
        let until_end = u64::try_from(self.end.0.saturating_sub(self.cluster.clock().now().0)).unwrap_or(0);
        let wait = wait.min(MAX_WAIT).min(Duration::from_micros(until_end) + Duration::from_millis(1));
        loop {
            let range = self.cursor.range();
            let tablets = self.cluster.tablets_in(&self.table, std::slice::from_ref(&range))?;
            let tablet = match &tablets[..] {
                [one] if one.range == range || self.cursor.tablet.is_none_or(|known| known == one.id) => one,
                _ => {
                    let successor = |tablet: &Tablet| Some((tablet.range.clone(), self.cursor.within(tablet.id, &tablet.range)?));
                    return Ok(StreamEvent::Repartitioned(tablets.iter().filter_map(successor).collect()));
                }
            };
            self.cursor.tablet = Some(tablet.id);
            let from = self.cursor.parts.iter().map(|part| &part.next).min().map(ChangePosition::encode).unwrap_or_default();
            if let Some(page) = fetch(&self.cluster, tablet, from, wait).await? {
                self.wait_for_schema(page.schema_version).await?;
                check_history(&self.cluster, &self.table, &self.cursor)?;
                return self.accept(page).map(StreamEvent::Changes);
            }
        }
    }

    /// Waits until the catalog can name all columns of a page. A caller would take unknown ones for dropped.
    async fn wait_for_schema(&self, version: u64) -> Result<()> {
        let mut views = self.cluster.view.clone();
        let known = views.wait_for(|view| view.catalog().table_by_id(self.table.id).is_none_or(|table| table.schema_version.0 >= version));
        let is_known = matches!(tokio::time::timeout(RETRY_TIMEOUT, known).await, Ok(Ok(_)));
        let lagging = || Error::unavailable(format!("the schema of '{}' has not reached this process yet: retry", self.table.name));
        is_known.then_some(()).ok_or_else(lagging)
    }

    /// Advances the cursor over a page, and returns the page's unread changes.
    fn accept(&mut self, page: ChangeLogResponse) -> Result<Vec<(LoggedChange, StreamCursor)>> {
        let complete_from = position(&page.complete_from)?;
        if self.cursor.parts.iter().any(|part| part.next < complete_from && part.watermark <= complete_from.time) {
            return Err(history_lost(&self.table, complete_from.time));
        }
        let mut erased = ErasedRows::of(&self.cluster.catalog(), self.table.id);
        let (mut changes, mut next, mut watermark) = (Vec::new(), position(&page.next)?, Micros(page.watermark));
        for wire in page.changes {
            let position = position(&wire.position)?;
            if position.time > self.end {
                (watermark, next) = (position.time, position);
                break;
            }
            let change = LoggedChange { position, mutations: wire.mutations.into_iter().map(TryInto::try_into).collect::<Result<_>>()? };
            if self.cursor.is_unread(&change.position) && !erased.as_mut().is_some_and(|erased| stores_erased_data(erased, &change)) {
                self.cursor.advance(&change.position.next(), change.position.time);
                changes.push((change, self.cursor.clone()));
            }
        }
        // The last cursor covers the rest of the page, so that it survives a truncation of the log right after its change.
        if let Some((change, cursor)) = changes.last_mut() {
            cursor.advance(&next, change.position.time);
        }
        self.cursor.advance(&next, watermark);
        STREAM_CHANGES.inc_by(changes.len() as u64);
        Ok(changes)
    }
}

fn retention(table: &Table) -> Result<Duration> {
    let missing = || Error::refused(format!("table '{}' has no change stream: set its change stream retention first", table.name));
    table.change_stream_retention().ok_or_else(missing)
}

fn check_history(cluster: &Cluster, table: &Table, cursor: &StreamCursor) -> Result<()> {
    let catalog = cluster.catalog();
    if catalog.table_by_id(table.id).is_none() || cursor.history.continues_in(&catalog, table.id) {
        return Ok(());
    }
    Err(lost(format!(
        "this position in the change stream of '{}' is from before a restore, or of another cluster: read the table again, and start \
         a new stream",
        table.name
    )))
}

fn history_lost(table: &Table, oldest: Micros) -> Error {
    lost(format!(
        "the change stream of '{}' begins after {}; earlier changes have expired, were purged by an erasure, or were not recorded: \
         read the table again, and start a new stream",
        table.name,
        oldest.to_rfc3339()
    ))
}

fn position(bytes: &Bytes) -> Result<ChangePosition> {
    ChangePosition::decode(bytes).ok_or_else(|| Error::internal("a tablet server sent a malformed change log position"))
}

/// A page of a tablet's log, or `None` if the tablet no longer exists.
async fn fetch(cluster: &Cluster, tablet: &Tablet, from: Bytes, wait: Duration) -> Result<Option<ChangeLogResponse>> {
    let send = |mut client: Client, target| {
        let request = ChangeLogRequest { target: Some(target), from: from.clone(), wait_micros: wait.as_micros() as u32 };
        async move { client.change_log(request).await }
    };
    match cluster.call(tablet.table, tablet.id, send).await {
        Err(_) if cluster.view().tablet(tablet.table, tablet.id).is_none() => Ok(None),
        page => page.map(Some),
    }
}

/// The end of the log in each tablet of a range.
async fn log_ends(cluster: &Cluster, table: &Table, range: &KeyRange) -> Result<Vec<Progress>> {
    'layout: loop {
        let mut parts = Vec::new();
        for tablet in cluster.tablets_in(table, std::slice::from_ref(range))? {
            let Some(page) = fetch(cluster, &tablet, Bytes::new(), Duration::ZERO).await? else { continue 'layout };
            let (next, watermark) = (position(&page.next)?, Micros(page.watermark));
            parts.extend(tablet.range.intersect(range).map(|range| Progress { range, next, watermark }));
        }
        return Ok(parts);
    }
}

/// Whether a change writes cells and names an erased subject. Plain deletes pass, so that consumers delete their copies.
fn stores_erased_data(erased: &mut ErasedRows, change: &LoggedChange) -> bool {
    let cell = |mutation: &Mutation| match mutation.clone() {
        Mutation::Set { family, qualifier, value, .. } => Some(Cell { family, qualifier, timestamp: change.position.time, value }),
        Mutation::Combine { family, qualifier, timestamp, .. } => Some(Cell { family, qualifier, timestamp, value: Bytes::new() }),
        _ => None,
    };
    let cells: Vec<_> = change.mutations.iter().filter_map(cell).collect();
    !cells.is_empty() && erased.contains(&Row { key: change.position.key.clone(), cells })
}
