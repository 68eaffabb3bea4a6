//! `stele up` with authentication on.

use crate::support::tools::lasting_address;
use crate::support::{Http, Running, cpu, stele, wait_for};
use serde_json::json;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The token in the admin token file.
pub const ADMIN_TOKEN: &str = "the-admin-token-of-the-integration-tests";

/// Its folder has the data in `data/`, the log in `up.log` and the admin token in `admin-token`.
pub struct Secured {
    process: Running,
    arguments: Vec<String>,
    dir: TempDir,
}

impl Secured {
    pub fn up() -> Self {
        Self::up_with(&[])
    }

    /// A restart repeats the arguments.
    pub fn up_with(arguments: &[&str]) -> Self {
        cpu::normal();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("admin-token"), ADMIN_TOKEN).unwrap();
        let arguments: Vec<_> = arguments.iter().map(ToString::to_string).collect();
        let cluster = Self { process: start(&dir, &lasting_address(), &arguments), arguments, dir };
        cluster.wait_ready();
        cluster
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.process.address)
    }

    pub fn dir(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    pub fn admin(&self) -> Http {
        self.http(ADMIN_TOKEN)
    }

    pub fn http(&self, token: &str) -> Http {
        Http::with_token(&self.url(), token)
    }

    /// Issues an API token.
    pub fn token(&self, principal: &str, roles: &[&str]) -> String {
        issue(&self.admin(), principal, roles)
    }

    /// The binary as a client. With an empty token it uses the login that is saved in this cluster's folder.
    pub fn stele(&self, token: &str, arguments: &[&str]) -> Command {
        let mut command = stele();
        command.args(arguments).env("STELE_URL", self.url()).envs((!token.is_empty()).then_some(("STELE_TOKEN", token)));
        command.env("STELE_CREDENTIALS", self.dir().join("credentials.json"));
        command
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// SIGTERM, and a clean exit.
    pub fn end(&mut self) {
        self.process.end();
    }

    /// Starts the stopped process again, on the same address.
    pub fn restart(&mut self) {
        self.process = start(&self.dir, &self.process.address, &self.arguments);
        self.wait_ready();
    }

    fn wait_ready(&self) {
        let admin = self.admin();
        wait_for("system.audit", || admin.try_get("/v1/tables/system.audit/rows?limit=1").ok().filter(|(status, _)| *status == 200));
    }
}

fn start(dir: &TempDir, listen: &str, arguments: &[String]) -> Running {
    let mut command = stele();
    command.args(["up", "--listen", listen, "--dir"]).arg(dir.path().join("data")).args(arguments);
    Running::start(command.arg("--admin-token-file").arg(dir.path().join("admin-token")), &dir.path().join("up.log"))
}

/// Issues an API token through any gateway or master.
pub fn issue(admin: &Http, principal: &str, roles: &[&str]) -> String {
    let (status, issued) = admin.post("/v1/auth/tokens", &json!({ "principal": principal, "roles": roles })).unwrap();
    assert_eq!(status, 201, "{issued}");
    issued["token"].as_str().unwrap().to_owned()
}

/// The status of a `GET`.
pub fn status(http: &Http, path: &str) -> u16 {
    http.try_get(path).unwrap().0
}
