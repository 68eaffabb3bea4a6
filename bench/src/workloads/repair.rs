//! Late-event repair: the cost of one late event in the example projects, as a share of building all their tables.
//!
//! Rows come from `system.runs`. CPU time is shown for the runs alone, and for the whole server with its workers.

use super::served::Server;
use crate::arguments::Binary;
use crate::report::figure;
use anyhow::{Context, Result, ensure};
use clap::Args;
use game_events::{Config, Game};
use serde_json::Value;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

/// The share of a full build that one repair may cost, in percent.
const TARGET_PERCENT: f64 = 5.0;
/// How far each kind of late event is from an existing event of its user. A day later, the user is often not active yet.
const KINDS: [(&str, &str); 2] = [("a minute after an event", "1 minute"), ("a day after an event", "1 day")];

/// The options of the benchmark.
#[derive(Clone, Debug, Args)]
pub struct Options {
    /// What is measured.
    #[command(flatten)]
    binary: Binary,
    /// The folder of the example projects.
    #[arg(long, default_value = "examples")]
    examples: PathBuf,
    /// The messages of the chat example, as NDJSON. Without them, only the game example is measured.
    #[arg(long)]
    chat_events: Option<PathBuf>,
    /// The number of generated events of the game example.
    #[arg(long, default_value_t = 2_000_000)]
    game_events: usize,
    /// The number of late events of each kind. They are sent one at a time.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    repairs: u32,
}

/// An example project and its raw table.
struct Example {
    name: &'static str,
    source_file: &'static str,
    table: &'static str,
    time: &'static str,
    id: &'static str,
    /// The other columns that a late event copies.
    copied: &'static str,
    complete_until: &'static str,
}

const GAME: Example = Example {
    name: "game",
    source_file: "sources/game_events.yaml",
    table: "raw.game_events",
    time: "at",
    id: "event_id",
    copied: "user_id, event_type, device, country",
    complete_until: "2026-01-19",
};
const CHAT: Example = Example {
    name: "chat",
    source_file: "sources/messages.yaml",
    table: "raw.messages",
    time: "sent_at",
    id: "message_id",
    copied: "user_id, room, room_id",
    complete_until: "2017-01-01",
};

/// The cost of the runs of one table or of all: rows read, rows written, and CPU in ms.
type RunCost = [f64; 3];

/// The cost of one build, or the mean cost of one repair.
struct Measured {
    by_table: Vec<(String, RunCost)>,
    /// CPU in ms of the server and all its processes.
    server_ms: f64,
}

impl Measured {
    fn totals(&self) -> [f64; 4] {
        let sum = |at: usize| self.by_table.iter().map(|(_, cost)| cost[at]).sum::<f64>();
        [sum(0), sum(1), sum(2), self.server_ms]
    }
}

/// Measures the examples and prints the results as Markdown.
///
/// # Errors
/// If a command fails, or a repair costs more than the target.
pub fn run(dir: &Path, options: &Options) -> Result<()> {
    let events = dir.join("game.ndjson");
    let game = Game::new(&Config { events: options.game_events, ..Config::default() });
    let mut file = BufWriter::new(std::fs::File::create(&events).with_context(|| format!("create {}", events.display()))?);
    game.lines().try_for_each(|line| file.write_all(line.as_bytes()))?;
    file.flush()?;
    let mut worst = measure_example(dir, options, &GAME, &events)?;
    if let Some(events) = &options.chat_events {
        worst = worst.max(measure_example(dir, options, &CHAT, events)?);
    }
    ensure!(worst <= TARGET_PERCENT, "a repair costs {worst:.1}% of a full build, and the target is {TARGET_PERCENT}%");
    Ok(())
}

/// Returns the largest share of a full build, in percent.
fn measure_example(dir: &Path, options: &Options, example: &Example, events: &Path) -> Result<f64> {
    let (project, server) = (options.examples.join(example.name), Server::start(&options.binary.stele, &dir.join(example.name))?);
    server.run(&["table", "create", &project.join(example.source_file).display().to_string()])?;
    server.run(&["ingest", example.table, &events.display().to_string(), "--complete-until", example.complete_until])?;
    server.rest();
    let build = measure(&server, 1, || {
        server.run(&["derived", "apply", &project.display().to_string(), "--yes"])?;
        server.fresh()
    })?;
    println!("\n## {}\n", example.name);
    println!("| work | rows read | rows written | CPU of runs, ms | CPU of the server, ms |\n|---|---|---|---|---|");
    println!("| full build | {} |", build.totals().map(figure).join(" | "));
    let (file, mut repairs, mut worst) = (dir.join("late.ndjson"), Vec::new(), 0.0_f64);
    for (number, (kind, offset)) in KINDS.into_iter().enumerate() {
        let late = late_events(&server, example, number, offset, options.repairs)?;
        let repair = measure(&server, late.len(), || {
            late.iter().try_for_each(|event| {
                std::fs::write(&file, format!("{event}\n"))?;
                server.run(&["ingest", example.table, &file.display().to_string()])?;
                server.fresh()
            })
        })?;
        let shares: Vec<_> = repair.totals().into_iter().zip(build.totals()).map(|(one, all)| (one, 100.0 * one / all)).collect();
        let cells: Vec<_> = shares.iter().map(|(one, share)| format!("{} ({share:.2}%)", figure(*one))).collect();
        println!("| repair, {kind} | {} |", cells.join(" | "));
        worst = shares.iter().map(|(_, share)| *share).fold(worst, f64::max);
        repairs.push((kind, repair));
    }
    println!("\n| work | table | rows read | rows written | CPU of runs, ms |\n|---|---|---|---|---|");
    for (work, measured) in [("full build", build)].into_iter().chain(repairs) {
        for (table, cost) in measured.by_table {
            println!("| {work} | {table} | {} |", cost.map(figure).join(" | "));
        }
    }
    server.end()?;
    Ok(worst)
}

/// Copies of existing events with a new id and a later time. Busy users and days are picked as often as they have events.
fn late_events(server: &Server, example: &Example, kind: usize, offset: &str, count: u32) -> Result<Vec<Value>> {
    let Example { table, time, id, copied, complete_until, .. } = example;
    let events = server.rows(&format!(
        "select {copied}, \"{time}\" + interval '{offset}' as \"{time}\", 'repair{kind}-' || {id} as {id} from ( \
           select {copied}, \"{time}\", {id} from {table} \
           where \"{time}\" < timestamp '{complete_until} 00:00:00' - interval '1 day' and {id} not like 'repair%' \
           order by md5({id} || '{kind}') limit {count}) picked"
    ))?;
    ensure!(!events.is_empty(), "{table} has no events before {complete_until}");
    Ok(events)
}

/// The cost of `work`, divided by `count`.
fn measure(server: &Server, count: usize, work: impl FnOnce() -> Result<()>) -> Result<Measured> {
    let last = server.rows("select coalesce(max(run), 0) as run from system.runs")?;
    let last = last.first().and_then(|row| row["run"].as_u64()).context("the run log has no run numbers")?;
    let before = server.cpu();
    work()?;
    let server_ms = (server.cpu() - before) * 1000.0 / count as f64;
    // The run log is written after the publish.
    server.rest();
    let rows = server.rows(&format!(
        "select table_name, sum(rows_in)::double precision as rows_in, sum(rows_changed)::double precision as rows_changed, \
         sum(cpu_ms) as cpu_ms from system.runs where run > {last} group by 1 order by 1"
    ))?;
    let of_table = |row: &Value| -> Result<(String, RunCost)> {
        let mean = |column: &str| row[column].as_f64().map(|sum| sum / count as f64).with_context(|| format!("no {column} in {row}"));
        let table = row["table_name"].as_str().context("a run has no table")?;
        Ok((table.to_owned(), [mean("rows_in")?, mean("rows_changed")?, mean("cpu_ms")?]))
    };
    Ok(Measured { by_table: rows.iter().map(of_table).collect::<Result<_>>()?, server_ms })
}
