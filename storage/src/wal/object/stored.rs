//! The objects of a live WAL: creates the first one, and reads and trims those that a writer adds.

use super::put::{Objects, Put, RETRY_DELAY};
use super::shared::Shared;
use super::trim;
use crate::format::names;
use crate::metrics::Metrics;
use crate::wal::LogReader;
use crate::wal::object_format::{ObjectKind, encode_records};
use common::store::HedgedRetry;
use common::time::{SharedClock, Timing};
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;

/// The part of a live WAL that is in the object store.
#[derive(Clone, Debug)]
pub(in crate::wal) struct StoredLog {
    pub(in crate::wal) objects: Objects,
    pub(in crate::wal) clock: SharedClock,
    pub(in crate::wal) shared: Arc<Shared>,
    pub(in crate::wal) metrics: Arc<Metrics>,
}

impl StoredLog {
    /// Puts an object without records, so that a WAL that exists has begun.
    ///
    /// # Errors
    /// `AlreadyExists` if this incarnation has written a WAL before, `Fenced` if it was fenced, `Unavailable`.
    pub(in crate::wal) async fn create(objects: Objects, clock: SharedClock, metrics: Arc<Metrics>) -> Result<Self> {
        let (shared, nonce) = (Arc::new(Shared::default()), common::store::nonce());
        let (bytes, index) = encode_records(objects.name, 1, nonce, &mut Default::default())?;
        let length = bytes.len() as u64;
        begin(&objects, nonce, bytes).await?;
        shared.durable(1, length, clock.monotonic(), Arc::new(index));
        Ok(Self { objects, clock, shared, metrics })
    }

    /// Refuses appends while a commit takes longer than `max_wait`, or more than `max_bytes` wait for the store.
    pub(in crate::wal) fn admit(&self, max_wait: Duration, max_bytes: usize) -> Result<()> {
        self.shared.check(max_wait)?;
        let pending = self.shared.pending();
        if pending > max_bytes {
            let text = format!("{pending} bytes wait for the log: the object store cannot keep up with the writes");
            return Err(Error::exhausted(text, max_wait));
        }
        Ok(())
    }

    pub(in crate::wal) fn newest(&self) -> u64 {
        // Higher numbers may be in flight, but a fence may still come to be here.
        self.shared.newest_durable() + 1
    }

    pub(in crate::wal) fn reader(&self, from: u64) -> LogReader {
        LogReader::live(self.objects.store.clone(), self.objects.name, self.shared.objects.indexes(from))
    }

    pub(in crate::wal) async fn trim(&self, needed: u64) -> Result<()> {
        let newest = self.shared.newest_durable();
        let young = self.clock.monotonic().saturating_sub(Timing::current().wal_retention);
        loop {
            let trimmable = self.shared.objects.trimmable_run(needed.min(newest), young, trim::BATCH as usize);
            let batch = trim::next_batch(&trimmable, newest + 1);
            if batch.is_empty() {
                return Ok(());
            }
            fail::fail_point!("log-trim-delete", |_| Err(Error::unavailable("failpoint: log-trim-delete")));
            trim::delete_batch(&self.objects.store, self.objects.name, batch).await?;
            batch.iter().for_each(|number| self.shared.objects.remove(*number));
            self.metrics.log_segments_trimmed.add(batch.len() as u64);
        }
    }
}

/// Maximum attempts to put the first object.
const MAX_FIRST_PUT_ATTEMPTS: u32 = 5;

async fn begin(objects: &Objects, nonce: u128, bytes: bytes::Bytes) -> Result<()> {
    let name = objects.name;
    let what = || format!("begin log '{}'", names::log_prefix(name));
    let retry = HedgedRetry { hedge_delay: objects.attempt, pause: RETRY_DELAY, attempts: MAX_FIRST_PUT_ATTEMPTS };
    match retry.run(what, || objects.put_once(1, nonce, bytes.clone())).await? {
        Put::Won => Ok(()),
        Put::Lost(by) if by.kind == ObjectKind::Fence => {
            Err(Error::fenced(format!("the log of server {} incarnation {} was fenced before it began", name.server, name.incarnation)))
        }
        Put::Lost(_) => {
            let prefix = names::log_prefix(name);
            Err(Error::already_exists(format!("the log '{prefix}' exists: an incarnation is used once")))
        }
    }
}
