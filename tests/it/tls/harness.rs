//! A cluster with authentication, mutual TLS and TLS for clients, and the clients that call its ports.

use crate::support::tls::Certificates;
use crate::support::{Finished, Http, Running, cpu, stele, wait_for};
use reqwest::Method;
use serde_json::json;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

pub const ADMIN_TOKEN: &str = "the-admin-token-of-the-tests-of-tls";
pub const METRICS_TOKEN: &str = "the-metrics-token-of-the-tests";
pub const ANY: &str = "127.0.0.1:0";

/// Starts roles with common options, each with a folder and a log of its name.
pub struct Launcher {
    pub dir: TempDir,
    pub certs: Certificates,
    pub options: Vec<String>,
    pub has_auth: bool,
    pub masters: Vec<String>,
}

impl Launcher {
    /// Bootstraps an open cluster for the master `master-0`.
    pub fn new() -> Self {
        cpu::normal();
        let (dir, certs) = (tempfile::tempdir().unwrap(), Certificates::create());
        certs.write("admin-token", ADMIN_TOKEN);
        certs.write("metrics-token", &format!("{METRICS_TOKEN}\n"));
        Finished::of(stele().current_dir(&dir).args(["master", "init", "--data-dir", "master-0", "--store", "bucket"])).ok();
        Self { dir, certs, options: Vec::new(), has_auth: false, masters: Vec::new() }
    }

    /// Starts the process `ROLE-N`.
    pub fn start(&self, name: &str, listen: &str, more: &[&str]) -> Running {
        let mut command = stele();
        command.current_dir(&self.dir).args([name.split('-').next().unwrap(), "--listen", listen]).args(&self.options).args(more);
        command.envs([("STELE_DATA_DIR", name), ("STELE_STORE", "bucket"), ("STELE_TEST_TASKS", "2")]);
        command.envs((name != "master-0").then(|| ("STELE_MASTERS", self.masters.join(","))));
        command.envs(self.has_auth.then(|| ("STELE_ADMIN_TOKEN_FILE", self.certs.path("admin-token"))));
        Running::start(&mut command, &self.dir.path().join(format!("{name}.log")))
    }

    /// Restarts a process on its address, with the current options.
    pub fn restart(&self, name: &str, role: &mut Running) {
        role.end();
        *role = self.start(name, &role.address, &[]);
    }

    /// The logs of all processes, each under its path.
    pub fn logs(&self) -> String {
        let files = std::fs::read_dir(&self.dir).unwrap().map(|entry| entry.unwrap().path());
        let read = |path: PathBuf| format!("== {}\n{}", path.display(), String::from_utf8_lossy(&std::fs::read(&path).unwrap()));
        files.filter(|path| path.extension().is_some_and(|kind| kind == "log")).map(read).collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Launcher {
    /// Prints the logs of a failed test before their folder is deleted.
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

/// The cluster, with the tables `raw.events` and `app.counts`.
pub struct SecureCluster {
    pub gateway: Running,
    pub servers: Vec<Running>,
    pub masters: Vec<Running>,
    pub launcher: Launcher,
}

impl SecureCluster {
    pub fn start(masters: usize, servers: usize) -> Self {
        let mut launcher = Launcher::new();
        let metrics = format!("--metrics-token-file={}", launcher.certs.path("metrics-token").display());
        launcher.options = [launcher.certs.cluster_options(), launcher.certs.server_options(), vec![metrics]].concat();
        launcher.has_auth = true;
        let mut group = Vec::new();
        for n in 0..masters {
            group.push(launcher.start(&format!("master-{n}"), ANY, &[]));
            launcher.masters.push(group[n].address.clone());
        }
        let servers = (0..servers).map(|n| launcher.start(&format!("tabletserver-{n}"), ANY, &[])).collect();
        let cluster = Self { gateway: launcher.start("gateway", ANY, &[]), servers, masters: group, launcher };
        create_events(&cluster.admin());
        crate::support::stage_workers::wait_until_listed(&cluster.admin(), cluster.servers.len());
        let derived = cluster.launcher.dir.path().join("project/derived");
        std::fs::create_dir_all(&derived).unwrap();
        let counts = "{name: app.counts, key: {partition: [shard]}, sql: 'select shard, count(*) as n from raw.events group by 1'}";
        std::fs::write(derived.join("counts.yaml"), counts).unwrap();
        Finished::of(cluster.cli().current_dir(derived.parent().unwrap()).args(["derived", "apply", "--yes"])).ok();
        cluster
    }

    /// A client of the gateway that trusts the current CAs.
    pub fn admin(&self) -> Http {
        https(&self.gateway.address, &self.launcher.certs.read("ca.crt"), Some(ADMIN_TOKEN))
    }

    pub fn cli(&self) -> Command {
        let mut command = stele();
        command.env("STELE_URL", format!("https://{}", self.gateway.address)).env("STELE_TOKEN", ADMIN_TOKEN);
        command.env("STELE_CA_FILE", self.launcher.certs.path("ca.crt"));
        command
    }

    /// The addresses of the stage workers.
    pub fn stage_workers(&self) -> Vec<String> {
        let servers = self.admin().get("/v1/admin/servers");
        servers["servers"].as_array().unwrap().iter().map(|server| server["stage_worker"]["address"].as_str().unwrap().to_owned()).collect()
    }
}

pub fn create_events(http: &Http) {
    let spec = json!({"name": "raw.events", "key": [{"shard": "int64"}, {"n": "int64"}], "split_at": [[1], [2], [3]]});
    wait_for("the table", || http.post("/v1/tables", &spec).ok().filter(|(status, _)| *status < 300));
}

/// A client that trusts only `authorities`, and makes a new connection for each request.
pub fn https(address: &str, authorities: &str, token: Option<&str>) -> Http {
    let client = reqwest::Client::builder().no_proxy().tls_built_in_root_certs(false).pool_max_idle_per_host(0);
    let roots = reqwest::Certificate::from_pem_bundle(authorities.as_bytes()).unwrap();
    Http::with_client(&format!("https://{address}"), roots.into_iter().fold(client, reqwest::ClientBuilder::add_root_certificate), token)
}

/// The value of a series.
pub fn metric(http: &Http, series: &str) -> Option<f64> {
    let (_, text) = http.request(Method::GET, "/metrics", "*/*", None).ok()?;
    text.lines().find_map(|line| line.strip_prefix(series))?.trim().parse().ok()
}

/// Writes a kubeconfig for a mock of the Kubernetes API.
pub fn kubeconfig(dir: &Path, api: SocketAddr) -> PathBuf {
    let config = json!({
        "current-context": "mock",
        "contexts": [{"name": "mock", "context": {"cluster": "mock", "user": "mock"}}],
        "clusters": [{"name": "mock", "cluster": {"server": format!("http://{api}")}}],
        "users": [{"name": "mock", "user": {"token": "dummy"}}],
    });
    let path = dir.join("kubeconfig");
    std::fs::write(&path, config.to_string()).unwrap();
    path
}
