//! JSON request bodies, received and parsed within a memory budget.

use super::json_limits::{self, Content};
use super::problem::{ApiError, reject};
use crate::admission::{Admission, offload, receive};
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request, State};
use axum::http::header::CONTENT_ENCODING;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use common::{Error, Result};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// Memory for the JSON bodies of all requests, as text and parsed. Row writes have their own budget.
const BUDGET_BYTES: usize = 256 << 20;
/// Under a memory limit, the budget is at most the limit divided by this.
const LIMIT_SHARE: u64 = 32;
/// A body that needs no more than this is not counted, so large bodies cannot lock out small requests.
const UNCOUNTED_BYTES: usize = 64 << 10;
/// Estimated memory of one parsed value, including its share of a map.
const VALUE_BYTES: usize = 200;

/// The budget that [`prepare`] takes as its state.
pub fn budget() -> Arc<Admission> {
    // An invalid limit has already stopped the process at startup.
    let limit = common::cgroup::memory_limit().ok().flatten();
    let bytes = limit.map_or(BUDGET_BYTES, |limit| (limit / LIMIT_SHARE).min(BUDGET_BYTES as u64) as usize);
    Arc::new(Admission::of(bytes).with_uncounted(UNCOUNTED_BYTES))
}

/// A request's share of the budget. It is released when the response begins.
#[derive(Clone)]
struct Reservation {
    budget: Arc<Admission>,
    /// Never locked across an await.
    permit: Arc<Mutex<Option<OwnedSemaphorePermit>>>,
}

impl Reservation {
    /// A query worker has no shared budget: it serves one request at a time, under its own memory limit.
    fn of(head: &Parts) -> Self {
        head.extensions.get().cloned().unwrap_or_else(|| Self { budget: budget(), permit: Arc::default() })
    }

    async fn receive(&self, body: Body) -> Result<Bytes> {
        let length = body.size_hint().exact().and_then(|bytes| usize::try_from(bytes).ok());
        let (pieces, permit) = receive(body, &self.budget, |_| length).await?;
        *self.permit.lock() = permit;
        offload(pieces.iter().map(Bytes::len).sum(), move || Ok(pieces.concat().into())).await
    }

    fn widen(&self, bytes: usize) -> Result<()> {
        self.budget.hold(&mut self.permit.lock(), bytes)
    }
}

/// Middleware that rejects compressed bodies, except those of an ingest, and gives each request its share of the budget.
pub async fn prepare(State(budget): State<Arc<Admission>>, mut request: Request, next: Next) -> Response {
    let is_ingest = request.method() == Method::POST && request.uri().path().ends_with("/ingest");
    let is_accepted = match compressions(request.headers()).as_slice() {
        [] => true,
        ["gzip" | "x-gzip" | "zstd"] => is_ingest,
        _ => false,
    };
    if !is_accepted {
        let detail = "this Content-Encoding is not supported here: send the body uncompressed; only ingest takes gzip or zstd";
        return reject(StatusCode::UNSUPPORTED_MEDIA_TYPE, detail);
    }
    let reservation = Reservation { budget, permit: Arc::default() };
    request.extensions_mut().insert(reservation.clone());
    let response = next.run(request).await;
    drop(reservation);
    response
}

/// Gives a request that bypasses [`prepare`] its share of the budget, until the request is dropped.
pub fn attach_budget(budget: Arc<Admission>, request: &mut Request) {
    request.extensions_mut().insert(Reservation { budget, permit: Arc::default() });
}

/// The compressions in `Content-Encoding`, in lower case. Some clients put a charset there, which is ignored.
pub fn compressions(headers: &HeaderMap) -> Vec<&'static str> {
    let known = |name: &[u8]| {
        ["gzip", "x-gzip", "deflate", "compress", "br", "zstd"].into_iter().find(|known| known.as_bytes().eq_ignore_ascii_case(name))
    };
    let names = headers.get_all(CONTENT_ENCODING).iter().flat_map(|value| value.as_bytes().split(|b| *b == b','));
    names.filter_map(|name| known(name.trim_ascii())).collect()
}

/// A JSON body, whatever its content type says.
pub struct Json<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Send + 'static> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        Ok(Self(read(request, deserialize).await?))
    }
}

/// A JSON body that may be empty.
pub struct JsonOrDefault<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned + Default + Send + 'static> FromRequest<S> for JsonOrDefault<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        Ok(Self(read(request, |text| if text.is_empty() { Ok(T::default()) } else { deserialize(text) }).await?))
    }
}

async fn read<T: Send + 'static>(request: Request, parse: fn(&[u8]) -> Result<T>) -> Result<T> {
    let (head, body) = request.into_parts();
    let reservation = Reservation::of(&head);
    let text = reservation.receive(body).await?;
    parse_within(reservation, text, parse).await
}

/// Parses a [`buffered`] body within the budget.
pub async fn document<T: DeserializeOwned + Send + 'static>(head: &Parts, text: Bytes) -> Result<T> {
    parse_within(Reservation::of(head), text, deserialize).await
}

async fn parse_within<T: Send + 'static>(reservation: Reservation, text: Bytes, parse: fn(&[u8]) -> Result<T>) -> Result<T> {
    offload(text.len(), move || {
        let values = json_limits::check(&text, Content::Document)?;
        reservation.widen(2 * text.len() + values * VALUE_BYTES)?;
        parse(&text)
    })
    .await
}

/// Receives a whole body within the timeouts and the budget, without parsing it.
pub async fn buffered(head: &Parts, body: Body) -> Result<Bytes> {
    Reservation::of(head).receive(body).await
}

/// Parses a batch of rows, whose memory the caller has accounted for.
pub fn parsed<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    json_limits::check(body, Content::Rows)?;
    deserialize(body)
}

fn deserialize<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|e| Error::invalid(format!("the body is not the JSON that is expected: {e}")))
}
