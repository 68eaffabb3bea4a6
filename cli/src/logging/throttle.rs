//! Log throttling for libraries that log every failed attempt. While a peer is down, they would write a hundred lines a second.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const TARGETS: [&str; 2] = ["openraft", "object_store"];
const INTERVAL: Duration = Duration::from_secs(5);

/// Passes one event of each log statement of [`TARGETS`] per [`INTERVAL`]. Debug output is not throttled.
#[derive(Debug, Default)]
pub struct Throttle(Mutex<HashMap<Identifier, Instant>>);

impl<S: Subscriber> Layer<S> for Throttle {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || !TARGETS.iter().any(|target| metadata.target().starts_with(target)) {
            return true;
        }
        let mut passed = self.0.lock();
        let is_due = passed.get(&metadata.callsite()).is_none_or(|at| at.elapsed() >= INTERVAL);
        if is_due {
            passed.insert(metadata.callsite(), Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt;

    #[test]
    fn only_repeated_events_of_noisy_libraries_are_dropped() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish().with(Throttle::default());
        tracing::subscriber::with_default(subscriber, || {
            for _ in 0..3 {
                tracing::error!(target: "openraft::replication", "first");
                tracing::warn!(target: "openraft::replication", "second");
                tracing::warn!(target: "master", "own");
            }
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(["first", "second", "own"].map(|word| text.matches(word).count()), [1, 1, 3], "{text}");
    }
}
