//! What it costs reads by key that a table is cut into slices of time: the same events, users first, with and without a time column.

use super::history::{DAYS, Sizes, history};
use super::solo::{Place, Solo, as_remote};
use crate::codec;
use crate::engines::stele;
use crate::events::Event;
use anyhow::{Result, ensure};
use common::ids::Seq;
use common::key::KeyRange;
use common::row::ReadSpec;
use futures::TryStreamExt;
use std::path::Path;
use std::time::Instant;

/// Rows that are asked for, evenly out of all.
const PROBES: usize = 50;
/// How often they are read from the cache.
const ROUNDS: usize = 40;

type Read = fn(&Event) -> ReadSpec;
/// A whole key says which slice to ask; a user alone does not.
const READS: [(&str, Read); 2] = [
    ("a row by its key", |event| ReadSpec::row(&codec::key_of(event))),
    ("a user's newest row", |event| {
        let all = KeyRange::new(codec::user_prefix(&event.user_id, i64::MIN), Some(codec::user_prefix(&event.user_id, i64::MAX).into()));
        ReadSpec { reverse: true, row_limit: 1, ..ReadSpec::range(all) }
    }),
];
/// The highest ratio of requests with and without slices for a user's newest row, over the longest history.
const MAX_RATIO: f64 = 1.5;

/// The cost of one of [`READS`].
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Requests that load the tablet's indexes after a restart, in total. They are not repeated if there is a disk cache.
    open_requests: u64,
    /// Requests per read in the first round after that.
    requests: f64,
    /// Time per read in later rounds.
    micros: f64,
}

async fn measure(dir: &Path, sizes: Sizes, days: usize, sliced: bool) -> Result<Vec<Cost>> {
    let mut solo = Solo::open(Place::new(dir.to_owned(), stele::table(sliced)?, as_remote)).await?;
    solo.load(history(sizes.rows_a_day, days)).await?;
    solo.tablet.flush().await?;
    solo.tablet.compact().await?;
    let probes: Vec<_> = history(sizes.rows_a_day, days).step_by((sizes.rows_a_day * days).div_ceil(PROBES)).collect();
    let mut costs = Vec::new();
    for (_, read) in READS {
        solo.reopen_pinned(solo.tablet.visible()).await?;
        let opened = solo.store.counts();
        solo.tablet.load_indexes().await?;
        let before = solo.store.counts();
        round(&solo, &probes, read).await?;
        let (requests, begun) = (solo.store.counts().since(before).gets, Instant::now());
        for _ in 0..ROUNDS {
            round(&solo, &probes, read).await?;
        }
        let micros = begun.elapsed().as_secs_f64() * 1e6 / (ROUNDS * probes.len()) as f64;
        costs.push(Cost { open_requests: before.since(opened).gets, requests: requests as f64 / probes.len() as f64, micros });
    }
    solo.close().await?;
    std::fs::remove_dir_all(dir)?;
    Ok(costs)
}

async fn round(solo: &Solo, probes: &[Event], read: Read) -> Result<()> {
    for event in probes {
        let rows: Vec<_> = solo.tablet.read(read(event), Seq::MAX)?.try_concat().await?;
        ensure!(rows.len() == 1, "{} rows where one was asked for", rows.len());
    }
    Ok(())
}

/// Measures and reports.
///
/// # Errors
/// Those of the engine, wrong answers, and a missed target.
pub async fn run(dir: &Path, sizes: Sizes) -> Result<()> {
    // That of the last read over the last history.
    let mut ratio = 0.0;
    for days in DAYS {
        let (sliced, whole) =
            (measure(&dir.join("sliced"), sizes, days, true).await?, measure(&dir.join("whole"), sizes, days, false).await?);
        for ((what, _), (with, without)) in READS.iter().zip(sliced.into_iter().zip(whole)) {
            print!("{days} days, {what}, with and without slices: ");
            print!("{} and {} requests for indexes; ", with.open_requests, without.open_requests);
            print!("at first {:.1} and {:.1} requests per read; ", with.requests, without.requests);
            println!("then {:.1} and {:.1} µs, {:.2} times as long", with.micros, without.micros, with.micros / without.micros);
            ratio = with.requests / without.requests;
        }
    }
    println!("a user's newest row, requests per read with ÷ without slices: {ratio:.2} (target ≤ {MAX_RATIO})");
    ensure!(ratio <= MAX_RATIO, "the target is missed");
    Ok(())
}
