//! What it costs to build 20 derived tables over millions of rows a day with nothing cached, beside the same statements straight on
//! DuckDB: CPU-seconds, and the same rows, table by table.

mod duckdb;
mod rows;
mod tables;

use super::served::Server;
use super::statements::{Done, Sum};
use crate::arguments::WithDuckdb;
use crate::machine;
use crate::report::figure;
use anyhow::{Result, ensure};
use clap::Args;
use duckdb::Duckdb;
use serde_json::Value;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tables::TABLES;

/// Times the CPU of the bare database that building may cost.
const BAR: f64 = 1.5;

/// What to measure with what.
#[derive(Debug, Args)]
pub struct Means {
    /// Who builds them.
    #[command(flatten)]
    pub both: WithDuckdb,
    /// Days of events, from the first of January 2024 on.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=30))]
    pub days: u32,
    /// Events of a day.
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    pub rows: u64,
}

/// Where everything lies.
struct Place {
    /// The server's folder.
    data: PathBuf,
    /// The derived tables' definitions.
    project: PathBuf,
    /// What is loaded.
    files: PathBuf,
}

impl Place {
    fn make(dir: &Path) -> Result<Self> {
        let place = Self { data: dir.join("data"), project: dir.join("project"), files: dir.join("files") };
        std::fs::create_dir_all(&place.files)?;
        tables::write(&place.project)?;
        Ok(place)
    }
}

/// Loads both, builds on both, compares and reports.
///
/// # Errors
/// If rows differ, and a missed bar.
pub fn run(dir: &Path, means: &Means) -> Result<()> {
    let place = Place::make(dir)?;
    println!("{}\n{} tables over {} × {} rows", machine::describe(), TABLES.len(), means.days, figure(means.rows as f64));
    let items = place.files.join("items.csv");
    rows::write_items(&items)?;
    let duckdb = Duckdb::new(&means.both.python, dir.join("duckdb"), &items)?;
    load(&place, means, &items, &duckdb)?;
    let bare = duckdb.build()?;
    let all = bare.costs.iter().sum::<f64>() + bare.closing;
    println!("DuckDB: {all:.1} CPU-s, {:.0} MiB", bare.peak_mib);

    machine::forget_cached(&place.data)?;
    let server = Server::start(&means.both.binary.stele, &place.data)?;
    let cpu = build(&server, &place);
    let ratio = cpu / all;
    println!("Stele: {cpu:.1} CPU-s, {:.0} MiB; {ratio:.2} times the CPU (bar ≤ {BAR})", server.peak_mib());
    let shown = show_costs(&server, &bare);
    compare(&server, &duckdb)?;
    shown?;
    ensure!(ratio <= BAR, "the bar is missed");
    Ok(())
}

/// Loads the raw tables of both; Stele has then flushed and compacted all of it, and has ended.
fn load(place: &Place, means: &Means, items: &Path, duckdb: &Duckdb<'_>) -> Result<()> {
    let server = Server::start(&means.both.binary.stele, &place.data)?;
    let spec = place.files.join("table.yaml");
    for text in [rows::EVENTS, rows::ITEMS] {
        std::fs::write(&spec, text)?;
        server.run(&["table", "create", &spec.display().to_string()])?;
    }
    server.run(&["ingest", "raw.items", &items.display().to_string()])?;
    for day in 1..=means.days {
        let events = place.files.join("events.csv");
        rows::write_events(&events, day, means.rows)?;
        duckdb.load(&events)?;
        print!("day {day}: {}", server.ingest_day(&events, day)?);
        std::fs::remove_file(events)?;
    }
    server.rest();
    server.end()
}

/// Applies the definitions and waits until all tables are built; the CPU-seconds. Of those that are not, it says why.
fn build(server: &Server, place: &Place) -> f64 {
    // To open what it has is no part of it.
    server.rest();
    let (before, begun) = (server.cpu(), Instant::now());
    let applied = server.run(&["derived", "apply", &place.project.display().to_string(), "--yes"]).map(drop);
    let done = [applied, server.fresh()];
    let (cpu, took) = (server.cpu() - before, begun.elapsed());
    println!("built in {:.1} s", took.as_secs_f64());
    done.into_iter().filter_map(Result::err).for_each(|e| println!("{e:#}"));
    cpu
}

/// Prints what each table has cost: Stele's runs, and DuckDB's statements.
fn show_costs(server: &Server, bare: &Done) -> Result<()> {
    let runs = server.rows("select table_name as name, sum(cpu_ms) / 1000 as cpu from system.runs group by 1")?;
    let runs: HashMap<_, _> = runs.iter().filter_map(|row| Some((row["name"].as_str()?, row["cpu"].as_f64()?))).collect();
    println!("{:<20} {:>8} {:>8}", "CPU-s", "Stele", "DuckDB");
    for (table, theirs) in TABLES.iter().zip(&bare.costs) {
        let ours = runs.get(format!("shop.{}", table.name).as_str()).copied().unwrap_or(f64::NAN);
        println!("{:<20} {ours:>8.2} {theirs:>8.2}", table.name);
    }
    Ok(())
}

/// Holds the rows of each table against DuckDB's.
fn compare(server: &Server, duckdb: &Duckdb<'_>) -> Result<()> {
    let (wanted, mut same, mut all) = (duckdb.sums()?, 0, 0);
    for table in &TABLES {
        let want = wanted.iter().find(|(name, ..)| name == table.name);
        match (server.rows(&table.sum()).map(|rows| rows.first().and_then(sum_of)), want) {
            (Ok(Some(got)), Some(want)) if got == *want => (same, all) = (same + 1, all + want.1),
            (got, _) => println!("{} differs: {got:?}, DuckDB {want:?}", table.name),
        }
    }
    println!("{same} of {} tables have the same rows: {}", TABLES.len(), figure(all as f64));
    ensure!(same == TABLES.len(), "tables differ");
    Ok(())
}

fn sum_of(row: &Value) -> Option<Sum> {
    Some((row["name"].as_str()?.to_owned(), row["n"].as_i64()?, row["sum"].as_str().map(str::to_owned)))
}
