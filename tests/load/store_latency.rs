//! Benchmark: steady ingest on MinIO behind a proxy that delays every request, optionally with one tablet server killed.
//!
//! It asserts on time, so it is ignored unless asked for. `bench/README.md` describes the method, the options and the bars.

use crate::client::Client;
use crate::driver::{End, Load, Outcome, offer};
use crate::events::{self, A_REQUEST, Events};
use crate::options::{api, number};
use crate::support::{DelayProxy, Http, Many, Minio, Usage, cpu, signal};
use crate::used::Used;
use crate::{figures, table};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const MAX_P99: Duration = Duration::from_millis(500);
const MAX_RECOVERY_SECONDS: usize = 15;
/// The rate has recovered at the first of so many seconds in a row that each store [`RECOVERED_PERCENT`] of it.
const RECOVERED_SECONDS: usize = 5;
const RECOVERED_PERCENT: u64 = 90;
/// Requests in flight at most: 32 s of the default rate. A request beyond that is not sent, and misses the bar.
const MAX_IN_FLIGHT: usize = 1600;
const CONNECTIONS: usize = 4;
/// Lines of the timeline, about.
const TIMELINE_LINES: u64 = 30;

#[derive(Debug)]
struct Options {
    servers: usize,
    seconds: u64,
    /// Events a second.
    rate: u64,
    latency: Duration,
    /// The second at which a tablet server is killed.
    kill_at: Option<u64>,
    /// Whether the table begins with three tablets. If not, it has one and splits under load.
    presplit: bool,
}

impl Options {
    fn from_env() -> Self {
        let options = Self {
            servers: number("STELE_LOAD_SERVERS", 1) as usize,
            seconds: number("STELE_LOAD_SECONDS", 600),
            rate: number("STELE_LOAD_RATE", 25_000),
            latency: Duration::from_millis(number("STELE_LOAD_LATENCY_MS", 80)),
            kill_at: Some(number("STELE_LOAD_KILL_AT", 0)).filter(|second| *second > 0),
            presplit: number("STELE_LOAD_PRESPLIT", 1) != 0,
        };
        assert!(options.servers > 0 && options.seconds > 0 && options.rate >= A_REQUEST, "too little to measure: {options:?}");
        let can_recover = |at| options.servers > 1 && at + (MAX_RECOVERY_SECONDS + RECOVERED_SECONDS) as u64 <= options.seconds;
        assert!(options.kill_at.is_none_or(can_recover), "STELE_LOAD_KILL_AT needs a second server, and 20 s of load after it");
        options
    }

    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

#[test]
#[ignore = "a benchmark: takes 10 minutes and asserts on time"]
fn ingest_at_store_latency() {
    cpu::exclusive();
    let options = Options::from_env();
    println!("{options:?}, {:?}", api());
    let minio = Minio::start().unwrap();
    let proxy = DelayProxy::start(minio.address(), options.latency);
    let cluster = Many::with_memtables(None, Some(minio.bucket_at(proxy.address())), 1, options.servers);
    let (http, mut spec, mut usage) = (cluster.http(), events::table(), Usage::of(&cluster));
    if !options.presplit {
        spec["split_at"] = serde_json::json!([]);
    }
    table::create(&http, &spec);
    usage.add("MinIO", minio.pid());
    usage.add("load generator and proxy", std::process::id());

    let outcomes = run_load(&cluster, &usage, &options);
    print_timeline(&outcomes, &options);
    figures::print("all", &outcomes, options.duration());
    println!("tablets at the end: {}", table::tablets(&http).len());
    let mut missed = match options.kill_at {
        Some(second) => missed_recovery_bars(&outcomes, &options, second as usize),
        None => missed_steady_bars(&outcomes),
    };
    proxy.set_latency(Duration::ZERO);
    let rows = table::count(&http, &outcomes);
    println!("rows: {} stored, {} lost", rows.stored, rows.lost);
    missed.extend((rows.lost > 0).then(|| format!("{} acknowledged rows are lost", rows.lost)));
    assert!(missed.is_empty(), "bars missed: {}", missed.join("; "));
    println!("all bars are met");
}

/// Offers the load, kills a server on time, and prints what the processes used.
fn run_load(cluster: &Many, usage: &Usage, options: &Options) -> Vec<Outcome> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let client = runtime.block_on(async { Arc::new(Client::new(api(), &cluster.url(), CONNECTIONS)) });
    let load = Load { client, events: Arc::new(Events::new(api(), 1)), open: Arc::new(Semaphore::new(MAX_IN_FLIGHT)) };
    let (rate, duration, before) = (options.rate, options.duration(), usage.cpu());
    let running = runtime.spawn(async move { offer(&load, rate, duration, &mut 0).await.ended().await });
    if let Some(second) = options.kill_at {
        std::thread::sleep(Duration::from_secs(second));
        kill_busiest_server(cluster, &cluster.http());
    }
    let outcomes = runtime.block_on(running).unwrap();
    let stored = outcomes.iter().filter(|o| o.end == End::Stored).count() as u64 * A_REQUEST;
    Used::since(&before, usage).iter().for_each(|used| used.print(duration, stored));
    outcomes
}

/// Sends SIGKILL to the tablet server that takes the most writes.
fn kill_busiest_server(cluster: &Many, http: &Http) {
    let listed = http.get("/v1/admin/servers");
    let busiest = listed["servers"].as_array().unwrap().iter().max_by_key(|server| server["writes"].as_u64()).unwrap();
    let process = cluster.servers.iter().find(|server| busiest["address"] == server.address.as_str()).unwrap();
    signal(process.pid(), "KILL");
    println!("killed server {}, which took {} rows/s", busiest["id"], busiest["writes"]);
}

/// Prints the rate by the time of the answer, and refusals and latencies by the time at which a request was due.
fn print_timeline(outcomes: &[Outcome], options: &Options) {
    let (seconds, step) = (figures::by_second(outcomes, options.duration()), options.seconds.div_ceil(TIMELINE_LINES));
    println!("second  events/s  refusals  p50 ms  p99 ms");
    for (from, interval) in (0..).step_by(step as usize).zip(seconds.chunks(step as usize)) {
        let rate = interval.iter().map(|(stored, _)| stored).sum::<u64>() / interval.len() as u64;
        let due: Vec<_> = outcomes.iter().filter(|o| (from..from + step).contains(&o.due.as_secs())).copied().collect();
        let [p50, p99] = [0.5, 0.99].map(|share| figures::latency(&due, share).as_millis());
        println!("{from:>6}  {rate:>8}  {:>8}  {p50:>6}  {p99:>6}", due.iter().map(|o| o.refusals).sum::<u32>());
    }
}

fn missed_steady_bars(outcomes: &[Outcome]) -> Vec<String> {
    let refused = outcomes.iter().filter(|o| o.refusals > 0 || o.end != End::Stored).count();
    let p99 = figures::latency(outcomes, 0.99);
    let refusals = (refused > 0).then(|| format!("{refused} requests were refused, failed or were not sent"));
    refusals.into_iter().chain((p99 > MAX_P99).then(|| format!("p99 is {p99:?}, above {MAX_P99:?}"))).collect()
}

/// The rate must recover in time, and the steady bars hold for the requests before the kill and after the time allowed for recovery.
fn missed_recovery_bars(outcomes: &[Outcome], options: &Options, killed_at: usize) -> Vec<String> {
    let stored: Vec<u64> = figures::by_second(outcomes, options.duration()).iter().map(|(stored, _)| *stored).skip(killed_at).collect();
    println!("events stored in each second after the kill: {:?}", &stored[..stored.len().min(2 * MAX_RECOVERY_SECONDS)]);
    let recovered = stored.windows(RECOVERED_SECONDS).position(|run| run.iter().all(|n| n * 100 >= options.rate * RECOVERED_PERCENT));
    println!("the rate recovered after {}", recovered.map_or("the end of the run".to_owned(), |seconds| format!("{seconds} s")));
    // Requests of the second before the kill may be in flight at it.
    let failover = killed_at - 1..killed_at + MAX_RECOVERY_SECONDS;
    let steady: Vec<_> = outcomes.iter().filter(|o| !failover.contains(&(o.due.as_secs() as usize))).copied().collect();
    println!("p99 outside the failover: {} ms", figures::latency(&steady, 0.99).as_millis());
    let late = recovered.is_none_or(|seconds| seconds > MAX_RECOVERY_SECONDS);
    let mut missed = missed_steady_bars(&steady);
    missed.extend(late.then(|| format!("the rate did not recover within {MAX_RECOVERY_SECONDS} s")));
    missed
}
