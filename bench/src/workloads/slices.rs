//! What it costs reads by key that a table is cut into slices of time: the same events, users first, with and without a time column.

use super::history::{DAYS, Sizes, history};
use super::solo::{Place, Solo};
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

/// For each of [`READS`], of one read: object requests in the first round after a restart, and µs in later ones.
async fn measure(dir: &Path, sizes: Sizes, days: usize, sliced: bool) -> Result<Vec<(f64, f64)>> {
    let mut solo = Solo::open(Place::new(dir.to_owned(), stele::table(sliced)?, |_| {})).await?;
    solo.load(history(sizes.rows_a_day, days)).await?;
    solo.tablet.flush().await?;
    solo.tablet.compact().await?;
    let probes: Vec<_> = history(sizes.rows_a_day, days).step_by((sizes.rows_a_day * days).div_ceil(PROBES)).collect();
    let mut costs = Vec::new();
    for (_, read) in READS {
        solo.reopen_pinned(solo.tablet.visible()).await?;
        let before = solo.store.counts();
        round(&solo, &probes, read).await?;
        let (requests, begun) = (solo.store.counts().since(before).gets, Instant::now());
        for _ in 0..ROUNDS {
            round(&solo, &probes, read).await?;
        }
        costs.push((requests as f64 / probes.len() as f64, begun.elapsed().as_secs_f64() * 1e6 / (ROUNDS * probes.len()) as f64));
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

/// Measures and reports; there is no bar.
///
/// # Errors
/// Those of the engine, and wrong answers.
pub async fn run(dir: &Path, sizes: Sizes) -> Result<()> {
    for days in DAYS {
        let (sliced, whole) =
            (measure(&dir.join("sliced"), sizes, days, true).await?, measure(&dir.join("whole"), sizes, days, false).await?);
        for ((what, _), (with, without)) in READS.iter().zip(sliced.into_iter().zip(whole)) {
            print!("{days} days, {what}, with and without slices: at first {:.1} and {:.1} requests; ", with.0, without.0);
            println!("then {:.1} and {:.1} µs, {:.2} times as long", with.1, without.1, with.1 / without.1);
        }
    }
    Ok(())
}
