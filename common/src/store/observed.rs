//! Metrics and spans of object store requests: a decorator that forwards every call, and redacts its errors.
//!
//! One call counts as one request, even if the client below retries it, fetches several pages or deletes many objects.

use super::redaction::redact;
use crate::metrics::{Counter, Histogram, LATENCY_BUCKETS, counters, histograms};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, RenameOptions, Result, UploadPart,
};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::task::{Poll, ready};
use std::time::Instant;
use tracing::field::Empty;
use tracing::{Instrument, Span};

/// An index into [`OPERATIONS`].
#[derive(Clone, Copy)]
enum Operation {
    Get,
    Head,
    Put,
    Multipart,
    List,
    Delete,
    Copy,
}

const OPERATIONS: [&str; 7] = ["get", "head", "put", "multipart", "list", "delete", "copy"];

/// An index into [`OUTCOMES`]. A request with several results has the greatest of their outcomes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The caller gave up before any result, as it does with the slower of two hedged requests.
    Cancelled,
    Ok,
    NotFound,
    Conflict,
    Error,
}

const OUTCOMES: [&str; 5] = ["cancelled", "ok", "not_found", "conflict", "error"];

struct Metrics {
    requests: [[Counter; OUTCOMES.len()]; OPERATIONS.len()],
    durations: [Histogram; OPERATIONS.len()],
    bytes_read: Counter,
    bytes_written: Counter,
}

static METRICS: LazyLock<Metrics> = LazyLock::new(|| {
    let requests = counters::<2>("stele_object_requests", "Object store requests, by operation and outcome");
    let durations = histograms::<1>("stele_object_request_duration_seconds", "Duration of object store requests", LATENCY_BUCKETS);
    let bytes = counters::<1>("stele_object_bytes", "Bytes read from and written to the object store");
    let counter =
        |operation: &'static str, outcome: &'static str| requests.get_or_create_owned(&[("operation", operation), ("outcome", outcome)]);
    Metrics {
        requests: OPERATIONS.map(|operation| OUTCOMES.map(|outcome| counter(operation, outcome))),
        durations: OPERATIONS.map(|operation| durations.get_or_create_owned(&[("operation", operation)])),
        bytes_read: bytes.get_or_create_owned(&[("direction", "read")]),
        bytes_written: bytes.get_or_create_owned(&[("direction", "written")]),
    }
});

/// A request in flight. It is recorded when dropped.
struct Request {
    operation: Operation,
    outcome: Outcome,
    began: Instant,
    span: Span,
}

impl Request {
    fn begin(operation: Operation, path: Option<&Path>) -> Self {
        // Without a parent, each request of a compaction would be a trace of its own.
        let has_parent = Span::current().metadata().is_some_and(|parent| parent.target() == "stele_trace");
        let span = if has_parent {
            tracing::debug_span!(
                target: "stele_trace",
                "object",
                otel.name = format!("object {}", OPERATIONS[operation as usize]).as_str(),
                otel.kind = "client",
                otel.status_code = Empty,
                object.path = path.map(ToString::to_string).as_deref(),
                object.outcome = Empty
            )
        } else {
            Span::none()
        };
        Self { operation, outcome: Outcome::Cancelled, began: Instant::now(), span }
    }

    fn note<T>(&mut self, result: &Result<T>) {
        self.outcome = self.outcome.max(match result {
            Ok(_) | Err(Error::NotModified { .. }) => Outcome::Ok,
            Err(Error::NotFound { .. }) => Outcome::NotFound,
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Outcome::Conflict,
            Err(_) => Outcome::Error,
        });
    }

    async fn run<T>(mut self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let result = call.instrument(self.span.clone()).await;
        self.note(&result);
        result.map_err(redact)
    }

    /// Extends the request to the end of `items`.
    fn follow<T: 'static>(self, mut items: BoxStream<'static, Result<T>>) -> BoxStream<'static, Result<T>> {
        let mut open = Some(self);
        stream::poll_fn(move |cx| {
            let item = ready!(items.poll_next_unpin(cx));
            if let Some(request) = &mut open {
                match &item {
                    Some(result) => request.note(result),
                    None => request.note(&Ok(())),
                }
            }
            if item.is_none() {
                drop(open.take());
            }
            Poll::Ready(item.map(|result| result.map_err(redact)))
        })
        .boxed()
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        METRICS.requests[self.operation as usize][self.outcome as usize].inc();
        METRICS.durations[self.operation as usize].observe(self.began.elapsed().as_secs_f64());
        // An exported span ends when it was last exited.
        let _entered = self.span.enter();
        self.span.record("object.outcome", OUTCOMES[self.outcome as usize]);
        if self.outcome == Outcome::Error {
            self.span.record("otel.status_code", "error");
        }
    }
}

fn count_read(bytes: &Bytes) {
    METRICS.bytes_read.inc_by(bytes.len() as u64);
}

/// Counts `bytes` if their upload has succeeded.
fn count_written<T>(bytes: usize, result: Result<T>) -> Result<T> {
    if result.is_ok() {
        METRICS.bytes_written.inc_by(bytes as u64);
    }
    result
}

/// A store whose requests are measured and traced.
pub(super) struct Observed(Arc<dyn ObjectStore>);

impl Observed {
    pub(super) fn new(inner: Arc<dyn ObjectStore>) -> Self {
        LazyLock::force(&METRICS);
        Self(inner)
    }
}

impl fmt::Debug for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default method would bypass the inner store's own")]
impl ObjectStore for Observed {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        let bytes = payload.content_length();
        count_written(bytes, Request::begin(Operation::Put, Some(location)).run(self.0.put_opts(location, payload, opts)).await)
    }

    async fn put_multipart_opts(&self, location: &Path, opts: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        let inner = Request::begin(Operation::Multipart, Some(location)).run(self.0.put_multipart_opts(location, opts)).await?;
        Ok(Box::new(ObservedUpload { inner, location: location.clone() }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.head {
            return Request::begin(Operation::Head, Some(location)).run(self.0.get_opts(location, options)).await;
        }
        let mut request = Request::begin(Operation::Get, Some(location));
        let result = self.0.get_opts(location, options).instrument(request.span.clone()).await;
        request.note(&result);
        let mut got = result.map_err(redact)?;
        got.payload = match got.payload {
            GetResultPayload::Stream(chunks) => GetResultPayload::Stream(request.follow(chunks.inspect_ok(count_read).boxed())),
            // The caller reads a local file itself.
            file => {
                METRICS.bytes_read.inc_by(got.range.end.saturating_sub(got.range.start));
                file
            }
        };
        Ok(got)
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let parts = Request::begin(Operation::Get, Some(location)).run(self.0.get_ranges(location, ranges)).await?;
        parts.iter().for_each(count_read);
        Ok(parts)
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        Request::begin(Operation::Delete, None).follow(self.0.delete_stream(locations))
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        Request::begin(Operation::List, prefix).follow(self.0.list(prefix))
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        Request::begin(Operation::List, prefix).follow(self.0.list_with_offset(prefix, offset))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        Request::begin(Operation::List, prefix).run(self.0.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        Request::begin(Operation::Copy, Some(to)).run(self.0.copy_opts(from, to, options)).await
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        Request::begin(Operation::Copy, Some(to)).run(self.0.rename_opts(from, to, options)).await
    }
}

/// A multipart upload. Its start, each part and its end are one request each.
#[derive(Debug)]
struct ObservedUpload {
    inner: Box<dyn MultipartUpload>,
    location: Path,
}

#[async_trait]
impl MultipartUpload for ObservedUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (bytes, request) = (data.content_length(), Request::begin(Operation::Multipart, Some(&self.location)));
        let part = self.inner.put_part(data);
        async move { count_written(bytes, request.run(part).await) }.boxed()
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let request = Request::begin(Operation::Multipart, Some(&self.location));
        request.run(self.inner.complete()).await
    }

    async fn abort(&mut self) -> Result<()> {
        let request = Request::begin(Operation::Multipart, Some(&self.location));
        request.run(self.inner.abort()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;
    use object_store::{ObjectStoreExt, PutMode};

    /// Other tests of this process use the same counters, so only growth can be asserted.
    async fn counted<T>(operation: Operation, outcome: Outcome, call: impl Future<Output = T>) -> T {
        let counter = &METRICS.requests[operation as usize][outcome as usize];
        let (before, result) = (counter.get(), call.await);
        assert!(counter.get() > before, "{} {}", OPERATIONS[operation as usize], OUTCOMES[outcome as usize]);
        result
    }

    #[tokio::test]
    async fn requests_are_forwarded_and_counted_by_outcome() {
        let (store, a, b) = (Observed::new(Arc::new(InMemory::new())), Path::from("a"), Path::from("b"));
        let (read, written) = (METRICS.bytes_read.get(), METRICS.bytes_written.get());
        let create = || store.put_opts(&a, PutPayload::from_static(b"12345"), PutMode::Create.into());
        counted(Operation::Put, Outcome::Ok, create()).await.unwrap();
        counted(Operation::Put, Outcome::Conflict, create()).await.unwrap_err();
        counted(Operation::Head, Outcome::NotFound, store.head(&b)).await.unwrap_err();
        assert_eq!(counted(Operation::Get, Outcome::Ok, store.get_range(&a, 1..4)).await.unwrap(), "234");
        counted(Operation::Copy, Outcome::Ok, store.rename(&a, &b)).await.unwrap();
        let listed = counted(Operation::List, Outcome::Ok, store.list(None).try_collect::<Vec<_>>()).await.unwrap();
        assert_eq!((listed.len(), &listed[0].location), (1, &b));
        counted(Operation::Delete, Outcome::Ok, store.delete(&b)).await.unwrap();
        counted(Operation::List, Outcome::Cancelled, async { drop(store.list(None)) }).await;

        let mut upload = store.put_multipart(&a).await.unwrap();
        counted(Operation::Multipart, Outcome::Ok, upload.put_part(PutPayload::from_static(b"67"))).await.unwrap();
        upload.complete().await.unwrap();
        assert_eq!(store.get_ranges(&a, &[0..1, 1..2]).await.unwrap(), ["6", "7"]);
        assert!(METRICS.bytes_read.get() >= read + 5 && METRICS.bytes_written.get() >= written + 7);
    }

    #[tokio::test]
    async fn a_failure_in_the_middle_of_a_stream_fails_the_request() {
        let broken = Error::Generic { store: "test", source: "connection reset".into() };
        let items = Request::begin(Operation::Get, None).follow(stream::iter([Ok(1), Err(broken), Ok(2)]).boxed());
        assert_eq!(counted(Operation::Get, Outcome::Error, items.count()).await, 3);
    }
}
