//! The periods of the processes that a test starts. `tests/timing.json` has their values, for the Python tests too.

use super::is_long;
use serde_json::Value;
use std::sync::LazyLock;

static PERIODS: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(include_str!("../timing.json")).unwrap());

/// The tests that kill or freeze a process and wait for the takeover, by the start of their names. They keep the leases of production.
const FAILOVER_TESTS: [&str; 10] = [
    "backups::",
    "cluster::",
    "consistency::",
    "console::",
    "derived_tables::distributed::",
    "derived_tables::faults::",
    "distributed::failures::",
    "faulty_store::",
    "ingest::bulk::",
    "masters::",
];

/// The value of `STELE_TEST_TIMING` for the test of this thread.
pub fn periods() -> String {
    // The load tests are benchmarks too.
    if env!("CARGO_CRATE_NAME") == "load" {
        return String::new();
    }
    let thread = std::thread::current();
    let tests_failover = thread.name().is_some_and(|test| FAILOVER_TESTS.iter().any(|start| test.starts_with(start)));
    let sets: &[&str] = if tests_failover || is_long() { &["short_expiries"] } else { &["short_expiries", "long_leases"] };
    sets.iter().map(|set| PERIODS[*set].as_str().unwrap()).collect::<Vec<_>>().join(",")
}
