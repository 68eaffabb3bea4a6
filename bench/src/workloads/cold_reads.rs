//! Sequential round trips for one user's rows after a restart, on a store that delays every get.

use super::history::history;
use super::solo::{Place, Solo, as_remote};
use crate::codec;
use crate::columns::ALL;
use crate::engines::stele;
use crate::report::Spread;
use anyhow::{Context, Result, ensure};
use clap::Args;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::ReadSpec;
use futures::TryStreamExt;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use storage::ScanSpec;

/// The users that are read, each after a restart of its own.
const USERS: usize = 9;

/// Sizes of the measurement.
#[derive(Clone, Copy, Debug, Args)]
pub struct Sizes {
    /// Rows of one day.
    #[arg(long, default_value_t = 50_000)]
    rows_a_day: usize,
    /// Days of history. Each is one time slice.
    #[arg(long, default_value_t = 7)]
    days: usize,
    /// The delay of each get, in milliseconds.
    #[arg(long, default_value_t = 80, value_parser = clap::value_parser!(u64).range(1..))]
    latency_ms: u64,
}

/// Users with their row counts, evenly spaced over all rows, so that active users are picked more often.
fn users(sizes: Sizes) -> Vec<(String, usize)> {
    let mut rows: BTreeMap<String, usize> = BTreeMap::new();
    history(sizes.rows_a_day, sizes.days).for_each(|event| *rows.entry(event.user_id).or_default() += 1);
    let picked = history(sizes.rows_a_day, sizes.days).step_by((sizes.rows_a_day * sizes.days).div_ceil(USERS).max(1));
    picked.filter_map(|event| rows.get_key_value(&event.user_id).map(|(user, count)| (user.clone(), *count))).collect()
}

/// Reads all rows of a user, as Arrow batches or as rows, and returns their number.
async fn read(solo: &Solo, user: &str, arrow: bool) -> Result<usize> {
    let range = KeyRange::new(codec::user_prefix(user, i64::MIN), Some(codec::user_prefix(user, i64::MAX).into()));
    if arrow {
        let batches: Vec<_> = solo.tablet.scan(ScanSpec { ranges: vec![range], ..ScanSpec::columns(ALL) }, Seq::MAX)?.try_collect().await?;
        return Ok(batches.iter().map(arrow_array::RecordBatch::num_rows).sum());
    }
    let rows: Vec<_> = solo.tablet.read(ReadSpec::range(range), Seq::MAX)?.try_concat().await?;
    Ok(rows.len())
}

/// Measures and reports.
///
/// # Errors
/// Those of the engine, wrong answers, and a missed target.
pub async fn run(dir: &Path, sizes: Sizes) -> Result<()> {
    let mut solo = Solo::open(Place::new(dir.to_owned(), stele::table(true)?, as_remote)).await?;
    solo.load(history(sizes.rows_a_day, sizes.days)).await?;
    solo.tablet.flush().await?;
    solo.tablet.compact().await?;
    let (users, latency, mut met) = (users(sizes), Duration::from_millis(sizes.latency_ms), true);
    println!("{} SSTables, {} ms a request", solo.tablet.stats().sstables, sizes.latency_ms);
    for (arrow, indexed) in [(false, false), (true, false), (false, true), (true, true)] {
        let (mut trips, mut requests, mut bytes) = (Vec::new(), 0, 0);
        for (user, rows) in &users {
            solo.reopen_pinned(solo.tablet.visible()).await?;
            if indexed {
                solo.tablet.load_indexes().await?;
            }
            solo.store.delay_gets(latency);
            let (before, started) = (solo.store.counts(), Instant::now());
            let found = read(&solo, user, arrow).await?;
            trips.push(started.elapsed().as_secs_f64() / latency.as_secs_f64());
            ensure!(found == *rows, "{found} rows of {user}, not {rows}");
            let cost = solo.store.counts().since(before);
            (requests, bytes) = (requests + cost.gets, bytes + cost.bytes_read);
            solo.store.delay_gets(Duration::ZERO);
        }
        let (Spread { median, min, max, .. }, reads) = (Spread::of(&trips).context("there are no rows")?, users.len() as u64);
        let (state, target) = if indexed { ("indexes cached", 1.0) } else { ("nothing cached", 3.0) };
        print!("{}, {state}: {median:.1} [{min:.1} – {max:.1}] times the latency ", if arrow { "Arrow" } else { "rows" });
        println!("(target ≤ {target} round trips); {} requests and {} B per read", requests / reads, bytes / reads);
        // The fraction is CPU time.
        met &= median.floor() <= target;
    }
    solo.close().await?;
    ensure!(met, "a target is missed");
    Ok(())
}
