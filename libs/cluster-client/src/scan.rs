//! Columnar scans: streams Arrow batches from one tablet after another, and resumes at the same version after a failover.
//!
//! Recovery depends on the kind of scan:
//!
//! - An ordered scan resumes after the key that came with its last batch.
//! - An unordered scan or a partial aggregate has no such key. Its first batches are buffered, and it restarts if it fails before
//!   returning any. A later failure is reported ([`is_interrupted_scan`]), so that the whole query can restart.

use super::Cluster;
use super::call::{Client, is_transient};
use super::consistency::Need;
use super::ipc::{Batch, BatchReader};
use super::version;
use crate::remaining_ranges::RemainingRanges;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use common::backoff::Backoff;
use common::key::KeyRange;
use common::partial_aggregate::Grouping;
use common::predicate::{Predicate, TopN};
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Reason, Result};
use futures::stream::{self, BoxStream, StreamExt, try_unfold};
use protocol::rpc::tablet::{KeyFilter, ScanRequest, Target};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Bytes of a tablet's unordered answer that are held back. As large as the HTTP/2 window of the stream.
const HOLD_BACK_BYTES: usize = 1 << 20;
/// How long a scan that is under way waits for a new owner. A failover takes up to 10 s on a store with high latency.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// Starts the message of a scan that failed and cannot be resumed.
const INTERRUPTED: &str = "a scan was interrupted and cannot resume; run the query again";

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// What of a tablet is scanned.
#[derive(Clone, Debug, Default)]
pub struct TabletScan {
    /// Names of columns, in the order of the output.
    pub columns: Vec<String>,
    /// Which rows, as far as keys and versions tell.
    pub spec: ReadSpec,
    /// Conditions that all hold for each row given.
    pub predicates: Vec<Predicate>,
    /// Rows come as they lie, which costs less than in key order.
    pub any_order: bool,
    /// Its groups come in the place of rows, whatever `columns` says.
    pub grouping: Option<Grouping>,
    /// Runtime filters of joins. Rows that fail them may still come.
    pub key_filters: Vec<KeyFilter>,
    /// The most rows of a batch. With 0, the tablet server chooses.
    pub batch_rows: u32,
    /// A hint that only the first rows in this order are needed.
    pub top_n: Option<TopN>,
    /// A hint that the map of undeclared attributes needs only these entries. Empty: all.
    pub attributes: Vec<String>,
    /// Whether batches travel in [compact form](common::row::compact), which costs less unless they are tiny.
    pub compact: bool,
    /// The time at which the ages of cells are judged, if that is not the present.
    pub aged_at: Option<Micros>,
}

/// Whether a scan has failed in a way that a new scan at the same version may overcome.
#[must_use]
pub fn is_interrupted_scan(error: &Error) -> bool {
    error.has_reason(Reason::ScanInterrupted)
}

/// Scans the wanted rows within `bounds`, from whichever tablets hold them when their turn comes.
pub(super) fn scan(cluster: Arc<Cluster>, table: Arc<Table>, bounds: &KeyRange, mut wanted: TabletScan, at: Option<VersionMap>) -> Batches {
    let Some(bounds) = table.key_schema().data_range().intersect(bounds) else { return stream::empty().boxed() };
    let remaining = RemainingRanges::new(std::mem::take(&mut wanted.spec.ranges), &bounds, wanted.spec.reverse);
    let left = if wanted.spec.row_limit == 0 || wanted.grouping.is_some() { u64::MAX } else { wanted.spec.row_limit };
    let cursor = Cursor { cluster, table, wanted, at, remaining, left, part: None, output: VecDeque::new(), backoff: None };
    try_unfold(cursor, |mut cursor| async { Ok(cursor.next().await?.map(|batch| (batch, cursor))) }).boxed()
}

/// The progress of a scan.
struct Cursor {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    wanted: TabletScan,
    at: Option<VersionMap>,
    /// Includes the range of the open part.
    remaining: RemainingRanges,
    /// Rows still wanted; `u64::MAX`: all.
    left: u64,
    part: Option<Part>,
    /// Batches that are final and not yet returned.
    output: VecDeque<RecordBatch>,
    backoff: Option<Backoff>,
}

/// The open request to one tablet.
struct Part {
    range: KeyRange,
    reader: BatchReader,
    progress: Progress,
}

/// What a part has passed to the output.
enum Progress {
    /// Nothing. These batches are held back.
    Holding(Vec<RecordBatch>),
    /// All rows up to this key.
    Through(Bytes),
    /// Rows that no key range describes.
    Unknown,
}

impl Part {
    fn accept(&mut self, batch: Batch, output: &mut VecDeque<RecordBatch>) {
        if let Progress::Holding(held) = &mut self.progress {
            if batch.resume_after.is_none() && self.reader.received <= HOLD_BACK_BYTES {
                return held.push(batch.rows);
            }
            output.extend(held.drain(..));
        }
        output.push_back(batch.rows);
        self.progress = batch.resume_after.map_or(Progress::Unknown, Progress::Through);
    }
}

impl Cursor {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while self.left > 0 {
            if let Some(batch) = self.output.pop_front() {
                self.backoff = None;
                return Ok(Some(self.limit(batch)));
            }
            if self.remaining.is_empty() {
                break;
            }
            if let Err(error) = self.step().await {
                self.recover(error).await?;
            }
        }
        Ok(None)
    }

    fn limit(&mut self, batch: RecordBatch) -> RecordBatch {
        if self.left == u64::MAX {
            return batch;
        }
        let rows = (batch.num_rows() as u64).min(self.left);
        self.left -= rows;
        batch.slice(0, rows as usize)
    }

    /// Opens the next part, or reads a batch of the open one.
    async fn step(&mut self) -> Result<()> {
        let Some(part) = &mut self.part else {
            self.part = Some(self.open_next().await?);
            return Ok(());
        };
        if let Some(batch) = part.reader.next(&self.cluster).await? {
            part.accept(batch, &mut self.output);
            return Ok(());
        }
        if let Progress::Holding(held) = &mut part.progress {
            self.output.extend(held.drain(..));
        }
        self.remaining.skip_range(&part.range);
        (self.part, self.backoff) = (None, None);
        Ok(())
    }

    /// Prepares a retry after `error`, or returns the error that ends the scan.
    async fn recover(&mut self, error: Error) -> Result<()> {
        let part = self.part.take();
        // A former owner can fail in any way, for example on an SSTable that the new owner has compacted and deleted.
        let moved = part.as_ref().is_some_and(|part| part.reader.route.is_stale(&self.cluster.view()));
        if !moved && !is_transient(&error) {
            self.cluster.suspect(&self.table, &error);
            return Err(error);
        }
        if part.is_some() {
            self.backoff.get_or_insert_with(|| Backoff::with_timeout(RESUME_TIMEOUT));
        }
        match part.map(|part| part.progress) {
            Some(Progress::Unknown) => {
                let message = format!("{INTERRUPTED}: table '{}': {error}", self.table.name);
                return Err(Error::unavailable(message).with_reason(Reason::ScanInterrupted));
            }
            Some(Progress::Through(key)) => self.remaining.skip_through(&key),
            Some(Progress::Holding(_)) | None => {}
        }
        if self.cluster.wait_to_resume(&mut self.backoff, &error).await { Ok(()) } else { Err(error) }
    }

    async fn open_next(&mut self) -> Result<Part> {
        let (cluster, table) = (&self.cluster, &self.table);
        if self.at.is_none() && table.kind == TableKind::Derived {
            self.at = Some(VersionMap::whole(version::published(cluster, table)?));
        }
        let (tablet, range) = self.remaining.next_part(&cluster.view(), table, self.at.as_ref())?;
        let mut at = version::read_at(cluster, table, self.at.as_ref(), &range).await?;
        at.ages = self.wanted.aged_at.map(|time| version::ages(table, (time, time)));
        let row_limit = if self.left == u64::MAX { 0 } else { self.left };
        let spec = ReadSpec { ranges: self.remaining.within(&range), row_limit, keep_empty_rows: true, ..self.wanted.spec.clone() };
        let request = ScanRequest {
            spec: Some(spec.into()),
            at: Some(at),
            columns: self.wanted.columns.clone(),
            any_order: self.wanted.any_order,
            conditions: ScanRequest::conditions_of(&self.wanted.predicates)?,
            groups: ScanRequest::groups_of(self.wanted.grouping.as_ref())?,
            key_filters: self.wanted.key_filters.clone(),
            batch_rows: self.wanted.batch_rows,
            accepts_compact: self.wanted.compact,
            top_n: self.wanted.top_n.clone().map(Into::into),
            attributes: self.wanted.attributes.clone(),
            ..ScanRequest::default()
        };
        let send = |mut client: Client, route, target| {
            let request = ScanRequest { target: Some(target), ..request.clone() };
            async move { Ok((cluster.answered(route, client.scan(request)).await?.into_inner(), route)) }
        };
        let (need, resumed) = (Need::of(self.at.is_some()), self.backoff.is_some());
        let (chunks, route) = cluster.read_any(Target::new(table.id, tablet), need, resumed, send).await?;
        Ok(Part { range, reader: BatchReader::new(route, chunks), progress: Progress::Holding(Vec::new()) })
    }
}
