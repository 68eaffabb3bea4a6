//! Conditional put of a WAL object. The outcome is won, lost to another writer, or still unknown.
//!
//! A slow or failed put may have taken effect. It is retried with the same name and nonce, while unanswered attempts stay in flight.
//! After every failure, the object's header is read to find the winner. Only the next number fences a WAL, never a timeout,
//! so a late response is as valid as a prompt one.

use crate::format::{LogName, names};
use crate::wal::object_format::{MAX_HEADER_BYTES, ObjectHeader};
use crate::wal::reader::range_failed;
use bytes::Bytes;
use common::store::{HedgedRetry, SharedStore, failed};
use common::{Error, ErrorKind, Result};
use object_store::{GetOptions, GetRange, ObjectStore, PutMode, PutOptions};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The initial backoff after a put that failed immediately.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(20);

/// An object counts as corrupt after this many reads that do not decode.
pub(super) const MAX_CORRUPT_READS: u32 = 5;

/// How a put ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Put {
    Won,
    /// The number holds this.
    Lost(ObjectHeader),
}

/// One log's objects in the store.
#[derive(Clone, Debug)]
pub(crate) struct Objects {
    pub(crate) store: SharedStore,
    pub(crate) name: LogName,
    /// A put without answer is made again after this long, then after ever longer.
    pub(crate) attempt: Duration,
}

impl Objects {
    /// Repeats until the outcome is known.
    ///
    /// # Errors
    /// `Corrupt` if the number holds something that is no log object.
    pub(crate) async fn put_until_known(&self, number: u64, nonce: u128, bytes: Bytes) -> Result<Put> {
        let damaged = AtomicU32::new(0);
        let attempt = || async {
            let put = self.put_once(number, nonce, bytes.clone()).await;
            let Err(e) = put else { return put };
            // What was read back may have been damaged on its way only.
            if e.kind == ErrorKind::Corrupt && damaged.fetch_add(1, Ordering::Relaxed) + 1 >= MAX_CORRUPT_READS {
                return Err(e);
            }
            tracing::warn!(error = %e, number, "failed to put a WAL object; will retry");
            Err(Error::unavailable(e.message))
        };
        let what = || format!("create object '{}'", names::log_object(self.name, number));
        HedgedRetry { hedge_delay: self.attempt, pause: RETRY_DELAY, attempts: u32::MAX }.run(what, attempt).await
    }

    /// One attempt.
    ///
    /// # Errors
    /// `Unavailable`: the outcome is unknown; `Corrupt` as above.
    pub(crate) async fn put_once(&self, number: u64, nonce: u128, bytes: Bytes) -> Result<Put> {
        fail::fail_point!("log-object-put", |_| Err(Error::unavailable("failpoint: log-object-put")));
        let path = names::log_object(self.name, number);
        let opts = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        let put = self.store.put_opts(&path, bytes.into(), opts).await;
        fail::fail_point!("log-object-put-done", |_| Err(Error::unavailable("failpoint: log-object-put-done")));
        let Err(e) = put else { return Ok(Put::Won) };
        // Not only after "exists already": a store may reset the connection of a put that it refuses, or of one that it applied.
        match self.header(number).await? {
            Some(header) if header.nonce == nonce => Ok(Put::Won),
            Some(header) => Ok(Put::Lost(header)),
            None => Err(Error::unavailable(failed("create", &path, &e).message)),
        }
    }

    /// The header of an object; `None` if it does not exist.
    ///
    /// # Errors
    /// `Corrupt`, naming the object, `Unavailable`.
    pub(crate) async fn header(&self, number: u64) -> Result<Option<ObjectHeader>> {
        let path = names::log_object(self.name, number);
        let options = GetOptions { range: Some(GetRange::Bounded(0..MAX_HEADER_BYTES)), ..GetOptions::default() };
        let get = async {
            match self.store.get_opts(&path, options).await {
                Ok(got) => got.bytes().await.map(Some),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(e) => Err(e),
            }
        };
        let bytes = match get.await {
            Ok(bytes) => bytes,
            Err(e) => return Err(range_failed(&self.store, &path, &e).await),
        };
        let decoded = bytes.map(|bytes| ObjectHeader::decode(&bytes, self.name, number)).transpose();
        decoded.map_err(|e| e.context(format!("log object '{path}' at offset 0")))
    }
}
