//! A server of a workload's own: `stele up`, or each role as a process.

use crate::machine;
use anyhow::{Context, Result, bail, ensure};
use reqwest::Client;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// What a role says on stdout once it listens.
const LISTENING: &str = "listening on ";
/// Port 0 is a free one.
const ANY: &str = "127.0.0.1:0";
/// How long the roles may take to find each other.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// Has a role end with its stdin: none outlives this process, however that ends.
const END_WITH_STDIN: &str = "STELE_END_WITH_STDIN";
/// What roles say on stderr unless told otherwise: what goes wrong.
const LOG: (&str, &str) = ("STELE_LOG", "warn");
/// How often its memory is looked at.
const LOOK: Duration = Duration::from_millis(100);
/// How long derived tables may take to follow what was written.
const FRESH_WITHIN: Duration = Duration::from_secs(1800);
/// How long compaction may go on after a load.
const REST_WITHIN: Duration = Duration::from_secs(900);
/// A server rests that has used no more of a core than this, for so long.
const RESTING: (f64, Duration) = (0.05, Duration::from_secs(5));

/// An HTTP client that sends `STELE_TOKEN`, if that is set. Servers and commands also take their credentials from the environment.
///
/// # Errors
/// If the token is not a valid header value.
pub fn http_client() -> Result<Client> {
    let mut headers = HeaderMap::new();
    if let Ok(token) = std::env::var("STELE_TOKEN") {
        headers.insert(AUTHORIZATION, HeaderValue::from_str(&format!("Bearer {token}")).context("read STELE_TOKEN")?);
    }
    Ok(Client::builder().default_headers(headers).build()?)
}

/// A process that serves; killed when dropped.
struct Role {
    process: Child,
    /// `host:port`.
    address: String,
}

impl Role {
    /// Starts `stele` with these arguments, and waits until it listens.
    fn start(stele: &Path, arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(stele);
        command.args(arguments).args(["--listen", ANY]).env(END_WITH_STDIN, "1");
        if std::env::var_os(LOG.0).is_none() {
            command.env(LOG.0, LOG.1);
        }
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let process = process.with_context(|| format!("start {}", stele.display()))?;
        let mut role = Self { process, address: String::new() };
        let mut lines = BufReader::new(role.process.stdout.take().context("stele has no output")?).lines();
        while role.address.is_empty() {
            let Some(line) = lines.next() else { bail!("stele {} ended before it listened", arguments.join(" ")) };
            role.address = line?.strip_prefix(LISTENING).unwrap_or_default().to_owned();
        }
        // Read on, so that it never waits for somebody to.
        std::thread::spawn(move || lines.for_each(drop));
        Ok(role)
    }

    /// Tells it to end, and waits until it has.
    fn end(mut self) -> Result<()> {
        drop(self.process.stdin.take());
        let ended = self.process.wait().context("wait for stele to end")?;
        ensure!(ended.success(), "stele did not end well: {ended}");
        Ok(())
    }
}

impl Drop for Role {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A cluster on a folder; killed when dropped.
pub struct Server {
    /// The one that speaks HTTP first, the one that others find the rest by last.
    roles: Vec<Role>,
    /// `http://host:port`.
    pub url: String,
    stele: PathBuf,
    /// Looked at now and then, as long as it is here.
    peak_kib: Arc<AtomicU64>,
}

/// Notes the most memory that these processes hold together, until nobody wants to know any more.
fn watch(processes: Vec<u32>) -> Arc<AtomicU64> {
    let peak = Arc::new(AtomicU64::new(0));
    let noted = Arc::downgrade(&peak);
    std::thread::spawn(move || {
        while let Some(peak) = noted.upgrade() {
            peak.fetch_max(machine::held_kib(&processes), Ordering::Relaxed);
            drop(peak);
            sleep(LOOK);
        }
    });
    peak
}

impl Server {
    /// Starts all roles in one process; they answer when this returns.
    ///
    /// # Errors
    /// If it does not start.
    pub fn start(stele: &Path, dir: &Path) -> Result<Self> {
        Self::of(stele, vec![Role::start(stele, &["up", "--dir", &dir.display().to_string()])?])
    }

    /// Starts each role as a process, none of which runs derived tables.
    ///
    /// # Errors
    /// If one does not start.
    pub fn without_runs(stele: &Path, dir: &Path) -> Result<Self> {
        Self::in_roles(stele, dir, &[], &["--runs", "false"])
    }

    /// Starts each role as a process, anew or again, with these further options of the tablet server and the gateway.
    ///
    /// # Errors
    /// If one does not start.
    pub fn in_roles(stele: &Path, dir: &Path, of_server: &[&str], of_gateway: &[&str]) -> Result<Self> {
        let [master, server, bucket] = ["master", "server", "bucket"].map(|name| dir.join(name).display().to_string());
        let (master, store) = (["--data-dir", &master], ["--store", &bucket]);
        // A cluster that is there is left as it is.
        let founded = Command::new(stele).args(["master", "init"]).args(master).args(store).stdout(Stdio::null()).status();
        let founded = founded.with_context(|| format!("start {}", stele.display()))?;
        ensure!(founded.success(), "no cluster is founded");
        let master = Role::start(stele, &[&["master"][..], &master, &store].concat())?;
        let masters = ["--masters", &master.address];
        let server = Role::start(stele, &[&["tabletserver", "--data-dir", &server][..], &store, &masters, of_server].concat())?;
        let gateway = Role::start(stele, &[&["gateway"][..], &masters, of_gateway].concat())?;
        Self::of(stele, vec![gateway, server, master])
    }

    fn of(stele: &Path, roles: Vec<Role>) -> Result<Self> {
        let url = roles.first().map(|r| format!("http://{}", r.address)).context("a server without roles")?;
        let peak_kib = watch(roles.iter().map(|r| r.process.id()).collect());
        let server = Self { roles, url, stele: stele.to_owned(), peak_kib };
        server.wait_for("system.runs")?;
        Ok(server)
    }

    /// Waits until a table can be read.
    ///
    /// # Errors
    /// Why it cannot, if that lasts.
    pub fn wait_for(&self, table: &str) -> Result<()> {
        let begun = Instant::now();
        while let Err(e) = self.rows(&format!("select count(*) as n from {table}")) {
            ensure!(begun.elapsed() < READY_WITHIN, "{table} cannot be read: {e:#}");
            sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// Where the master listens; `None` if it is one process with the others.
    #[must_use]
    pub fn master(&self) -> Option<&str> {
        self.roles.get(1..)?.last().map(|r| r.address.as_str())
    }

    /// Ends it: what it holds in memory is flushed.
    ///
    /// # Errors
    /// If it does not end well.
    pub fn end(self) -> Result<()> {
        self.roles.into_iter().try_for_each(Role::end)
    }

    /// CPU-seconds that it has used, with all processes that it has started.
    #[must_use]
    pub fn cpu(&self) -> f64 {
        self.roles.iter().map(|r| machine::ticks_of(r.process.id())).sum::<u64>() as f64 / 100.0
    }

    /// Requests that its tablet servers have made to the object store.
    ///
    /// # Errors
    /// If the master does not tell.
    pub fn object_requests(&self) -> Result<u64> {
        let told: Value = serde_json::from_str(&self.run(&["admin", "servers", "--json"])?)?;
        let servers = told["servers"].as_array().or(told.as_array()).context("no servers are told of")?;
        servers.iter().map(|server| server["requests"].as_u64().context("a server without its requests")).sum()
    }

    /// The most memory that it has held at a time, MiB, with all processes that it has started.
    #[must_use]
    pub fn peak_mib(&self) -> f64 {
        self.peak_kib.load(Ordering::Relaxed) as f64 / 1024.0
    }

    /// Waits until it has nothing more to do, compaction included; if that does not come, says so and goes on.
    pub fn rest(&self) {
        let begun = Instant::now();
        loop {
            let before = self.cpu();
            sleep(RESTING.1);
            let used = (self.cpu() - before) / RESTING.1.as_secs_f64();
            if used <= RESTING.0 {
                return;
            }
            if begun.elapsed() > REST_WITHIN {
                eprintln!("the server does not come to rest: it uses {used:.2} of a core");
                return;
            }
        }
    }

    /// Waits until all derived tables are fresh.
    ///
    /// # Errors
    /// Which of them cannot be, or are not for half an hour.
    pub fn fresh(&self) -> Result<()> {
        let arguments = ["derived", "status", "--wait"];
        let mut waiting = self.command(&arguments).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let begun = Instant::now();
        while waiting.try_wait()?.is_none() {
            if begun.elapsed() > FRESH_WITHIN {
                waiting.kill()?;
                waiting.wait()?;
                let all = self.run(&["derived", "status"])?;
                let others: Vec<_> = all.lines().filter(|line| !line.contains(" fresh ")).take(20).collect();
                bail!("not all tables are fresh after {} s:\n{}", FRESH_WITHIN.as_secs(), others.join("\n"));
            }
            sleep(Duration::from_millis(10));
        }
        check(&arguments, &waiting.wait_with_output()?)
    }

    /// Runs a command of `stele` on it; what that prints.
    ///
    /// # Errors
    /// If the command fails.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        let done = self.command(arguments).output().with_context(|| format!("start {}", self.stele.display()))?;
        check(arguments, &done)?;
        Ok(String::from_utf8(done.stdout)?)
    }

    /// A command of `stele` on it, yet to be run.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.stele);
        command.args(arguments).args(["--url", &self.url]);
        command
    }

    /// The rows that a query gives.
    ///
    /// # Errors
    /// If it fails.
    pub fn rows(&self, query: &str) -> Result<Vec<Value>> {
        let found = self.run(&["sql", query, "--format", "ndjson"])?;
        found.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    /// Loads a day of January 2024 into `raw.events`, and says that it is complete.
    ///
    /// # Errors
    /// If that fails.
    pub fn ingest_day(&self, file: &Path, day: u32) -> Result<String> {
        let until = format!("2024-01-{:02}T00:00:00Z", day + 1);
        // No two rows of a day have one key.
        let quickly = ["--parallel", "4", "--batch", "20000"];
        self.run(&[&["ingest", "raw.events", &file.display().to_string(), "--complete-until", &until][..], &quickly].concat())
    }
}

/// Refuses a command that has failed, with what it said.
fn check(arguments: &[&str], done: &Output) -> Result<()> {
    ensure!(done.status.success(), "stele {}: {}", arguments.join(" "), String::from_utf8_lossy(&done.stderr).trim_end());
    Ok(())
}
