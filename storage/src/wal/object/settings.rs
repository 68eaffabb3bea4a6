//! Settings of the WAL in the object store.

use std::time::Duration;

/// How the log in the object store commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectLogSettings {
    /// How long the first append of an object waits for others when no put is in flight. More: fewer puts, slower commits.
    pub linger: Duration,
    /// The same while puts are in flight: at most one object begins in this time. More: fewer puts, slower commits.
    pub gather: Duration,
    /// The mean time between two puts is at least this, unless their objects are full. It doubles if many appends share them.
    pub put_interval: Duration,
    /// For this long after a write, the records of runs wait to share the put of the next one.
    pub piggyback: Duration,
    /// Bytes of records at which an object is put at once.
    pub object_bytes: usize,
    /// Puts in flight at most, 1 to 32. Too few (under the time a put takes ÷ `gather`) slow commits down.
    pub puts_in_flight: usize,
    /// A put without answer is joined by another one after this long, then after twice as long, and so on; meanwhile writes are
    /// refused.
    pub attempt: Duration,
    /// Bytes appended and not yet durable above which writes are refused.
    pub pending_bytes: usize,
}

impl Default for ObjectLogSettings {
    fn default() -> Self {
        Self {
            linger: Duration::ZERO,
            gather: Duration::from_millis(50),
            put_interval: Duration::ZERO,
            piggyback: Duration::ZERO,
            object_bytes: 8 << 20,
            puts_in_flight: 8,
            attempt: Duration::from_secs(1),
            pending_bytes: 128 << 20,
        }
    }
}
