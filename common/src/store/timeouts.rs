//! First-byte and idle timeouts for HTTP requests to a cloud store.
//!
//! No single timeout suits all requests. It would be too long for a small request that a lease depends on, or too short for an
//! SSTable part on a slow link. The timeouts therefore bound the time without progress:
//!
//! - A response must start within [`IDLE_TIMEOUT`], plus the time to send the request body at [`MIN_UPLOAD_BYTES_PER_SECOND`].
//! - A response body may pause for at most [`IDLE_TIMEOUT`].
//!
//! Callers with less time, such as the WAL and registers, add their own timeout.

use super::io_runtime::pin_to_current;
use async_trait::async_trait;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService, ReqwestConnector,
};
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep};

/// The longest wait for the first byte of a response, or between two of its frames.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The idle timeout while the store assembles a multipart upload, which takes longer for larger objects.
const COMPLETE_UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// The idle timeout of a listing, which may have to skip many delete markers.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// The lowest upload throughput that is tolerated.
const MIN_UPLOAD_BYTES_PER_SECOND: u64 = 1 << 20;

/// An HTTP connector whose clients enforce the first-byte and idle timeouts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    idle_timeout: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self { idle_timeout: IDLE_TIMEOUT }
    }
}

impl Timeouts {
    /// The bounds for one request.
    fn of(self, request: &HttpRequest) -> Self {
        if completes_upload(request) {
            Self { idle_timeout: COMPLETE_UPLOAD_TIMEOUT }
        } else if lists(request) {
            Self { idle_timeout: LIST_TIMEOUT }
        } else {
            self
        }
    }

    /// How long a request with so many bytes may go without an answer.
    fn allowed(self, bytes: usize) -> Duration {
        self.idle_timeout + Duration::from_millis(bytes as u64 * 1000 / MIN_UPLOAD_BYTES_PER_SECOND)
    }
}

/// Whether this is `CompleteMultipartUpload` (S3, GCS) or `Put Block List` (Azure).
fn completes_upload(request: &HttpRequest) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    match request.method().as_str() {
        "POST" => parameters.any(|parameter| parameter.starts_with("uploadId=")),
        "PUT" => parameters.any(|parameter| parameter == "comp=blocklist"),
        _ => false,
    }
}

fn lists(request: &HttpRequest) -> bool {
    request.uri().query().unwrap_or_default().split('&').any(|parameter| matches!(parameter, "list-type=2" | "comp=list"))
}

impl HttpConnector for Timeouts {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(TimeoutClient { timeouts: *self, inner: pin_to_current(ReqwestConnector::default().connect(options)?) }))
    }
}

#[derive(Debug)]
struct TimeoutClient {
    timeouts: Timeouts,
    inner: HttpClient,
}

#[async_trait]
impl HttpService for TimeoutClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timeouts = self.timeouts.of(&request);
        let (idle_timeout, allowed) = (timeouts.idle_timeout, timeouts.allowed(request.body().content_length()));
        let answered = tokio::time::timeout(allowed, self.inner.execute(request)).await;
        let (head, body) = answered.map_err(|_| timeout_error(allowed))??.into_parts();
        let body_with_timeout = TimeoutBody { body, idle_timeout, sleep: Box::pin(tokio::time::sleep(idle_timeout)) };
        Ok(HttpResponse::from_parts(head, HttpResponseBody::new(body_with_timeout)))
    }
}

/// The store sent no data for this long.
#[derive(Debug)]
struct IdleTimeoutError(Duration);

impl fmt::Display for IdleTimeoutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the object store sent no data for {} ms", self.0.as_millis())
    }
}

impl std::error::Error for IdleTimeoutError {}

fn timeout_error(waited: Duration) -> HttpError {
    HttpError::new(HttpErrorKind::Timeout, IdleTimeoutError(waited))
}

/// A response body that fails if no frame arrives within the idle timeout.
struct TimeoutBody {
    body: HttpResponseBody,
    idle_timeout: Duration,
    sleep: Pin<Box<Sleep>>,
}

impl Body for TimeoutBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            // A reader that pauses between two frames is not the store's silence.
            let until = Instant::now() + self.idle_timeout;
            self.sleep.as_mut().reset(until);
            return Poll::Ready(frame);
        }
        std::task::ready!(self.sleep.as_mut().poll(cx));
        Poll::Ready(Some(Err(timeout_error(self.idle_timeout))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt;
    use std::future::pending;

    /// Answers never, or begins to.
    #[derive(Debug)]
    struct Stuck {
        answers: bool,
    }

    struct HalfBody(Option<Bytes>);

    impl Body for HalfBody {
        type Data = Bytes;
        type Error = HttpError;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
            self.0.take().map_or(Poll::Pending, |bytes| Poll::Ready(Some(Ok(Frame::data(bytes)))))
        }
    }

    #[async_trait]
    impl HttpService for Stuck {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            if !self.answers {
                pending::<()>().await;
            }
            Ok(HttpResponse::new(HttpResponseBody::new(HalfBody(Some(Bytes::from_static(b"half"))))))
        }
    }

    fn client(answers: bool) -> TimeoutClient {
        TimeoutClient { timeouts: Timeouts { idle_timeout: Duration::from_millis(5) }, inner: HttpClient::new(Stuck { answers }) }
    }

    #[tokio::test]
    async fn a_silent_store_is_given_up() {
        let e = client(false).call(HttpRequest::new(vec![0; 9].into())).await.unwrap_err();
        assert_eq!(e.kind(), HttpErrorKind::Timeout);
    }

    #[tokio::test]
    async fn an_answer_that_stops_in_the_middle_is_given_up() {
        let answer = client(true).call(HttpRequest::new(vec![].into())).await.unwrap();
        let mut body = answer.into_body().bytes_stream();
        assert_eq!(body.next().await.unwrap().unwrap(), "half");
        let e = body.next().await.unwrap().unwrap_err();
        assert_eq!(e.kind(), HttpErrorKind::Timeout);
    }

    #[test]
    fn only_a_listing_and_the_completion_of_an_upload_may_be_silent_for_long() {
        let idle_timeout = |method: &str, uri: &str| {
            let mut request = HttpRequest::new(vec![].into());
            (*request.method_mut(), *request.uri_mut()) = (method.parse().unwrap(), uri.parse().unwrap());
            Timeouts::default().of(&request).idle_timeout
        };
        assert_eq!([idle_timeout("GET", "/b?list-type=2&prefix=a"), idle_timeout("GET", "/c?comp=list")], [LIST_TIMEOUT; 2]);
        assert_eq!([idle_timeout("POST", "/b/k?uploadId=7"), idle_timeout("PUT", "/c/k?comp=blocklist")], [COMPLETE_UPLOAD_TIMEOUT; 2]);
        assert_eq!(
            [idle_timeout("PUT", "/b/k?partNumber=1&uploadId=7"), idle_timeout("POST", "/b/k?uploads"), idle_timeout("PUT", "/b/k")],
            [IDLE_TIMEOUT; 3]
        );
    }

    #[test]
    fn more_bytes_may_take_longer() {
        assert_eq!([0, 16 << 20].map(|bytes| Timeouts::default().allowed(bytes).as_secs()), [5, 21]);
    }
}
