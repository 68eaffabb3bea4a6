//! The memory budget of run workers in a container.
//!
//! Kubernetes kills every process of a container that reaches its memory limit. Each run therefore reserves its worker's whole limit
//! before it starts, and waits while the budget has no room for it.

use bytesize::ByteSize;
use common::Result;
use query::SessionTemplate;
use query::isolation::Limits;
use std::fmt;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The unit in which memory is reserved.
const UNIT_BYTES: u64 = 1 << 20;

/// The bytes of a container's memory that a process with a runner may use, by purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShares {
    /// For all run workers together.
    pub runs: u64,
    /// For the query worker that answers the scheduler's probes.
    pub probes: u64,
    /// For the operators of queries that run in the process itself.
    pub own_queries: usize,
}

impl MemoryShares {
    /// The session template for the queries of the process itself. `shares` is `None` without a memory limit.
    ///
    /// # Errors
    /// As [`SessionTemplate::new`].
    pub fn session_template(shares: Option<Self>) -> Result<SessionTemplate> {
        shares.map_or_else(SessionTemplate::new, |shares| SessionTemplate::within(shares.own_queries))
    }

    /// The `limits` of the probe worker, with its memory capped at its share.
    #[must_use]
    pub fn probe_limits(shares: Option<Self>, limits: Limits) -> Limits {
        Limits { memory_bytes: shares.map_or(limits.memory_bytes, |shares| shares.probes.min(limits.memory_bytes)), ..limits }
    }
}

/// The memory limit of one run. Its text is for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunLimit {
    pub bytes: u64,
    /// The most that the container can give to a run.
    pub ceiling: Option<u64>,
}

impl fmt::Display for RunLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |bytes: u64| ByteSize::b(bytes).display().iec().to_string();
        let (limit, remedy) = (shown(self.bytes), "raise the container's memory limit, or use `runner: pod` with more `resources.memory`");
        match self.ceiling {
            None => write!(f, "its limit is {limit} (`memory` in its definition)"),
            Some(ceiling) if ceiling <= self.bytes => write!(f, "its limit is {limit}, all that this container can give a run: {remedy}"),
            Some(ceiling) => write!(f, "its limit is {limit} (`memory` in its definition); for more than {}, {remedy}", shown(ceiling)),
        }
    }
}

/// The memory that run workers share.
#[derive(Debug)]
pub struct Budget {
    total_bytes: u64,
    /// Units that no run has reserved.
    free: Semaphore,
    /// Large runs queue here first, so that they neither take nor wait for the room that is kept for a small run.
    free_for_large: Semaphore,
    large_units: u32,
}

/// A run's part of a [`Budget`], released on drop.
#[derive(Debug)]
pub struct Reservation<'a> {
    _permits: [Option<SemaphorePermit<'a>>; 2],
}

impl Budget {
    /// A budget of `total_bytes`. If two runs of `default_bytes` fit, room for one is kept for small runs.
    pub fn new(total_bytes: u64, default_bytes: u64) -> Self {
        let (total, default) = (units(total_bytes), units(default_bytes));
        let large_units = if total / 2 >= default { total - default } else { total };
        Self { total_bytes, free: Semaphore::new(total as usize), free_for_large: Semaphore::new(large_units as usize), large_units }
    }

    /// The limit of a run that asks for `wanted` bytes. It is capped at the whole budget.
    pub fn limit(&self, wanted: u64) -> RunLimit {
        RunLimit { bytes: wanted.min(self.total_bytes), ceiling: Some(self.total_bytes) }
    }

    /// Waits until there is room for the [limit](Self::limit) of a run that asks for `wanted` bytes.
    pub async fn reserve(&self, wanted: u64, small: bool) -> Reservation<'_> {
        let needed = units(self.limit(wanted).bytes);
        // Neither semaphore is ever closed.
        let large = if small { None } else { self.free_for_large.acquire_many(needed.min(self.large_units)).await.ok() };
        Reservation { _permits: [self.free.acquire_many(needed).await.ok(), large] }
    }

    /// The bytes that no run has reserved.
    pub fn free_bytes(&self) -> u64 {
        self.free.available_permits() as u64 * UNIT_BYTES
    }
}

fn units(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;

    const RUN: u64 = 256 << 20;

    #[test]
    fn a_small_run_passes_large_ones_that_run_or_wait() {
        let budget = Budget::new(2 * RUN, RUN);
        let first = budget.reserve(RUN, false).now_or_never().unwrap();
        let mut second = pin!(budget.reserve(RUN, false));
        assert!(second.as_mut().now_or_never().is_none());
        let _small = budget.reserve(RUN, true).now_or_never().unwrap();
        assert_eq!(budget.free_bytes(), 0);
        assert!(budget.reserve(RUN, true).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn a_run_that_asks_for_too_much_gets_the_whole_budget() {
        for total in [RUN, 3 * RUN] {
            let budget = Budget::new(total, RUN);
            assert_eq!(budget.limit(100 * RUN).bytes, total);
            let _all = budget.reserve(100 * RUN, false).now_or_never().unwrap();
            assert_eq!(budget.free_bytes(), 0);
        }
    }

    #[test]
    fn a_limit_says_how_to_get_more() {
        let budget = Budget::new(2 * RUN, RUN);
        let (default, capped) = (budget.limit(RUN).to_string(), budget.limit(9 * RUN).to_string());
        assert!(default.contains("256.0 MiB (`memory`") && default.contains("more than 512.0 MiB"), "{default}");
        assert!(capped.contains("512.0 MiB, all that") && capped.contains("`runner: pod`"), "{capped}");
    }
}
