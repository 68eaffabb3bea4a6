//! Background maintenance: scheduling flushes and compactions, trimming the WAL, and deleting dead WALs.
//!
//! Each is a task of its own. The scheduler never waits for the object store, so slow deletes cannot delay a flush.

use super::wal_recovery::DeadLogs;
use super::{Slot, open_tablets};
use crate::shared::Shared;
use common::ids::TabletId;
use parking_lot::Mutex;
use std::collections::{BinaryHeap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Longest time between two rounds.
const ROUND: Duration = Duration::from_secs(1);

/// Time between two looks for compactions that age alone makes due.
const COMPACT_EVERY: Duration = Duration::from_secs(10);

/// Above so many quarters of the log's budget, so many tablets move on in it at a time. Hundreds that were written together fall behind
/// together, and all at once they would keep reads waiting for a second; but a few at a time do not keep up with a slow store.
const MOVING: [(usize, usize); 5] = [(3, 2), (4, 8), (5, 32), (6, 128), (8, usize::MAX)];

type Tablets = Mutex<HashMap<TabletId, Slot>>;

/// Starts flushes and compactions. Runs until it is aborted.
pub(super) async fn run(shared: Arc<Shared>, tablets: Arc<Tablets>) {
    let (mut looked, mut round) = (shared.config.clock.monotonic(), 0);
    loop {
        let _ = tokio::time::timeout(ROUND, shared.wake.notified()).await;
        flush_for_memory(&shared, &tablets);
        move_on_in_log(&shared, &tablets);
        // Flushed for other reasons than a full memtable, or taken over like that.
        open_tablets(&tablets).iter().filter(|t| t.is_behind()).for_each(|t| t.compact_in_background());
        // Data ages, and slices with it, also where nothing is written.
        let now = shared.config.clock.monotonic();
        if now.saturating_sub(looked) >= COMPACT_EVERY {
            looked = now;
            round += 1;
            open_tablets(&tablets).iter().filter(|t| t.may_have_aged(round)).for_each(|t| t.compact_in_background());
        }
    }
}

/// Deletes the WAL segments that no manifest needs. Runs until it is aborted.
pub(super) async fn trim_log(shared: Arc<Shared>, tablets: Arc<Tablets>) {
    loop {
        tokio::time::sleep(ROUND).await;
        if let Some(needed) = needed_segment(&shared, &tablets)
            && let Err(e) = shared.log.trim(needed).await
        {
            tracing::warn!(error = %e, "the log is not trimmed; it is tried again");
        }
    }
}

/// Deletes the dead WALs that no manifest names. Runs until it is aborted.
pub(super) async fn sweep_dead_logs(tablets: Arc<Tablets>, dead_logs: Arc<DeadLogs>) {
    loop {
        tokio::time::sleep(ROUND).await;
        if !is_opening(&tablets) {
            dead_logs.sweep().await;
        }
    }
}

/// Above half of the budget the largest memtables are flushed; unfinished flushes are taken up again.
fn flush_for_memory(shared: &Shared, tablets: &Tablets) {
    let open = open_tablets(tablets);
    open.iter().filter(|t| t.has_frozen()).for_each(|t| t.maintain());
    largest_above(&open, |t| t.active_bytes(), shared.memory.limit() / 2).for_each(|t| t.maintain());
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

/// Tablets that need more than three quarters of the log's budget move on in it. One that is done wakes the next round.
fn move_on_in_log(shared: &Shared, tablets: &Tablets) {
    let (bytes, segments) = (shared.config.log_bytes / 4, shared.config.log_segments.div_ceil(4));
    let keep_from = |quarters: usize| shared.log.keep_from(bytes.saturating_mul(quarters as u64), segments.saturating_mul(quarters));
    let open = open_tablets(tablets);
    furthest_behind(open.iter().map(|t| t.log_from()), keep_from).into_iter().for_each(|at| open[at].move_on());
}

/// Which tablets are to move on now, by their places among `needs`, the first segment that each needs. `keep_from` gives the first one
/// within so many quarters of the budget.
fn furthest_behind(needs: impl Iterator<Item = u64>, keep_from: impl Fn(usize) -> u64) -> Vec<usize> {
    let keep = keep_from(MOVING[0].0);
    let mut behind: Vec<_> = needs.zip(0..).filter(|(from, _)| *from < keep).collect();
    behind.sort_unstable();
    let Some(&(oldest, _)) = behind.first() else { return Vec::new() };
    let at_once = MOVING.iter().take_while(|(quarters, _)| oldest < keep_from(*quarters)).last().map_or(0, |(_, tablets)| *tablets);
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
