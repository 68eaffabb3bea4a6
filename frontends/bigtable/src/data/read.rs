//! `ReadRows`: streams the rows that pass a filter. A page is read only when the client has taken the one before.
//!
//! Tablet servers apply the filter. Under a policy the gateway does, after masking, so that no filter can test a hidden value.

use super::chunks::ChunkEncoder;
use super::fields::tag;
use super::tables::{self, Readable};
use super::{filters, ranges};
use crate::v2::read_rows_request::RequestStatsView;
use crate::v2::request_stats::StatsView;
use crate::v2::{FullReadStatsView, ReadIterationStats, ReadRowsRequest, ReadRowsResponse, RequestLatencyStats, RequestStats};
use crate::{grpc, names};
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use cluster_client::FilteredRead;
use common::cell_filter::{Filter, ReadStats};
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::time::TimeRange;
use common::{Error, ErrorKind, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, audit_read};
use protocol::rpc::tablet::Page;
use std::sync::Arc;
use std::time::Instant;

/// The output size and the filter steps at which the gateway ends a page of its own.
const MASKED_PAGE_BYTES: usize = 1 << 20;
const MASKED_PAGE_STEPS: u64 = 1_000_000;

pub async fn read_rows(frontend: Frontend, request: Request) -> Result<Response> {
    let encoder = ChunkEncoder::for_client(request.headers());
    let message = grpc::receive(request.into_body()).await?;
    let filter = filters::parse(&message, tag::READ_ROWS_FILTER)?;
    let request: ReadRowsRequest = grpc::decode(&message)?;
    names::no_view(&request.authorized_view_name)?;
    names::no_view(&request.materialized_view_name)?;
    let began = (request.request_stats_view() == RequestStatsView::RequestStatsFull).then(Instant::now);
    let readable = tables::readable(&frontend, &request.table_name).await?;
    let source = Source::open(&frontend, readable, request, filter)?;
    let mut read = Read { frontend, source, encoder, stats: ReadIterationStats::default(), began };
    let first = read.next_messages().await?;
    if read.source.is_done() {
        return Ok(grpc::finished(framed(first)));
    }
    let pages = stream::iter([Ok(first)]).chain(stream::try_unfold(read, Read::advance));
    Ok(grpc::streaming(pages.map_ok(|messages| stream::iter(framed(messages).map(Ok))).try_flatten().boxed()))
}

fn framed(messages: Vec<ReadRowsResponse>) -> impl Iterator<Item = Bytes> {
    messages.into_iter().map(|message| grpc::frame(&message))
}

/// The ranges without the rows in which a derived table records its windows.
fn visible(table: &Table, ranges: Vec<KeyRange>) -> Vec<KeyRange> {
    let data = table.key_schema().data_range();
    if data == KeyRange::ALL { ranges } else { ranges.iter().filter_map(|range| range.intersect(&data)).collect() }
}

/// A call in progress.
struct Read {
    frontend: Frontend,
    source: Source,
    encoder: ChunkEncoder,
    stats: ReadIterationStats,
    /// Set if the client wants statistics.
    began: Option<Instant>,
}

impl Read {
    async fn advance(mut self) -> Result<Option<(Vec<ReadRowsResponse>, Self)>> {
        if self.source.is_done() {
            return Ok(None);
        }
        tokio::task::yield_now().await;
        match self.next_messages().await {
            // The client resumes after its last row, at the derived table's current version.
            Err(e) if e.kind == ErrorKind::SnapshotTooOld => Err(Error::unavailable(e.message)),
            messages => Ok(Some((messages?, self))),
        }
    }

    async fn next_messages(&mut self) -> Result<Vec<ReadRowsResponse>> {
        let page = match &mut self.source {
            Source::Tablets(read) => read.next_page(self.frontend.cluster()).await?,
            Source::Masked(read) => read.next_page().await?,
        };
        self.count(&page);
        let mut messages = self.encoder.encode(page.rows);
        if self.source.is_done() {
            messages.extend(self.began.map(|began| self.stats_message(began)));
        } else if messages.is_empty() {
            messages.extend(page.resume_after.map(|key| ReadRowsResponse { last_scanned_row_key: key, ..Default::default() }));
        }
        Ok(messages)
    }

    fn count(&mut self, page: &Page) {
        self.stats.rows_seen_count += page.rows_seen as i64;
        self.stats.cells_seen_count += page.cells_seen as i64;
        self.stats.rows_returned_count += page.rows.len() as i64;
        self.stats.cells_returned_count += page.rows.iter().map(|row| row.cells.len() as i64).sum::<i64>();
    }

    fn stats_message(&self, began: Instant) -> ReadRowsResponse {
        let latency = RequestLatencyStats { frontend_server_latency: began.elapsed().try_into().ok() };
        let view = FullReadStatsView { read_iteration_stats: Some(self.stats), request_latency_stats: Some(latency) };
        ReadRowsResponse {
            request_stats: Some(RequestStats { stats_view: Some(StatsView::FullReadStatsView(view)) }),
            ..Default::default()
        }
    }
}

enum Source {
    Tablets(FilteredRead),
    Masked(MaskedRead),
}

impl Source {
    fn open(frontend: &Frontend, readable: Readable, request: ReadRowsRequest, filter: Filter) -> Result<Self> {
        let (ranges, reverse) = (visible(&readable.table, ranges::of_row_set(request.rows.unwrap_or_default())?), request.reversed);
        let rows_left = match request.rows_limit {
            0 => u64::MAX,
            limit => u64::try_from(limit).map_err(|_| Error::invalid(format!("rows_limit is {limit}: it must not be negative")))?,
        };
        if let Some(access) = readable.access.as_ref().filter(|access| access.tagged_columns().next().is_some()) {
            audit_read(&readable.table.name, access.tagged_in(&filter.read_spec(&readable.table, Vec::new()).columns));
        }
        let Some(access) = readable.restriction() else {
            return Ok(Self::Tablets(FilteredRead::new(readable.table, ranges, reverse, filter, rows_left)));
        };
        let mut spec = ReadSpec { reverse, ..filter.read_spec(access.table(), ranges) };
        if spec.timestamps != TimeRange::ALL {
            // The row policy must see the newest cells.
            (spec.timestamps, spec.cells_per_column) = (TimeRange::ALL, 0);
        }
        let batches = query::authorization::read_rows(frontend.cluster(), &readable.table, Some(access), spec, None);
        Ok(Self::Masked(MaskedRead { table: access.table().clone(), filter, batches, batch: Vec::new().into_iter(), rows_left }))
    }

    fn is_done(&self) -> bool {
        match self {
            Self::Tablets(read) => read.is_done(),
            Self::Masked(read) => read.rows_left == 0,
        }
    }
}

/// Filters the rows that a policy shows. Its pages neither count nor name hidden rows.
struct MaskedRead {
    table: Arc<Table>,
    filter: Filter,
    batches: BoxStream<'static, Result<Vec<Row>>>,
    batch: std::vec::IntoIter<Row>,
    rows_left: u64,
}

impl MaskedRead {
    async fn next_page(&mut self) -> Result<Page> {
        if self.batch.as_slice().is_empty() {
            match self.batches.try_next().await? {
                Some(rows) => self.batch = rows.into_iter(),
                None => self.rows_left = 0,
            }
        }
        let (mut rows, mut stats, mut bytes) = (Vec::new(), ReadStats::default(), 0);
        while self.rows_left > 0 && bytes < MASKED_PAGE_BYTES && stats.steps < MASKED_PAGE_STEPS {
            let Some(row) = self.batch.next() else { break };
            let Some(row) = self.filter.apply(&self.table, row, &mut stats)? else { continue };
            self.rows_left -= 1;
            bytes += row.weight();
            rows.push(row);
        }
        Ok(Page { rows, rows_seen: stats.rows_seen, cells_seen: stats.cells_seen, ..Page::default() })
    }
}
