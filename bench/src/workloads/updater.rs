//! Updater startup latency: the time from starting a `stele updater` process until it has claimed the due windows.

use super::clicks::{self, click};
use super::served::{Server, http_client};
use crate::arguments::Binary;
use crate::machine;
use crate::report::Spread;
use anyhow::{Context, Result, ensure};
use clap::Args;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// At most this many ms.
const BAR: f64 = 20.0;
/// The table that it is for, and the files of the project that make it.
const TABLE: (&str, usize) = ("chain.daily", 2);
/// The log filter that makes an updater report its claim, and the message that it logs.
const LOG: (&str, &str) = ("warn,runner::publish::executor=debug", "windows are claimed");

/// What to measure, and how often.
#[derive(Debug, Args)]
pub struct Means {
    /// What is measured.
    #[command(flatten)]
    pub binary: Binary,
    /// How often one is started; the median counts.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..))]
    pub starts: u64,
}

/// Measures and reports.
///
/// # Errors
/// If an updater fails or claims nothing, and a missed bar.
pub fn run(dir: &Path, means: &Means, runtime: &Runtime) -> Result<()> {
    let (stele, project, client) = (&means.binary.stele, dir.join("project"), http_client()?);
    clicks::write(&project, TABLE.1)?;
    println!("{}", machine::describe());
    let server = Server::without_runs(stele, dir)?;
    server.run(&["derived", "apply", &project.display().to_string(), "--yes"])?;
    let masters = server.master().context("the master has no address")?;
    // A new row makes its day due.
    let start = |n| runtime.block_on(click(&server, &client, n)).and_then(|_| claimed_after(stele, masters));
    // The first one reads its binary from the disk, and builds the table.
    start(0)?;
    let mut times = Vec::new();
    for n in 1..=means.starts {
        match start(n) {
            Ok(time) => times.push(time.as_secs_f64() * 1e3),
            Err(e) => println!("start {n}: {e:#}"),
        }
    }
    let spread = Spread::of(&times).context("no updater has claimed anything")?;
    println!("from its start to its claim: {:.1} ms [{:.1} – {:.1}] (bar ≤ {BAR})", spread.median, spread.min, spread.max);
    ensure!(times.len() as u64 == means.starts, "{} of {} starts failed", means.starts - times.len() as u64, means.starts);
    ensure!(spread.median <= BAR, "the bar is missed");
    Ok(())
}

/// Starts an updater and waits for its end; the time until it had its claim.
fn claimed_after(stele: &Path, masters: &str) -> Result<Duration> {
    let mut command = Command::new(stele);
    command.args(["updater", "--table", TABLE.0, "--masters", masters]).env("STELE_LOG", LOG.0);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    let begun = Instant::now();
    let mut process = command.spawn().context("start stele")?;
    let (mut claimed, mut said) = (None, String::new());
    for line in BufReader::new(process.stderr.take().context("stele has no log")?).lines() {
        said = line?;
        if claimed.is_none() && said.contains(LOG.1) {
            claimed = Some(begun.elapsed());
        }
    }
    let ended = process.wait()?;
    ensure!(ended.success(), "the updater ended with {ended}: {said}");
    claimed.with_context(|| format!("the updater has claimed nothing: {said}"))
}
