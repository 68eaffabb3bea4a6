//! Reads of cells and a tablet's status.

mod filtered;

pub use filtered::read_page;

use super::misses::Misses;
pub(super) use super::versions::version;
use crate::heat::Access;
use crate::host::Host;
use crate::load::Meter;
use bytes::Bytes;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::packed::PackedRow;
use common::row::{Columns, ReadSpec, Row};
use common::schema::TableKind;
use common::time::TimeRange;
use common::{Error, Result, limits};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, try_unfold};
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::local_read::{LocalReader, RowBatch, SmallRead, SmallRows};
use protocol::rpc::tablet::{
    ChangedTimes, ChangesRequest, Page, PageRead, ReadRequest, ReadResponse, SeriesPages, SeriesRead, StatusRequest, StatusResponse,
    WireReadSpec, required,
};
use std::sync::Arc;
use storage::{PackedBatches, Requests, RowBatches, Tablet};
use tonic::Status;
use tracing::{Instrument, Span};

/// Streams rows in key order, one message an engine batch.
pub async fn read(host: Arc<Host>, request: ReadRequest) -> Result<BoxStream<'static, Result<ReadResponse, Status>>> {
    let tablet = host.tablet_or_replica(request.target).await?;
    let at = version(&host, &tablet, request.at).await?;
    let mut spec = clip(&tablet, required(request.spec, "spec")?);
    simplify(&mut spec);
    host.settle(&tablet, &spec.ranges, at).await?;
    let is_replica = tablet.is_replica();
    let reading = Reading::open(&host, tablet, spec, at, request.accepts_packed)?;
    // The rows are read while the response is polled, after this function has returned.
    let span = Span::current();
    let next = move |state: StreamState| next_message(state).instrument(span.clone());
    let messages = try_unfold((host, reading), next).map_err(Status::from).boxed();
    if is_replica { read_ahead(messages).await } else { Ok(messages) }
}

type Messages = BoxStream<'static, Result<ReadResponse, Status>>;

/// Reads the first message even if the client cancels. A replica's cache misses lose to the hedged read of a warm owner, so its cache
/// would otherwise never fill.
async fn read_ahead(mut messages: Messages) -> Result<Messages> {
    const DETACHED_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let first = tokio::spawn(async move {
        match tokio::time::timeout(DETACHED_TIMEOUT, messages.next()).await {
            Ok(Some(first)) => futures::stream::iter([first]).chain(messages).boxed(),
            Ok(None) => futures::stream::empty().boxed(),
            Err(_) => messages,
        }
    });
    first.await.map_err(|e| Error::unavailable(format!("a read ended early: {e}")))
}

type StreamState = (Arc<Host>, Reading);

async fn next_message((host, mut reading): StreamState) -> Result<Option<(ReadResponse, StreamState)>> {
    // Runs read rows only of their own table, and no other caller reports its cost.
    let timer = (reading.tablet.table().kind == TableKind::Derived).then(|| reading.requests.clone());
    let batch = match &timer {
        Some(timer) => timer.time(reading.next(&host)).await?,
        None => reading.next(&host).await?,
    };
    let Some(batch) = batch else { return Ok(None) };
    let cpu_us = timer.map(|timer| timer.take_cpu_us());
    let (object_requests, seq) = (reading.requests.take(), reading.seq.map(|seq| seq.0));
    let (rows, packed) = match batch {
        RowBatch::Cells(rows) => (rows.into_iter().map(Into::into).collect(), Bytes::new()),
        RowBatch::Packed(rows) => (Vec::new(), rows.encode()),
    };
    Ok(Some((ReadResponse { rows, object_requests, seq, packed, cpu_us }, (host, reading))))
}

impl LocalReader for Host {
    fn read_small(&self, request: SmallRead) -> BoxFuture<'_, Result<SmallRows>> {
        Box::pin(read_local(self, request))
    }

    fn read_page(&self, request: PageRead) -> BoxFuture<'_, Result<Page>> {
        let span = tracing::debug_span!(target: "stele_trace", "tablet.read", tablet = request.target.tablet);
        Box::pin(read_page(self, request).instrument(span))
    }

    fn select(self: Arc<Self>, request: SeriesRead) -> Result<SeriesPages> {
        super::select::select(self, request)
    }
}

async fn read_local(host: &Host, request: SmallRead) -> Result<SmallRows> {
    let SmallRead { target, mut spec, at, max_bytes, accepts_packed } = request;
    let span = tracing::debug_span!(target: "stele_trace", "tablet.read", tablet = target.tablet);
    let tablet = host.readable_tablet(Some(target)).await?;
    let at = if Seq(at.seq) == Seq::MAX { Seq::MAX } else { Box::pin(version(host, &tablet, Some(at))).await? };
    simplify(&mut spec);
    host.settle(&tablet, &spec.ranges, at).await?;
    if let ([range], None) = (spec.ranges.as_slice(), spec.event_time)
        && range.is_single()
    {
        return read_key(host, &tablet, &range.start, &spec, at).instrument(span).await;
    }
    spec.ranges = spec.ranges.iter().filter_map(|range| range.intersect(tablet.range())).collect();
    collect(host, Reading::open(host, tablet, spec, at, accepts_packed)?, max_bytes).instrument(span).await
}

/// A row that exists is not empty if all its cells are wanted. Without `keep_empty_rows`, the engine can skip the merge of most rows.
fn simplify(spec: &mut ReadSpec) {
    spec.keep_empty_rows &= spec.columns != Columns::All || spec.cell_offset > 0;
}

/// A point lookup, which needs no stream.
async fn read_key(host: &Host, tablet: &Tablet, key: &[u8], spec: &ReadSpec, at: Seq) -> Result<SmallRows> {
    let (meter, requests) = (host.registry.meter(tablet.id()), Requests::default());
    let Some(row) = requests.count(tablet.read_row(key, spec, at)).await.map_err(|e| host.refuse(tablet, e))? else {
        record_miss(host, tablet, &meter, key);
        return Ok(SmallRows { object_requests: requests.take(), ..SmallRows::default() });
    };
    release(host, tablet, &meter, &[RowSize::of(&row)])?;
    Ok(SmallRows { bytes: row.bytes(), batches: vec![RowBatch::Cells(vec![row])], seq: None, object_requests: requests.take() })
}

async fn collect(host: &Host, mut reading: Reading, max_bytes: usize) -> Result<SmallRows> {
    let mut found = SmallRows { seq: reading.seq, ..SmallRows::default() };
    while found.bytes <= max_bytes
        && let Some(batch) = reading.next(host).await?
    {
        found.push(batch);
    }
    found.object_requests = reading.requests.take();
    Ok(found)
}

enum Batches {
    Cells(RowBatches),
    Packed(PackedBatches),
}

impl Batches {
    async fn next(&mut self) -> Result<Option<RowBatch>> {
        Ok(match self {
            Self::Cells(batches) => batches.try_next().await?.map(RowBatch::Cells),
            Self::Packed(batches) => batches.try_next().await?.map(RowBatch::Packed),
        })
    }
}

/// The facts about a row that metering and size limits need.
#[derive(Clone, Copy)]
struct RowSize<'a> {
    key: &'a [u8],
    /// See [`Row::bytes`].
    bytes: usize,
    cells: usize,
}

impl<'a> RowSize<'a> {
    fn of(row: &'a Row) -> Self {
        Self { key: &row.key, bytes: row.bytes(), cells: row.cells.len() }
    }

    fn of_packed(row: PackedRow<'a>) -> Self {
        Self { key: row.head.key, bytes: row.payload, cells: row.cell_count() }
    }
}

/// A read in progress.
struct Reading {
    tablet: Tablet,
    batches: Batches,
    /// The seq of the rows. Unknown if a write became visible while a read of the newest rows began.
    seq: Option<Seq>,
    misses: Misses,
    meter: Arc<Meter>,
    requests: Requests,
    /// Whether a row that fits no message is an error.
    limits_row_size: bool,
}

impl Reading {
    /// Begins a read of a [simplified](simplify) `spec`, which lies within the tablet's range.
    fn open(host: &Host, tablet: Tablet, spec: ReadSpec, at: Seq, accepts_packed: bool) -> Result<Self> {
        let (misses, before) = (Misses::new(&spec), tablet.visible());
        // Point lookups are faster than a scan of single keys.
        let is_packed = accepts_packed && spec.fits_packed_rows() && !spec.ranges.iter().all(KeyRange::is_single);
        let batches =
            if is_packed { tablet.read_packed(&spec, at).map(Batches::Packed) } else { tablet.read(spec, at).map(Batches::Cells) };
        let batches = batches.map_err(|e| host.refuse(&tablet, e))?;
        let seq = if at == Seq::MAX { (tablet.visible() == before).then_some(before) } else { Some(at) };
        Ok(Self {
            meter: host.registry.meter(tablet.id()),
            tablet,
            batches,
            seq,
            misses,
            requests: Requests::default(),
            limits_row_size: true,
        })
    }

    /// The next rows. `None` is the end, after which it must not be called again.
    async fn next(&mut self, host: &Host) -> Result<Option<RowBatch>> {
        let Some(batch) = self.requests.count(self.batches.next()).await.map_err(|e| host.refuse(&self.tablet, e))? else {
            self.misses.keys().for_each(|key| record_miss(host, &self.tablet, &self.meter, key));
            return Ok(None);
        };
        let rows: Vec<_> = match &batch {
            RowBatch::Cells(rows) => rows.iter().map(RowSize::of).collect(),
            RowBatch::Packed(rows) => rows.iter().map(RowSize::of_packed).collect(),
        };
        self.misses.found(rows.iter().map(|row| row.key));
        if self.limits_row_size {
            release(host, &self.tablet, &self.meter, &rows)?;
        } else {
            count_read(host, &self.tablet, &self.meter, &rows);
        }
        Ok(Some(batch))
    }
}

fn count_read(host: &Host, tablet: &Tablet, meter: &Meter, rows: &[RowSize<'_>]) {
    meter.read(rows.len(), || rows.get(rows.len() / 2).map(|row| Bytes::copy_from_slice(row.key)));
    host.heat.record(tablet, &meter.traffic, Access::Read, rows.iter().map(|row| (row.key, row.bytes)));
}

/// Counts rows that were read, and checks that they may be returned.
fn release(host: &Host, tablet: &Tablet, meter: &Meter, rows: &[RowSize<'_>]) -> Result<()> {
    count_read(host, tablet, meter, rows);
    rows.iter().try_for_each(check_row)?;
    // A server that has stopped serving during the read must not return the result.
    host.lease.check()
}

fn record_miss(host: &Host, tablet: &Tablet, meter: &Meter, key: &[u8]) {
    host.heat.record(tablet, &meter.traffic, Access::Read, std::iter::once((key, 0)));
}

/// A tablet's state; its visible seq is the snapshot that readers go on with.
pub async fn status(host: &Host, request: StatusRequest) -> Result<StatusResponse> {
    /// The most parts into which one request cuts a tablet.
    const MAX_SPLIT_PARTS: u32 = 4096;
    let staleness_ms = host.read_replicas.staleness_ms(request.target, &host.clock);
    // Only the owner knows the history.
    let tablet =
        if request.as_of.is_some() { host.readable_tablet(request.target).await? } else { host.tablet_or_replica(request.target).await? };
    let split_points = match request.split_parts.min(MAX_SPLIT_PARTS) {
        0 | 1 => Vec::new(),
        parts => tablet.split_points(parts as usize).await.map_err(|e| host.refuse(&tablet, e))?,
    };
    host.settle(&tablet, std::slice::from_ref(tablet.range()), Seq::MAX).await?;
    let stats = tablet.stats();
    let earlier =
        request.as_of.map(|time| tablet.version_at(common::time::Micros(time))).transpose().map_err(|e| host.refuse(&tablet, e))?;
    let entries = earlier.iter().flatten().flat_map(|version| version.entries());
    let status = StatusResponse {
        version: entries.map(|(range, seq)| protocol::rpc::tablet::RangeSeq { range: Some(range.clone().into()), seq: seq.0 }).collect(),
        history_from: earlier.and_then(|found| found.err()).map(|start| start.0),
        complete_until: request.as_of.and_then(|time| tablet.complete_until(common::time::Micros(time))).map(|until| until.0),
        visible_seq: tablet.visible().0,
        commits: super::transaction::recent_commits(&tablet, &request),
        floor: tablet.floor().0,
        staleness_ms,
        range: Some(tablet.range().clone().into()),
        stored_bytes: stats.stored_bytes,
        memtable_bytes: stats.memtable_bytes,
        row_estimate: stats.row_estimate,
        earliest: stats.earliest.map(|t| t.0),
        schema_version: Some(tablet.table().schema_version.0),
        split_keys: split_points.into_iter().map(|point| point.key).collect(),
    };
    host.lease.check()?;
    Ok(status)
}

/// At which event times rows have changed, if that is known without reading them.
pub async fn changed_times(host: &Host, request: ChangesRequest) -> Result<ChangedTimes> {
    let tablet = host.readable_tablet(request.target).await?;
    let to = version(host, &tablet, request.to).await?;
    let rows = match request.estimates_rows {
        true => tablet.stored_changes(Seq(request.from), to).await.map_err(|e| host.refuse(&tablet, e))?,
        false => 0,
    };
    let times = tablet.changed_times(Seq(request.from), to).map_err(|e| host.refuse(&tablet, e))?;
    host.lease.check()?;
    let Some(times) = times.map(|times| times.joined(ChangedTimes::MAX_RANGES)) else {
        return Ok(ChangedTimes { rows, ..ChangedTimes::default() });
    };
    Ok(ChangedTimes { known: true, rows, times: times.ranges().iter().map(|&(start, end)| TimeRange { start, end }.into()).collect() })
}

/// The request's spec within the tablet's range.
pub(super) fn clip(tablet: &Tablet, spec: WireReadSpec) -> ReadSpec {
    let mut spec = ReadSpec::from(spec);
    spec.ranges = spec.ranges.iter().filter_map(|r| r.intersect(tablet.range())).collect();
    spec
}

/// A row goes in one message.
fn check_row(row: &RowSize<'_>) -> Result<()> {
    /// The size of a cell in a message, without its qualifier and value.
    const CELL_OVERHEAD_BYTES: usize = 32;
    let bytes = row.bytes + CELL_OVERHEAD_BYTES * row.cells;
    if bytes < limits::MAX_RPC_MESSAGE_BYTES {
        return Ok(());
    }
    let (key, max) = (row.key.escape_ascii(), limits::MAX_RPC_MESSAGE_BYTES);
    Err(Error::refused(format!("row '{key}' has {bytes} bytes; one answer holds at most {max}: read fewer columns or versions")))
}
