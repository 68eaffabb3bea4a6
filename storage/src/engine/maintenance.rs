//! Background maintenance: scheduling flushes and compactions, trimming the WAL, measuring tablets, and deleting dead WALs.
//!
//! Each is a task of its own. The scheduler never waits for the object store, so slow deletes cannot delay a flush.

use super::wal_recovery::WalRecovery;
use super::{Slot, open_tablets};
use crate::shared::Shared;
use crate::tablet::Inner;
use common::ids::TabletId;
use parking_lot::Mutex;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Maximum time between two maintenance rounds.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// Time between checks for compactions that are triggered by age alone.
const PERIODIC_COMPACTION_INTERVAL: Duration = Duration::from_secs(10);

/// The pause after a tablet could not be measured.
const MEASURE_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Pairs of WAL usage, in quarters of its budget, and the number of tablets that release old segments concurrently above that usage.
/// Hundreds of tablets that were written together become due together, and handling all at once would stall reads for a second.
/// A constant low limit would not keep up with a slow store.
const WAL_RELEASE_CONCURRENCY: [(usize, usize); 5] = [(3, 2), (4, 8), (5, 32), (6, 128), (8, usize::MAX)];

/// Each flush of a metrics table writes all labels again, so its memtable may retain a longer WAL from this size on.
const LONG_WAL_MEMTABLE_BYTES: usize = 4 << 20;
/// The bytes of that WAL, as a multiple of `series_memtable_bytes`.
const LONG_WAL_BYTES_FACTOR: u64 = 2;
/// The memtable of a roll-up has no label index, so it is flushed at this size.
const ROLLUP_MEMTABLE_BYTES: usize = 512 << 10;

type Tablets = Mutex<HashMap<TabletId, Slot>>;

/// Starts flushes and compactions. Runs until it is aborted.
pub(super) async fn run(shared: Arc<Shared>, tablets: Arc<Tablets>) {
    let (mut looked, mut round) = (shared.config.clock.monotonic(), 0);
    loop {
        let _ = tokio::time::timeout(MAINTENANCE_INTERVAL, shared.wake.notified()).await;
        flush_for_memory(&shared, &tablets);
        release_old_wal_segments(&shared, &tablets);
        // Flushed for other reasons than a full memtable, or taken over like that.
        open_tablets(&tablets).iter().filter(|t| t.is_behind()).for_each(|t| t.compact_in_background());
        // Data ages, and slices with it, also where nothing is written.
        let now = shared.config.clock.monotonic();
        if now.saturating_sub(looked) >= PERIODIC_COMPACTION_INTERVAL {
            looked = now;
            round += 1;
            open_tablets(&tablets).iter().for_each(|t| t.trim_change_log_in_background());
            open_tablets(&tablets).iter().filter(|t| t.may_have_aged(round)).for_each(|t| t.compact_in_background());
        }
    }
}

/// Deletes the WAL segments that no manifest needs. Runs until it is aborted.
pub(super) async fn trim_log(shared: Arc<Shared>, tablets: Arc<Tablets>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        if let Some(needed) = needed_segment(&shared, &tablets)
            && let Err(e) = shared.log.trim(needed).await
        {
            tracing::warn!(error = %e, "failed to trim the WAL; will retry");
        }
    }
}

/// Measures the SSTables that tablets share, one tablet at a time. Runs until it is aborted.
pub(super) async fn measure_tablets(tablets: Arc<Tablets>) {
    let mut pause = MAINTENANCE_INTERVAL;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, MAINTENANCE_INTERVAL)).await;
        let mut open = open_tablets(&tablets);
        // A fixed order keeps simulations deterministic.
        open.sort_unstable_by_key(|tablet| tablet.id);
        for tablet in open {
            if let Err(error) = tablet.measure_shared_sstables().await {
                tracing::debug!(tablet = %tablet.id, %error, "failed to measure shared SSTables; will retry");
                pause = MEASURE_RETRY_DELAY;
            }
        }
    }
}

/// Deletes the dead WALs that no manifest names. Runs until it is aborted.
pub(super) async fn delete_obsolete_wals(tablets: Arc<Tablets>, wal_recovery: Arc<WalRecovery>) {
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        if !is_opening(&tablets) {
            wal_recovery.replay_cache.clear();
            wal_recovery.sweep().await;
        }
    }
}

/// Above half of the budget the largest memtables are flushed; unfinished flushes are taken up again.
fn flush_for_memory(shared: &Shared, tablets: &Tablets) {
    let open = open_tablets(tablets);
    open.iter()
        .filter(|t| t.has_frozen() || (t.active_bytes() >= ROLLUP_MEMTABLE_BYTES && t.converts_rollups()))
        .for_each(|t| t.maintain());
    let (series, rows): (Vec<_>, Vec<_>) = open.into_iter().partition(|t| t.is_metrics());
    for (tablets, budget) in [(rows, &shared.memory), (series, &shared.series_memory)] {
        largest_above(&tablets, |t| t.active_bytes(), budget.limit() / 2).for_each(|t| t.maintain());
    }
}

/// The largest ones, without which the others hold at most `limit` bytes. Each is asked once: they are written meanwhile.
fn largest_above<T>(all: &[T], mut bytes: impl FnMut(&T) -> usize, limit: usize) -> impl Iterator<Item = &T> {
    let mut sizes: BinaryHeap<_> = all.iter().enumerate().map(|(at, one)| (bytes(one), at)).collect();
    let mut held: usize = sizes.iter().map(|(size, _)| size).sum();
    std::iter::from_fn(move || {
        let (size, at) = sizes.pop().filter(|_| held > limit)?;
        held -= size;
        Some(&all[at])
    })
}

/// Makes tablets that retain more than three quarters of the WAL budget release old segments. Each completion wakes the next round.
fn release_old_wal_segments(shared: &Shared, tablets: &Tablets) {
    let config = &shared.config;
    let has_long_wal = |t: &Arc<Inner>| t.is_metrics() && t.active_bytes() >= LONG_WAL_MEMTABLE_BYTES;
    let (long, short): (Vec<_>, Vec<_>) = open_tablets(tablets).into_iter().partition(has_long_wal);
    release_above(shared, &short, config.log_bytes, config.segment_budget(short.len()));
    if !long.is_empty() {
        let bytes = (config.series_memtable_bytes as u64).saturating_mul(LONG_WAL_BYTES_FACTOR).max(config.log_bytes);
        release_above(shared, &long, bytes, config.max_segment_budget());
    }
}

fn release_above(shared: &Shared, open: &[Arc<Inner>], max_bytes: u64, max_segments: usize) {
    let (bytes, segments) = (max_bytes / 4, max_segments.div_ceil(4));
    let keep_from = |quarters: usize| shared.log.keep_from(bytes.saturating_mul(quarters as u64), segments.saturating_mul(quarters));
    furthest_behind(open.iter().map(|t| t.log_from()), keep_from).into_iter().for_each(|at| open[at].release_old_wal());
}

/// Which tablets are to move on now, by their places among `needs`, the first segment that each needs. `keep_from` gives the first one
/// within so many quarters of the budget.
fn furthest_behind(needs: impl Iterator<Item = u64>, keep_from: impl Fn(usize) -> u64) -> Vec<usize> {
    let keep = keep_from(WAL_RELEASE_CONCURRENCY[0].0);
    let mut behind: Vec<_> = needs.zip(0..).filter(|(from, _)| *from < keep).collect();
    behind.sort_unstable();
    let Some(&(oldest, _)) = behind.first() else { return Vec::new() };
    let at_once =
        WAL_RELEASE_CONCURRENCY.iter().take_while(|(quarters, _)| oldest < keep_from(*quarters)).last().map_or(0, |(_, tablets)| *tablets);
    behind.into_iter().take(at_once).map(|(_, at)| at).collect()
}

/// The first segment that some tablet's manifest needs; `None` while that cannot be told.
pub(super) fn needed_segment(shared: &Shared, tablets: &Tablets) -> Option<u64> {
    let mut needed = shared.log.newest();
    for slot in tablets.lock().values() {
        match slot {
            Slot::Opening => return None,
            Slot::Open(inner) => needed = needed.min(inner.log_from()),
        }
    }
    Some(needed)
}

fn is_opening(tablets: &Tablets) -> bool {
    tablets.lock().values().any(|slot| matches!(slot, Slot::Opening))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_memtables_are_found_while_they_grow_and_are_flushed() {
        let (sizes, mut asked) = (Vec::from_iter((0..1000).map(|n| n * 37 % 1000)), [0; 1000]);
        let changing = |size: &usize| {
            asked[*size] += 1;
            size * asked[*size] % 1000
        };
        let all: usize = sizes.iter().sum();
        assert_eq!(Vec::from_iter(largest_above(&sizes, changing, all - 2000)), [&999, &998, &997]);
        assert_eq!(largest_above(&sizes, |size| *size, all).count(), 0);
    }

    #[test]
    fn the_longer_the_log_the_more_tablets_move_on_at_a_time() {
        // A budget of 400 segments; the tablet at 500 is furthest behind, and the last one is up to date.
        let moving = |newest: u64| {
            let needs = (0..1000).map(|at| u64::from(at != 500)).chain([newest]);
            furthest_behind(needs, |quarters| newest.saturating_sub(100 * quarters as u64))
        };
        assert_eq!(moving(350), [500, 0]);
        assert_eq!([300, 450, 550, 900].map(|newest| moving(newest).len()), [0, 8, 32, 1000]);
    }
}
