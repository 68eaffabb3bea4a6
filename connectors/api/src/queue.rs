//! The event queue between a driver and the runtime. It is bounded by bytes, and is emptied in batches.

use crate::event::Event;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The size at which the sender waits. One event can exceed it.
const CAPACITY_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
struct Queue {
    /// Never held across an await.
    state: Mutex<State>,
    filled: Notify,
    emptied: Notify,
}

#[derive(Debug, Default)]
struct State {
    events: Vec<Event>,
    bytes: usize,
    closed: bool,
}

/// Creates a queue.
#[must_use]
pub fn event_queue() -> (EventSender, EventReceiver) {
    let queue = Arc::new(Queue::default());
    (EventSender(queue.clone()), EventReceiver(queue))
}

/// The driver's end.
#[derive(Debug)]
pub struct EventSender(Arc<Queue>);

impl EventSender {
    /// Queues an event, and then waits while the queue is full. That can take many seconds. It is cheap enough for every row.
    pub async fn send(&mut self, event: Event) {
        let (is_first, mut is_full) = {
            let mut state = self.0.state.lock();
            state.bytes += event.weight();
            state.events.push(event);
            (state.events.len() == 1, state.bytes >= CAPACITY_BYTES)
        };
        if is_first || is_full {
            self.0.filled.notify_one();
        }
        while is_full {
            self.0.emptied.notified().await;
            is_full = self.0.state.lock().bytes >= CAPACITY_BYTES;
        }
    }
}

impl Drop for EventSender {
    fn drop(&mut self) {
        self.0.state.lock().closed = true;
        self.0.filled.notify_one();
    }
}

/// The runtime's end.
#[derive(Debug)]
pub struct EventReceiver(Arc<Queue>);

impl EventReceiver {
    /// Takes all events, once the queue is full or `linger` has passed. Returns `None` after the last event. It is cancel safe.
    pub async fn take(&mut self, linger: Instant) -> Option<Vec<Event>> {
        let _ = tokio::time::timeout_at(linger, self.filled_to(CAPACITY_BYTES)).await;
        self.filled_to(1).await;
        let mut state = self.0.state.lock();
        state.bytes = 0;
        self.0.emptied.notify_one();
        let next = Vec::with_capacity(state.events.len());
        Some(std::mem::replace(&mut state.events, next)).filter(|events| !events.is_empty())
    }

    async fn filled_to(&self, bytes: usize) {
        let is_ready = |state: &State| state.closed || state.bytes >= bytes;
        while !is_ready(&self.0.state.lock()) {
            self.0.filled.notified().await;
        }
    }
}
