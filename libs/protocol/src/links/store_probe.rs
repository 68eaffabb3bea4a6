//! Store probe: tests whether this process can use the object store.
//!
//! In a healthy cluster it only reads. Once any process has trouble, all of them write a test object, so that their results
//! are comparable. An idle process would otherwise look healthy while the store refuses the writes of all.

use common::identity::IDENTITY_OBJECT;
use common::store::SharedStore;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The time between two test reads.
const READ_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two test writes. GCS takes one write of an object per second.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// A slower request has failed.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);
/// A slower write proves nothing. The gap to [`REQUEST_TIMEOUT`] keeps a store that is slow for all from singling one process out.
const PROMPT_WRITE: Duration = Duration::from_millis(500);
/// A timer that fires later than this shows that the process itself is overloaded.
const MAX_TIMER_DELAY: Duration = Duration::from_millis(250);
const FAILURES_UNTIL_LOST: u32 = 3;
/// These span more time than another process needs to notice that the store is back.
const SUCCESSES_UNTIL_PROVEN: u32 = 4;

/// The latest results of a [`StoreProbe`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreReach {
    /// Consecutive failed requests.
    pub failures: u32,
    /// Consecutive prompt writes.
    pub successes: u32,
}

impl StoreReach {
    /// Whether the other processes should test their access too.
    #[must_use]
    pub fn is_suspect(self) -> bool {
        self.failures > 0
    }

    /// Whether the process cannot use the store.
    #[must_use]
    pub fn is_lost(self) -> bool {
        self.failures >= FAILURES_UNTIL_LOST
    }

    /// Whether the process has written to the store throughout the last seconds.
    #[must_use]
    pub fn is_proven(self) -> bool {
        self.successes >= SUCCESSES_UNTIL_PROVEN
    }
}

/// What a role knows about the store besides the probe.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreHints {
    /// Whether its own writes stall, or another process has trouble.
    pub is_suspect: bool,
    /// Changes whenever one of its own writes succeeds.
    pub progress: u64,
}

/// The probe of one process.
#[derive(Debug, Default)]
pub struct StoreProbe(Mutex<StoreReach>);

impl StoreProbe {
    /// The latest results.
    #[must_use]
    pub fn reach(&self) -> StoreReach {
        *self.0.lock()
    }

    /// Probes until the future is dropped. The test object is `cluster/probes/{name}`.
    pub async fn run(&self, store: &SharedStore, name: &str, hints: impl Fn() -> StoreHints) {
        let (own, identity) = (Path::from(format!("cluster/probes/{name}")), Path::from(IDENTITY_OBJECT));
        let (mut next_read, mut has_written) = (Instant::now(), false);
        loop {
            let (before, began) = (hints(), Instant::now());
            let writes = before.is_suspect || self.reach().is_suspect();
            if writes || began >= next_read {
                let request = async {
                    match (writes, has_written) {
                        (true, _) => store.put(&own, PutPayload::from_static(b"probe")).await.is_ok(),
                        (false, true) => is_answer(&store.delete(&own).await),
                        (false, false) => is_answer(&store.head(&identity).await),
                    }
                };
                let succeeded = timeout(REQUEST_TIMEOUT, request).await.unwrap_or(false);
                let is_prompt_write = succeeded && writes && began.elapsed() <= PROMPT_WRITE;
                if !succeeded {
                    sleep_until(began + REQUEST_TIMEOUT).await;
                }
                let is_excused = hints().progress != before.progress || began.elapsed() > REQUEST_TIMEOUT + MAX_TIMER_DELAY;
                self.record(!succeeded && !is_excused, is_prompt_write);
                (next_read, has_written) = (began + READ_INTERVAL, writes);
            }
            sleep_until(began + WRITE_INTERVAL).await;
        }
    }

    fn record(&self, has_failed: bool, is_prompt_write: bool) {
        let mut reach = self.0.lock();
        reach.failures = if has_failed { reach.failures.saturating_add(1) } else { 0 };
        reach.successes = if is_prompt_write { reach.successes.saturating_add(1) } else { 0 };
        if reach.failures == FAILURES_UNTIL_LOST {
            tracing::warn!("this process cannot write to the object store");
        }
    }
}

fn is_answer<T>(result: &object_store::Result<T>) -> bool {
    matches!(result, Ok(_) | Err(object_store::Error::NotFound { .. }))
}
