//! Load and scale tests. Each runs alone, because it uses the whole machine.
//!
//! The test in this file ingests batches of 500 events, about 400 bytes each, through one gateway into three tablet servers. It checks that
//! every acknowledged event is stored exactly once. With `STELE_LOAD_SECONDS` above 10 it becomes a benchmark: a steady rate, one minute
//! at 100,000 events a second, and the recovery of latency afterwards. `docs/reference/test-options.md` lists the variables.

#![allow(clippy::unwrap_used, reason = "a test panics where something fails")]

mod client;
mod driver;
mod events;
mod figures;
mod options;
mod puts;
mod scale;
#[path = "../support/mod.rs"]
mod support;
mod table;
mod used;

use client::Client;
use driver::{End, Load, offer};
use events::{A_REQUEST, Events};
use options::{api, number};
use puts::Puts;
use std::sync::Arc;
use std::time::Duration;
use support::{Bucket, Http, Many, Ministack, Usage, cpu, short_or_long};
use tokio::sync::Semaphore;
use used::Used;

/// The bar of the 99th percentile, in figures.
const CALM: Duration = Duration::from_millis(250);

/// Requests to the store by all tablet servers.
fn requests(http: &Http) -> u64 {
    http.get("/v1/admin/servers")["servers"].as_array().unwrap().iter().filter_map(|s| s["requests"].as_u64()).sum()
}

#[test]
fn nothing_acknowledged_is_lost_under_load() {
    cpu::exclusive();
    let steady = Duration::from_secs(number("STELE_LOAD_SECONDS", short_or_long(2, 3)));
    let measures = steady > Duration::from_secs(10);
    let (rate, spike_rate) = if measures { (number("STELE_LOAD_RATE", 25_000), 100_000) } else { (2_000, 20_000) };
    let (spike, after) = if measures { (60, 30) } else { short_or_long((1, 1), (3, 2)) };
    let store = std::env::var("STELE_LOAD_S3").ok();
    let s3 = (store.as_deref() == Some("1")).then(|| Ministack::start("load").unwrap());
    let bucket = match &s3 {
        Some(s3) => Some(s3.bucket("load")),
        // The roles find the rest in the environment, as this process has.
        None => store.clone().map(|url| Bucket { url, env: Vec::new() }),
    };
    let cluster = Many::with_memtables(None, bucket, 3, 3);
    let http = cluster.http();
    table::create(&http, &events::table());
    let (api, mut usage) = (api(), Usage::of(&cluster));
    usage.add("load generator", std::process::id());
    s3.iter().for_each(|s3| usage.add("S3 server", s3.pid()));
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let _within = runtime.enter();
    let (client, events) =
        (Arc::new(Client::new(api, &cluster.url(), number("STELE_LOAD_CONNECTIONS", 4) as usize)), Arc::new(Events::new(api, 1)));
    let open = Arc::new(Semaphore::new(number("STELE_LOAD_OPEN", 400) as usize));
    let (load, mut next, mut phases, mut all) = (Load { client, events, open }, 0, Vec::new(), Vec::new());
    // One begins when the one before is over, whatever that has left without an answer.
    for (phase, rate, seconds) in [("steady", rate, steady.as_secs()), ("spike", spike_rate, spike), ("after", rate, after)] {
        let (before, lasting) = (usage.cpu(), Duration::from_secs(seconds));
        let offered = runtime.block_on(offer(&load, rate, lasting, &mut next));
        phases.push((phase, lasting, offered, Used::since(&before, &usage)));
    }
    for (phase, lasting, offered, used) in phases {
        let outcomes = runtime.block_on(offered.ended());
        figures::print(phase, &outcomes, lasting);
        let stored = outcomes.iter().filter(|o| o.end == End::Stored).count() as u64 * A_REQUEST;
        used.iter().for_each(|used| used.print(lasting, stored));
        if phase == "after" {
            match figures::calm_after(&outcomes, lasting, CALM) {
                Some(seconds) => println!("after: p99 below {CALM:?} for good {seconds} s after the spike"),
                None => println!("after: p99 not below {CALM:?} for good within {lasting:?} after the spike"),
            }
        }
        all.extend(outcomes);
    }
    assert!(all.iter().any(|o| o.end == End::Stored), "nothing was stored: {:?}", all.first());
    let failed: Vec<_> = all.iter().filter(|o| matches!(o.end, End::Failed(_))).take(3).collect();
    assert!(failed.is_empty(), "neither stored nor refused: {failed:?}");
    let written = requests(&http);
    let table::Rows { stored, lost } = table::count(&http, &all);
    assert_eq!(lost, 0, "acknowledged events are missing");
    let (writing, checking) = (puts::per_mb(written, stored), puts::per_mb(requests(&http) - written, stored));
    println!(
        "{stored} events stored in all, every one that was acknowledged; requests of all kinds a MB of values: {writing:.2}, and {checking:.2} to count them at the end"
    );
    if store.is_none() {
        println!("in the folder: {}", Puts::of(&cluster).per_mb(stored));
    }
}
