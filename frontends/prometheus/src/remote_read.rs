//! Prometheus remote read. Where raw samples have expired, it returns the first and the last sample of each hour from the roll-up.

use crate::failure::Failure;
use crate::metrics::REMOTE_READ_SAMPLES;
use crate::request::small_body;
use crate::target::Target;
use access_policy::Right;
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use common::time::Micros;
use common::{Error, ErrorKind, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, audit_object, authorized, offload};
use gateway::timeseries::Api;
use query::authorization::ReadLog;
use query::series::{Selector, SeriesReader};
use series_model::{InclusiveTimeRange, RollupSeries, Series};
use series_wire::Compression;
use series_wire::remote_read::{MAX_REQUEST_BYTES, Query, Request, ResponseType, Results};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};

const MAX_RESULT_BYTES: usize = 128 << 20;
const CHUNKS_TYPE: &str = "application/x-streamed-protobuf; proto=prometheus.ChunkedReadResponse";

/// Bytes for the results of all remote reads of this process.
static MEMORY: Semaphore = Semaphore::const_new(2 * MAX_RESULT_BYTES);

type Pages = BoxStream<'static, Result<Vec<Series>>>;

/// A response body that holds its share of [`MEMORY`] until it has been sent.
struct Encoded {
    bytes: Vec<u8>,
    _memory: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub fn routes() -> Router<Frontend> {
    Router::new().route("/api/v1/read", post(handle))
}

async fn handle(State(frontend): State<Frontend>, target: Target, body: Body) -> Response {
    let limit = frontend.app().query_timeout.unwrap_or(Duration::MAX);
    let late = |_| Error::deadline(format!("the remote read took more than {} s: select fewer series or a shorter range", limit.as_secs()));
    let outcome = tokio::time::timeout(limit, read(&frontend, &target, body)).await;
    outcome.unwrap_or_else(|elapsed| Err(late(elapsed).into())).unwrap_or_else(|failure| failure.response(Api::RemoteRead))
}

async fn read(frontend: &Frontend, target: &Target, body: Body) -> Result<Response, Failure> {
    let log = ReadLog::default();
    let reader = open(frontend, target, &log).await?;
    let request = Compression::Snappy.decode(&small_body(body, MAX_REQUEST_BYTES).await?, MAX_REQUEST_BYTES, Request::decode)?;
    let select = |query| reader.as_ref().map_or_else(|| Ok(stream::empty().boxed()), |reader| select(reader, query));
    let queries = request.queries.iter().map(select).collect::<Result<_>>()?;
    authorized::report(&log)?;
    let body = Bytes::from_owner(encode(queries, request.response_type).await?);
    Ok(match request.response_type {
        ResponseType::Samples => ([(CONTENT_TYPE, "application/x-protobuf"), (CONTENT_ENCODING, "snappy")], body).into_response(),
        ResponseType::Chunks => ([(CONTENT_TYPE, CHUNKS_TYPE)], body).into_response(),
    })
}

/// Returns `None` for the default table before its first write.
async fn open(frontend: &Frontend, target: &Target, log: &ReadLog) -> Result<Option<SeriesReader>> {
    audit_object(&target.name);
    match authorized::find_table(frontend.app(), &target.name, |caller| caller.require_on(Right::Read, &target.name)).await {
        Err(e) if e.kind == ErrorKind::NotFound && target.is_default() => Ok(None),
        found => SeriesReader::open(frontend.cluster(), &found?.0, &target.name, log.clone()).map(Some),
    }
}

/// The series of a query: first those of the roll-up, then the raw ones.
fn select(reader: &SeriesReader, query: &Query) -> Result<Pages> {
    let selector = |start, end| Selector { matchers: query.matchers.clone(), times: common::time::TimeRange { start, end } };
    let (times, boundary) = (query.times, reader.table().rollup_boundary().unwrap_or(Micros::MIN));
    let (start, end) = (Micros(times.min), Micros(times.max.saturating_add(1)));
    let raw = if start.max(boundary) < end { reader.select(&selector(start.max(boundary), end)) } else { stream::empty().boxed() };
    if start < end.min(boundary)
        && let Some(resolution) = reader.resolution_from(start)
        && let Some(hourly) = reader.rollup(resolution)?
    {
        let rollups = hourly.rollups(&selector(resolution.floor(start), end.min(boundary)));
        return Ok(rollups.map_ok(move |page| page.into_iter().map(|series| kept_samples(series, times)).collect()).chain(raw).boxed());
    }
    Ok(raw)
}

fn kept_samples(RollupSeries { name, labels, hours }: RollupSeries, range: InclusiveTimeRange) -> Series {
    let samples =
        hours.iter().flat_map(|hour| [(hour.first_time, hour.first), (hour.last_time, hour.last)].into_iter().take(hour.count as usize));
    let (times, values) = samples.filter(|sample| range.contains(sample.0)).unzip();
    Series { name, labels, times, values, ..Series::default() }
}

async fn encode(queries: Vec<Pages>, response_type: ResponseType) -> Result<Encoded> {
    let (mut results, mut memory) = (Results::new(response_type, queries.len()), reserve(0)?);
    for (index, mut pages) in queries.into_iter().enumerate() {
        while let Some(page) = pages.try_next().await? {
            page.iter().try_for_each(|series| results.add(index, series)).map_err(|e| Error::internal(e.to_string()))?;
            REMOTE_READ_SAMPLES.inc_by(page.iter().map(|series| series.times.len() as u64).sum());
            if results.memory_bytes() > MAX_RESULT_BYTES {
                return Err(Error::invalid(format!("the result exceeds {MAX_RESULT_BYTES} bytes: select fewer series or a shorter range")));
            }
            memory.merge(reserve(results.memory_bytes() - memory.num_permits())?);
        }
    }
    let bytes = results.memory_bytes();
    offload(bytes, move || Ok(Encoded { bytes: results.finish().map_err(|e| Error::internal(e.to_string()))?, _memory: memory })).await
}

fn reserve(bytes: usize) -> Result<SemaphorePermit<'static>> {
    let busy = |_| Error::exhausted("other remote reads use this gateway's memory for results: retry later", Duration::from_secs(1));
    MEMORY.try_acquire_many(bytes as u32).map_err(busy)
}
