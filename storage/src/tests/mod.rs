//! Tests of the whole engine. Each test is named after the invariant that it checks.

mod aggregates;
mod cached;
mod changes;
mod clones;
mod commit;
mod compaction;
mod conditional;
mod damage;
mod derived;
mod faults;
mod golden;
mod harness;
mod ingest;
mod latency;
mod model;
mod mutated;
mod packed;
mod range_deletes;
mod reads;
mod recovery;
mod remote;
mod scans;
mod series_versions;
mod slices;
mod staged_sstables;
mod wal;

pub(crate) use golden::golden;

/// Chooses a size for the form of the tests that `STELE_TEST_LONG` selects.
pub(crate) fn sized<T>(short: T, long: T) -> T {
    if std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1") { long } else { short }
}

/// The number of cases of a property test. `PROPTEST_CASES` overrides both forms.
pub(crate) fn cases(short: u32, long: u32) -> u32 {
    std::env::var("PROPTEST_CASES").ok().and_then(|n| n.parse().ok()).unwrap_or_else(|| sized(short, long))
}
