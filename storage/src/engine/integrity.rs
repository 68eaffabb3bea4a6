//! Background integrity checks: collects orphaned SSTables, scrubs tablets, and follows up on damage.
//!
//! Each is a task that handles one tablet at a time, so that its load on the object store does not grow with the number of tablets.

use crate::shared::Shared;
use crate::tablet::Inner;
use common::ids::{Epoch, TabletId};
use common::metrics::Samples;
use common::objects::{Damage, DamagedObject};
use common::time::Micros;
use common::{Error, ErrorKind};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time between two looks for tablets that are due.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two collections of one tablet. The first follows its opening.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(86_400);
/// The pause after each collection.
const COLLECTION_PAUSE: Duration = Duration::from_millis(50);
/// The delay before a failed or incomplete check is repeated, and the shortest time between two checks of a damaged object.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Checks of damaged objects take at most one part in this many of the time.
const RECHECK_TIME_DIVISOR: u32 = 10;
/// A tablet that has never been scrubbed is due this long after it has opened, unless the interval is shorter.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(3_600);

/// One ownership of a tablet.
type Key = (TabletId, Epoch);

/// The open tablets in the order of their ids, which keeps simulations deterministic. Drops the state of all others from `known`.
fn by_key<T>(open: Vec<Arc<Inner>>, known: &mut BTreeMap<Key, T>) -> BTreeMap<Key, Arc<Inner>> {
    let open: BTreeMap<_, _> = open.into_iter().map(|tablet| ((tablet.id, tablet.epoch), tablet)).collect();
    known.retain(|key, _| open.contains_key(key));
    open
}

fn warn_unless_leaving(tablet: &Inner, error: &Error, action: &str) {
    if tablet.check_open().is_ok() && error.kind != ErrorKind::Fenced {
        tracing::warn!(tablet = %tablet.id, %error, "failed to {action}; will retry");
    }
}

/// Collects the orphans of each tablet after it opens, daily, and after a flush or compaction has failed. Runs until it is aborted.
pub(super) async fn collect_orphans(open: impl Fn() -> Vec<Arc<Inner>>) {
    // The time of each tablet's last collection, and whether it succeeded.
    let mut last: BTreeMap<Key, (Instant, bool)> = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        for (key, tablet) in by_key(open(), &mut last) {
            // A new, empty tablet has had no earlier owner that could leave anything behind.
            if tablet.epoch == Epoch(1) && tablet.integrity.inherited.is_empty() {
                last.entry(key).or_insert_with(|| (Instant::now(), true));
            }
            let delay = |succeeded: bool| if succeeded && !tablet.has_uncollected_orphans() { COLLECTION_INTERVAL } else { RETRY_DELAY };
            if last.get(&key).is_some_and(|(at, succeeded)| at.elapsed() < delay(*succeeded)) {
                continue;
            }
            let collected = tablet.collect_orphans().await;
            match &collected {
                Ok(0) => {}
                Ok(sstables) => {
                    tracing::info!(tablet = %tablet.id, sstables, "found orphaned SSTables; deleting those that are not pinned")
                }
                Err(e) => warn_unless_leaving(&tablet, e, "look for orphaned SSTables"),
            }
            last.insert(key, (Instant::now(), collected.is_ok()));
            sleep(COLLECTION_PAUSE).await;
        }
    }
}

/// When a tablet is to be scrubbed next. `None` for one without SSTables.
fn scrub_due_at(tablet: &Inner, interval: Duration) -> Option<Micros> {
    let first = tablet.integrity.opened_at.after(interval.min(FIRST_SCRUB_DELAY));
    let due = (*tablet.integrity.scrubbed_at.lock()).map_or(first, |last| last.after(interval));
    let state = tablet.state();
    (!state.sstables.is_empty() || !state.change_files.files.is_empty()).then_some(due)
}

/// Scrubs each tablet once per `interval`, the most overdue one first. Runs until it is aborted.
pub(super) async fn scrub(shared: Arc<Shared>, open: impl Fn() -> Vec<Arc<Inner>>, interval: Duration) {
    let mut failed_at: BTreeMap<Key, Instant> = BTreeMap::new();
    loop {
        failed_at.retain(|_, at| at.elapsed() < RETRY_DELAY);
        let (now, tablets) = (shared.config.clock.now(), by_key(open(), &mut failed_at));
        let due = tablets.into_iter().filter_map(|(key, tablet)| Some((scrub_due_at(&tablet, interval)?, key, tablet)));
        let next = due.filter(|(at, key, _)| *at <= now && !failed_at.contains_key(key)).min_by_key(|(at, key, _)| (*at, *key));
        let Some((_, key, tablet)) = next else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        if let Err(e) = tablet.scrub().await
            && e.kind != ErrorKind::Corrupt
        {
            warn_unless_leaving(&tablet, &e, "scrub the tablet");
            failed_at.insert(key, Instant::now());
        }
        sleep(COLLECTION_PAUSE).await;
    }
}

/// The damage of one tablet as it was last logged, and the time of its next check.
struct Watched {
    logged: Vec<DamagedObject>,
    recheck_at: Instant,
}

/// Logs and stores new damage, and verifies damaged objects again until they are repaired. Runs until it is aborted.
pub(super) async fn watch_damage(open: impl Fn() -> Vec<Arc<Inner>>) {
    let mut watched: BTreeMap<Key, Watched> = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        for (key, tablet) in by_key(open(), &mut watched) {
            let damaged = tablet.damaged_objects();
            if tablet.has_ended() || (damaged.is_empty() && !watched.contains_key(&key)) {
                continue;
            }
            let state = watched.entry(key).or_insert_with(|| Watched { logged: Vec::new(), recheck_at: Instant::now() + RETRY_DELAY });
            follow_up(&tablet, &damaged, state).await;
            if damaged.is_empty() {
                tracing::info!(tablet = %tablet.id, "the tablet has no damaged objects any more");
                watched.remove(&key);
            }
        }
    }
}

async fn follow_up(tablet: &Inner, damaged: &[DamagedObject], state: &mut Watched) {
    for object in damaged.iter().filter(|object| !state.logged.contains(object)) {
        tracing::error!(tablet = %tablet.id, table = %tablet.table().name, "stored data is damaged: {}", object.describe(tablet.id));
    }
    if state.logged != damaged {
        state.logged = damaged.to_vec();
        if let Err(e) = tablet.save_scrub_record().await {
            tracing::warn!(tablet = %tablet.id, error = %e, "failed to store the list of corrupt SSTables");
        }
    }
    let began = Instant::now();
    if !damaged.is_empty() && state.recheck_at <= began {
        if let Err(e) = tablet.recheck_damage().await {
            warn_unless_leaving(tablet, &e, "verify damaged objects again");
        }
        state.recheck_at = Instant::now() + RETRY_DELAY.max(began.elapsed() * RECHECK_TIME_DIVISOR);
    }
}

/// Adds the metrics of damage, scrubs and orphans to a scrape.
pub(super) fn export_metrics(shared: &Shared, open: &[Arc<Inner>], samples: &mut Samples) {
    // A dropped table fails no request, and its damage is often the reason for the drop.
    let live = open.iter().filter(|tablet| tablet.table().dropped.is_none());
    let damaged: Vec<DamagedObject> = live.flat_map(|tablet| tablet.damaged_objects()).collect();
    for (label, damage) in [("missing", Damage::Missing), ("corrupt", Damage::Corrupt)] {
        let count = damaged.iter().filter(|object| object.damage == damage).count();
        samples.gauge("stele_damaged_objects", "Objects of open tablets that are damaged", &[("damage", label)], count as f64);
    }
    let (metrics, now) = (&shared.metrics, shared.config.clock.now());
    samples.counter("stele_scrub_bytes", "Bytes that scrubs have read", &[], metrics.scrub_bytes.get() as f64);
    if let Some(interval) = shared.config.scrub.interval {
        let is_overdue = |tablet: &&Arc<Inner>| scrub_due_at(tablet, interval).is_some_and(|due| due.after(interval) < now);
        let overdue = open.iter().filter(is_overdue).count();
        samples.gauge("stele_scrub_overdue_tablets", "Tablets whose scrub is more than one interval late", &[], overdue as f64);
    }
    let withheld: u64 = open.iter().map(|tablet| tablet.integrity.withheld_bytes.load(Ordering::Relaxed)).sum();
    for (name, help, bytes) in [
        ("stele_orphaned_sstable_bytes", "Bytes of unused SSTables that could not be deleted yet", metrics.orphaned_bytes.get() + withheld),
        ("stele_pinned_sstable_bytes", "Bytes of replaced SSTables that snapshots, clones or backups keep", metrics.pinned_bytes.get()),
    ] {
        samples.gauge(name, help, &[], bytes as f64);
    }
    let deleted = metrics.sstable_bytes_deleted.get() as f64;
    samples.counter("stele_deleted_sstable_bytes", "Bytes of replaced and orphaned SSTables that were deleted", &[], deleted);
}
