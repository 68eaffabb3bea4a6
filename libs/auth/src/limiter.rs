//! Rate and concurrency limiting: a token bucket and a count of running requests for each principal or table with a quota.

use crate::quota::{Quota, Scope};
use common::metrics::{Counters, counters};
use common::{Error, Reason, Result};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// A bucket holds the requests of this time.
const BURST: Duration = Duration::from_secs(1);
const CONCURRENCY_RETRY_AFTER: Duration = Duration::from_secs(1);

static REJECTIONS: LazyLock<Counters<2>> =
    LazyLock::new(|| counters("stele_quota_rejections", "Requests rejected by a rate or concurrency quota, by scope and limit"));

/// The usage of all quotas in one process. Idle entries are evicted before the map grows.
#[derive(Debug)]
pub struct Limiters(Mutex<HashMap<(Scope, String), Usage>>);

#[derive(Debug, Default)]
struct Usage {
    /// When the bucket is full again, as in the generic cell rate algorithm.
    full_at: Duration,
    /// Each running request holds a clone.
    slots: Arc<()>,
}

/// An admitted request. It counts as running until this is dropped.
#[derive(Debug)]
pub struct Permit {
    _slot: Arc<()>,
}

impl Usage {
    fn running(&self) -> usize {
        Arc::strong_count(&self.slots) - 1
    }
}

impl Default for Limiters {
    fn default() -> Self {
        for scope in [Scope::Principal, Scope::Table] {
            for limit in ["rate", "concurrency"] {
                drop(REJECTIONS.get_or_create(&[("scope", scope.as_str()), ("limit", limit)]));
            }
        }
        Self(Mutex::default())
    }
}

impl Limiters {
    /// Admits a request of the principal or table `name`. `now` is monotonic time.
    ///
    /// # Errors
    /// `ResourceExhausted`, with the time after which a retry can succeed.
    pub fn admit(&self, quota: &Quota, name: &str, now: Duration) -> Result<Permit> {
        let reject = |limit: &'static str, amount: String, wait: Duration| {
            REJECTIONS.get_or_create(&[("scope", quota.scope.as_str()), ("limit", limit)]).inc();
            Error::exhausted(format!("{} '{name}' has reached its quota of {amount}: retry later", quota.scope), wait)
                .with_reason(Reason::QuotaReached)
        };
        let key = (quota.scope, name.to_owned());
        let mut all = self.0.lock();
        if all.len() == all.capacity() && !all.contains_key(&key) {
            all.retain(|_, usage| usage.running() > 0 || usage.full_at > now);
        }
        let usage = all.entry(key).or_default();
        if let Some(limit) = quota.concurrency.filter(|limit| usage.running() >= *limit as usize) {
            return Err(reject("concurrency", format!("{limit} concurrent requests"), CONCURRENCY_RETRY_AFTER));
        }
        if let Some(rate) = quota.requests_per_second {
            let full_at = usage.full_at.max(now) + Duration::from_secs(1) / rate.max(1);
            if full_at > now + BURST {
                return Err(reject("rate", format!("{rate} requests per second"), full_at - now - BURST));
            }
            usage.full_at = full_at;
        }
        Ok(Permit { _slot: usage.slots.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quota(requests_per_second: Option<u32>, concurrency: Option<u32>) -> Quota {
        Quota { scope: Scope::Principal, name: "*".into(), requests_per_second, concurrency, memory_bytes: None }
    }

    #[test]
    fn a_burst_is_followed_by_the_sustained_rate() {
        let (limiters, quota) = (Limiters::default(), quota(Some(10), None));
        let admitted = |ms| (0..100).filter(|_| limiters.admit(&quota, "ann", Duration::from_millis(ms)).is_ok()).count();
        assert_eq!([0, 99, 100, 600, 60_000].map(admitted), [10, 0, 1, 5, 10]);
        let wait = limiters.admit(&quota, "ann", Duration::from_millis(60_030)).unwrap_err().retry_after;
        assert_eq!(wait, Some(Duration::from_millis(70)));
    }

    #[test]
    fn eviction_keeps_running_requests() {
        let (limiters, quota) = (Limiters::default(), quota(None, Some(1)));
        let admit = |name: &str| limiters.admit(&quota, name, Duration::ZERO);
        let running = admit("ann").unwrap();
        assert!((0..1000).all(|user| admit(&user.to_string()).is_ok()));
        assert!(limiters.0.lock().len() < 10 && admit("ann").is_err());
        drop(running);
        assert!(admit("ann").is_ok());
    }
}
