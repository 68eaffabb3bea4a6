//! The registry of running SQL queries: lists them, cancels them by id, and keeps the last finished ones for the next report.
//!
//! A query stops when its request future or its response body is dropped, which kills its query worker. The server does not poll
//! the body of a client that is not reading. The registry therefore owns each body, so that a cancellation can drop it at any time.

mod redact;

use crate::metrics::{QUERIES_RUNNING, QUERY_CANCELLATIONS};
use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use common::time::Micros;
use common::{Error, Reason, Result};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use protocol::rpc::master::telemetry::{FinishedQuery, QueryOutcome, RunningQuery, SLOW_QUERY_MS};
use query::isolation::body_error;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How much of a query's SQL text is kept.
const MAX_SQL_BYTES: usize = 2 << 10;
/// How much of a user name is kept.
const MAX_USER_BYTES: usize = 256;
/// The most fast queries, and the most slow ones, that wait for a report. The newest are kept.
const MAX_FINISHED: usize = 20;

/// The protocol of a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The PostgreSQL wire protocol.
    Postgres,
    /// Arrow Flight SQL.
    Flight,
    /// REST, for the queries within DML and DDL.
    Rest,
}

impl Protocol {
    /// The end of a query id, which is `GATEWAY-NUMBER[.SESSION][-PROTOCOL[-TAG]]`.
    pub(crate) fn id_suffix(self, session: Option<i32>, tag: Option<&str>) -> String {
        let session = session.map(|number| format!(".{number}")).unwrap_or_default();
        let name = match self {
            Self::Postgres => "postgres",
            Self::Flight => "flight",
            Self::Rest => "rest",
        };
        tag.map_or_else(|| format!("{session}-{name}"), |tag| format!("{session}-{name}-{tag}"))
    }
}

/// The name of the protocol in a query id.
pub(crate) fn protocol_of(id: &str) -> &str {
    id.split('-').nth(2).unwrap_or("rest")
}

/// The number of the session in a query id.
pub(crate) fn session_of(id: &str) -> Option<i32> {
    id.split('-').nth(1)?.split_once('.')?.1.parse().ok()
}

/// Whether a query id has this tag.
pub(crate) fn has_tag(id: &str, tag: &str) -> bool {
    id.splitn(4, '-').nth(3) == Some(tag)
}

/// Whether a query has failed because it was cancelled.
#[must_use]
pub fn is_cancellation(error: &Error) -> bool {
    error.has_reason(Reason::QueryCanceled)
}

/// The running queries of one gateway. The limit on concurrent requests bounds their number.
pub struct RunningQueries {
    gateway_id: String,
    gateway_name: OnceLock<String>,
    /// Held only to add, remove or copy entries, never across an await.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last_number: u64,
    /// By number, which is the order of arrival.
    running: BTreeMap<u64, Arc<Entry>>,
    /// The slow and the fast queries that have ended since the last report.
    finished: [VecDeque<Finished>; 2],
}

/// A query that has ended. Its text is redacted only if it is reported.
struct Finished {
    entry: Arc<Entry>,
    duration_ms: u64,
    outcome: QueryOutcome,
}

struct Entry {
    id: String,
    user: String,
    started_at: Micros,
    /// Unset until the request body has arrived.
    sql: OnceLock<String>,
    cancelled: CancellationToken,
    /// The response body, from its start until a cancellation. Held for one poll at most.
    body: Mutex<Option<BodyDataStream>>,
}

impl Default for RunningQueries {
    fn default() -> Self {
        Self { gateway_id: format!("{:08x}", rand::random::<u32>()), gateway_name: OnceLock::new(), state: Mutex::default() }
    }
}

impl RunningQueries {
    /// The random id of this gateway process, with which its query ids start.
    pub(crate) fn gateway_id(&self) -> &str {
        &self.gateway_id
    }

    /// The name under which this gateway reports to the leader. Until it is set, the id.
    pub(crate) fn gateway_name(&self) -> &str {
        self.gateway_name.get().unwrap_or(&self.gateway_id)
    }

    /// Sets the gateway's name. Only the first call has an effect.
    pub(crate) fn set_gateway_name(&self, name: String) {
        self.gateway_name.get_or_init(|| name);
    }

    /// Registers a query that has just arrived. It is listed until it is cancelled or the result is dropped.
    pub(crate) fn register(self: &Arc<Self>, user: &str, started_at: Micros) -> Registration {
        self.register_with("", user, started_at)
    }

    /// As [`Self::register`], with a [`Protocol::id_suffix`].
    pub(crate) fn register_with(self: &Arc<Self>, id_suffix: &str, user: &str, started_at: Micros) -> Registration {
        let user = prefix(user, MAX_USER_BYTES);
        let mut state = self.state.lock();
        state.last_number += 1;
        let number = state.last_number;
        let id = format!("{}-{number}{id_suffix}", self.gateway_id);
        let entry = Entry { id, user, started_at, sql: OnceLock::new(), cancelled: CancellationToken::new(), body: Mutex::new(None) };
        let entry = Arc::new(entry);
        state.running.insert(number, entry.clone());
        QUERIES_RUNNING.inc();
        Registration { registry: self.clone(), number, entry, began: Instant::now(), outcome: Some(QueryOutcome::Cancelled) }
    }

    /// Up to `limit` queries, oldest first.
    pub(crate) fn oldest(&self, limit: usize) -> Vec<RunningQuery> {
        let entries: Vec<Arc<Entry>> = self.state.lock().running.values().take(limit).cloned().collect();
        entries.iter().map(|entry| entry.listed()).collect()
    }

    /// Takes the queries that have ended since the last call, oldest first.
    pub(crate) fn take_finished(&self) -> Vec<FinishedQuery> {
        let finished = std::mem::take(&mut self.state.lock().finished);
        let describe = |Finished { entry, duration_ms, outcome }| {
            let RunningQuery { id, sql, user, started_at } = entry.listed();
            FinishedQuery { id, gateway: String::new(), sql: redact::redact(&sql), user, started_at, duration_ms, outcome }
        };
        let mut queries: Vec<FinishedQuery> = finished.into_iter().flatten().map(describe).collect();
        queries.sort_by_key(|query| query.started_at);
        queries
    }

    fn record(&self, query: Finished) {
        let mut state = self.state.lock();
        let list = &mut state.finished[usize::from(query.duration_ms < SLOW_QUERY_MS)];
        if list.len() == MAX_FINISHED {
            list.pop_front();
        }
        list.push_back(query);
    }

    /// The ids of the queries with this tag.
    pub(crate) fn tagged(&self, tag: &str) -> Vec<String> {
        self.state.lock().running.values().filter(|entry| has_tag(&entry.id, tag)).map(|entry| entry.id.clone()).collect()
    }

    /// Whether `id` has this gateway's prefix.
    pub(crate) fn is_own(&self, id: &str) -> bool {
        id.split_once('-').is_some_and(|(gateway, _)| gateway == self.gateway_id)
    }

    /// Stops a query. Returns `false` if it does not run here.
    pub(crate) fn cancel(&self, id: &str) -> bool {
        let number = id.split(['-', '.']).nth(1).filter(|_| self.is_own(id)).and_then(|number| number.parse::<u64>().ok());
        let Some(entry) = number.and_then(|number| self.remove(number)) else { return false };
        entry.cancelled.cancel();
        entry.drop_body();
        QUERY_CANCELLATIONS.inc();
        tracing::info!(query = id, "cancelled a query");
        true
    }

    fn remove(&self, number: u64) -> Option<Arc<Entry>> {
        let entry = self.state.lock().running.remove(&number)?;
        QUERIES_RUNNING.dec();
        Some(entry)
    }
}

impl Entry {
    fn listed(&self) -> RunningQuery {
        let sql = self.sql.get().cloned().unwrap_or_default();
        RunningQuery { id: self.id.clone(), sql, user: self.user.clone(), started_at: self.started_at }
    }

    fn drop_body(&self) {
        let body = self.body.lock().take();
        drop(body);
    }

    fn poll_chunk(&self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>>> {
        let mut slot = self.body.lock();
        let Some(body) = slot.as_mut() else { return Poll::Ready(Err(self.cancellation())) };
        body.poll_next_unpin(cx).map(|chunk| chunk.transpose().map_err(|e| body_error(&e)))
    }

    /// Its status is 409 without `Retry-After`, so that clients do not send the query again.
    fn cancellation(&self) -> Error {
        Error::refused(format!("query {} was cancelled by an operator", self.id)).with_reason(Reason::QueryCanceled)
    }
}

/// A query in the registry. Dropping it removes the query.
pub(crate) struct Registration {
    registry: Arc<RunningQueries>,
    number: u64,
    entry: Arc<Entry>,
    began: Instant,
    /// Its outcome if it ended now. `None` leaves it out of the history.
    outcome: Option<QueryOutcome>,
}

impl Registration {
    /// Records whether the response is a result or an error.
    pub(crate) fn answered(&mut self, is_result: bool) {
        self.outcome = Some(if is_result { QueryOutcome::Completed } else { QueryOutcome::Failed });
    }

    /// The registration of a statement that is only planned, which the history leaves out.
    pub(crate) fn without_history(mut self) -> Self {
        self.outcome = None;
        self
    }

    /// The query's id.
    pub(crate) fn id(&self) -> &str {
        &self.entry.id
    }

    /// Sets the SQL text that is listed.
    pub(crate) fn set_sql(&self, sql: SqlPrefix) {
        self.entry.sql.get_or_init(|| sql.0);
    }

    /// Runs `work`. A cancellation drops it and returns `FailedPrecondition`.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        self.entry.cancelled.run_until_cancelled(work).await.ok_or_else(|| self.entry.cancellation())
    }

    /// Waits for a cancellation.
    pub(crate) async fn cancelled(&self) -> Error {
        self.entry.cancelled.cancelled().await;
        self.entry.cancellation()
    }

    /// Keeps the query registered until `body` has ended. A cancellation drops `body`, and ends the result with an error.
    pub(crate) fn stream(self, body: Body) -> Body {
        *self.entry.body.lock() = Some(body.into_data_stream());
        // A cancellation just before this has found no body to drop.
        if self.entry.cancelled.is_cancelled() {
            self.entry.drop_body();
        }
        Body::from_stream(stream::try_unfold(self, Self::next_chunk))
    }

    async fn next_chunk(mut self) -> Result<Option<(Bytes, Self)>> {
        let chunk = self.run(poll_fn(|cx| self.entry.poll_chunk(cx))).await?;
        self.answered(chunk.is_ok());
        Ok(chunk?.map(|chunk| (chunk, self)))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.registry.remove(self.number);
        // The entry may outlive this in the history, and must not keep a worker busy.
        self.entry.drop_body();
        if let Some(outcome) = self.outcome {
            let outcome = if self.entry.cancelled.is_cancelled() { QueryOutcome::Cancelled } else { outcome };
            self.registry.record(Finished { entry: self.entry.clone(), duration_ms: self.began.elapsed().as_millis() as u64, outcome });
        }
    }
}

/// The part of a SQL text that the registry keeps.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SqlPrefix(String);

impl SqlPrefix {
    /// Copies the start of `sql`.
    pub(crate) fn of(sql: &str) -> Self {
        Self(prefix(sql, MAX_SQL_BYTES))
    }
}

fn prefix(text: &str, max_bytes: usize) -> String {
    text[..text.floor_char_boundary(max_bytes)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::to_bytes;
    use common::ErrorKind;
    use futures::FutureExt;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    fn registry() -> Arc<RunningQueries> {
        Arc::default()
    }

    /// A body, and its producer, which is closed when the body is dropped.
    fn piped() -> (mpsc::Sender<Result<Bytes>>, Body) {
        let (producer, chunks) = mpsc::channel(4);
        (producer, Body::from_stream(ReceiverStream::new(chunks)))
    }

    #[test]
    fn queries_are_listed_oldest_first_with_bounded_text() {
        let queries = registry();
        let running: Vec<_> = (0..12).map(|n| queries.register(&"u".repeat(1000), Micros(n))).collect();
        running[0].set_sql(SqlPrefix::of(&"€".repeat(1000)));
        let listed = queries.oldest(11);
        assert_eq!(listed.iter().map(|query| query.started_at.0).collect::<Vec<_>>(), (0..11).collect::<Vec<i64>>());
        assert_eq!((listed[0].sql.len(), listed[0].user.len(), listed[1].sql.len()), (2046, MAX_USER_BYTES, 0));
        assert_eq!(listed[0].id, format!("{}-1", queries.gateway_id()));
        drop(running);
        assert!(queries.oldest(11).is_empty());
    }

    #[tokio::test]
    async fn a_cancellation_before_the_response_is_an_error_that_is_not_retried() {
        let queries = registry();
        let query = queries.register("", Micros(0));
        for unknown in ["", "1", "other-1", format!("{}-2", queries.gateway_id()).as_str()] {
            assert!(!queries.cancel(unknown), "{unknown}");
        }
        let mut running = Box::pin(query.run(std::future::pending::<()>()));
        assert!((&mut running).now_or_never().is_none());
        assert!(queries.cancel(query.id()) && !queries.cancel(query.id()));
        let error = running.await.unwrap_err();
        assert!(error.kind == ErrorKind::FailedPrecondition && !error.is_retryable() && error.message.contains("cancelled"));
    }

    #[tokio::test]
    async fn a_cancellation_drops_a_body_that_is_not_read_and_cuts_it_off() {
        let (queries, (producer, body)) = (registry(), piped());
        let query = queries.register("", Micros(0));
        let id = query.id().to_owned();
        let response = query.stream(body);
        producer.send(Ok(Bytes::from_static(b"rows"))).await.unwrap();
        assert!(queries.cancel(&id));
        assert!(producer.is_closed() && queries.oldest(1).is_empty());
        assert!(to_bytes(response, 100).await.is_err());
    }

    #[tokio::test]
    async fn a_cancellation_wakes_a_waiting_reader() {
        let (queries, (_producer, body)) = (registry(), piped());
        let query = queries.register("", Micros(0));
        let id = query.id().to_owned();
        let reader = tokio::spawn(to_bytes(query.stream(body), 100));
        tokio::task::yield_now().await;
        assert!(queries.cancel(&id));
        assert!(tokio::time::timeout(std::time::Duration::from_secs(60), reader).await.unwrap().unwrap().is_err());
    }

    #[test]
    fn a_body_that_arrives_after_the_cancellation_is_dropped() {
        let (queries, (producer, body)) = (registry(), piped());
        let query = queries.register("", Micros(0));
        assert!(queries.cancel(query.id()));
        let _response = query.stream(body);
        assert!(producer.is_closed());
    }

    #[tokio::test]
    async fn a_query_is_listed_until_its_body_ends_or_is_dropped() {
        let queries = registry();
        let complete = queries.register("", Micros(0)).stream(Body::from("rows"));
        let (producer, body) = piped();
        let abandoned = queries.register("", Micros(1)).stream(body);
        assert_eq!(queries.oldest(9).len(), 2);
        assert_eq!(to_bytes(complete, 100).await.unwrap(), "rows");
        assert_eq!(queries.oldest(9).len(), 1);
        drop(abandoned);
        assert!(producer.is_closed() && queries.oldest(9).is_empty());
    }
}
