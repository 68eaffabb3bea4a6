//! What a million small windows cost to build, and what the change of one or ten rows among a million does.

use super::bars::Bars;
use super::events::{self, BEGIN, Event};
use super::runs::{Run, caused_by};
use crate::workloads::served::Server;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const MINUTE: i64 = 60_000_000;
const MINUTES_A_DAY: i64 = 24 * 60;
/// Times the CPU of the whole at once that building it window by window may cost.
const BUILD_BAR: f64 = 2.0;
/// Requests to the object store that a run of ten changed rows may make at a tablet server.
const REQUESTS_BAR: f64 = 3.0;
/// Rows that such a run changes.
const FEW: i64 = 10;
/// How often that is measured: compactions that age alone makes due go on beside it.
const TRIALS: i64 = 3;

/// A row a minute, made in windows of one; the same made at once; and its days.
const CUT: &str = "bench.cut";
const WHOLE: &str = "bench.whole";
const DAYS: &str = "bench.days";
const DAYS_FILE: (&str, &str) = (
    "derived/days.yaml",
    "name: bench.days\nkey: {partition: [day], unique: [day]}\n\
     sql: select minute::date as day, sum(n) as n, sum(amount) as amount from bench.whole group by 1\n",
);

fn definition(name: &str, window: &str) -> String {
    format!(
        "name: {name}\n{window}time_column: minute\nkey: {{partition: [minute], unique: [minute]}}\nmemory: 4GiB\n\
         sql: select date_trunc('minute', at) as minute, count(*) as n, sum(amount) as amount from raw.events group by 1\n"
    )
}

/// The event of a minute.
fn event(minute: i64) -> Event {
    Event { user: minute * 7919 % 5003, at: BEGIN + minute * MINUTE, id: minute, amount: minute * 31 % 997 }
}

/// The events of a few minutes from this one on, corrected.
fn corrected(minute: i64, count: i64) -> impl Iterator<Item = Event> {
    (minute..minute + count).map(event).map(|e| Event { amount: e.amount + 1, ..e })
}

/// Measures all of it, with so many windows.
///
/// # Errors
/// If something does not work.
pub fn run(dir: &Path, stele: &Path, windows: u32, bars: &mut Bars) -> Result<()> {
    std::fs::create_dir_all(dir)?;
    let (minutes, project, data) = (i64::from(windows), dir.join("project"), dir.join("data"));
    ensure!(minutes >= 2 * (TRIALS + 1) * MINUTES_A_DAY, "{} windows at least", 2 * (TRIALS + 1) * MINUTES_A_DAY);
    let server = Server::start(stele, &data)?;
    events::create(&server, dir)?;
    events::load(&server, dir, (0..minutes).map(event), Some(BEGIN + minutes * MINUTE))?;
    // Neither of the two that are compared is the first to read them.
    server.run(&["sql", "select count(*), sum(amount) from raw.events"])?;
    server.rest();
    let cut = build(&server, &project, "derived/cut.yaml", &definition(CUT, "window: {every: 1m}\n"))?;
    let whole = build(&server, &project, "derived/whole.yaml", &definition(WHOLE, ""))?;
    bars.at_most("first build, CPU with windows ÷ without", cut / whole, BUILD_BAR);
    build(&server, &project, DAYS_FILE.0, DAYS_FILE.1)?;
    let one = one_row(&server, dir, minutes / 2, bars);
    bars.done("one changed row", one);
    few_rows(&server, dir, minutes / 2 + MINUTES_A_DAY, &data.join("bucket/tablets"), bars)
}

/// Applies one more definition, and waits until its table is built and all that follows is done; the CPU-seconds that the server
/// took.
fn build(server: &Server, project: &Path, file: &str, text: &str) -> Result<f64> {
    let cpu = server.cpu();
    events::apply(server, project, &[(file, text)])?;
    server.fresh()?;
    server.rest();
    let cpu = server.cpu() - cpu;
    println!("{file}: built for {cpu:.1} CPU-s");
    Ok(cpu)
}

fn one_row(server: &Server, dir: &Path, minute: i64, bars: &mut Bars) -> Result<()> {
    let tables = [CUT, WHOLE, DAYS];
    let runs = caused_by(server, &tables, || events::load(server, dir, corrected(minute, 1), None))?;
    for (table, run) in tables.iter().zip(&runs) {
        bars.exactly(&format!("one changed row, rows that {table} changes"), &run.rows_changed, &1);
    }
    for (table, run) in tables.iter().zip(&runs).skip(1) {
        let is_incremental = matches!(run.path.as_deref(), Some("delta: 2" | "by key: 1"));
        bars.exactly(&format!("one changed row, {table} computes only its group"), &is_incremental, &true);
    }
    Ok(())
}

fn few_rows(server: &Server, dir: &Path, minute: i64, tablets: &Path, bars: &mut Bars) -> Result<()> {
    let mut trials = Vec::new();
    for trial in 0..TRIALS {
        server.rest();
        let before = objects(tablets);
        let change = || events::load(server, dir, corrected(minute + trial * MINUTES_A_DAY, FEW), None);
        let runs = caused_by(server, &[CUT, WHOLE], change)?;
        ensure!(runs.iter().all(|run| run.rows_changed == FEW as u64), "not {FEW} rows are others: {runs:?}");
        let new: Vec<PathBuf> = objects(tablets).difference(&before).cloned().collect();
        let sstables = new.iter().filter(|path| path.components().any(|part| part.as_os_str() == "sst")).count();
        trials.push((sstables, new.len() as u64 + most_requests(&runs)));
    }
    let (sstables, requests) = trials.into_iter().min().context("no trial")?;
    bars.at_most("ten changed rows, object requests of a run", requests as f64, REQUESTS_BAR);
    bars.exactly("ten changed rows, new SSTables", &sstables, &0);
    Ok(())
}

fn most_requests(runs: &[Run]) -> u64 {
    runs.iter().map(|run| run.object_requests).max().unwrap_or_default()
}

/// All files below a folder; one that goes meanwhile may be left out.
fn objects(folder: &Path) -> BTreeSet<PathBuf> {
    let (mut found, mut folders) = (BTreeSet::new(), vec![folder.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if entry.is_dir() {
                folders.push(entry);
            } else {
                found.insert(entry);
            }
        }
    }
    found
}
