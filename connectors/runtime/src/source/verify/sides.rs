//! The two sides of a comparison, as stored rows: the table, and a snapshot of its source.

use super::probe::Followed;
use crate::source::session::CALL_TIMEOUT;
use crate::source::target::stored_columns;
use crate::worker::within;
use bytes::Bytes;
use cluster_client::erasure::ErasedRows;
use common::key::KeyRange;
use common::row::ReadSpec;
use common::value::Value;
use common::version::VersionMap;
use connector_api::{Change, Datum, Event, Failure, Result, Row, Snapshot, Source, event_queue};
use futures::{Stream, TryStreamExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest wait for a snapshot to begin, for its chunks, or for the next row.
const READ_TIMEOUT: Duration = Duration::from_secs(600);
const LINGER: Duration = Duration::from_millis(200);
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The table's rows within some ranges, in key order. Without a version, each is read at its newest.
pub(super) fn stored_rows(
    table: &Followed,
    ranges: Vec<KeyRange>,
    version: Option<VersionMap>,
) -> impl Stream<Item = common::Result<Vec<(Bytes, Row)>>> + use<> {
    let target = &table.target;
    let columns: Vec<_> = stored_columns(&target.table).into_iter().map(|column| (column.family, column.stored())).collect();
    let convert = move |found: common::row::Row| {
        let mut row = Row::with_capacity(columns.len(), found.bytes());
        for (family, qualifier) in &columns {
            let at = found.cells.binary_search_by(|cell| (cell.family, &cell.qualifier).cmp(&(*family, qualifier)));
            row.push(at.map_or(Datum::Null, |at| Datum::Cell(&found.cells[at].value)));
        }
        (found.key, row)
    };
    let rows = target.cluster.read(&target.table, ReadSpec { ranges, ..ReadSpec::default() }, version);
    rows.map_ok(move |rows| rows.into_iter().map(&convert).collect())
}

/// A source row, as the table should have it.
pub(super) enum Expected {
    Row(Bytes, Row),
    /// It belongs to an erased subject. An erasure may still be about to delete its key.
    Erased(Bytes),
    DeadLetter,
}

/// A snapshot that includes everything before a checkpoint of the table.
pub(super) struct SourceRows {
    index: usize,
    table: Followed,
    snapshot: Arc<dyn Snapshot>,
}

impl SourceRows {
    /// A database can log a transaction before reads see it, so the first snapshot may be too early.
    pub async fn begin(source: &dyn Source, index: usize, table: &Followed) -> Result<Self> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        loop {
            let snapshot = within(READ_TIMEOUT, source.comparison(index, &table.position)).await?;
            if source.has_reached(&snapshot.start(), &table.position) {
                return Ok(Self { index, table: table.clone(), snapshot });
            } else if Instant::now() > deadline {
                return Err(Failure::transient("reads of the database do not see the transactions in its log: verify it again"));
            }
            tokio::time::sleep(SNAPSHOT_RETRY_DELAY).await;
        }
    }

    /// A position that includes all that the reads so far have seen.
    pub async fn end(&self) -> Result<String> {
        within(READ_TIMEOUT, self.snapshot.end()).await
    }

    /// Visits all rows in batches, one chunk after the other.
    pub async fn read(&self, mut visit: impl FnMut(Vec<Expected>) -> Result<()> + Send) -> Result<()> {
        let layout = &self.table.mapper.layout;
        for chunk in within(READ_TIMEOUT, self.snapshot.chunks(self.index, layout)).await? {
            let (mut sender, mut receiver) = event_queue();
            let read = async move { self.snapshot.read(self.index, layout, &chunk, &mut sender).await };
            let convert = async {
                while let Some(events) = within(READ_TIMEOUT, async { Ok(receiver.take(Instant::now() + LINGER).await) }).await? {
                    visit(self.convert(events))?;
                    // The stream may run in the same task.
                    tokio::task::yield_now().await;
                }
                Ok::<_, Failure>(())
            };
            futures::future::try_join(read, convert).await?;
        }
        Ok(())
    }

    fn convert(&self, events: Vec<Event>) -> Vec<Expected> {
        let Followed { target, mapper, .. } = &self.table;
        let mut erased = ErasedRows::of(&target.cluster.catalog(), target.table.id);
        let mut expected = |row: &Row| {
            let mut fields = mapper.fields(row);
            let (key, cells) = (mapper.key(&mut fields).ok()?, mapper.cells(&mut fields, row.as_bytes().len()).ok()?);
            let is_erased =
                erased.as_mut().is_some_and(|erased| mapper.subject(row).is_some_and(|text| erased.is_erased(Value::String(text))));
            Some(if is_erased { Expected::Erased(key) } else { Expected::Row(key, cells) })
        };
        let convert = |event| match event {
            Event::Change(_, Change::Insert(row)) => Some(expected(&row).unwrap_or(Expected::DeadLetter)),
            Event::Change(..) => Some(Expected::DeadLetter),
            _ => None,
        };
        events.into_iter().filter_map(convert).collect()
    }
}
