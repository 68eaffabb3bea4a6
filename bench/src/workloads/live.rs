//! What people notice of a cluster with many derived tables: how soon a new row shows in what is made of it, and how reads go while
//! runs keep the processors busy.

use super::build::events;
use super::clicks::{self, CHAIN, click};
use super::dag::Dag;
use super::served::{Server, http_client};
use crate::arguments::WithDag;
use crate::machine;
use anyhow::{Context, Result, ensure};
use clap::Args;
use reqwest::{Client, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// How often the last table is asked for one.
const LOOK: Duration = Duration::from_millis(5);
/// A row that does not show for so long never will.
const PATIENCE: Duration = Duration::from_secs(30);
/// Rows of the day before a stream begins: with few, a run is over before the runner looks for new ones again.
const TODAY: i64 = 4_000_000;
/// Tables and keys of a batch.
const BATCH: (usize, i64) = (5, 20);
/// Days that are built one after the other beside reads, until those end.
const DAYS: std::ops::Range<u32> = 2..31;

/// What to measure with what.
#[derive(Debug, Args)]
pub struct Means {
    /// What it is beside.
    #[command(flatten)]
    pub with: WithDag,
    /// New rows that are followed.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pub rows: u64,
    /// Seconds for which reads of each kind are measured.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,
    /// Starts each role as a process, with a tablet server whose log goes to the object store, instead of all in one with a log on the disk.
    #[arg(long)]
    pub object_log: bool,
}

/// Requests at a steady rate.
struct Load {
    what: &'static str,
    /// A second.
    rate: u32,
    seconds: u64,
    /// Of the 99th percentile, ms.
    bar: f64,
}

/// Measures all of it and reports.
///
/// # Errors
/// If something does not work, and a missed bar.
pub fn run(dir: &Path, means: &Means, runtime: &Runtime) -> Result<()> {
    let (dag, project) = (Dag::generate(means.with.tables), dir.join("project"));
    dag.write(&project)?;
    clicks::write(&project, CHAIN.len())?;
    println!("{}\n{} tables, and {} more", machine::describe(), dag.models.len(), CHAIN.len() - 1);
    let (stele, data) = (&means.with.binary.stele, dir.join("data"));
    let server = if means.object_log { Server::in_roles(stele, &data, &["--log", "object"], &[])? } else { Server::start(stele, &data)? };
    server.run(&["derived", "apply", &project.display().to_string(), "--yes"])?;
    let client = http_client()?;
    // Tables without a version are never fresh, and so is what reads them.
    runtime.block_on(click(&server, &client, means.rows))?;
    load_and_wait(&server, dir, 1)?;
    let shown = runtime.block_on(freshness(&server, &client, means.rows));
    let names: Vec<&str> = dag.models.iter().step_by(dag.models.len().div_ceil(BATCH.0)).map(|m| m.name.as_str()).collect();
    println!("at rest:");
    let calm = runtime.block_on(reads(&server, &client, &names, means.seconds.div_ceil(2)))?;
    println!("beside runs:");
    let stop = AtomicBool::new(false);
    let read = std::thread::scope(|scope| {
        let building =
            scope.spawn(|| DAYS.take_while(|_| !stop.load(Ordering::Relaxed)).try_for_each(|day| load_and_wait(&server, dir, day)));
        let read = runtime.block_on(reads(&server, &client, &names, means.seconds));
        stop.store(true, Ordering::Relaxed);
        let built = building.join().map_err(|_| anyhow::anyhow!("building days panicked"))?;
        built.context("build days beside reads")?;
        read
    });
    let (shown, read) = (shown?, read?);
    clicks::load(&server, dir, 0, TODAY)?;
    server.fresh()?;
    let streamed = runtime.block_on(in_a_stream(&server, &client, means.rows))?;
    ensure!(shown && calm && read && streamed, "a bar is missed");
    Ok(())
}

fn load_and_wait(server: &Server, dir: &Path, day: u32) -> Result<()> {
    let file = dir.join(format!("day{day}.csv"));
    std::fs::write(&file, events(day))?;
    server.ingest_day(&file, day)?;
    server.fresh()
}

/// Durations, to be read by quantiles.
struct Times(Vec<Duration>);

impl Times {
    fn of(mut times: Vec<Duration>) -> Self {
        times.sort_unstable();
        Self(times)
    }

    fn ms(&self, share: f64) -> f64 {
        let at = (self.0.len() as f64 * share).ceil() as usize;
        self.0.get(at.saturating_sub(1)).map_or(f64::NAN, |t| t.as_secs_f64() * 1000.0)
    }

    /// Prints them beside the bar of the 99th percentile, in ms; whether it is met.
    fn held_against(&self, what: &str, bar: f64) -> bool {
        println!("{what}: p50 {:.1} ms, p99 {:.1} ms (bar ≤ {bar:.0}), most {:.1} ms", self.ms(0.5), self.ms(0.99), self.ms(1.0));
        self.ms(0.99) <= bar
    }
}

/// Writes rows one by one, and follows each through three tables.
async fn freshness(server: &Server, client: &Client, rows: u64) -> Result<bool> {
    let (mut followed, mut failed) = (Vec::new(), None);
    for user in 0..rows {
        match follow(server, client, user).await {
            Ok(times) => followed.push(times),
            Err(e) => {
                failed = Some(e);
                break;
            }
        }
    }
    let (sent, shown): (Vec<i64>, Vec<Duration>) = followed.into_iter().unzip();
    let mut met = Times::of(shown).held_against("a new row, three tables on", 2000.0);
    let begun = began(server)?;
    let next = |at: &i64| begun.iter().find(|b| *b >= at).map(|b| Duration::from_micros(b.abs_diff(*at)));
    let reacted: Vec<_> = sent.iter().filter_map(next).collect();
    let all = reacted.len() == sent.len();
    met &= Times::of(reacted).held_against("from a new row to the first run that it causes", 200.0);
    failed.map_or(Ok(()), Err)?;
    ensure!(all, "some rows have no run");
    Ok(met)
}

/// The same while other rows come without a pause, so that the first table is due again whenever it has run.
async fn in_a_stream(server: &Server, client: &Client, rows: u64) -> Result<bool> {
    // Of the user who has those of the day, as a run computes only the groups that have changed.
    let stream = async {
        loop {
            if let Err(e) = click(server, client, 0).await {
                return e;
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    let followed = async {
        let mut shown = Vec::new();
        for user in rows + 1..=2 * rows {
            shown.push(follow(server, client, user).await?.1);
        }
        anyhow::Ok(shown)
    };
    let shown = tokio::select! { e = stream => return Err(e), shown = followed => shown? };
    Ok(Times::of(shown).held_against("a new row in a steady stream, three tables on", 2000.0))
}

/// Writes a row and waits until it shows in the last table; when it was written, µs since the Unix epoch, and how long that took.
async fn follow(server: &Server, client: &Client, user: u64) -> Result<(i64, Duration)> {
    let begun = Instant::now();
    let sent = click(server, client, user).await?;
    let url = format!("{}/v1/tables/chain.total/row?user_id={user}", server.url);
    while client.get(&url).send().await?.error_for_status().is_err() {
        ensure!(begun.elapsed() < PATIENCE, "row {user} does not show in chain.total");
        tokio::time::sleep(LOOK).await;
    }
    Ok((sent, begun.elapsed()))
}

/// When runs of the first table began, µs since the Unix epoch, sorted.
fn began(server: &Server) -> Result<Vec<i64>> {
    // The log has them then: records come a little later than what they are about.
    server.run(&["derived", "status", "chain.daily", "--wait"])?;
    let query = "select cast(started_at as bigint) as at from system.runs where table_name = 'chain.daily' order by 1";
    server.rows(query)?.iter().map(|row| row["at"].as_i64().context("a run without a start")).collect()
}

/// Reads single rows, then batches of several tables.
async fn reads(server: &Server, client: &Client, names: &[&str], seconds: u64) -> Result<bool> {
    let name = names.last().context("a DAG without tables")?;
    let one = |n: u64| client.get(format!("{}/v1/tables/{name}/row?k={}&ds=2024-01-01", server.url, n % 64));
    let keys: Vec<Value> = (0..BATCH.1).map(|k| json!({ "k": k, "ds": "2024-01-01" })).collect();
    let wanted = json!({ "reads": names.iter().map(|name| json!({ "table": name, "keys": keys })).collect::<Vec<_>>() });
    let batch = |_| client.post(format!("{}/v1/rows:batchGet", server.url)).json(&wanted);
    let one = at_rate(server, &Load { what: "one row at 500 a second", rate: 500, seconds, bar: 5.0 }, one).await;
    let batch = at_rate(server, &Load { what: "5 tables of 20 rows at 50 a second", rate: 50, seconds, bar: 10.0 }, batch).await;
    let (one, batch) = (one?, batch?);
    Ok(one && batch)
}

/// Sends requests at a rate, whether or not earlier ones are answered; times count from when each was due.
async fn at_rate(server: &Server, load: &Load, request: impl Fn(u64) -> RequestBuilder) -> Result<bool> {
    let (begun, cpu, mut sent) = (Instant::now(), server.cpu(), JoinSet::new());
    for n in 0..u64::from(load.rate) * load.seconds {
        let due = begun + Duration::from_secs(n) / load.rate;
        // The runtime's timer is a millisecond late in the mean, which would count as the server's. Requests run on other threads.
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        let request = request(n);
        sent.spawn(async move {
            let answer = request.send().await?;
            // A row may not be there: what is read is made of few events.
            ensure!(answer.status() == StatusCode::OK || answer.status() == StatusCode::NOT_FOUND, "{}", answer.text().await?);
            answer.bytes().await?;
            anyhow::Ok(due.elapsed())
        });
    }
    let (mut times, mut failed) = (Vec::new(), Vec::new());
    for answer in sent.join_all().await {
        match answer {
            Ok(time) => times.push(time),
            Err(e) => failed.push(e),
        }
    }
    println!("the server used {:.2} cores meanwhile", (server.cpu() - cpu) / begun.elapsed().as_secs_f64());
    let met = Times::of(times).held_against(load.what, load.bar);
    match failed.pop() {
        None => Ok(met),
        Some(e) => Err(e.context(format!("{}: {} requests failed", load.what, failed.len() + 1))),
    }
}
