//! Prometheus remote read. A client takes its result for raw samples, and the protocol has no warnings.
//!
//! So a read of roll-ups is refused, unless their first and last samples are all that there were, or the URL asks for only those.

use crate::failure::Failure;
use crate::metrics::REMOTE_READ_SAMPLES;
use crate::request::{parameter, small_body};
use crate::target::Target;
use access_policy::Right;
use axum::Router;
use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use common::time::{Micros, TimeRange};
use common::{Error, ErrorKind, Result};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use gateway::frontend::{Frontend, audit_object, authorized, offload};
use gateway::timeseries::Api;
use query::authorization::ReadLog;
use query::series::{Selector, SeriesReader};
use series_model::{Histogram, InclusiveTimeRange, RollupSeries, Series};
use series_wire::Compression;
use series_wire::remote_read::{MAX_REQUEST_BYTES, Query, Request, ResponseType, Results};
use std::collections::BTreeMap;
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

async fn handle(State(frontend): State<Frontend>, target: Target, uri: Uri, body: Body) -> Response {
    let limit = frontend.app().query_timeout.unwrap_or(Duration::MAX);
    let late = |_| Error::deadline(format!("the remote read took more than {} s: select fewer series or a shorter range", limit.as_secs()));
    let outcome = tokio::time::timeout(limit, read(&frontend, &target, &uri, body)).await;
    outcome.unwrap_or_else(|elapsed| Err(late(elapsed).into())).unwrap_or_else(|failure| failure.response(Api::RemoteRead))
}

async fn read(frontend: &Frontend, target: &Target, uri: &Uri, body: Body) -> Result<Response, Failure> {
    let log = ReadLog::default();
    let reader = open(frontend, target, &log).await?;
    let request = Compression::Snappy.decode(&small_body(body, MAX_REQUEST_BYTES).await?, MAX_REQUEST_BYTES, Request::decode)?;
    let accepts_ends = match parameter(uri, "rollups").as_deref() {
        Some(other) if other != "first_last" => return Err(Error::invalid("the parameter `rollups` takes only `first_last`").into()),
        given => given.is_some(),
    };
    let select = |query| reader.as_ref().map_or_else(|| Ok(stream::empty().boxed()), |reader| select(reader, query, accepts_ends));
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

/// The series of a query: first those of each roll-up, then the raw ones.
fn select(reader: &SeriesReader, query: &Query, accepts_ends: bool) -> Result<Pages> {
    let selector = |times| Selector { matchers: query.matchers.clone(), times };
    let (times, accepts_ends) = (query.times, accepts_ends || query.is_listing);
    let (start, end) = (Micros(times.min), Micros(times.max.saturating_add(1)));
    let (mut parts, boundary) = (Vec::<Pages>::new(), reader.table().rollup_boundary().unwrap_or(Micros::MIN));
    for (resolution, intervals) in reader.rollup_parts(TimeRange { start, end }) {
        let missing = || Error::unavailable(format!("the roll-up '{}' is missing: retry", resolution.table_name(&reader.table().name)));
        let samples = move |series: RollupSeries| {
            if !accepts_ends && lacks_samples(&series, times) {
                return Err(Error::invalid(format!(
                    "the samples before {boundary} are rolled up: query Stele's PromQL API, \
                     or add `rollups=first_last` to this URL for the first and last sample of each interval"
                )));
            }
            kept_samples(series, times)
        };
        let pages = reader.rollup(resolution)?.ok_or_else(missing)?.rollups(&selector(intervals));
        parts.push(pages.map(move |page| page?.into_iter().map(samples).collect::<Result<Vec<_>>>()).boxed());
    }
    if start.max(boundary) < end {
        parts.push(reader.select(&selector(TimeRange { start: start.max(boundary), end })));
    }
    Ok(stream::iter(parts).flatten().boxed())
}

/// Whether the range may have had samples between the first and the last one of a roll-up.
fn lacks_samples(series: &RollupSeries, range: InclusiveTimeRange) -> bool {
    let floats = series.floats.iter().map(|rollup| (rollup.count, rollup.first_time, rollup.last_time));
    let histograms = series.histograms.iter().map(|rollup| (rollup.count, rollup.first_time, rollup.last_time));
    floats.chain(histograms).any(|(count, first, last)| count > 2 && first < range.max && range.min < last)
}

fn kept_samples(RollupSeries { name, labels, floats, histograms }: RollupSeries, range: InclusiveTimeRange) -> Result<Series> {
    enum Kept<'a> {
        Float(f64),
        Histogram(&'a Histogram),
    }
    let floats = floats.iter().flat_map(|r| [(r.first_time, Kept::Float(r.first)), (r.last_time, Kept::Float(r.last))]);
    let histograms = histograms.iter().flat_map(|r| [(r.first_time, Kept::Histogram(&r.first)), (r.last_time, Kept::Histogram(&r.last))]);
    let mut series = Series { name, labels, ..Series::default() };
    for (time, sample) in BTreeMap::from_iter(floats.chain(histograms).filter(|(time, _)| range.contains(*time))) {
        match sample {
            Kept::Float(value) => {
                series.times.push(time);
                series.values.push(value);
            }
            Kept::Histogram(histogram) => series.push_histogram(time, histogram).map_err(|e| Error::internal(e.to_string()))?,
        }
    }
    Ok(series)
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
