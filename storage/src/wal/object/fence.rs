//! WAL fencing: creates a fence object at the next free number of another incarnation's WAL, so that its writer's next put fails.
//!
//! The writer has several puts in flight, so objects above the first free number may exist. They were never acknowledged and never will be.
//! The fence position is therefore the first number after the durable prefix that is free or already holds a fence.
//! A lost object is no such number if a later one proves that it was durable. The fence then goes above it, and replay finds the gap.
//!
//! The position is valid only if the preceding number exists. Otherwise a stale listing has pointed to a number that was already trimmed.
//! The position also must not be inside a batch of deletes in progress (see `trim`).
//!
//! The fence object is never deleted, so a writer that resumes late also fails.

use super::MAX_PUTS_IN_FLIGHT;
use super::put::{MAX_CORRUPT_READS, Objects, Put};
use super::trim::{BATCH, WINDOW, delete_batch, next_batch};
use crate::format::{LogName, names};
use crate::wal::object_format::{ObjectHeader, ObjectKind};
use crate::wal::segments::numbers;
use common::store::{HedgedRetry, SharedStore};
use common::{Error, ErrorKind, Result};
use futures::stream::{self, StreamExt, TryStreamExt};
use std::collections::BTreeMap;
use std::time::Duration;

/// An unanswered request is sent again after this delay, and then after increasing delays.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The delay after a request that failed immediately. It is short because recovery waits for the fence.
const RETRY_DELAY: Duration = Duration::from_millis(1);
/// Maximum attempts per request, and maximum listings of the WAL.
const MAX_ATTEMPTS: u32 = 5;
/// A live writer may win one number after another. After this many losses, the fencer blocks it with a fence further ahead.
const LOSSES_BEFORE_BARRIER: u32 = 8;

/// Fences the log of `log`: once this returns, its owner acknowledges nothing from the returned number on, ever. Every
/// record below it is there to be read, and is all that was acknowledged.
///
/// A log that is fenced keeps its position, whoever asks again. `nonce` names this caller's fence over retries.
///
/// # Errors
/// `Unavailable` if the store does not answer: to be repeated with the same nonce.
pub async fn fence_log(store: &SharedStore, log: LogName, nonce: u128) -> Result<u64> {
    let fencer = Fencer { objects: Objects { store: store.clone(), name: log, attempt: HEDGE_DELAY }, nonce };
    for _ in 0..MAX_ATTEMPTS {
        if let Some(position) = fencer.fence().await? {
            return Ok(position);
        }
    }
    Err(Error::unavailable(format!("log '{}' is not fenced: the object store listing keeps changing", names::log_prefix(log))))
}

struct Fencer {
    objects: Objects,
    nonce: u128,
}

impl Fencer {
    /// Lists and fences; `None` if the list was stale.
    async fn fence(&self) -> Result<Option<u64>> {
        let Some(newest) = self.newest_objects().await? else { return Ok(None) };
        let mut at = match place(&newest) {
            FencePosition::Fenced(position) => return Ok((!self.has_records_beyond(position).await?).then_some(position)),
            FencePosition::Free(at) => at,
        };
        if !self.exists_below(at).await? {
            return Ok(None);
        }
        let mut lost = 0;
        loop {
            match self.put(at).await? {
                Put::Won if self.is_end(at).await? => return Ok(Some(at)),
                Put::Won => {
                    delete_batch(&self.objects.store, self.objects.name, &[at]).await?;
                    return Ok(None);
                }
                Put::Lost(header) if header.kind == ObjectKind::Fence => return Ok(self.is_end(at).await?.then_some(at)),
                Put::Lost(_) => at += 1,
            }
            lost += 1;
            if lost % LOSSES_BEFORE_BARRIER == 0 {
                // Above what may be in flight: its writer gets no further, and what it leaves free is fenced.
                self.put(at + MAX_PUTS_IN_FLIGHT as u64).await?;
            }
        }
    }

    /// What the newest numbers hold; `None` if what is listed is not there.
    async fn newest_objects(&self) -> Result<Option<BTreeMap<u64, ObjectHeader>>> {
        let list = || numbers(&self.objects.store, self.objects.name);
        let mut numbers = self.repeated(list).await?;
        if numbers.is_empty() {
            numbers = self.repeated(list).await?;
        }
        let newest = numbers.last().copied();
        let from = newest.unwrap_or_default().saturating_sub(WINDOW);
        let found = stream::iter(numbers.into_iter().filter(|n| *n >= from))
            .map(|number| async move { self.header(number).await.map(|header| (number, header)) })
            .buffered(WINDOW as usize + 1);
        let found: Vec<_> = found.try_collect().await?;
        let found: BTreeMap<_, _> = found.into_iter().filter_map(|(number, header)| Some((number, header?))).collect();
        Ok(newest.is_none_or(|newest| found.contains_key(&newest)).then_some(found))
    }

    async fn put(&self, number: u64) -> Result<Put> {
        let header = ObjectHeader { log: self.objects.name, number, nonce: self.nonce, kind: ObjectKind::Fence };
        let bytes = bytes::Bytes::from(header.encode()?);
        fail::fail_point!("log-fence-put", |_| Err(Error::unavailable("failpoint: log-fence-put")));
        let put = self.repeated(|| self.objects.put_once(number, self.nonce, bytes.clone())).await?;
        fail::fail_point!("log-fence-put-done", |_| Err(Error::unavailable("failpoint: log-fence-put-done")));
        Ok(put)
    }

    /// A damaged object counts as the writer's, so that it is below the fence, where its readers fail.
    async fn header(&self, number: u64) -> Result<Option<ObjectHeader>> {
        for _ in 0..MAX_CORRUPT_READS {
            match self.repeated(|| self.objects.header(number)).await {
                Err(e) if e.kind == ErrorKind::Corrupt => {}
                read => return read,
            }
        }
        Ok(Some(ObjectHeader { log: self.objects.name, number, nonce: 0, kind: ObjectKind::Records }))
    }

    async fn exists_below(&self, number: u64) -> Result<bool> {
        Ok(number == 1 || self.header(number - 1).await?.is_some())
    }

    /// Whether a fence at `number` is at the end of the log, and not at a trimmed number.
    async fn is_end(&self, number: u64) -> Result<bool> {
        // In this order: if the records beyond were trimmed before the first read, so was the predecessor.
        Ok(!self.has_records_beyond(number).await? && self.exists_below(number).await?)
    }

    /// Whether the writer got further than it can while `number` is not durable.
    async fn has_records_beyond(&self, number: u64) -> Result<bool> {
        let header = self.header(number + BATCH).await?;
        Ok(header.is_some_and(|header| header.kind.is_from_writer()))
    }

    async fn repeated<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let what = || format!("fence log '{}'", names::log_prefix(self.objects.name));
        HedgedRetry { hedge_delay: HEDGE_DELAY, pause: RETRY_DELAY, attempts: MAX_ATTEMPTS }.run(what, request).await
    }
}

#[derive(Debug, PartialEq, Eq)]
enum FencePosition {
    /// The log is fenced here.
    Fenced(u64),
    /// The first number, from what is durable, that holds nothing.
    Free(u64),
}

/// Where the fence of a log is or belongs, by what its newest numbers hold.
fn place(newest: &BTreeMap<u64, ObjectHeader>) -> FencePosition {
    let is_fence = |number: u64| newest.get(&number).is_some_and(|h| h.kind == ObjectKind::Fence);
    let Some(mut first) = newest.keys().next().copied() else { return FencePosition::Free(1) };
    // The lowest of them is durable. Unless it is a fence: of a log whose records are deleted, or, if records follow,
    // put at a number that had been trimmed.
    if is_fence(first) {
        match newest.iter().find(|(_, h)| h.kind.is_from_writer()) {
            Some((number, _)) => first = *number,
            None => return FencePosition::Fenced(first),
        }
    }
    first = newest.values().filter_map(ObjectHeader::durable_below).fold(first, u64::max);
    match (first..).find(|n| is_fence(*n) || !newest.contains_key(n)) {
        Some(number) if is_fence(number) => FencePosition::Fenced(number),
        Some(number) => FencePosition::Free(number),
        None => FencePosition::Free(u64::MAX),
    }
}

/// Deletes the objects of a dead log, except its fence at `position`: above it downward, then below it upward.
///
/// # Errors
/// `Unavailable`; what is left is deleted by a later call.
pub(crate) async fn remove_objects(store: &SharedStore, log: LogName, position: u64) -> Result<()> {
    let found = numbers(store, log).await?;
    let (mut below, above) = found.split_at(found.partition_point(|n| *n < position));
    for &number in above.iter().rev() {
        if number > position {
            remove_batch(store, log, &[number]).await?;
        }
    }
    while !below.is_empty() {
        let batch = next_batch(below, position);
        remove_batch(store, log, batch).await?;
        below = &below[batch.len()..];
    }
    // A slow replica may have stored the tail again. From now on, it notices that the WAL is gone.
    if let [_, after_fence @ ..] = above
        && !after_fence.is_empty()
    {
        remove_batch(store, log, after_fence).await?;
    }
    Ok(())
}

async fn remove_batch(store: &SharedStore, log: LogName, numbers: &[u64]) -> Result<()> {
    fail::fail_point!("dead-log-delete", |_| Err(Error::unavailable("failpoint: dead-log-delete")));
    delete_batch(store, log, numbers).await
}
