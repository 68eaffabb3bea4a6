//! What it costs to build two days of a DAG of derived tables, beside the same statements straight on DuckDB: CPU-seconds of the
//! whole server against those of the bare database, and the same rows, table by table.

use super::dag::{Dag, definition, median, path};
use super::served::Server;
use crate::arguments::WithDuckdb;
use crate::machine;
use anyhow::{Context, Result, ensure};
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Times the CPU of the bare database that building a day may cost.
const BAR: f64 = 2.0;
/// Of one core, with nothing to do.
const IDLE_BAR: f64 = 0.02;
/// CPU-seconds of a plan after one change, and how many are made.
const PLAN_BAR: f64 = 0.5;
const PLANS: usize = 5;
/// Flushes and compactions of what was just built are no part of that.
const SETTLING: Duration = Duration::from_secs(10);
/// Tables compared by one query.
const AT_ONCE: usize = 50;
/// Events of a day, as the floor has them.
const EVENTS: u32 = 2_000;

/// What to measure with what.
#[derive(Debug, Args)]
pub struct Means {
    /// Who builds them.
    #[command(flatten)]
    pub both: WithDuckdb,
    /// The harness that makes the DAG and runs it on bare DuckDB.
    #[arg(long)]
    pub peers: PathBuf,
    /// How many tables.
    #[arg(long, default_value_t = 1_000)]
    pub tables: usize,
    /// Seconds for which it is measured at rest.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub idle: u64,
}

/// What a table holds: rows, days, and a sum over its columns.
type Sum = (i64, i64, Option<String>);

#[derive(Debug, Deserialize)]
struct Floor {
    phases: Vec<Phase>,
}

#[derive(Debug, Deserialize)]
struct Phase {
    phase: String,
    cpu_s: f64,
    peak_rss_mb: f64,
}

impl Floor {
    fn run(dir: &Path, means: &Means) -> Result<Self> {
        let n = means.tables.to_string();
        let mut bench = Command::new("python3");
        bench.arg(&means.peers).args(["bench", "--engine", "floor", "--n", &n, "--work"]).arg(dir).arg("--python").arg(&means.both.python);
        let done = bench.stdout(Stdio::null()).status().context("run the floor")?;
        ensure!(done.success(), "the floor failed");
        let text = std::fs::read_to_string(dir.join(format!("result_floor_n{n}.json"))).context("read what the floor measured")?;
        Ok(serde_json::from_str(&text)?)
    }

    fn of(&self, day: u32) -> Result<&Phase> {
        let name = format!("run_day{day}");
        self.phases.iter().find(|p| p.phase == name).with_context(|| format!("the floor has no {name}"))
    }
}

/// The events of a day of January 2024 as CSV, as the floor makes them.
#[must_use]
pub fn events(day: u32) -> String {
    let mut out = String::from("event_id,ts,user_id,kind,amount\n");
    for i in 0..EVENTS {
        let (hour, minute, second) = (i / 3600, i / 60 % 60, i % 60);
        // Writing to a string cannot fail.
        let _ = writeln!(
            out,
            "{i},2024-01-{day:02}T{hour:02}:{minute:02}:{second:02}Z,{},{},{}",
            i * 7919 % 5003,
            i * 31 % 8,
            u64::from(i) * 104_729 % 9973
        );
    }
    out
}

/// Builds both days on both, compares and reports.
///
/// # Errors
/// If rows differ, and a missed bar.
pub fn run(dir: &Path, means: &Means) -> Result<()> {
    let floor = Floor::run(&dir.join("floor"), means)?;
    let floor_dir = dir.join(format!("floor/floor_n{}", means.tables));
    let dag = Dag::read(&floor_dir.join("dag.json"))?;
    let project = dir.join("project");
    dag.write(&project)?;
    println!("{}\n{} tables; DuckDB: {:.1} and {:.1} CPU-s", machine::describe(), dag.models.len(), floor.of(1)?.cpu_s, floor.of(2)?.cpu_s);
    let server = Server::start(&means.both.binary.stele, &dir.join("data"))?;
    server.run(&["derived", "apply", &project.display().to_string(), "--yes"])?;
    let mut missed = false;
    for day in 1..=2 {
        let file = dir.join(format!("day{day}.csv"));
        std::fs::write(&file, events(day))?;
        match build_day(&server, &file, day) {
            Ok((cpu, time)) => {
                let ratio = cpu / floor.of(day)?.cpu_s;
                println!("day {day}: {cpu:.1} CPU-s in {:.1} s; {ratio:.2} times DuckDB's (bar ≤ {BAR})", time.as_secs_f64());
                missed |= ratio > BAR;
            }
            Err(e) => {
                println!("day {day}: {e:#}");
                missed = true;
            }
        }
    }
    let (peak, most) = (server.peak_mib(), floor.of(2)?.peak_rss_mb);
    println!("peak memory: {peak:.0} MiB; DuckDB {most:.0} MB (bar: no more)");
    missed |= peak > most;
    let (idle, requests) = idle(&server, Duration::from_secs(means.idle))?;
    println!("idle: {:.2} % of a core (bar ≤ {:.0}), {requests} object requests (bar: none)", idle * 100.0, IDLE_BAR * 100.0);
    compare(&server, &floor_dir)?;
    let plan = plans(&server, &project, &dag)?;
    println!("plan after one change: {plan:.2} CPU-s (bar ≤ {PLAN_BAR})");
    ensure!(!missed && plan <= PLAN_BAR && idle <= IDLE_BAR && requests == 0, "a bar is missed");
    Ok(())
}

/// Loads a day and waits until all tables have it; the CPU-seconds and the time.
fn build_day(server: &Server, file: &Path, day: u32) -> Result<(f64, Duration)> {
    let (cpu, begun) = (server.cpu(), Instant::now());
    server.ingest_day(file, day)?;
    server.fresh()?;
    Ok((server.cpu() - cpu, begun.elapsed()))
}

/// The part of a core that it uses with nothing to do, and its requests to the object store meanwhile.
fn idle(server: &Server, time: Duration) -> Result<(f64, u64)> {
    std::thread::sleep(SETTLING);
    let (requests, cpu) = (server.object_requests()?, server.cpu());
    std::thread::sleep(time);
    Ok(((server.cpu() - cpu) / time.as_secs_f64(), server.object_requests()? - requests))
}

/// CPU-seconds of command and server together for a plan after an edit of a table of the first layer: the median.
fn plans(server: &Server, project: &Path, dag: &Dag) -> Result<f64> {
    let (so_far, model) = (|| server.cpu() + machine::children_ticks() as f64 / 100.0, &dag.models[0]);
    let one = |edit| {
        std::fs::write(path(project, model), definition(model, edit))?;
        let before = so_far();
        let planned = server.command(&["derived", "plan", &project.display().to_string()]).output()?;
        ensure!(planned.status.code() == Some(2), "the plan has no change: {}", String::from_utf8_lossy(&planned.stderr));
        Ok(so_far() - before)
    };
    Ok(median((1..=PLANS).map(one).collect::<Result<_>>()?))
}

/// Holds rows, days and a checksum of each table against the floor's.
fn compare(server: &Server, floor: &Path) -> Result<()> {
    let checks = std::fs::read_to_string(floor.join("checks.json")).context("read the floor's checksums")?;
    let wanted: BTreeMap<String, Sum> = serde_json::from_str(&checks)?;
    let names: Vec<&String> = wanted.keys().collect();
    let mut found: BTreeMap<String, Sum> = BTreeMap::new();
    for names in names.chunks(AT_ONCE) {
        let one = |name: &&String| {
            format!(
                "select '{name}' as name, count(*) as n, count(distinct ds) as days, sum(k * 7 + c * 13 + v * 17) as sum from bench.{name}"
            )
        };
        for row in server.rows(&names.iter().map(one).collect::<Vec<_>>().join(" union all "))? {
            let sum = row.get("sum").filter(|s| !s.is_null()).map(|s| s.to_string().trim_matches('"').to_owned());
            let held = (row["n"].as_i64().unwrap_or(-1), row["days"].as_i64().unwrap_or(-1), sum);
            found.insert(row["name"].as_str().unwrap_or_default().to_owned(), held);
        }
    }
    let others: Vec<_> = wanted.iter().filter(|(name, want)| found.get(*name) != Some(*want)).collect();
    for (name, want) in others.iter().take(10) {
        println!("{name} differs: {:?}, DuckDB {want:?}", found.get(*name));
    }
    println!("{} of {} tables have the same rows", wanted.len() - others.len(), wanted.len());
    ensure!(others.is_empty(), "tables differ");
    Ok(())
}
