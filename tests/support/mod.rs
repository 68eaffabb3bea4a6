//! Shared test harness: clusters of the built binary on free loopback ports, an HTTP client, object store servers and fault injection.
//!
//! This module is compiled into three test binaries, so it contains no tests of its own.

#![allow(dead_code, unused_imports, reason = "each test binary uses a part")]

mod azurite;
mod cluster;
pub mod cpu;
mod delay;
pub mod direct;
pub mod faults;
mod gcs;
mod http;
mod many;
pub mod marks;
mod minio;
mod ministack;
mod open_bucket;
mod process;
mod proxy;
pub mod stage_workers;
mod timing;
pub mod tls;
pub mod tools;
mod usage;
pub mod writers;

pub use azurite::Azurite;
pub use cluster::{Cluster, Role};
pub use delay::DelayProxy;
pub use gcs::Gcs;
pub use http::Http;
pub use many::Many;
pub use minio::Minio;
pub use ministack::{Bucket, Ministack};
pub use open_bucket::OpenBucket;
pub use process::{Finished, Running, children, children_running, inherited, signal, stele};
pub use proxy::{CarelessS3, Mood, Proxy, serve};
pub use usage::Usage;

use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Waits end here: a debug build on a busy machine is slow, a hang is longer.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// Whether `STELE_TEST_LONG=1` selects the long form of the tests.
pub fn is_long() -> bool {
    std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1")
}

/// Chooses a size for the selected form of the tests.
pub fn short_or_long<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// The folder of the real data sets; without it, says that `test` is skipped.
pub fn data_dir(test: &str) -> Option<PathBuf> {
    let found = std::env::var_os("STELE_TEST_DATA").map(PathBuf::from);
    if found.is_none() {
        skipped(test, "STELE_TEST_DATA is not set");
    }
    found
}

/// Says so where the test harness does not hide it.
pub fn skipped(test: &str, why: &str) {
    use std::io::Write;
    // A test that cannot say it is skipped as well.
    let _ = writeln!(std::io::stderr(), "SKIPPED {test}: {why}");
}

/// Polls `done` until it gives something; fails after [`DEADLINE`], saying what it waited for.
pub fn wait_for<T>(what: &str, mut done: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = done() {
            return found;
        }
        assert!(began.elapsed() < DEADLINE, "waited {DEADLINE:?} for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The path of a file of an example project.
pub fn example(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../examples").join(path)
}
