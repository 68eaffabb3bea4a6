//! What it costs to load rows into a table that definitions follow, before any of their windows is complete.

use super::events::{self, BEGIN, Event};
use crate::workloads::served::Server;
use anyhow::Result;
use common::time::DAY_MICROS;
use std::path::Path;

/// What definitions count: each reads other columns.
const MEASURES: [&str; 4] = ["count(*)", "sum(amount)", "max(id)", "count(distinct user_id)"];

/// Loads a day of so many rows without definitions and with some, and reports both.
///
/// # Errors
/// If something does not work.
pub fn run(dir: &Path, stele: &Path, rows: u32) -> Result<()> {
    let (alone, followed) = (load(&dir.join("alone"), stele, rows, &[])?, load(&dir.join("read"), stele, rows, &MEASURES)?);
    println!(
        "{rows} new rows: {alone:.1} CPU-s, {followed:.1} with {} tables that follow them: {:.2} times",
        MEASURES.len(),
        followed / alone
    );
    Ok(())
}

/// The CPU-seconds until all that follows from the rows is done.
fn load(dir: &Path, stele: &Path, rows: u32, measures: &[&str]) -> Result<f64> {
    std::fs::create_dir_all(dir)?;
    let (server, rows) = (Server::start(stele, &dir.join("data"))?, i64::from(rows));
    let event =
        |day: i64, id: i64| Event { user: id * 7919 % 5003, at: BEGIN + day * DAY_MICROS + id * (DAY_MICROS / rows), id, amount: id % 997 };
    events::create(&server, dir)?;
    events::load(&server, dir, [event(0, 0)], Some(BEGIN + DAY_MICROS))?;
    for (n, measure) in measures.iter().enumerate() {
        let text = format!(
            "name: bench.t{n}\nwindow: {{every: day}}\ntime_column: day\nkey: {{partition: [day], unique: [day]}}\n\
             sql: select at::date as day, {measure} as n from raw.events group by 1\n"
        );
        events::apply(&server, &dir.join("project"), &[(&format!("derived/t{n}.yaml"), &text)])?;
    }
    server.fresh()?;
    server.rest();
    let cpu = server.cpu();
    events::load(&server, dir, (0..rows).map(|id| event(1, id)), None)?;
    server.rest();
    Ok(server.cpu() - cpu)
}
