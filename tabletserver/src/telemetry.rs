//! Telemetry task: ends an interval every [`TELEMETRY_INTERVAL`], and leaves its message in [`Host::telemetry`] for the heartbeat.
//!
//! An interval does not end while the previous message is unacknowledged. It then grows longer, and no count is lost. The work runs
//! outside the heartbeat's thread, so that it cannot delay a lease renewal.

use crate::heat::Summarizer;
use crate::host::Host;
use common::metrics::resources::ResourceMonitor;
use protocol::rpc::master::telemetry::{ServerStats, ServerTelemetry, TELEMETRY_INTERVAL};
use std::sync::Arc;
use std::time::Duration;
use storage::EngineUsage;
use tokio_util::sync::CancellationToken;

/// The longest time between two checks of the clock and of the previous message.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Starts the task. The first interval begins now. A simulation has no `monitor`.
pub fn spawn(host: Arc<Host>, monitor: Option<ResourceMonitor>, stop: CancellationToken) {
    let started_at = host.clock.now();
    let first = Interval { start: host.clock.monotonic(), usage: host.engine.usage() };
    let stats = ServerStats { version: env!("CARGO_PKG_VERSION").to_owned(), started_at, ..ServerStats::default() };
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = run(&host, &stats, first, monitor) => {}
        }
    });
}

/// The readings at the start of an interval.
struct Interval {
    start: Duration,
    usage: EngineUsage,
}

async fn run(host: &Host, constants: &ServerStats, mut current: Interval, mut monitor: Option<ResourceMonitor>) {
    let (mut summarizer, mut due) = (Summarizer::default(), current.start + TELEMETRY_INTERVAL);
    for sequence in 1..=u64::MAX {
        wait_until_due(host, due).await;
        let next = Interval { start: host.clock.monotonic(), usage: host.engine.usage() };
        let samples = host.heat.take();
        let (activity, tablets) = summarizer.summarize(samples).await;
        let resources = monitor.as_mut().map(ResourceMonitor::sample);
        let stats = ServerStats { sequence, activity, resources, ..engine_stats(&current, &next, constants) };
        *host.telemetry.lock() = Some(Box::new(ServerTelemetry { stats, tablets }));
        host.registry.reportable.notify_one();
        // A short delay does not shift the schedule. A long one restarts it.
        let scheduled = if next.start < due + POLL_INTERVAL { due } else { next.start };
        due = scheduled + TELEMETRY_INTERVAL;
        current = next;
    }
}

async fn wait_until_due(host: &Host, due: Duration) {
    loop {
        let left = due.saturating_sub(host.clock.monotonic());
        if left.is_zero() && host.telemetry.lock().is_none() {
            return;
        }
        tokio::time::sleep(if left.is_zero() { POLL_INTERVAL } else { left.min(POLL_INTERVAL) }).await;
    }
}

fn engine_stats(ended: &Interval, next: &Interval, constants: &ServerStats) -> ServerStats {
    let (before, now) = (&ended.usage, &next.usage);
    ServerStats {
        interval_ms: next.start.saturating_sub(ended.start).as_millis() as u64,
        memtable_bytes: now.memtable_bytes,
        memtable_limit_bytes: now.memtable_limit_bytes,
        cache_bytes: now.cache_bytes,
        cache_limit_bytes: now.cache_limit_bytes,
        cache_hits: now.cache_hits - before.cache_hits,
        cache_misses: now.cache_misses - before.cache_misses,
        cache_row_read_bytes: now.cache_row_read_bytes,
        block_excerpts: now.block_excerpts - before.block_excerpts,
        block_promotions: now.block_promotions - before.block_promotions,
        wal_bytes: now.wal_bytes,
        wal_written_bytes: now.wal_written_bytes - before.wal_written_bytes,
        write_stalls: now.write_stalls - before.write_stalls,
        ..constants.clone()
    }
}
