//! A harness that runs masters as a StatefulSet does: fixed addresses, one command line, and no waiting between starts.

use crate::support::{Http, Running, cpu, signal, stele, wait_for};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use tempfile::TempDir;

/// Killed when dropped.
struct Pod(Child);

impl Drop for Pod {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct StatefulSet {
    masters: BTreeMap<usize, Pod>,
    /// The length of `masters` for processes that start from now on.
    pub replicas: usize,
    /// The object store of processes that start from now on.
    pub store: PathBuf,
    /// A loopback address of this set alone, so that the port of a stopped process stays free.
    host: String,
    dir: TempDir,
}

impl StatefulSet {
    /// Starts nothing.
    pub fn new(replicas: usize) -> Self {
        static SETS: AtomicU8 = AtomicU8::new(1);
        cpu::normal();
        let process = std::process::id();
        let host = format!("127.{}.{}.{}", 64 + process / 256 % 128, process % 256, SETS.fetch_add(1, Ordering::Relaxed));
        let dir = tempfile::tempdir().unwrap();
        Self { masters: BTreeMap::new(), replicas, store: dir.path().join("bucket"), host, dir }
    }

    /// Starts all masters at once, and waits until they are ready.
    pub fn ready(replicas: usize) -> Self {
        let mut set = Self::new(replicas);
        set.start(0..replicas);
        set.wait_ready(0..replicas);
        set
    }

    pub fn address(&self, n: usize) -> String {
        format!("{}:{}", self.host, 17_700 + n)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let masters: Vec<_> = (0..self.replicas).map(|n| self.address(n)).collect();
        let mut command = stele();
        command.args(arguments).env("STELE_MASTERS", masters.join(","));
        command
    }

    /// `stele ARGUMENTS` with the settings of master `n`.
    pub fn master_command(&self, n: usize, arguments: &[&str]) -> Command {
        let mut command = self.command(arguments);
        command.env("STELE_BOOTSTRAP", "true").env("STELE_LISTEN", self.address(n)).env("STELE_STORE", &self.store);
        command.env("STELE_DATA_DIR", self.path(&format!("master{n}")));
        command
    }

    pub fn start(&mut self, masters: impl IntoIterator<Item = usize>) {
        for n in masters {
            let log = File::create(self.path(&format!("master{n}.log"))).unwrap();
            let child = self.master_command(n, &["master"]).stdout(Stdio::null()).stderr(log).spawn().unwrap();
            assert!(self.masters.insert(n, Pod(child)).is_none(), "master {n} is already running");
        }
    }

    /// Sends SIGTERM to all of them, then waits for clean exits.
    pub fn terminate(&mut self, masters: Range<usize>) {
        masters.clone().for_each(|n| signal(self.masters[&n].0.id(), "TERM"));
        for n in masters {
            assert_eq!(self.wait_exit(n), Some(0), "{}", self.log(n));
        }
    }

    pub fn kill(&mut self, n: usize) {
        self.masters.remove(&n);
    }

    /// Kills the master and deletes its data folder.
    pub fn wipe(&mut self, n: usize) {
        self.kill(n);
        std::fs::remove_dir_all(self.path(&format!("master{n}"))).unwrap();
    }

    /// Restarts the masters one by one, from the highest ordinal down.
    pub fn roll(&mut self, masters: Range<usize>) {
        for n in masters.rev() {
            self.terminate(n..n + 1);
            self.start([n]);
            self.wait_ready([n]);
        }
    }

    pub fn wait_exit(&mut self, n: usize) -> Option<i32> {
        let mut pod = self.masters.remove(&n).unwrap();
        wait_for("a master to exit", || pod.0.try_wait().unwrap()).code()
    }

    /// The log of the master's latest process.
    pub fn log(&self, n: usize) -> String {
        std::fs::read_to_string(self.path(&format!("master{n}.log"))).unwrap()
    }

    pub fn wait_ready(&self, masters: impl IntoIterator<Item = usize>) {
        for n in masters {
            let http = Http::new(&format!("http://{}", self.address(n)));
            wait_for(&format!("master {n} to be ready"), || http.try_get("/readyz").ok().filter(|(status, _)| *status == 200));
        }
    }

    /// Waits until the master is not ready for `reason`, and checks that it is live.
    pub fn wait_unready(&self, n: usize, reason: &str) {
        let http = Http::new(&format!("http://{}", self.address(n)));
        let matches = |(status, body): &(u16, Value)| *status == 503 && body.to_string().contains(reason);
        wait_for(&format!("master {n} to report '{reason}'"), || http.try_get("/readyz").ok().filter(matches));
        assert_eq!(http.try_get("/healthz").unwrap().0, 200);
    }

    pub fn gateway(&self) -> Gateway {
        let mut command = self.command(&["gateway", "--listen", "127.0.0.1:0", "--runs", "false"]);
        let process = Running::start(&mut command, &self.path("gateway.log"));
        let url = format!("http://{}", process.address);
        Gateway { http: Http::new(&url), url, _process: process }
    }

    /// Starts tablet server `n` at its fixed address, and waits until it is ready. `log: object` gets an empty data folder.
    pub fn tablet_server(&self, n: usize, log: &str) -> Running {
        let folder = self.path(&format!("server{n}"));
        if log == "object" && folder.exists() {
            std::fs::remove_dir_all(&folder).unwrap();
        }
        let mut command = self.command(&["tabletserver", "--listen", &self.address(100 + n), "--log", log]);
        command.env("STELE_DATA_DIR", folder).env("STELE_STORE", &self.store);
        let server = Running::start(&mut command, &self.path(&format!("server{n}.log")));
        let http = Http::new(&format!("http://{}", server.address));
        wait_for("a ready tablet server", || http.try_get("/readyz").ok().filter(|(status, _)| *status == 200));
        server
    }

    /// Waits until the members are exactly the listed masters, all of them voters. Returns their records by ordinal.
    pub fn wait_members(&self, gateway: &Gateway) -> Vec<Value> {
        wait_for("the listed masters to be the only members", || {
            let members = gateway.list("masters").filter(|members| members.len() == self.replicas)?;
            let voter = |n: usize| members.iter().find(|m| m["address"] == self.address(n) && m["votes"] == true).cloned();
            (0..self.replicas).map(voter).collect::<Option<Vec<Value>>>()
        })
    }

    /// The ordinal of the leader.
    pub fn leader(&self, gateway: &Gateway) -> usize {
        wait_for("a leader", || self.wait_members(gateway).iter().position(|m| m["leads"] == true))
    }
}

pub struct Gateway {
    pub http: Http,
    pub url: String,
    _process: Running,
}

impl Gateway {
    /// The admin list of `masters`, `servers` or `tablets`.
    pub fn list(&self, kind: &str) -> Option<Vec<Value>> {
        let (_, found) = self.http.try_get(&format!("/v1/admin/{kind}")).ok()?;
        found[kind].as_array().cloned()
    }

    /// Waits until the catalog has the table of [`crate::support::writers::create_table`].
    pub fn wait_for_table(&self) {
        wait_for("the table", || self.http.try_get("/v1/tables/raw.killed").ok().filter(|(status, _)| *status == 200));
    }
}
