//! What it costs to build two days of a DAG of derived tables, beside the same statements straight on DuckDB: CPU-seconds of the
//! whole server against those of the bare database, and the same rows, table by table.

use super::dag::{Dag, Model, definition, median, path};
use super::served::Server;
use super::statements::{self, Done};
use crate::arguments::WithDuckdb;
use crate::machine;
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::fmt::Write as _;
use std::num::NonZeroUsize;
use std::path::Path;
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
/// Events of a day.
const EVENTS: u32 = 2_000;

/// What to measure with what.
#[derive(Debug, Args)]
pub struct Means {
    /// Who builds them.
    #[command(flatten)]
    pub both: WithDuckdb,
    /// The number of tables in the DAG.
    #[arg(long, default_value = "1000")]
    pub tables: NonZeroUsize,
    /// Seconds for which it is measured at rest.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub idle: u64,
}

/// Loads a day into DuckDB and adds it to all tables, in one process.
fn build_on_duckdb(python: &Path, dir: &Path, dag: &Dag, file: &Path, day: u32) -> Result<Done> {
    let store = |table: &str, query: String| {
        if day == 1 { format!("create table {table} as {query}") } else { format!("insert into {table} {query}") }
    };
    let mut all = Vec::from(["raw", "bench"].map(|schema| format!("create schema if not exists {schema}")));
    all.push(store("raw.events", format!("select * from read_csv({}, types = {{'ts': 'TIMESTAMP'}})", statements::text(file))));
    all.extend(dag.models.iter().map(|model| store(&model.name, model.query(day))));
    statements::run(python, dir, &all, "")
}

/// The events of a day of January 2024 as CSV.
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
    let (dag, python) = (Dag::generate(means.tables), &means.both.python);
    let project = dir.join("project");
    dag.write(&project)?;
    println!("{}\n{} tables", machine::describe(), dag.models.len());
    let server = Server::start(&means.both.binary.stele, &dir.join("data"))?;
    server.run(&["derived", "apply", &project.display().to_string(), "--yes"])?;
    let (mut missed, mut most) = (false, 0.0);
    for day in 1..=2 {
        let file = dir.join(format!("day{day}.csv"));
        std::fs::write(&file, events(day))?;
        let peer = build_on_duckdb(python, dir, &dag, &file, day)?;
        most = peer.peak_mib.max(most);
        match build_day(&server, &file, day) {
            Ok((cpu, time)) => {
                let ratio = cpu / (peer.costs.iter().sum::<f64>() + peer.closing);
                println!("day {day}: {cpu:.1} CPU-s in {:.1} s; {ratio:.2} times DuckDB's (bar ≤ {BAR})", time.as_secs_f64());
                missed |= ratio > BAR;
            }
            Err(e) => {
                println!("day {day}: {e:#}");
                missed = true;
            }
        }
    }
    let peak = server.peak_mib();
    println!("peak memory: {peak:.0} MiB; DuckDB {most:.0} MiB (bar: no more)");
    missed |= peak > most;
    let (idle, requests) = idle(&server, Duration::from_secs(means.idle))?;
    println!("idle: {:.2} % of a core (bar ≤ {:.0}), {requests} object requests (bar: none)", idle * 100.0, IDLE_BAR * 100.0);
    compare(&server, python, dir, &dag)?;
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

/// Compares the row count and a checksum of each table with DuckDB's.
fn compare(server: &Server, python: &Path, dir: &Path, dag: &Dag) -> Result<()> {
    let checksum = |Model { name, .. }: &Model| {
        format!("select '{name}' as name, count(*) as n, sum(k * 7 + c * 13 + v * extract(day from ds)::bigint)::text as sum from {name}")
    };
    for models in dag.models.chunks(AT_ONCE) {
        let query = models.iter().map(checksum).collect::<Vec<_>>().join(" union all ");
        let found = server.rows(&query)?;
        for (name, rows, sum) in statements::run(python, dir, &[], &query)?.rows {
            let row = found.iter().find(|row| row["name"] == name.as_str()).with_context(|| format!("Stele has no checksum of {name}"))?;
            ensure!(rows > 0, "{name} is empty");
            ensure!(row["n"] == rows && row["sum"].as_str() == sum.as_deref(), "{name} differs: {row:?}, DuckDB {rows} rows and {sum:?}");
        }
    }
    println!("all {} tables have the same rows", dag.models.len());
    Ok(())
}
