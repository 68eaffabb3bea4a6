//! Whether a small change costs the same after 1, 10 and 100 days.
//!
//! The history grows day by day, as histories do, so the tables have as many runs behind them as days.

use super::bars::Bars;
use super::events::{self, BEGIN, Event};
use super::runs::{Run, caused_by};
use crate::workloads::served::Server;
use anyhow::{Context, Result, ensure};
use std::path::Path;

/// A tablet server that flushes all at once, when it ends, so that each slice is one SSTable, as after a full compaction; and that keeps
/// nothing of what it reads, so that each read of an SSTable is a request.
const SERVER: [&str; 6] = ["--log", "disk", "--memtable-bytes", "4294967296", "--cache-bytes", "0"];
/// Events that come late, each of another user.
const LATE: i64 = 10;
const DAY: i64 = 86_400_000_000;
/// Computed by windows, and by keys.
const TABLES: [&str; 2] = ["bench.by_window", "bench.by_key"];

/// What is to grow.
#[derive(Clone, Copy, Debug)]
pub struct History<'a> {
    /// A release build of the `stele` binary.
    pub stele: &'a Path,
    /// Users, each with one event a day.
    pub users: i64,
}

/// A table of users and days.
fn definition(name: &str, window: &str) -> String {
    format!(
        "name: {name}\n{window}time_column: day\nkey: {{partition: [user_id], cluster: [day], unique: [user_id, day]}}\n\
         sql: select user_id, at::date as day, count(*) as n, sum(amount) as amount from raw.events group by 1, 2\n"
    )
}

impl History<'_> {
    /// The events of a day; their users are the same each day.
    fn day(self, day: i64) -> impl Iterator<Item = Event> {
        let (start, step) = (BEGIN + day * DAY, DAY / self.users);
        (0..self.users).map(move |user| Event { user, at: start + user * step, id: day, amount: user % 100 })
    }

    /// A few more of a day.
    fn late(self, day: i64) -> impl Iterator<Item = Event> {
        let apart = usize::try_from(self.users / LATE).unwrap_or(1);
        self.day(day).step_by(apart).take(LATE as usize).map(|e| Event { id: -1, ..e })
    }

    /// Lets so many days pass, and has a few late events come for one in their middle; the run of each table.
    fn measure(self, dir: &Path, days: i64) -> Result<Vec<Run>> {
        std::fs::create_dir_all(dir)?;
        let server = Server::in_roles(self.stele, dir, &SERVER, &[])?;
        let (by_window, by_key) = (definition(TABLES[0], "window: {every: day}\n"), definition(TABLES[1], ""));
        let files = [("derived/by_window.yaml", by_window.as_str()), ("derived/by_key.yaml", by_key.as_str())];
        events::create(&server, dir)?;
        events::apply(&server, &dir.join("project"), &files)?;
        for day in 0..days {
            events::load(&server, dir, self.day(day), Some(BEGIN + (day + 1) * DAY))?;
            server.fresh()?;
        }
        server.end()?;
        let server = Server::in_roles(self.stele, dir, &SERVER, &[])?;
        TABLES.iter().try_for_each(|table| server.wait_for(table))?;
        server.fresh()?;
        let runs = caused_by(&server, &TABLES, || events::load(&server, dir, self.late(days / 2), None))?;
        server.end()?;
        ensure!(runs.iter().all(|run| run.rows_changed == LATE as u64), "not {LATE} rows are others: {runs:?}");
        let path = runs.last().and_then(|run| run.path.clone()).unwrap_or_default();
        ensure!([format!("delta: {LATE}"), format!("by key: {LATE}")].contains(&path), "{} was computed otherwise: {path}", TABLES[1]);
        Ok(runs)
    }
}

/// Measures histories of so many days, and compares them.
///
/// # Errors
/// If something does not work.
pub fn run(dir: &Path, history: History<'_>, days: &[u32], bars: &mut Bars) -> Result<()> {
    ensure!(history.users >= LATE, "{LATE} users at least");
    let mut all = Vec::new();
    for days in days {
        let folder = dir.join(format!("{days}_days"));
        let measured = history.measure(&folder, i64::from(*days)).map(|runs| {
            for (table, run) in TABLES.iter().zip(&runs) {
                println!("{days} days, {LATE} late events: {table} reads {} B with {} requests", run.bytes_read, run.object_requests);
            }
            all.push(runs);
        });
        bars.done(&format!("{days} days"), measured);
        std::fs::remove_dir_all(&folder)?;
    }
    for (at, table) in TABLES.iter().enumerate() {
        let runs = || all.iter().filter_map(|runs| runs.get(at));
        let costs = [("bytes", runs().map(|run| run.bytes_read).collect()), ("requests", runs().map(|run| run.object_requests).collect())];
        for (what, figures) in costs {
            let figures: Vec<u64> = figures;
            let (least, most) = (figures.iter().min().context("no history")?, figures.iter().max().context("no history")?);
            bars.at_most(&format!("{table}, {what}, most ÷ least"), *most as f64 / (*least).max(1) as f64, 1.0);
        }
    }
    Ok(())
}
