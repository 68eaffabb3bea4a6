//! Prometheus metrics of queries and query workers.

use axum::body::Body;
use axum::http::Response;
use axum::http::header::CONTENT_LENGTH;
use common::Result;
use common::metrics::{Counter, Gauge, counter, counters, gauge};
use futures::{StreamExt, stream};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

static WORKERS_BUSY: LazyLock<Gauge> = LazyLock::new(|| gauge("stele_query_workers_busy", "Query workers that serve a request"));
static LOW_MEMORY_ATTEMPTS: LazyLock<Counter> =
    LazyLock::new(|| counter("stele_query_low_memory_attempts", "Queries that started again because their worker ran out of memory"));
static QUERIES: LazyLock<Outcomes> = LazyLock::new(|| {
    let family = counters::<1>("stele_queries", "SQL queries that have ended");
    let of = |outcome: &'static str| family.get_or_create_owned(&[("outcome", outcome)]);
    Outcomes { ok: of("ok"), error: of("error"), cancelled: of("cancelled") }
});
static PLANS: LazyLock<[Counter; 3]> = LazyLock::new(|| {
    let family = counters::<1>("stele_query_plans", "Logical plans that query workers have made or have taken from their caches");
    ["planned", "cached", "generic"].map(|source| family.get_or_create_owned(&[("source", source)]))
});
/// The plans of this process that it has not reported, by [`PlanSource`].
static UNREPORTED_PLANS: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];

/// Where the logical plan of a query comes from. The order is that of the labels.
#[derive(Clone, Copy)]
pub(crate) enum PlanSource {
    Planned,
    Cached,
    Generic,
}

pub(crate) fn count_plan(source: PlanSource) {
    UNREPORTED_PLANS[source as usize].fetch_add(1, Ordering::Relaxed);
}

/// The counts that a query worker sends to its gateway, which serves the metrics.
pub(crate) fn take_plan_counts() -> [u64; 3] {
    UNREPORTED_PLANS.each_ref().map(|count| count.swap(0, Ordering::Relaxed))
}

pub(crate) fn add_plan_counts(counts: [u64; 3]) {
    for (counter, count) in PLANS.iter().zip(counts) {
        counter.inc_by(count);
    }
}

#[derive(Default)]
struct Outcomes {
    ok: Counter,
    error: Counter,
    cancelled: Counter,
}

/// Creates the series with the value 0.
pub(crate) fn register() {
    LazyLock::force(&WORKERS_BUSY);
    LazyLock::force(&QUERIES);
    LazyLock::force(&PLANS);
    LazyLock::force(&LOW_MEMORY_ATTEMPTS);
}

pub(crate) fn count_low_memory_attempt() {
    LOW_MEMORY_ATTEMPTS.inc();
}

/// Counts one worker as busy until it is dropped.
pub(crate) struct BusyWorker(());

impl BusyWorker {
    pub(crate) fn start() -> Self {
        WORKERS_BUSY.inc();
        Self(())
    }
}

impl Drop for BusyWorker {
    fn drop(&mut self) {
        WORKERS_BUSY.dec();
    }
}

/// Increments the counter of a query's outcome when it is dropped.
struct PendingQuery(&'static Counter);

impl PendingQuery {
    fn end(mut self, outcome: &'static Counter) {
        self.0 = outcome;
        drop(self);
    }
}

impl Drop for PendingQuery {
    fn drop(&mut self) {
        self.0.inc();
    }
}

/// Counts a query that has been answered without a response body.
pub(crate) fn count_success() {
    QUERIES.ok.inc();
}

/// Passes on the response to a query, and counts the query when its body ends. A query that is dropped earlier counts as cancelled.
///
/// # Errors
/// The error of `response`.
pub async fn count_query(response: impl Future<Output = Result<Response<Body>>>) -> Result<Response<Body>> {
    count_in(&QUERIES, response).await
}

async fn count_in(outcomes: &'static Outcomes, response: impl Future<Output = Result<Response<Body>>>) -> Result<Response<Body>> {
    let query = PendingQuery(&outcomes.cancelled);
    match response.await {
        // A server may drop a body of known length without polling its end. The result of such a query is already complete.
        Ok(response) if response.status().is_success() && response.headers().contains_key(CONTENT_LENGTH) => {
            query.end(&outcomes.ok);
            Ok(response)
        }
        Ok(response) if response.status().is_success() => Ok(response.map(|body| count_at_end(outcomes, query, body))),
        failed => {
            query.end(&outcomes.error);
            failed
        }
    }
}

fn count_at_end(outcomes: &'static Outcomes, query: PendingQuery, body: Body) -> Body {
    Body::from_stream(stream::try_unfold((body.into_data_stream(), query), move |(mut chunks, query)| async move {
        match chunks.next().await {
            Some(Ok(chunk)) => Ok(Some((chunk, (chunks, query)))),
            Some(Err(e)) => {
                query.end(&outcomes.error);
                Err(e.into_inner())
            }
            None => {
                query.end(&outcomes.ok);
                Ok(None)
            }
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::to_bytes;
    use common::Error;
    use std::future::ready;

    #[tokio::test]
    async fn a_query_is_counted_once_by_how_its_response_ends() {
        static OUTCOMES: LazyLock<Outcomes> = LazyLock::new(Outcomes::default);
        let counts = || [OUTCOMES.ok.get(), OUTCOMES.error.get(), OUTCOMES.cancelled.get()];
        let respond = |status: u16, body: Body| count_in(&OUTCOMES, ready(Ok(Response::builder().status(status).body(body).unwrap())));

        let streaming = respond(200, Body::from("rows")).await.unwrap();
        assert_eq!(counts(), [0, 0, 0]);
        assert_eq!(to_bytes(streaming.into_body(), 100).await.unwrap(), "rows");
        assert_eq!(counts(), [1, 0, 0]);

        let cut_off = Body::from_stream(stream::iter([Ok("rows"), Err(Error::internal("the worker exited"))]));
        assert!(to_bytes(respond(200, cut_off).await.unwrap().into_body(), 100).await.is_err());
        drop(respond(400, Body::empty()).await.unwrap());
        assert!(count_in(&OUTCOMES, ready(Err(Error::internal("no worker")))).await.is_err());
        assert_eq!(counts(), [1, 3, 0]);

        drop(respond(200, Body::from("rows")).await.unwrap());
        assert_eq!(counts(), [1, 3, 1]);
    }
}
