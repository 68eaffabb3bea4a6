//! Runs `oidc-provider` from npm on loopback. `provider.mjs` configures it.

use crate::support::tools::{folder, run};
use crate::support::{Http, Running, skipped};
use serde_json::{Value, json};
use std::process::Command;
use tempfile::NamedTempFile;

const PACKAGE: &str = "oidc-provider";
const VERSION: &str = "9.17.0";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/it/auth/provider.mjs");

/// Killed when dropped.
pub struct Provider {
    pub issuer: String,
    http: Http,
    _process: Running,
    log: NamedTempFile,
}

impl Provider {
    /// `None` if the package cannot be installed, after reporting `test` as skipped.
    pub fn start(test: &str) -> Option<Self> {
        let installed = folder(&format!("{PACKAGE}-{VERSION}"), |folder| {
            let options = ["install", "--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error", "--prefix"];
            run(Command::new("npm").args(options).arg(folder).arg(format!("{PACKAGE}@{VERSION}")))
        });
        let installed = installed.inspect_err(|why| skipped(test, &format!("no {PACKAGE} {VERSION}: {why}"))).ok()?;
        let log = NamedTempFile::new().unwrap();
        let process = Running::start(Command::new("node").arg(SCRIPT).arg(installed.join("node_modules").join(PACKAGE)), log.path());
        let issuer = format!("http://{}", process.address);
        Some(Self { http: Http::new(&issuer), issuer, _process: process, log })
    }

    /// Calls one of the script's controls.
    pub fn control(&self, name: &str, arguments: Value) -> Value {
        let answer = self.http.post(&format!("/test/{name}"), &arguments);
        answer.unwrap_or_else(|e| panic!("{e}\n{}", std::fs::read_to_string(&self.log).unwrap())).1
    }

    /// A JWT with the provider's current key, in which these members replace the usual ones.
    pub fn sign(&self, header: Value, claims: Value) -> String {
        self.control("sign", json!({ "header": header, "claims": claims })).as_str().unwrap().to_owned()
    }
}
