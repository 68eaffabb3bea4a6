//! What a connection is doing, and from that whether it has timed out or may be evicted.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The first bytes of an HTTP/2 connection.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// How long a connection may wait for its client.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// For the headers of a request: from the connect for the first request, from their first byte for later ones.
    pub header: Duration,
    /// Between two requests.
    pub idle: Duration,
    /// For the client to accept the next chunk of a response.
    pub send: Duration,
}

/// The state of one connection, shared by its socket, its requests and its watchdog.
#[derive(Debug)]
pub struct Activity {
    /// Held only to update or read fields, never across an await.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// `None` until the first bytes arrive.
    is_http2: Option<bool>,
    /// Set while the headers of an HTTP/1 request are incomplete.
    header_since: Option<Instant>,
    /// Meaningful while there are no requests.
    idle_since: Instant,
    last_read: Instant,
    requests: BTreeMap<u64, Phase>,
    next_request: u64,
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The rest of its body.
    Receiving,
    /// The gateway.
    Computing,
    /// The client, since this time, to accept a chunk of the response.
    Sending(Instant),
}

impl Activity {
    /// A connection that was just accepted.
    pub fn new() -> Arc<Self> {
        let now = Instant::now();
        let state =
            State { is_http2: None, header_since: Some(now), idle_since: now, last_read: now, requests: BTreeMap::new(), next_request: 0 };
        Arc::new(Self { state: Mutex::new(state) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Records bytes from the client.
    pub fn record_read(&self, bytes: &[u8]) {
        let (mut state, now) = (self.state(), Instant::now());
        state.last_read = now;
        if *state.is_http2.get_or_insert_with(|| bytes.starts_with(HTTP2_PREFACE)) {
            state.header_since = None;
        } else if state.requests.is_empty() {
            state.header_since.get_or_insert(now);
        }
    }

    /// Registers a request whose headers are complete.
    pub fn begin_request(self: &Arc<Self>) -> OpenRequest {
        let mut state = self.state();
        let id = state.next_request;
        state.next_request += 1;
        state.header_since = None;
        state.requests.insert(id, Phase::Receiving);
        OpenRequest { activity: self.clone(), id, is_body_read: AtomicBool::new(false) }
    }

    /// The number of requests in flight.
    pub fn requests(&self) -> usize {
        self.state().requests.len()
    }

    /// Whether the client has exceeded one of `timeouts`. Request bodies are timed by their readers.
    pub fn has_timed_out(&self, timeouts: &Timeouts) -> bool {
        let state = self.state();
        let is_stalled = |phase: &Phase| matches!(phase, Phase::Sending(since) if since.elapsed() >= timeouts.send);
        match state.header_since {
            Some(since) => since.elapsed() >= timeouts.header,
            None if state.requests.is_empty() => state.idle_since.elapsed() >= timeouts.idle,
            None => state.requests.values().any(is_stalled),
        }
    }

    /// Since when the connection has only waited for its client. `None` if the gateway is working on one of its requests.
    pub fn waiting_since(&self) -> Option<Instant> {
        let state = self.state();
        state.requests.values().try_fold(state.idle_since, |latest, phase| match phase {
            Phase::Receiving => Some(latest.max(state.last_read)),
            Phase::Computing => None,
            Phase::Sending(since) => Some(latest.max(*since)),
        })
    }
}

/// A request in flight. It ends when this is dropped.
#[derive(Debug)]
pub struct OpenRequest {
    activity: Arc<Activity>,
    id: u64,
    is_body_read: AtomicBool,
}

impl OpenRequest {
    /// Records what the request waits for now.
    pub fn enter(&self, phase: Phase) {
        self.activity.state().requests.insert(self.id, phase);
    }

    /// Whether the handler has read the whole body.
    pub fn is_body_read(&self) -> bool {
        self.is_body_read.load(Ordering::Relaxed)
    }

    /// Records that the body is no longer read, and whether it was read to its end. The phase of a response that has begun stays.
    pub fn end_upload(&self, is_complete: bool) {
        self.is_body_read.store(is_complete, Ordering::Relaxed);
        if let Some(phase @ Phase::Receiving) = self.activity.state().requests.get_mut(&self.id) {
            *phase = Phase::Computing;
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut state = self.activity.state();
        state.requests.remove(&self.id);
        state.idle_since = Instant::now();
    }
}
